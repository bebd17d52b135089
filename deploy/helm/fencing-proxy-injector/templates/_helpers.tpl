{{- define "injector.name" -}}
{{- if contains .Chart.Name .Release.Name }}{{ .Release.Name | trunc 53 | trimSuffix "-" }}{{ else }}{{ printf "%s-%s" .Release.Name .Chart.Name | trunc 53 | trimSuffix "-" }}{{ end }}
{{- end }}

{{- define "injector.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "injector.labels" -}}
{{ include "injector.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version }}
{{- end }}

{{- define "injector.image" -}}
{{- $image := .Values.image | default dict }}
{{- if not $image.repository }}
{{- fail "\n\nimage.repository is not set. Build the image, push it to a registry that your nodes can pull from, and name it:\n  --set image.repository=registry.example.com/fencing-proxy\nIf the nodes already have the image, as after `kind load docker-image`, give its name in the same way.\n" }}
{{- end }}
{{- $image.repository }}:{{ $image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* Whether the cluster assigns users to containers, and refuses any other: "true" or "". */}}
{{- define "injector.isOpenShift" -}}
{{- if kindIs "bool" .Values.openshift | ternary .Values.openshift (.Capabilities.APIVersions.Has "security.openshift.io/v1") }}true{{ end }}
{{- end }}

{{- define "injector.port" -}}
{{- if and .Values.hostNetwork (eq (int .Values.port) 10250) }}
{{- fail "\n\nport is 10250, which the kubelet uses on every node. With hostNetwork, leave port out (it is then 9443) or set another one.\n" }}
{{- end }}
{{- if .Values.port }}{{ .Values.port }}{{ else if .Values.hostNetwork }}9443{{ else }}10250{{ end }}
{{- end }}

{{- define "injector.certificateSecret" -}}
{{- if eq .Values.certificate.source "secret" }}{{ .Values.certificate.secretName }}{{ else }}{{ include "injector.name" . }}-tls{{ end }}
{{- end }}

{{- define "injector.serverNames" -}}
- {{ include "injector.name" . }}.{{ .Release.Namespace }}.svc
- {{ include "injector.name" . }}.{{ .Release.Namespace }}.svc.cluster.local
{{- end }}

{{/* How the API server chooses Pods: "annotation" or "label". */}}
{{- define "injector.selection" -}}
{{- $byAnnotation := semverCompare ">=1.28-0" .Capabilities.KubeVersion.Version }}
{{- if ne .Values.selection "auto" }}{{ .Values.selection }}{{ else if $byAnnotation }}annotation{{ else }}label{{ end }}
{{- end }}

{{/*
Whether a Pod asks for a fence, in CEL. It must be true for exactly those Pods that the injector does
not ignore. Known keys ask for nothing without inject. An unknown key may be a misspelt inject. The
label without the annotation is an error, and the injector refuses it.
*/}}
{{- define "injector.asks" -}}
has(object.metadata.annotations) && '{{ .Values.prefix }}/inject' in object.metadata.annotations
? !(object.metadata.annotations['{{ .Values.prefix }}/inject'].trim().lowerAscii() in ['false', 'no', 'off', '0'])
: (has(object.metadata.annotations) && object.metadata.annotations.exists(key,
key.startsWith('{{ .Values.prefix }}/') && !key.matches('/(app-port|app-address|app-socket|port-variable|app-moved-to|container|steering|proxy-port|admin-port|store|store-name|store-secret|store-ca|store-volume|store-claim|allow-ephemeral-store|config|client-keys|scope|declare|observe|native-sidecar|cpu-request|cpu-limit|memory-request|memory-limit|image|leases|settle|buffer|token-max|cors-origins|legacy|log-level|shutdown-grace-seconds|status|fenced)$'))) ||
(has(object.metadata.labels) && '{{ .Values.prefix }}/inject' in object.metadata.labels &&
object.metadata.labels['{{ .Values.prefix }}/inject'].lowerAscii() in ['true', 'yes', 'on', '1'])
{{- end }}

{{/*
Whether a workload, or its Pod template, has an annotation or a label of ours, in CEL. A CronJob has its
Pod template inside of a Job's.
*/}}
{{- define "injector.mentions" -}}
([object] +
(has(object.spec.template) ? [object.spec.template] : []) +
(has(object.spec.jobTemplate) ? [object.spec.jobTemplate.spec.template] : [])).exists(part,
has(part.metadata) && (
(has(part.metadata.annotations) && part.metadata.annotations.exists(key, key.startsWith('{{ .Values.prefix }}/'))) ||
(has(part.metadata.labels) && part.metadata.labels.exists(key, key.startsWith('{{ .Values.prefix }}/')))))
{{- end }}

{{/* A parent chart shares the names of templates, and its own win. So these begin with the chart's name. */}}

{{- define "fencing-proxy-injector.name" -}}
{{- $own := .Values.nameOverride | default .Chart.Name | lower | replace "_" "-" }}
{{- $name := contains $own .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $own) }}
{{- .Values.fullnameOverride | default $name | trunc 53 | trimSuffix "-" }}
{{- end }}

{{- define "fencing-proxy-injector.selector" -}}
app.kubernetes.io/name: {{ .Values.nameOverride | default .Chart.Name | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* A version may have a +, or be too long for a label. */}}
{{- define "fencing-proxy-injector.labelValue" -}}
{{- regexReplaceAll "[^A-Za-z0-9._-]" . "_" | trunc 63 | trimAll "._-" }}
{{- end }}

{{- define "fencing-proxy-injector.labels" -}}
{{ include "fencing-proxy-injector.selector" . }}
app.kubernetes.io/version: {{ include "fencing-proxy-injector.labelValue" .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ include "fencing-proxy-injector.labelValue" (printf "%s-%s" .Chart.Name .Chart.Version) }}
{{- end }}

{{- define "fencing-proxy-injector.podLabels" -}}
{{- $own := include "fencing-proxy-injector.labels" . | fromYaml }}
{{- range $key, $_ := .Values.podLabels }}
{{- if hasKey $own $key }}
{{- fail (printf "\n\npodLabels has %s, which the chart sets itself. Remove it.\n" $key) }}
{{- end }}
{{- end }}
{{- merge $own (.Values.podLabels | default dict) | toYaml }}
{{- end }}

{{- define "fencing-proxy-injector.image" -}}
{{- $image := .Values.image | default dict }}
{{- if not $image.repository }}
{{- fail "\n\nimage.repository is not set. Build the image, push it to a registry that your nodes can pull from, and name it:\n  --set image.repository=registry.example.com/fencing-proxy\nIf the nodes already have the image, as after `kind load docker-image`, give its name in the same way.\n" }}
{{- end }}
{{- $image.repository }}:{{ $image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* Whether the cluster assigns users to containers, and refuses any other: "true" or "". */}}
{{- define "fencing-proxy-injector.isOpenShift" -}}
{{- if kindIs "bool" .Values.openshift | ternary .Values.openshift (.Capabilities.APIVersions.Has "security.openshift.io/v1") }}true{{ end }}
{{- end }}

{{- define "fencing-proxy-injector.port" -}}
{{- if and .Values.hostNetwork (eq (int .Values.port) 10250) }}
{{- fail "\n\nport is 10250, which the kubelet uses on every node. With hostNetwork, leave port out (it is then 9443) or set another one.\n" }}
{{- end }}
{{- if .Values.port }}{{ .Values.port }}{{ else if .Values.hostNetwork }}9443{{ else }}10250{{ end }}
{{- end }}

{{- define "fencing-proxy-injector.certificateSecret" -}}
{{- if eq .Values.certificate.source "secret" }}{{ .Values.certificate.secretName }}{{ else }}{{ include "fencing-proxy-injector.name" . }}-tls{{ end }}
{{- end }}

{{- define "fencing-proxy-injector.serverNames" -}}
- {{ include "fencing-proxy-injector.name" . }}.{{ .Release.Namespace }}.svc
- {{ include "fencing-proxy-injector.name" . }}.{{ .Release.Namespace }}.svc.cluster.local
{{- end }}

{{/* How the API server chooses Pods: "annotation" or "label". */}}
{{- define "fencing-proxy-injector.selection" -}}
{{- $byAnnotation := semverCompare ">=1.28-0" .Capabilities.KubeVersion.Version }}
{{- if ne .Values.selection "auto" }}{{ .Values.selection }}{{ else if $byAnnotation }}annotation{{ else }}label{{ end }}
{{- end }}

{{/*
Whether a Pod asks for a fence, in CEL. It must be true for exactly those Pods that the injector does
not ignore. Known keys ask for nothing without inject. An unknown key may be a misspelt inject. The
label without the annotation is an error, and the injector refuses it.
*/}}
{{- define "fencing-proxy-injector.asks" -}}
has(object.metadata.annotations) && '{{ .Values.prefix }}/inject' in object.metadata.annotations
? !(object.metadata.annotations['{{ .Values.prefix }}/inject'].trim().lowerAscii() in ['false', 'no', 'off', '0'])
: (has(object.metadata.annotations) && object.metadata.annotations.exists(key,
key.startsWith('{{ .Values.prefix }}/') && !key.matches('/(app-port|app-address|source-address|app-socket|port-variable|app-moved-to|container|steering|proxy-port|admin-port|store|store-name|store-secret|store-ca|store-volume|store-claim|allow-ephemeral-store|store-create-until|config|client-keys|scope|declare|accept-routes|observe|native-sidecar|cpu-request|cpu-limit|memory-request|memory-limit|image|leases|settle|no-settle-after|buffer|token-max|cors-origins|log-level|shutdown-grace-seconds|status|fenced)$'))) ||
(has(object.metadata.labels) && '{{ .Values.prefix }}/inject' in object.metadata.labels &&
object.metadata.labels['{{ .Values.prefix }}/inject'].lowerAscii() in ['true', 'yes', 'on', '1'])
{{- end }}

{{/*
Whether a workload, or its Pod template, has an annotation or a label of ours, in CEL. A CronJob has its
Pod template inside of a Job's.
*/}}
{{- define "fencing-proxy-injector.mentions" -}}
([object] +
(has(object.spec.template) ? [object.spec.template] : []) +
(has(object.spec.jobTemplate) ? [object.spec.jobTemplate, object.spec.jobTemplate.spec.template] : [])).exists(part,
has(part.metadata) && (
(has(part.metadata.annotations) && part.metadata.annotations.exists(key, key.startsWith('{{ .Values.prefix }}/'))) ||
(has(part.metadata.labels) && part.metadata.labels.exists(key, key.startsWith('{{ .Values.prefix }}/')))))
{{- end }}

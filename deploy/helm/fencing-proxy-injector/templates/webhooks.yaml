{{- if ne (toString .Values.enabled) "false" }}
{{- $name := include "fencing-proxy-injector.name" . }}
{{- $prefix := .Values.prefix }}
{{- $source := .Values.certificate.source }}
{{- $byLabel := eq (include "fencing-proxy-injector.selection" .) "label" }}
{{- $namespaces := append (.Values.excludedNamespaces | default list) .Release.Namespace | uniq }}
{{- $caBundle := "" }}
{{- if eq $source "secret" }}
{{- $caBundle = b64enc .Values.certificate.caBundle }}
{{- else if eq $source "helm" }}
{{- $secret := (lookup "v1" "Secret" .Release.Namespace (include "fencing-proxy-injector.certificateSecret" .)).data }}
{{- if not $secret }}
{{- $ca := genCA (printf "%s-ca" $name) 3650 }}
{{- $names := include "fencing-proxy-injector.serverNames" . | fromYamlArray }}
{{- $pair := genSignedCert (first $names) nil $names 3650 $ca }}
{{- $secret = dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $pair.Cert) "tls.key" (b64enc $pair.Key) }}
{{- end }}
{{- $caBundle = index $secret "ca.crt" }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "fencing-proxy-injector.certificateSecret" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "fencing-proxy-injector.labels" . | nindent 4 }}
type: kubernetes.io/tls
data: {{- pick $secret "ca.crt" "tls.crt" "tls.key" | toYaml | nindent 2 }}
---
{{- else }}
{{- if not .Values.certificate.issuerRef }}
# A CA of its own, which stays the same when the certificate below is renewed. Otherwise the API server
# would refuse Pods until cert-manager has given it the new one.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-root
  namespace: {{ .Release.Namespace }}
  labels: {{- include "fencing-proxy-injector.labels" . | nindent 4 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-ca
  namespace: {{ .Release.Namespace }}
  labels: {{- include "fencing-proxy-injector.labels" . | nindent 4 }}
spec:
  secretName: {{ $name }}-ca
  isCA: true
  commonName: {{ $name }}-ca
  duration: 87600h
  # With the same key, a renewed CA still validates the certificates that it signed before.
  privateKey: { algorithm: ECDSA, rotationPolicy: Never }
  issuerRef: { kind: Issuer, name: {{ $name }}-root }
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "fencing-proxy-injector.labels" . | nindent 4 }}
spec:
  ca: { secretName: {{ $name }}-ca }
---
{{- end }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "fencing-proxy-injector.labels" . | nindent 4 }}
spec:
  secretName: {{ include "fencing-proxy-injector.certificateSecret" . }}
  dnsNames: {{- include "fencing-proxy-injector.serverNames" . | nindent 4 }}
  privateKey: { algorithm: ECDSA, rotationPolicy: Always }
  issuerRef: {{- .Values.certificate.issuerRef | default (dict "name" $name "kind" "Issuer") | toYaml | nindent 4 }}
---
{{- end }}
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: {{ $name }}
  labels: {{- include "fencing-proxy-injector.labels" . | nindent 4 }}
  {{- if eq $source "cert-manager" }}
  annotations:
    cert-manager.io/inject-ca-from: {{ .Release.Namespace }}/{{ $name }}
  {{- end }}
webhooks:
  - name: pods.{{ $prefix }}
    clientConfig:
      service: { name: {{ $name }}, namespace: {{ .Release.Namespace }}, path: /mutate, port: 443 }
      {{- with $caBundle }}
      caBundle: {{ . }}
      {{- end }}
    admissionReviewVersions: [v1]
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods]
        operations: [CREATE]
        scope: Namespaced
    # If the injector does not respond, a Pod that asks for a fence is refused, not started without one.
    failurePolicy: Fail
    # Another webhook may change the Pod after us.
    reinvocationPolicy: IfNeeded
    matchPolicy: Equivalent
    sideEffects: None
    timeoutSeconds: {{ .Values.timeoutSeconds }}
    namespaceSelector:
      matchExpressions:
        - { key: kubernetes.io/metadata.name, operator: NotIn, values: {{ toJson $namespaces }} }
    {{- if $byLabel }}
    # Without matchConditions the API server can choose Pods by label only, so they need this one.
    objectSelector:
      matchLabels: { {{ $prefix }}/inject: "true" }
    {{- else }}
    # Other Pods do not depend on the injector. A Pod with a misspelt key, or with the label alone, is
    # meant to have a fence: the injector refuses it. The ValidatingAdmissionPolicy uses this condition too.
    matchConditions:
      - name: asks-for-a-fence
        expression: >-
          {{- include "fencing-proxy-injector.asks" . | nindent 10 }}
    {{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: {{ $name }}
  labels: {{- include "fencing-proxy-injector.labels" . | nindent 4 }}
  {{- if eq $source "cert-manager" }}
  annotations:
    cert-manager.io/inject-ca-from: {{ .Release.Namespace }}/{{ $name }}
  {{- end }}
webhooks:
  - name: workloads.{{ $prefix }}
    clientConfig:
      service: { name: {{ $name }}, namespace: {{ .Release.Namespace }}, path: /validate, port: 443 }
      {{- with $caBundle }}
      caBundle: {{ . }}
      {{- end }}
    admissionReviewVersions: [v1]
    # No rule has the scale subresource: its requests lack the Pod template, which the injector needs.
    rules:
      - apiGroups: [apps]
        apiVersions: [v1]
        resources: [deployments, statefulsets, daemonsets, replicasets]
        operations: [CREATE, UPDATE]
        scope: Namespaced
      - apiGroups: [batch]
        apiVersions: [v1]
        resources: [jobs, cronjobs]
        operations: [CREATE, UPDATE]
        scope: Namespaced
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [replicationcontrollers]
        operations: [CREATE, UPDATE]
        scope: Namespaced
    {{- if $byLabel }}
    # Every workload comes here, so none may depend on the injector: it waits for a second, and is accepted.
    failurePolicy: Ignore
    timeoutSeconds: 1
    {{- else }}
    # If the injector does not respond, a workload that mentions the fence is refused, not accepted unchecked.
    failurePolicy: Fail
    timeoutSeconds: {{ .Values.timeoutSeconds }}
    {{- end }}
    matchPolicy: Equivalent
    sideEffects: None
    namespaceSelector:
      matchExpressions:
        - { key: kubernetes.io/metadata.name, operator: NotIn, values: {{ toJson $namespaces }} }
    {{- if not $byLabel }}
    # Other workloads never wait for the injector. Without matchConditions it has to see all of them, to
    # refuse a Pod template that lacks the label.
    matchConditions:
      - name: mentions-the-fence
        expression: >-
          {{- include "fencing-proxy-injector.mentions" . | nindent 10 }}
      # A controller can always scale or delete what it has made, and a deletion can always finish.
      - name: is-the-users
        expression: >-
          !has(object.metadata.deletionTimestamp) &&
          !(object.kind in ['ReplicaSet', 'Job', 'ReplicationController'] &&
          has(object.metadata.ownerReferences))
    {{- end }}
{{- if and (.Values.admissionPolicy).enabled (semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version) }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "fencing-proxy-injector.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  # In all namespaces: in those that the webhook leaves out, such a Pod would start unfenced.
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods]
        operations: [CREATE]
        scope: Namespaced
  matchConditions:
    - name: asks-for-a-fence
      expression: >-
        {{- include "fencing-proxy-injector.asks" . | nindent 8 }}
    # A static Pod runs whatever the API server says.
    - name: is-no-mirror
      expression: >-
        !(has(object.metadata.annotations) &&
        'kubernetes.io/config.mirror' in object.metadata.annotations)
  validations:
    - expression: >-
        object.spec.containers.exists(c, c.name == 'fencing-proxy' && !has(c.command) &&
        has(c.args) && '--upstream' in c.args) ||
        (has(object.spec.initContainers) && object.spec.initContainers.exists(c,
        c.name == 'fencing-proxy' && !has(c.command) && has(c.args) && '--upstream' in c.args &&
        has(c.restartPolicy) && c.restartPolicy == 'Always'))
      message: >-
        the Pod asks for a fence (it has an annotation or label of {{ $prefix }}/), but has no container
        fencing-proxy as the injector writes it: either the webhook was not called, as in its own
        namespace and in excluded ones, or another webhook changed the container
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "fencing-proxy-injector.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
{{- end }}

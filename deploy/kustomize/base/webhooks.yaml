apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: fencing-proxy-injector
  labels:
    app.kubernetes.io/name: fencing-proxy-injector
webhooks:
  - name: pods.fencing-proxy.io
    clientConfig:
      service: { name: fencing-proxy-injector, namespace: fencing-proxy, path: /mutate, port: 443 }
    admissionReviewVersions: [v1]
    rules:
      - apiGroups: ['']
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
    timeoutSeconds: 5
    namespaceSelector:
      matchExpressions:
        - {
            key: kubernetes.io/metadata.name,
            operator: NotIn,
            values: ['kube-system', 'fencing-proxy'],
          }
    # Other Pods do not depend on the injector. A Pod with a misspelt key, or with the label alone, is
    # meant to have a fence: the injector refuses it. The ValidatingAdmissionPolicy uses this condition too.
    matchConditions:
      - name: asks-for-a-fence
        expression: >-
          has(object.metadata.annotations) && 'fencing-proxy.io/inject' in object.metadata.annotations
          ? !(object.metadata.annotations['fencing-proxy.io/inject'].trim().lowerAscii() in ['false', 'no', 'off', '0'])
          : (has(object.metadata.annotations) && object.metadata.annotations.exists(key,
          key.startsWith('fencing-proxy.io/') && !key.matches('/(app-port|app-address|source-address|app-socket|port-variable|app-moved-to|container|steering|proxy-port|admin-port|store|store-name|store-secret|store-ca|store-volume|store-claim|allow-ephemeral-store|store-create-until|config|client-keys|scope|declare|accept-routes|observe|native-sidecar|cpu-request|cpu-limit|memory-request|memory-limit|image|leases|settle|no-settle-after|buffer|token-max|cors-origins|log-level|shutdown-grace-seconds|status|fenced)$'))) ||
          (has(object.metadata.labels) && 'fencing-proxy.io/inject' in object.metadata.labels &&
          object.metadata.labels['fencing-proxy.io/inject'].lowerAscii() in ['true', 'yes', 'on', '1'])
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: fencing-proxy-injector
  labels:
    app.kubernetes.io/name: fencing-proxy-injector
webhooks:
  - name: workloads.fencing-proxy.io
    clientConfig:
      service:
        { name: fencing-proxy-injector, namespace: fencing-proxy, path: /validate, port: 443 }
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
      - apiGroups: ['']
        apiVersions: [v1]
        resources: [replicationcontrollers]
        operations: [CREATE, UPDATE]
        scope: Namespaced
    # If the injector does not respond, a workload that mentions the fence is refused, not accepted unchecked.
    failurePolicy: Fail
    timeoutSeconds: 5
    matchPolicy: Equivalent
    sideEffects: None
    namespaceSelector:
      matchExpressions:
        - {
            key: kubernetes.io/metadata.name,
            operator: NotIn,
            values: ['kube-system', 'fencing-proxy'],
          }
    # Other workloads never wait for the injector.
    matchConditions:
      - name: mentions-the-fence
        expression: >-
          ([object] +
          (has(object.spec.template) ? [object.spec.template] : []) +
          (has(object.spec.jobTemplate) ? [object.spec.jobTemplate, object.spec.jobTemplate.spec.template] : [])).exists(part,
          has(part.metadata) && (
          (has(part.metadata.annotations) && part.metadata.annotations.exists(key, key.startsWith('fencing-proxy.io/'))) ||
          (has(part.metadata.labels) && part.metadata.labels.exists(key, key.startsWith('fencing-proxy.io/')))))
      # A controller can always scale or delete what it has made, and a deletion can always finish.
      - name: is-the-users
        expression: >-
          !has(object.metadata.deletionTimestamp) &&
          !(object.kind in ['ReplicaSet', 'Job', 'ReplicationController'] &&
          has(object.metadata.ownerReferences))

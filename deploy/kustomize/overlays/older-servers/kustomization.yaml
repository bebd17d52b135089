# For Kubernetes 1.21 to 1.27, with a supplied certificate. These servers cannot choose Pods by
# annotations, so a Pod also needs the label fencing-proxy.io/inject: "true". Without it the Pod starts
# unfenced: these servers have no ValidatingAdmissionPolicy that would refuse it.
# A sidecar needs a store. If its API has never been fenced, create that once, in one Pod:
#   kubectl exec POD -c fencing-proxy -- fencing-proxy store init
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../supplied-certificate
patches:
  - target: { kind: MutatingWebhookConfiguration }
    patch: |
      - op: remove
        path: /webhooks/0/matchConditions
      - op: add
        path: /webhooks/0/objectSelector
        value: { matchLabels: { fencing-proxy.io/inject: 'true' } }
  # The injector sees all workloads, to refuse a Pod template that lacks the label. So none may depend on it.
  - target: { kind: ValidatingWebhookConfiguration }
    patch: |
      - op: remove
        path: /webhooks/0/matchConditions
      - op: replace
        path: /webhooks/0/failurePolicy
        value: Ignore
      - op: replace
        path: /webhooks/0/timeoutSeconds
        value: 1
  - target: { kind: Deployment, name: fencing-proxy-injector }
    patch: |
      - op: test
        path: /spec/template/spec/containers/0/args/7
        value: --kubernetes-version=1.33
      - op: replace
        path: /spec/template/spec/containers/0/args/7
        value: --kubernetes-version=1.21
  - target: { kind: ValidatingAdmissionPolicy }
    patch: |
      $patch: delete
      apiVersion: admissionregistration.k8s.io/v1
      kind: ValidatingAdmissionPolicy
      metadata: { name: fencing-proxy-injector }
  - target: { kind: ValidatingAdmissionPolicyBinding }
    patch: |
      $patch: delete
      apiVersion: admissionregistration.k8s.io/v1
      kind: ValidatingAdmissionPolicyBinding
      metadata: { name: fencing-proxy-injector }

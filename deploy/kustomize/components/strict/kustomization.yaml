# Refuses Pods whose fence may not work, instead of admitting them with a warning.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: { kind: Deployment, name: fencing-proxy-injector }
    patch: |
      - op: add
        path: /spec/template/spec/containers/0/args/-
        value: --strict

# One release for the cluster. Do not make it a dependency of an API's chart, because the injector skips the Pods in
# its own namespace. With Argo CD, sync it before any workload that asks for a fence.
# On AKS, which changes the webhooks' namespaceSelector, Helm 4 needs --force-conflicts to upgrade or roll back. That
# also overwrites your manual changes. This was simulated, and not tested on AKS.

# false installs nothing. It is for the condition in a parent chart.
# enabled: true

# Replaces the chart's name in the label app.kubernetes.io/name, and in the names of the objects.
nameOverride: ""
# The whole name of the objects.
fullnameOverride: ""

# The image of the injector and of its sidecars.
image:
  # Where your nodes can pull it from, such as registry.example.com/fencing-proxy. The default works
  # only if they already have the image.
  repository: fencing-proxy
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
# For the injector's own Pods, such as [{name: registry}].
imagePullSecrets: []

sidecar:
  # Sidecar defaults, which Pod annotations override. If unset, the requests are
  # {cpu: 100m, memory: 128Mi}, and the limits {cpu: "1", memory: 512Mi}.
  resources: {}
  # Added to the Pods with a sidecar, such as [{name: registry}]. Create this Secret in each of their
  # namespaces.
  imagePullSecrets: []

# An image with iptables and a shell, for steering: redirect on nodes without nftables. Connections from
# inside the Pod are then not redirected, so such a Pod is refused beside a mesh. Empty: the sidecar's image
# sets nftables rules.
redirectImage: ""

# The prefix of annotations and labels.
prefix: fencing-proxy.io

# The version of the oldest kubelet, such as "1.32", if it is older than the server. From 1.33 on sidecars
# are native. Empty: the server's version, which only `helm install` can see. To `helm template`, pass it with
# --kube-version: other parts of the chart depend on it, too.
kubernetesVersion: ""

# How the API server chooses the Pods that it calls the injector for.
#   annotation  by matchConditions, in Kubernetes 1.28 or later
#   label       by the label PREFIX/inject: "true", which Pod templates need besides the annotation
#   auto        annotation if the server supports it, else label
selection: auto

# How long the API server waits for the injector's response. Without one it refuses the Pod or workload.
timeoutSeconds: 5

# Namespaces without injection. The release's own namespace is always one of them. From Kubernetes
# 1.30 on, a Pod that asks for a fence there is refused.
excludedNamespaces: [kube-system]

certificate:
  # helm          The chart creates it at the first install, and keeps it. Delete its Secret to get a
  #               new one. Not for tools that only render, such as Argo CD: they get a new one each time.
  # cert-manager  cert-manager, which must be installed, issues and renews it.
  # secret        You supply a Secret of type kubernetes.io/tls, and the CA that signed it.
  source: helm
  # With cert-manager: the issuer, such as {name: ca, kind: ClusterIssuer}. It must not be self-signed, or
  # Pods are refused for a moment at each renewal. Empty: the chart creates a CA.
  issuerRef: {}
  # With secret: the name of the Secret, in the release's namespace, with tls.crt and tls.key; and the
  # CA's certificate in PEM.
  secretName: ""
  caBundle: ""

replicas: 2
resources:
  requests: { cpu: 50m, memory: 128Mi }
  limits: { cpu: 500m, memory: 256Mi }
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
podLabels: {}
podAnnotations: {}

# On OpenShift each namespace assigns its own user to containers. Then neither the injector nor its
# sidecars ask for one. auto: true if the server is OpenShift, which only `helm install` can see.
openshift: auto

# Use the network of the nodes, for a control plane that cannot reach Pods, such as that of EKS with a
# network plugin of your own. The release's namespace must allow it (Pod Security: privileged).
hostNetwork: false

# The injector's port. If the control plane is outside the cluster's network, firewalls often allow it
# to reach only 443 and 10250. Empty: 10250, and with hostNetwork 9443, since 10250 is the kubelet's.
port: null

# Allows connections to the injector's port only, and none from the injector. Not with hostNetwork.
networkPolicy:
  enabled: true

# A second check, by the API server itself (1.30 or later): it refuses a Pod that asks for a fence and
# does not have the sidecar.
admissionPolicy:
  enabled: true

# For the Prometheus operator. It checks the injector's certificate: with source: secret against
# caBundle, else against ca.crt in the Secret. So it does not work with a cert-manager issuer that
# writes no ca.crt, such as ACME.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

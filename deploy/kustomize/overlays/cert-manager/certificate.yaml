# A CA of its own, which stays the same when the certificate below is renewed. Otherwise the API server
# would refuse Pods until cert-manager has given it the new one.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: fencing-proxy-injector-root
  namespace: fencing-proxy
  labels:
    app.kubernetes.io/name: fencing-proxy-injector
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: fencing-proxy-injector-ca
  namespace: fencing-proxy
  labels:
    app.kubernetes.io/name: fencing-proxy-injector
spec:
  secretName: fencing-proxy-injector-ca
  isCA: true
  commonName: fencing-proxy-injector-ca
  duration: 87600h
  # With the same key, a renewed CA still validates the certificates that it signed before.
  privateKey: { algorithm: ECDSA, rotationPolicy: Never }
  issuerRef:
    kind: Issuer
    name: fencing-proxy-injector-root
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: fencing-proxy-injector
  namespace: fencing-proxy
  labels:
    app.kubernetes.io/name: fencing-proxy-injector
spec:
  ca: { secretName: fencing-proxy-injector-ca }
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: fencing-proxy-injector
  namespace: fencing-proxy
  labels:
    app.kubernetes.io/name: fencing-proxy-injector
spec:
  secretName: fencing-proxy-injector-tls
  dnsNames:
    - fencing-proxy-injector.fencing-proxy.svc
    - fencing-proxy-injector.fencing-proxy.svc.cluster.local
  privateKey: { algorithm: ECDSA, rotationPolicy: Always }
  issuerRef:
    kind: Issuer
    name: fencing-proxy-injector

# Several replicas of the proxy, which keep their marks in etcd. All use this same file.
upstream:
  url: http://127.0.0.1:9000
routes:
  - path: /jobs/{job:int}/**

# Replicas must reach each other here. Give each its own address, as in FENCING_PROXY_ADVERTISE=10.0.0.11.
listen: 0.0.0.0:8080

store:
  type: etcd

  # All members of the cluster.
  endpoints: [https://etcd-0:2379, https://etcd-1:2379, https://etcd-2:2379]

  # The prefix of all keys. One prefix is one fence, so give each API its own. They may share a cluster.
  prefix: /fencing/

  # Only for clusters with authentication. The file is read again when it changes.
  # username: fence
  # passwordFile: /run/secrets/etcd-password

  # The directory of a mounted Secret. It replaces endpoints, username and passwordFile. Its files are endpoints
  # (separated by commas), username and password. If it has ca.crt, or tls.crt and tls.key, they are used for
  # TLS.
  # secret: /run/secrets/etcd

  # The files for https. All keys may be left out. If the endpoints begin with http://, remove `tls`.
  tls:
    ca: /run/secrets/ca.crt
    # cert: /run/secrets/tls.crt
    # key: /run/secrets/tls.key
    # serverName: etcd.example.com

  # A replica that cannot reach the store for this long refuses writes until it can.
  sessionTtl: 5s

  # "fencing-proxy store init" creates the store, once. full.yaml explains these two other ways.
  # create: false
  # createUntil: 2027-01-31T18:00:00Z

# A gRPC service, with grpc-haproxy.cfg on both sides. See docs/routes/apis.md.
#
# gRPC needs HTTP/2, which the proxy does not speak. Start `haproxy -f grpc-haproxy.cfg` to translate:
#
#   worker -> HAProxy :50051 -> fencing-proxy :8080 -> HAProxy :9000 -> server :50052
#
# - Ports 9000 and 50052 bypass the fence, so workers must not reach them.
# - The server does not learn that a write's deadline has passed, or that the worker has cancelled it. The call
#   continues, and a newer owner waits until it has ended.
# - Calls are not buffered, so a takeover aborts a call that is still sending. The server may still commit the
#   messages that it has received.
# - If the server fails before it has sent any message or metadata, the worker does not get the error's rich details.
# - `run` does not speak HTTP/2. TLS and streaming calls are not tested.
upstream:
  url: http://127.0.0.1:9000
leases: {} # The proxy issues the tokens, and refuses all others.
routes:
  # Every call is a POST, so name each method that only reads.
  - path: /jobs.Jobs/GetState
    mode: pass
  - path: /jobs.Jobs/{method}
    declare: ['/jobs/{job:int}']

# The proxy in front of an API that listens on a Unix socket. docs/deploy/service.md says who may open the socket.
upstream:
  url: unix:/run/jobs/api.sock
routes:
  - path: /jobs/{job:int}/**

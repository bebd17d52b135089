# For a @PathVariable Long, Spring reads 017, +17 and 0x11 as 17. It ignores what follows a ; in a
# segment. Before version 6 it also finds /jobs/17 under /jobs/17.json.
upstream:
  url: http://127.0.0.1:9000
routes:
  # Creating a job needs no owner. But a stale worker could recreate a deleted job with {"id": 3} in the body,
  # so a request that names its scope in Fencing-Token-Scope is fenced. Any other still passes: let the
  # application ignore such an id, or remove missingToken and missingScope.
  - path: /jobs
    methods: [POST]
    # Every kind of scope that a worker may hold while it creates a job.
    declare: ['/jobs/{job:int}', '/orders/{order:uuid}']
    missingToken: pass
    missingScope: pass
  - path: /jobs/{job:int}/**
  # Spring reads a @PathVariable UUID in upper or lower case, and also without its leading zeros.
  - path: /orders/{order:uuid}/**

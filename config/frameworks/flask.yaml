# Flask also finds job 17 under /jobs/017 and /jobs/１７. If the view calls int(job), it finds it under
# /jobs/1_7 and /jobs/+17, too.
upstream:
  url: http://127.0.0.1:9000
routes:
  # Creating a job needs no owner. But a stale worker could recreate a deleted job with {"id": 3} in the body,
  # so a request that names its scope in Fencing-Token-Scope is fenced. Any other still passes: let the
  # application ignore such an id, or remove missingToken and missingScope.
  - path: /jobs
    methods: [POST]
    # Every kind of scope that a worker may hold while it creates a job.
    declare: ['/jobs/{job:int}']
    missingToken: pass
    missingScope: pass
  - path: /jobs/{job:int}/**

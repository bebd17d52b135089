# Rails also finds job 17 under /jobs/17.json, /jobs/17-title, /jobs/017 and /jobs/17abc, because
# Job.find uses the number that a text begins with.
upstream:
  url: http://127.0.0.1:9000
routes:
  # Creating a job needs no owner. But a stale worker could recreate a deleted job with {"id": 3} in the body,
  # so a request that names its scope in Fencing-Token-Scope is fenced. Any other still passes: let the
  # application ignore such an id, or remove missingToken and missingScope.
  # Put routes such as /jobs/search here, too, before /jobs/{job:int}.
  - path: /jobs
    methods: [POST]
    # Every kind of scope that a worker may hold while it creates a job.
    declare: ['/jobs/{job:int}']
    missingToken: pass
    missingScope: pass
  # Clients may add a format. They write to the same job.
  - path: /jobs/{job:int}.json
    scope: /jobs/{job}
  - path: /jobs/{job:int}/**

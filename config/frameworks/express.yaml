# Express treats /Jobs/17 and /jobs/17 as the same path. JavaScript reads 017, 0x11, 17.0 and 1.7e1 as
# 17, and with parseInt 17abc, too.
upstream:
  url: http://127.0.0.1:9000
routes:
  # Creating a job needs no owner. But a stale worker could recreate a deleted job with {"id": 3} in the body,
  # so a request that names its scope in Fencing-Token-Scope is fenced. Any other still passes: let the
  # application ignore such an id, or remove missingToken and missingScope.
  - path: /jobs
    methods: [POST]
    caseInsensitive: true
    # Every kind of scope that a worker may hold while it creates a job.
    declare: ['/jobs/{job:int}', '/notes/{note}']
    segments: { note: '[0-9a-f]{24}' }
    missingToken: pass
    missingScope: pass
  - path: /jobs/{job:int}/**
    # Leave this out if the application calls app.enable('case sensitive routing').
    caseInsensitive: true
  # MongoDB's ids have 24 hex digits, in upper or lower case.
  - path: /notes/{note}/**
    segments: { note: '[0-9a-f]{24}' }
    caseInsensitive: true

# CouchDB's API. See docs/routes/apis.md.
#
# Revisions alone do not stop a stale worker, because it can read the newest revision and write again.
#
# - A worker must hold every document that its bulk call or replication writes. The holder of any document may change
#   design documents and indexes.
# - Make the whole database one scope if workers cannot list what they write, or if ids have ambiguous characters or
#   come from untrusted input.
# - Writes to _local pass without a token. On pouchdb-server, the body of such a write can name any document, and so
#   change it unfenced. To prevent that, remove missingToken, and replicate with checkpoint: 'target'.
# - _replicate and _replicator have no route, because the server's own writes would not be fenced.
# - COPY gets 400, because its Destination is not a path.
# - After a write with batch=ok, or another 202, new owners wait for up to a minute, unless you set `settle`.
upstream:
  url: http://127.0.0.1:5984
leases: {} # The proxy issues the tokens, and refuses all others.
routes:
  # These change no document.
  - { path: /_session, mode: pass }
  - { path: /*/_all_docs, methods: [POST], mode: pass }
  - { path: /*/_bulk_get, methods: [POST], mode: pass }
  - { path: /*/_changes, methods: [POST], mode: pass }
  - { path: /*/_explain, methods: [POST], mode: pass }
  - { path: /*/_find, methods: [POST], mode: pass }
  - { path: /*/_revs_diff, methods: [POST], mode: pass }
  - { path: /*/_temp_view, methods: [POST], mode: pass }
  - { path: /*/_design/*/_view/*, methods: [POST], mode: pass }

  # In the database "jobs", each document has an owner.
  # A reader that replicates the database stores its checkpoint here.
  - path: /jobs/_local/*
    # Every kind of scope that a worker may hold at the time.
    declare: &scopes ['/jobs/{doc}', /archive]
    missingToken: pass
    # Clients take a 409 for an edit conflict, and retry.
    staleStatus: 412
  # _bulk_docs, _design, _index and others. The next route would take them for documents.
  - path: /jobs/_{endpoint}/**
    paths: literal # deleting an index sends _design%2Fname
    declare: *scopes
    staleStatus: 412
  # An _id in the body can override the URL, so `declare` checks all the worker's other tokens too.
  - path: /jobs/{doc}/**
    scope: /jobs/{doc}
    declare: *scopes
    paths: literal # for the names of attachments
    staleStatus: 412
  # POST creates a document, and PUT the database. DELETE has no route: it would delete every owner's documents.
  - path: /jobs
    methods: [POST, PUT]
    declare: *scopes
    staleStatus: 412

  # The database "archive" has one owner.
  - path: /archive/_local/*
    scope: /archive
    missingToken: pass
    staleStatus: 412
  - path: /archive/**
    paths: literal
    staleStatus: 412

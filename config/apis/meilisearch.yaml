# Meilisearch. Each index has one owner. See docs/routes/apis.md.
#
# A document would be too narrow a scope, because documents can be deleted by filter.
#
# - The next owner waits for `settle` after the last 202, even if the task has finished, so keep one lease for many
#   writes. With a `settle` above 60s, give the client the takeoverTimeout that `fencing-proxy check` prints.
# - For swapIndexes, a worker must hold both indexes.
# - When you cancel or delete tasks, restrict the call to the indexes that you hold, with indexUids.
upstream:
  url: http://127.0.0.1:7700
leases: {} # The proxy issues the tokens, and refuses all others.
fence:
  # Meilisearch responds 202 and writes later. Set this above the longest time that a task can take, from
  # enqueuedAt to finishedAt.
  settle: 30s
routes:
  # These only read.
  - { path: /multi-search, methods: [POST], mode: pass }
  - { path: /indexes/*/search, methods: [POST], mode: pass }
  - { path: /indexes/*/facet-search, methods: [POST], mode: pass }
  - { path: /indexes/*/similar, methods: [POST], mode: pass }
  - { path: /indexes/*/fields, methods: [POST], mode: pass }
  - { path: /indexes/*/documents/fetch, methods: [POST], mode: pass }

  - path: /indexes/{index}/**

  # These name their indexes in the body or the query.
  - { path: /indexes, declare: ['/indexes/{index}'] }
  - { path: /swap-indexes, declare: ['/indexes/{index}'] }
  - path: /tasks/**
    declare: ['/indexes/{index}']
    # Cancelling and deleting tasks are queued too, but get a 200.
    settleAfter: [200]

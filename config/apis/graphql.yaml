# A GraphQL endpoint. See docs/routes/apis.md.
upstream:
  url: http://127.0.0.1:4000
leases: {} # The proxy issues the tokens, and refuses all others.
routes:
  - path: /graphql
    # Some servers also run mutations that arrive as GET.
    methods: [GET, POST]
    declare:
      # By its number, even if a mutation finds the job by its name.
      - /jobs/{job:int}
      # One scope for all notes, because a mutation selects them with a filter.
      - /notes
    # Queries need no token. A mutation without one passes too.
    missingToken: pass

# A WebDAV server, such as nginx or rclone. The files of each owner are one scope. A MOVE or COPY
# between two owners needs both scopes in Fencing-Token-Scope, with a token for each.
upstream:
  url: http://127.0.0.1:9000
routes:
  - path: /files/{owner}/**
    methods: [PUT, DELETE, MKCOL, MOVE, COPY]
    # Some servers write a PUT in place, so an aborted upload would leave a fragment of the file. The
    # price: a new owner waits for the old owner's upload, for upstream.responseTimeout at most.
    onTakeover: finish
  # The proxy counts PROPFIND as a write, but it changes nothing.
  - path: /files/{owner}/**
    methods: [PROPFIND]
    mode: pass

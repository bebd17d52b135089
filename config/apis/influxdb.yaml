# InfluxDB 1.x. Each database has one owner. See docs/routes/apis.md.
#
# A measurement would be too narrow a scope, because DELETE and DROP SERIES select by query, across measurements.
#
# - A worker must hold every database that its statement changes, including the target of SELECT INTO.
# - Continuous queries and retention policies run inside the server, unfenced.
upstream:
  url: http://127.0.0.1:8086
leases: {} # The proxy issues the tokens, and refuses all others.
routes:
  - path: /write
    scope: /databases/{query.db}
  # DELETE, DROP and SELECT INTO also arrive as GET, and a new owner must wait for them. A statement can name
  # another database than ?db= does.
  - path: /query
    methods: [GET, POST]
    declare: ['/databases/{db}']
    # Readers need no token. A DELETE without one passes too, so give them a read-only user.
    missingToken: pass

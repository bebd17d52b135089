# Tomcat's manager, which writes by GET. Jobs hold the lock "deploy". See docs/routes/routes.md#writes-by-get.
#
# Tomcat reports a failed command with status 200 and a body that begins with FAIL. The proxy does not read bodies, so
# `status` counts that write as a success.
upstream:
  url: http://127.0.0.1:9000
routes:
  # A read among the writes. It needs no token. Give each further read that you use such a route.
  - { path: /manager/text/list, methods: [GET], mode: pass }
  # PUT, POST, DELETE and WebSockets, as with --declare deploy.
  - { path: /**, declare: [deploy] }
  # Writes by GET.
  - { path: /manager/text/**, methods: [GET], declare: [deploy] }
  # The JMX proxy reads with ?get= and writes with ?set=, and no route can tell these apart. A GET with a stale token
  # is refused, but one without a token passes, and can write. So make sure that every job sends its token. Never list
  # POST here, and keep this route last, or a POST or a WebSocket would need no token either.
  - { path: /manager/jmxproxy/**, methods: [GET], declare: [deploy], missingToken: pass }

# Supervisor's XML-RPC interface. See docs/routes/apis.md.
#
# - For system.multicall, a worker must hold the group of every call in it.
# - "stop all", "update", "reload" and "shutdown" can change any group. For these, either hold every group, or replace
#   `declare` and `segments` with `scope: /supervisor`.
# - Keep wait=True. Otherwise Supervisor responds before the process has started or stopped.
upstream:
  url: http://127.0.0.1:9001
leases: {} # The proxy issues the tokens, and refuses all others.
routes:
  # These follow a log without end. As writes, they would delay a takeover.
  - { path: /logtail/**, methods: [GET], mode: pass }
  - { path: /mainlogtail, methods: [GET], mode: pass }
  # XML-RPC is POST /RPC2. The web UI on the same port starts and stops processes with GET.
  - path: /**
    methods: [GET, POST]
    # "web", "web:web" and "web:*" all name a process of the group "web".
    declare: ['/groups/{group}']
    segments: { group: '[^:*]+' }
    # Reading needs no token. A write without one passes too.
    missingToken: pass

# The smallest configuration: where the upstream is, and what to fence. full.yaml explains all other settings.
# The Debian package has it in /usr/share/doc/fencing-proxy/config.
upstream:
  url: http://127.0.0.1:9000
routes:
  - path: /jobs/{job:int}/** # every write to a job or below it; the scope is /jobs/17

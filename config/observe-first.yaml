# Introduces the fence without refusing anything. Where you can give a flag, you need no file for that:
#
#   fencing-proxy serve --upstream http://127.0.0.1:9000 --observe
#
# 1. Send the workers' traffic through the proxy, and run `fencing-proxy status`. It lists the writes that
#    enforcing would refuse, and suggests routes for those that have none.
# 2. Add the routes, with mode: observe. Correct the writers that it names.
# 3. When every job has run once, remove the lines with mode: observe and unmatchedWrites.
upstream:
  url: http://127.0.0.1:9000
routes:
  - path: /jobs/{job}/**
    mode: observe
unmatchedWrites: pass

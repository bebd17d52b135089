# Introduces the fence without refusing anything. Where you can give a flag, you need no file for that:
#
#   fencing-proxy serve --upstream http://127.0.0.1:9000 --observe
#
# 1. Send the workers' traffic through the proxy, and run `fencing-proxy status`. It lists the writes that
#    enforcing would refuse, and prints the next step.
# 2. Add the routes that it suggests, or --declare. Correct the writers that it names.
# 3. When every job has run once, remove the lines with mode: observe and unmatchedWrites.
upstream:
  url: http://127.0.0.1:9000
routes:
  - path: /jobs/{job}/**
    mode: observe
unmatchedWrites: pass

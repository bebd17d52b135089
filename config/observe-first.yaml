# Introduces the fence without refusing anything. Where you can give a flag, you need no file for that:
#
#   fencing-proxy serve --upstream http://127.0.0.1:9000 --observe
#
# docs/start/adoption.md has the steps. To enforce, remove the lines with mode: observe and unmatchedWrites.
upstream:
  url: http://127.0.0.1:9000
routes:
  - path: /jobs/{job}/**
    mode: observe
unmatchedWrites: pass

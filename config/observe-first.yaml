# Introduces the fence without refusing anything. Where you can give a flag, you need no file for that:
#
#   fencing-proxy serve --upstream http://127.0.0.1:9000 --observe
#
# docs/start/adoption.md has the steps. To enforce, remove the lines with mode: observe and unmatchedWrites, and reload.
upstream:
  url: http://127.0.0.1:9000
routes:
  # With :int, /jobs/017 cannot be a second scope for job 17. Remove :int only if your ids are not plain numbers,
  # and then see "One resource, one scope" in the manual.
  - path: /jobs/{job:int}/**
    mode: observe
unmatchedWrites: pass

# An S3 server, addressed in path style: /bucket/key. See docs/routes/apis.md.
#
# - Do not set upstream.host, because Host is signed. Add the token's headers after signing, as s3.mjs and `run` do.
# - Use only the path style. If the bucket can also be in the host name, an object has a second name.
# - A folder's name must not be ambiguous, but almost any key is accepted below it. For top-level keys such as
#   "#1.txt", make the bucket the scope.
# - For DeleteObjects, a worker must hold the folder of every key. For a copy, it needs only the destination's.
# - The server applies lifecycle rules by itself, unfenced.
# - The proxy's data directory needs room for the objects and parts that are being uploaded.
# - A stale worker cannot abort its multipart upload, so the next owner must do that.
upstream:
  url: http://127.0.0.1:8333
leases: {} # The proxy issues the tokens, and refuses all others.
fence:
  # S3 allows 5 GiB in one PUT or part, and chunk signatures add to that.
  buffer: 6GB
routes:
  # In the bucket "reports", each top-level folder has an owner.
  - path: /reports/{folder}/**
    paths: literal
  # DeleteObjects and form uploads name their keys in the body. PUT creates or configures the bucket.
  # DELETE has no route, because some servers delete a bucket that still has objects.
  - path: /reports
    methods: [POST, PUT]
    # Every kind of scope that a worker may hold at the time.
    declare: ['/reports/{folder}', /exports]

  # The bucket "exports" has one owner.
  - path: /exports/**
    paths: literal

# An S3 server, addressed in path style: /bucket/key. See docs/routes/apis/s3.md.
upstream:
  url: http://127.0.0.1:8333
leases: {} # The proxy issues the tokens, and refuses all others.
fence:
  # If a worker dies while it uploads an object or a part up to this size, the next owner need not wait.
  buffer: 128MB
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

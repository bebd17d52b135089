name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  quick:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    strategy:
      fail-fast: false
      matrix:
        node: [22, 24]
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: ${{ matrix.node }}
          # The runner's own copy may be months old.
          check-latest: true
          cache: npm
      - run: npm test

  image:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: docker build --pull --tag fencing-proxy .
      - name: Start an API, and the image in front of it
        run: |
          node -e 'http.createServer((_, res) => res.end("ok\n")).listen(9000, "127.0.0.1")' &
          docker run --detach --name proxy --network host --read-only \
            --env FENCING_PROXY_LISTEN=127.0.0.1:8080 \
            --env FENCING_PROXY_UPSTREAM_URL=http://127.0.0.1:9000 \
            --env 'FENCING_PROXY_SCOPE=/jobs/{job:int}/**' \
            fencing-proxy
          for url in http://127.0.0.1:9000 http://127.0.0.1:9901/readyz; do
            curl --fail --silent --show-error --retry 30 --retry-delay 1 --retry-all-errors "$url"
          done
      - name: A write passes, and one with an older token gets a 409
        run: |
          expect() {
            status=$(curl --silent --show-error --max-time 30 --output /dev/null --write-out '%{http_code}' \
              --request PUT --header "Fencing-Token: $1" http://127.0.0.1:8080/jobs/17/state)
            echo "The token $1 got $status, and should get $2."
            [ "$status" = "$2" ]
          }
          expect 42 200
          expect 41 409
      - name: Show the proxy's log
        if: failure()
        run: docker logs proxy

  test:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # The system tests install Debian's packages as root, and create network namespaces and mounts.
    container:
      image: node:20-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
        with:
          # The compatibility tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - name: Let root use the runner's checkout
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: bash .ci/run

name: Locks under faults
on: [push, pull_request]
permissions:
  contents: read
jobs:
  chaos:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    env:
      IMAGE: my-service
    steps:
      - uses: actions/checkout@v5
      - name: Build the service
        run: docker build --tag "$IMAGE" .
      - uses: actions/checkout@v5
        with:
          repository: OWNER/redlock # Your copy of this repository. Pin it with `ref`.
          path: .redlock
      - name: Install Redis and redlock-chaos
        run: |
          sudo apt-get update && sudo apt-get install --yes redis-server
          cargo install --path .redlock/tests/chaos --locked
      - name: Inject faults
        run: redlock-chaos --fail-fast --report chaos.html -- docker run "$IMAGE"
      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() }}
        with:
          name: chaos-report
          path: chaos.html

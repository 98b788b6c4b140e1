name: CI

on:
  push:
    branches: [main]
  pull_request:
  # The nightly run has all checks.
  schedule:
    - cron: "17 4 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  # A fixed version, so that new lints do not fail unrelated changes.
  RUSTUP_TOOLCHAIN: "1.95"

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 245
    env:
      TIER: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && 'full' || '' }}
    steps:
      - uses: actions/checkout@v5
        with:
          # The released commands are built from the history.
          fetch-depth: 0
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - uses: mamba-org/setup-micromamba@v3
      - uses: taiki-e/install-action@v2
        with:
          tool: cargo-nextest,cargo-semver-checks@0.51.0
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ env.TIER }}
      # The linters, the other Redis versions and the released commands.
      - uses: actions/cache@v5
        with:
          path: ~/.cache/redlock-tests
          key: tools-${{ env.TIER }}-${{ hashFiles('.ci/*', 'tests/compat/released') }}
      - name: Allow the tests to create namespaces
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: .ci/run ${TIER:+"$TIER"}
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: findings
          path: |
            target/chaos-*.html
            target/drills/logs
            target/drills/network-logs
            fuzz/artifacts
          if-no-files-found: ignore

  # `.ci/run image` builds on local base images, without optimisation. This is the build of a user.
  image:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - run: docker build -f examples/deploy/Dockerfile -t redlock .
      - run: docker run --rm redlock run --nodes file:///tmp/locks job -- redlock --version

  macos:
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: Swatinem/rust-cache@v2
      - run: brew install protobuf redis bash coreutils util-linux
      - run: cargo build --locked --all-features -p redlock-quorum -p redlock-cli
      - run: target/debug/redlock run --nodes "file://$RUNNER_TEMP/locks" job -- true
      - run: target/debug/redlock demo --in-process --plain
      - run: ./run-tests --quick -- --include-ignored
      # The tests' scripts use setsid, and GNU's env and timeout. Tests that need Linux are not compiled here.
      - name: Test run and elect
        run: |
          PATH=$(brew --prefix coreutils)/libexec/gnubin:$PATH:$(brew --prefix util-linux)/bin
          cargo test --locked --all-features -p redlock-cli --test commands -- run:: --skip as_root

  # The checkout has no symbolic links, as with the defaults of Git for Windows.
  windows:
    runs-on: windows-2025
    timeout-minutes: 45
    defaults:
      run:
        shell: bash
    steps:
      - run: git config --global core.symlinks false
      - uses: actions/checkout@v5
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: Swatinem/rust-cache@v2
      - run: cargo run --locked -p quick-start
      # Only this step runs the test unix_only_nodes_are_refused of the library.
      - run: ./run-tests --quick --features metrics,serde,tls -- --include-ignored

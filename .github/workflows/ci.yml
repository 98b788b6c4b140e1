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
  RUSTUP_TOOLCHAIN: "1.100"

jobs:
  # Each row is a job. Together they run the default steps of `.ci/run`.
  checks:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: Formatting and scripts, steps: format scripts }
          - { name: Licences and unused dependencies, steps: dependencies }
          - { name: Clippy, steps: clippy }
          - { name: Documentation, steps: docs }
          - { name: Tests, steps: tests }
          - { name: Compatibility with the last release, steps: compat }
    steps:
      - uses: actions/checkout@v5
        with:
          # The last release's command and examples are built from the history.
          fetch-depth: 0
      - uses: ./.github/actions/checks
        with:
          steps: ${{ matrix.steps }}

  # The steps that `.ci/run full` adds.
  nightly:
    name: ${{ matrix.name }}
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: Both tiers of tests, steps: all_tests }
          - { name: A fresh machine, steps: fresh }
          - { name: Debian 13, steps: debian_13 }
          - { name: Cargo features, steps: features }
          - { name: Oldest dependencies, steps: lowest_versions }
          - { name: Other platforms, steps: platforms }
          - { name: Released interfaces, steps: semver installed }
          - { name: Packages and archives, steps: outside image dist }
          - { name: Fault injection, steps: chaos demo false_alarms real_ttls }
          - { name: Drills, steps: drills }
          - { name: Network faults, steps: network }
          - { name: Simulation, steps: simulation }
          - { name: Mutation, steps: mutation }
          - { name: Fixed mutants, steps: fixed_mutants }
          - { name: Fuzzing, steps: fuzz }
          - { name: systemd, steps: systemd }
          - { name: Kubernetes, steps: kubernetes }
          - { name: Instructions and code size, steps: instructions build_cost }
          - { name: Security advisories, steps: advisories }
    steps:
      - uses: actions/checkout@v5
        with:
          # The last release's command and examples are built from the history.
          fetch-depth: 0
      - uses: ./.github/actions/checks
        with:
          steps: ${{ matrix.steps }}

  # `.ci/run image` builds on local base images, without optimisation. This is the build of a user.
  image:
    name: Docker image
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - run: docker build -f examples/deploy/Dockerfile -t redlock .
      - run: docker run --rm redlock run --nodes file:///tmp/locks job -- redlock --version

  macos:
    name: macOS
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
      # The tests' scripts use setsid, and GNU's env and timeout. Tests that need Linux are not
      # compiled here.
      - name: Test run and elect
        run: |
          PATH=$(brew --prefix coreutils)/libexec/gnubin:$PATH:$(brew --prefix util-linux)/bin
          cargo test --locked --all-features -p redlock-cli --test commands -- run:: --skip as_root

  # The checkout has no symbolic links, as with the defaults of Git for Windows.
  windows:
    name: Windows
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

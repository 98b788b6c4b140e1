name: Run checks
description: Installs the tools, and runs some steps of .ci/run.

inputs:
  steps:
    description: The names of the steps, separated by spaces.
    required: true

runs:
  using: composite
  steps:
    - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      shell: bash
    - uses: mamba-org/setup-micromamba@v3
    - uses: taiki-e/install-action@v2
      with:
        tool: cargo-nextest,cargo-semver-checks@0.51.0
    - uses: Swatinem/rust-cache@v2
      with:
        key: ${{ inputs.steps }}
    # The linters, the other Redis versions and the released command.
    - uses: actions/cache@v5
      with:
        path: ~/.cache/redlock-tests
        key: tools-${{ inputs.steps }}-${{ hashFiles('.ci/*', 'tests/compat/released') }}
    - name: Allow the tests to create namespaces
      run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      shell: bash
    - run: .ci/run ${{ inputs.steps }}
      shell: bash
    - uses: actions/upload-artifact@v6
      if: failure()
      with:
        name: findings of ${{ inputs.steps }}
        path: |
          target/chaos-*.html
          target/drills/logs
          target/drills/network-logs
          fuzz/artifacts
        if-no-files-found: ignore

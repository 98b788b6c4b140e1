name: Release

on:
  push:
    tags: ["v[0-9]*"]
  # A manual run builds and checks the archives, and publishes nothing.
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    # Programs from the runner itself would need its newer glibc.
    container: rust:1.100-bookworm
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
      - name: Compare the tag with the version
        if: github.event_name == 'push'
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: git config --global --add safe.directory "$PWD"
      - run: apt-get update && apt-get install --yes jq
      - run: MAX_GLIBC=2.34 .ci/dist
      - uses: actions/upload-artifact@v6
        with:
          name: dist-${{ runner.arch }}
          path: target/dist

  check:
    needs: build
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with:
          name: dist-${{ runner.arch }}
          path: dist
      - run: sudo apt-get update
      - run: .ci/dist-check dist/*.tar.gz

  # Only this job can write, and it runs no code of the project or its dependencies.
  publish:
    if: github.event_name == 'push'
    needs: check
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v7
        with:
          pattern: dist-*
          merge-multiple: true
          path: dist
      - name: Attach the archives to the release
        run: |
          if gh release view "$GITHUB_REF_NAME" >/dev/null; then
            gh release upload "$GITHUB_REF_NAME" dist/*
          else
            for archive in dist/*.tar.gz; do
              printf '\n## %s\n' "${archive#dist/}"
              tar -xzOf "$archive" --wildcards '*/INSTALL.md'
            done >notes.md
            gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --notes-file notes.md
          fi

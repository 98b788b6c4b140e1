#!/usr/bin/env bash
# Builds the last release's examples and the programs of its manual against this library, and runs
# them. Prints "ok" or "FAILED" for each of their tests. README.md describes the intended breaks.
#
#   programs.sh [FILTER...]
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. .ci/common
shopt -s nullglob
repository=$PWD workspace=$CARGO_TARGET_DIR/compat/workspace

# This workspace is ours, with the released examples in the place of today's. Cargo knows a package
# by its path within the workspace, so it reuses the library and the dependencies of the tests.
create_workspace() {
    rm -rf "$workspace"
    mkdir -p "$workspace/released"
    ln -s "$repository"/{redlock,redlock-cli,redlock-test-servers,tests} "$workspace"
    cp Cargo.lock "$workspace"
    sed 's|^    "examples|    "released/examples|' Cargo.toml >"$workspace/Cargo.toml"

    # The files get the present time. Otherwise cargo would miss the removal of a patch.
    git archive "$(released_commit)" README.md docs examples redlock/README.md tests/outside/tests |
        tar --extract --touch --directory "$workspace/released"
    sed -i 's|"../../redlock"|"../../../redlock"|' "$workspace/released/examples/quick-start/Cargo.toml"
}

# rust_blocks PAGE: prints its Rust blocks, except for those that are marked as `ignore`.
rust_blocks() {
    # shellcheck disable=SC2016 # The backticks are Markdown.
    sed -nE '/^```rust(,no_run)?$/,/^```$/{/^```/!p}' "$workspace/released/$1" | grep . || fail "$1 has no Rust block"
}

# The released tests check that they contain each Rust block of most pages. This adds the blocks of
# the other pages, which are only compiled.
add_remaining_blocks() {
    # The walkthrough is in docs/ or in examples/, depending on the release.
    local sentinel=examples/sentinel.md
    [ -e "$workspace/released/$sentinel" ] || sentinel=docs/sentinel.md

    {
        echo '#[allow(unused)] mod library_readme {' && rust_blocks redlock/README.md && echo '}'
        echo '#[allow(unused)] mod configuration {' && rust_blocks docs/configuration.md && echo '}'
        echo '#[allow(unused)] async fn sentinel(folder: std::path::PathBuf) -> anyhow::Result<()> {'
        rust_blocks $sentinel && echo 'Ok(()) }'
    } >>"$workspace/released/examples/tests/examples/main.rs"
}

# apply_break PATCH
apply_break() {
    local sentence
    sentence=$(sed -n '1s/^Upgrading: *//p' "$1")
    [ -n "$sentence" ] || fail "$1 must begin with \"Upgrading: \" and a sentence of docs/upgrading.md"
    [[ $(tr -s ' \n' ' ' <docs/upgrading.md) == *"$sentence"* ]] || fail "docs/upgrading.md lacks the sentence of $1: $sentence"

    # The ceiling keeps git from finding our repository, in which it would skip these paths.
    GIT_CEILING_DIRECTORIES=$workspace git -C "$workspace/released" apply "$repository/$1" ||
        fail "$1 does not apply to $(released_version) and the patches before it"
    echo "ok      docs/upgrading.md has the intended break ${1##*/}"
}

# Only the intermediate files are shared, so today's examples stay in their place.
cargo_test() (
    cd "$workspace"
    export CARGO_BUILD_BUILD_DIR=$CARGO_TARGET_DIR CARGO_TARGET_DIR=$CARGO_TARGET_DIR/compat
    timeout --verbose 20m cargo test --offline "${first_tier[@]}" --test examples "$@"
)

# Shows the output of the tests only if one fails, or if none has run.
run_tests() { # FILTER...
    local log=$workspace/log status=0 version
    version=$(released_version)
    RUST_TEST_THREADS=${RUST_TEST_THREADS:-6} cargo_test -- --include-ignored "$@" >"$log" 2>&1 || status=$?
    sed -nE -e "s/^test (.*) \.{3} ok$/ok      $version's \1/p" -e "s/^test (.*) \.{3} FAILED$/FAILED  $version's \1/p" "$log"
    [ $status = 0 ] && grep -q '^test result: ok. [1-9]' "$log" && return

    cat "$log" >&2
    return 1
}

require_released_commit
create_workspace
for patch in tests/compat/breaks/*.patch; do apply_break "$patch"; done
add_remaining_blocks

advice="with this library. If that is intended, see \"Intended breaks\" in tests/compat/README.md"
with_huge_pages cargo_test --no-run || fail "the programs of $(released_version) do not compile $advice"
run_tests "$@" || fail "the programs of $(released_version) fail $advice"

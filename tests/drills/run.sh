#!/usr/bin/env bash
# Builds the client against both versions of the library, and runs the drills.
# tests/drills/README.md describes them.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. .ci/common
unset "${!REDLOCK_@}"

usage() {
    cat <<END
Usage: tests/drills/run.sh [OPTION...] [LAYOUT | EVENT | LAYOUT/EVENT]...

Runs the named cells, or all. A BUILD is a commit, or "tree" for the working tree.

  --candidate BUILD  The build to judge. Default: tree
  --baseline BUILD   The build to compare with. Default: the last release
  --no-baseline      Checks only the absolute limits
  --network          Selects the cells on a real network instead of those on loopback
  --jobs N           The number of cells that run side by side. Default: 5
  --list             Lists the cells, and runs nothing
END
}

commit_of() { # BUILD
    git rev-parse --quiet --verify "$1^{commit}" ||
        fail "this clone has no commit $1: check the name, or run \`git fetch --unshallow\`"
}

# Prints the version of the last release, and the given name of any other build.
name_of() { # BUILD
    if [[ $1 != tree && $(commit_of "$1") == "$(released_commit)"* ]]; then released_version; else echo "$1"; fi
}

# add_client OPTION BUILD: builds the client, and adds it to `arguments`. Both clients have the same
# profile, lock file and target folder. So they share their compiled dependencies.
add_client() {
    local id=tree library="path = '$PWD/redlock'" name package
    if [ "$2" != tree ]; then
        id=$(commit_of "$2")
        library="git = '$(repository_url)', rev = '$id'"
    fi
    name=$(name_of "$2")
    package=$CARGO_TARGET_DIR/drills/$id

    mkdir -p "$package"
    cp Cargo.lock "$package"
    cat >"$package/Cargo.toml" <<END
[package]
name = "drills-client-$id"
edition = "2024"

[[bin]]
name = "drills-client-$id"
path = '$PWD/tests/drills/src/client/main.rs'

[dependencies]
anyhow = "1"
libc = "0.2"
redlock = { package = "redlock-quorum", $library, features = ["config", "etcd", "memcached", "tls", "zookeeper"] }
rustix = { version = "1", features = ["time"] }
tokio = { version = "1", features = ["macros", "rt", "time"] }

[workspace]
END
    echo "building the client of $name" >&2
    cargo build --quiet --profile demo --manifest-path "$package/Cargo.toml"
    arguments+=("$1" "$name=$CARGO_TARGET_DIR/demo/drills-client-$id")
}

candidate=tree baseline=$(released_commit) arguments=() only_lists=false has_network=false
while [ $# != 0 ]; do
    case $1 in
        -h | --help) usage && exit ;;
        --candidate) candidate=${2:?--candidate needs a build} && shift ;;
        --baseline) baseline=${2:?--baseline needs a build} && shift ;;
        --jobs) arguments+=("$1" "${2:?--jobs needs a number}") && shift ;;
        --network) has_network=true && arguments+=("$1") ;;
        --no-baseline) baseline= ;;
        --list) only_lists=true ;;
        -*) usage >&2 && exit 64 ;;
        *) arguments+=("$1") ;;
    esac
    shift
done

./run-tests --install
cargo build --quiet --locked --workspace --all-features --example drills --bin redlock
drills=$CARGO_TARGET_DIR/debug/examples/drills

# A mistyped cell is refused before the clients are built.
cells=$("$drills" --list "${arguments[@]}")
if $only_lists; then echo "$cells" && exit; fi

logs=$CARGO_TARGET_DIR/drills/logs sandbox=()
if $has_network; then
    logs=$CARGO_TARGET_DIR/drills/network-logs sandbox=(tests/drills/sandbox.sh)
    tests/drills/sandbox.sh --prepare
fi

add_client --candidate "$candidate"
[ -z "$baseline" ] || add_client --baseline "$baseline"

rm -rf "$logs"
exec "${sandbox[@]}" "$drills" --logs "$logs" "${arguments[@]}"

#!/usr/bin/env bash
# Checks that programs, scripts and stored data of the released versions still work: run.sh
# [--installed]
#
# It uses the build of the tests, which has all features. With --installed, the command has only its
# default features, and the programs only those that they name. The rolling upgrade starts from the
# first release of each stored format, and from the last release. With --installed, it starts from
# every release. RELEASED_COMMANDS names a folder with redlock-COMMIT or redlock-COMMIT.xz for each
# commit in `released`. Without that variable they are built from the repository's history.
set -euo pipefail
folder=${RELEASED_COMMANDS:+$(realpath -m "$RELEASED_COMMANDS")}
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. .ci/common
unset "${!REDLOCK_@}"

for program in redis-server redis-cli memcached jq; do
    command -v $program >/dev/null || fail "$program is missing: \`.ci/run compat\` installs it"
done
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# get_released COMMIT: provides its command as $work/redlock-COMMIT.
get_released() {
    local name=redlock-$1 cache=${XDG_CACHE_HOME:-$HOME/.cache}/redlock-tests/released/$1 hash
    if [ -z "$folder" ]; then
        if [ ! -x "$cache/bin/redlock" ]; then
            hash=$(git rev-parse --quiet --verify "$1^{commit}") ||
                fail "this clone lacks the released commit $1: run \`git fetch --unshallow\`," \
                    "or set RELEASED_COMMANDS"
            echo "building the command of $1" >&2
            install_command "$cache" --git "$(repository_url)" --rev "$hash" redlock-cli
        fi
        cp "$cache/bin/redlock" "$work/$name"
    elif [ -f "$folder/$name" ]; then
        cp "$folder/$name" "$work/$name"
    elif [ -f "$folder/$name.xz" ]; then
        xz -dc "$folder/$name.xz" >"$work/$name"
    else
        fail "$folder has neither $name nor $name.xz: add it, or unset RELEASED_COMMANDS to build it"
    fi
    chmod +x "$work/$name"
}

# has_features PACKAGE FEATURE...
has_features() {
    local missing
    missing=$(cargo metadata --no-deps --format-version 1 | jq -er --arg name "$1" \
        '.packages[] | select(.name == $name) | $ARGS.positional - (.features | keys) | join(" ")' \
        --args "${@:2}") || return
    if [ -z "$missing" ]; then echo "ok      features of $1"; else echo "FAILED  $1 lacks $missing"; fi
}

has_default_features() { # FEATURE...
    local found feature
    found=$(cargo tree --locked -p redlock-cli --edges normal --depth 0 --format '{f}') || return
    for feature; do
        if [[ ,$found, == *,$feature,* ]]; then echo -n "ok     "; else echo -n "FAILED "; fi
        echo " the default command has $feature"
    done
}

# Runs a group of checks. A compile error or a crash counts as a failed check.
group() {
    "$@" || echo "FAILED  ${*:1:2} ended with code $?"
}

if [ $# = 0 ]; then commits=$(main_released_commits); else commits=$(released_commits); fi
for commit in $commits; do get_released "$commit"; done
cargo build --quiet --locked --workspace --all-features --tests
programs=$CARGO_TARGET_DIR/debug
new=$programs/redlock chaos=$programs/redlock-chaos
if [ $# != 0 ]; then
    [ "$*" = --installed ] || fail "usage: tests/compat/run.sh [--installed]"
    install_command "$work" --path redlock-cli
    new=$work/bin/redlock
fi
{
    group has_features redlock-quorum redis memory memcached etcd zookeeper file \
        tls tls-aws-lc-rs tls-no-provider config metrics testing
    group has_features redlock-cli memcached etcd zookeeper tls metrics demo
    group has_features redlock-quorum serde
    group has_features redlock-cli production tls-aws-lc-rs
    group has_default_features memcached zookeeper tls-aws-lc-rs metrics demo

    # These checks mostly wait, so three lanes run side by side.
    released=("$work"/redlock-*)
    half=$((${#released[@]} / 2))
    FIRST_PORT=7560 group tests/compat/rolling.sh "$new" "${released[@]:0:half}" &
    FIRST_PORT=7620 group tests/compat/rolling.sh "$new" "${released[@]:half}" &
    group tests/compat/cli.sh "$new"
    group tests/compat/chaos.sh "$chaos" "$new"
    wait
} | tee "$work/log"

count() { grep -c "^$1 " "$work/log" || true; }
grep -E '^(FAILED|skipped) ' "$work/log" || true
echo "$(count ok) passed, $(count FAILED) failed, $(count skipped) skipped"
[ "$(count FAILED)" = 0 ]

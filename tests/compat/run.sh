#!/usr/bin/env bash
# Checks this build against the last release. README.md describes the checks.
#
#   run.sh [--installed]
#
# It uses the build of the tests, which has every store. With --installed, it checks only the
# command, with its default features.
set -euo pipefail
folder=${RELEASED_COMMANDS:+$(realpath -m "$RELEASED_COMMANDS")}
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. .ci/common
unset "${!REDLOCK_@}"

[[ $* =~ ^(--installed)?$ ]] || fail "usage: tests/compat/run.sh [--installed]"
for program in redis-server redis-cli memcached etcd java jq; do
    command -v $program >/dev/null || fail "$program is missing: \`.ci/run compat\` installs it"
done
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
old=$work/released

# Provides the command of the last release as $old.
get_released() {
    local name cache
    name=redlock-$(released_commit)
    cache=${XDG_CACHE_HOME:-$HOME/.cache}/redlock-tests/released/$(released_commit)
    if [ -z "$folder" ]; then
        if [ ! -x "$cache/bin/redlock" ]; then
            require_released_commit
            echo "building the command of $(released_version)" >&2
            install_command "$cache" --git "$(repository_url)" --rev "$(git rev-parse "$(released_commit)")" \
                --features etcd redlock-cli
        fi
        cp "$cache/bin/redlock" "$old"
    elif [ -f "$folder/$name" ]; then
        cp "$folder/$name" "$old"
    elif [ -f "$folder/$name.xz" ]; then
        xz -dc "$folder/$name.xz" >"$old"
    else
        fail "$folder has neither $name nor $name.xz: add it, or unset RELEASED_COMMANDS to build it"
    fi
    chmod +x "$old"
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

get_released
cargo build --quiet --locked "${first_tier[@]}" --tests
new=$CARGO_TARGET_DIR/debug/redlock chaos=$CARGO_TARGET_DIR/debug/redlock-chaos
servers=(memcached ZooKeeper etcd)
if [ $# != 0 ]; then
    install_command "$work" --path redlock-cli
    new=$work/bin/redlock
    # The default features do not include etcd.
    servers=(memcached ZooKeeper)
fi
{
    group has_features redlock-quorum redis memory memcached etcd zookeeper file \
        tls tls-aws-lc-rs tls-no-provider config metrics serde testing
    group has_features redlock-cli memcached etcd zookeeper tls tls-aws-lc-rs metrics demo production
    group has_default_features memcached zookeeper tls-aws-lc-rs metrics demo

    # The examples have the default timeouts, so nothing else runs beside them.
    [ $# != 0 ] || group tests/compat/programs.sh

    # These checks mostly wait, so three lanes run side by side.
    FIRST_PORT=7560 group tests/compat/rolling.sh "$new" "$old" Redis directory &
    FIRST_PORT=7620 group tests/compat/rolling.sh "$new" "$old" "${servers[@]}" &
    group tests/compat/cli.sh "$new"
    group tests/compat/chaos.sh "$chaos" "$new"
    wait
} | tee "$work/log"

count() { grep -c "^$1 " "$work/log" || true; }
grep -E '^(FAILED|skipped) ' "$work/log" || true
echo "$(count ok) passed, $(count FAILED) failed, $(count skipped) skipped"
[ "$(count FAILED)" = 0 ]

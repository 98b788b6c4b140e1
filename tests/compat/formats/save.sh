#!/usr/bin/env bash
# Lets a command write locks, and prints the stored data as a fixture. README.md describes the
# fixtures. Needs the store's server, the free ports 7701 to 7703, and redis-cli or curl and jq.
# shellcheck disable=SC2016 # Scripts in single quotes are for the command under the lock.
set -euo pipefail
usage="usage: save.sh REDLOCK redis|etcd|directory|containers"
redlock=$(realpath "${1:?$usage}") store=${2:?$usage}
ports=(7701 7702 7703) servers=() holders=() wrapper=()

work=$(mktemp -d)
cd "$work"
unset "${!REDLOCK_@}"
export REDLOCK_CONFIG=$work/nodes.toml

finish() {
    rm -f ./*.held
    [ ${#holders[@]} = 0 ] || wait "${holders[@]}" || true
    [ ${#servers[@]} = 0 ] || kill "${servers[@]}"
    wait
    rm -rf "$work"
}
trap finish EXIT

# soon COMMAND...: waits until it succeeds, and fails if the last background job ends first.
soon() {
    until "$@"; do
        kill -0 $!
        sleep 0.05
    done
}

# configure URL...: the long TTL outlasts any test that loads the fixture.
configure() {
    printf '[lock.redlock]\nnodes = [%s]\nnodeTimeout = "5s"\nmaxExpiration = "10m"\n' \
        "$(printf '"%s",' "$@")" >"$REDLOCK_CONFIG"
}

start_redis() {
    local port
    for port in "${ports[@]}"; do
        redis-server --bind 127.0.0.1 --port "$port" --save '' >"$port.log" &
        servers+=($!)
        soon grep -qs 'Ready to accept connections' "$port.log"
    done
    configure "${ports[@]/#/redis://127.0.0.1:}"
    "$redlock" init --yes >&2
}

# Unlike `init`, `wait` leaves the key of the quarantine. It takes as long as maxExpiration.
start_etcd() {
    etcd --data-dir etcd --listen-peer-urls http://127.0.0.1:0 \
        --listen-client-urls "http://127.0.0.1:${ports[0]}" --advertise-client-urls "http://127.0.0.1:${ports[0]}" 2>etcd.log &
    servers+=($!)
    soon grep -qs 'ready to serve client requests' etcd.log
    configure "etcd://127.0.0.1:${ports[0]}"
    "$redlock" wait --timeout 15m >&2
}

offers() { [[ $("$redlock" run --help) == *"$1"* ]]; }

# take NAME OPTION...: acquires and releases a lock, and notes its token.
take() {
    "${wrapper[@]}" "$redlock" run -w 60 "${@:2}" "$1" -- sh -c 'echo $REDLOCK_FENCING_TOKEN' >"$1.token"
}

# hold NAME SUBCOMMAND OPTION...: holds a lock until this script ends, and notes its token.
hold() {
    "${wrapper[@]}" "$redlock" "${@:2}" --ttl 10m "$1" -- \
        sh -c 'echo $REDLOCK_FENCING_TOKEN >"$0.token"; touch "$0.held"; while [ -e "$0.held" ]; do sleep 0.05; done' "$1" &
    holders+=($!)
    soon test -e "$1.held"
}

# move_ahead NAME: sets its counter a day ahead of the clock. The command continues from there.
move_ahead() {
    local port counter
    counter=$(date -d tomorrow +%s%6N)
    for port in "${ports[@]}"; do redis-cli -p "$port" set "#redlock:aux:{redlock:$1}" "$counter" >/dev/null; done
}

write_locks() {
    hold held run
    hold boss elect --value web-3
    if offers --slots; then hold import run --slots 1; fi
    if offers --once-per; then take nightly --once-per 1h; fi

    # This counter must be above the floor, which begins a second ahead of the clock.
    sleep 2
    take released
}

write_redis_locks() {
    move_ahead ahead
    take ahead
    offers --shared || return 0

    hold catalog run --shared
    # A reader leaves a counter without a description.
    move_ahead bare
    take bare --shared
}

# print_entry NAME: prints stdin as a TOML string. Long padding becomes "<N blanks>".
print_entry() {
    { printf "\"%s\" = '''" "$1" && echo && cat && echo "'''"; } |
        awk 'match($0, /  +$/) { $0 = substr($0, 1, RSTART - 1) "<" RLENGTH " blanks>" } { print }'
}

print_header() {
    local file
    echo "# Saved by save.sh from $("$redlock" --version). Do not edit."
    echo "wall_micros = $(date +%s%6N)"
    # The uptime is rounded down, and must not be earlier than the last write.
    awk '{ print "uptime_seconds = " int($1) + 1 }' /proc/uptime

    printf '\n[tokens]\n'
    for file in *.token; do echo "${file%.token} = $(cat "$file")"; done
}

print_redis() {
    local port key keys
    for port in "${ports[@]}"; do
        mapfile -t keys < <(redis-cli -p "$port" keys '*' | LC_ALL=C sort)
        printf '\n[[servers]]\naddress = "127.0.0.1:%s"\n\n[servers.keys]\n' "$port"
        for key in "${keys[@]}"; do redis-cli -p "$port" get "$key" | head -c -1 | print_entry "$key"; done

        printf '\n[servers.ttl_millis]\n'
        for key in "${keys[@]}"; do echo "\"$key\" = $(redis-cli -p "$port" pttl "$key")"; done | grep -v ' -1$'
    done
}

ask_etcd() { # PATH JSON
    curl --silent --fail --noproxy '*' --data "$2" "http://127.0.0.1:${ports[0]}/v3/$1"
}

print_etcd() {
    local key lease
    ask_etcd kv/range '{"key": "AA==", "range_end": "AA=="}' | jq '.kvs[] | .key |= @base64d' >keys.json

    printf '\n[keys]\n'
    jq -r .key keys.json | while read -r key; do
        jq -j --arg key "$key" 'select(.key == $key) | .value // "" | @base64d' keys.json | print_entry "$key"
    done

    printf '\n[leases]\n'
    jq -r 'select(.lease) | "\"\(.key)\" = \(.lease)"' keys.json

    printf '\n[lease_seconds]\n'
    jq -r '.lease // empty' keys.json | sort -u | while read -r lease; do
        echo "$lease = $(ask_etcd lease/timetolive "{\"ID\": \"$lease\"}" | jq -r .TTL)"
    done
}

# A name that ends with a slash is an empty folder.
print_directory() (
    cd locks
    printf '\n[files]\n'
    find . -type d -empty -printf '"%P/" = ""\n' -o -type f -empty -printf '"%P" = ""\n' | LC_ALL=C sort
    find . -type f ! -empty -printf '%P\n' | LC_ALL=C sort | while read -r file; do
        # shellcheck disable=SC2094 # Both only read the file.
        print_entry "$file" <"$file"
    done
)

case $store in
    redis) start_redis ;;
    etcd) start_etcd ;;
    directory) configure "file://$work/locks" ;;
    containers)
        configure "file://$work/locks"
        wrapper=(unshare --user --map-root-user --time --fork --kill-child)
        ;;
    *) echo "$usage" >&2 && exit 64 ;;
esac

write_locks
if [ "$store" = redis ]; then write_redis_locks; fi
print_header
case $store in
    redis) print_redis ;;
    etcd) print_etcd ;;
    *) print_directory ;;
esac

#!/usr/bin/env bash
# Runs a command in private user, network, mount and PID namespaces, in which the drills build their
# networks. No link leads out of them. All processes and temporary files vanish with the command,
# even if it is killed.
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin
. .ci/common

namespaces=(unshare --user --map-root-user --net --mount --pid --mount-proc --kill-child)

missing_packages() {
    local entry
    for entry in ip:iproute2 ss:iproute2 nft:nftables dnsmasq:dnsmasq-base {unshare,nsenter,setpriv}:util-linux; do
        command -v "${entry%:*}" >/dev/null || echo "${entry#*:}"
    done | uniq | xargs
}

install_packages() {
    local packages sudo=()
    packages=$(missing_packages)
    [ -n "$packages" ] || return 0

    [ "$(id -u)" = 0 ] || sudo=(sudo -n)
    "${sudo[@]}" apt-get --version >/dev/null 2>&1 ||
        fail "the network drills need these packages, or your system's equivalents: $packages"
    quietly "${sudo[@]}" sh -c "apt-get update; apt-get install -y --no-install-recommends $packages"
}

require() { # FEATURE PROBE...
    "${namespaces[@]}" "${@:2}" || fail "the network drills need a kernel that provides $1"
}

replace_file() { # PATH CONTENT
    local target copy
    target=$(realpath -m "$1")

    # With systemd-resolved, the file is a link into /run, which is private and empty by now.
    if [[ $target == /run/* ]]; then
        mkdir -p "${target%/*}"
        echo "$2" >"$target"
        return
    fi

    copy=$(mktemp)
    echo "$2" >"$copy"
    mount --bind "$copy" "$target" || fail "the network drills need the file $1, to mount their own over it"
}

case ${1:?usage: tests/drills/sandbox.sh --prepare | COMMAND...} in
    --prepare)
        install_packages
        require "user, network, mount and PID namespaces to this user" true
        require "bridge devices" ip link add switch type bridge
        require "veth devices" ip link add port type veth peer name eth0
        require "nftables for bridges" nft 'add table bridge probe
            add chain bridge probe faults { type filter hook forward priority 0; }
            add rule bridge probe faults numgen random mod 100 < 5 counter drop'
        ;;
    --inside)
        [ $$ = 1 ] || fail "--inside is only for this script's own use"

        # This also hides the sockets of the machine's DNS caches.
        mount -t tmpfs none /run
        export TMPDIR=/run

        # The runner starts a Redis on loopback to learn which settings it has.
        ip link set lo up

        # Each network has its own name server at this address. The resolver keeps its default
        # timeouts.
        replace_file /etc/resolv.conf "nameserver 192.0.2.53"
        replace_file /etc/nsswitch.conf "hosts: files dns"
        unset RES_OPTIONS LOCALDOMAIN
        "${@:2}"
        ;;
    *)
        # unshare ignores SIGTERM and SIGINT. So this shell stays, and its end kills the namespaces.
        trap 'exit 130' INT
        setpriv --pdeathsig KILL "${namespaces[@]}" "$BASH" "$0" --inside "$@" &
        wait $!
        ;;
esac

#!/bin/bash
# Calls redlock-chaos with its documented options, and checks its exit codes and JSON:
#
#   chaos.sh REDLOCK_CHAOS REDLOCK
#
# Prints "ok" or "FAILED" for each check. Needs redis-server and jq.
# shellcheck disable=SC2016,SC2329 # Quoted scripts are for the program under test; `check` calls functions.
set -u
: "${2:?usage: chaos.sh REDLOCK_CHAOS REDLOCK}"
chaos=$(realpath "$1") redlock=$(realpath "$2") work=$(mktemp -d) failed=0
trap 'rm -rf "$work"' EXIT
cd "$work" || exit 1

# check WHAT COMMAND...: the command succeeds.
check() {
    if "${@:2}" >/dev/null; then
        echo "ok      redlock-chaos: $1"
    else
        echo "FAILED  redlock-chaos: $1" && failed=1 && tail -n 5 out log >&2
    fi
}

# ends CODE ARGUMENTS...: redlock-chaos ends with this code, and leaves its output in the file
# `out`.
ends() {
    timeout 120 "$chaos" "${@:2}" >out 2>log </dev/null
    [ $? = "$1" ]
}

# offers SUBCOMMAND WORD...: its help has each of the words.
offers() {
    local word
    ends 0 ${1:+"$1"} --help || return
    for word in "${@:2}"; do grep -qwe "$word" out || { echo "no $word" >log && return 1; }; done
}

json() { jq -e "$1" out; }

check "options and commands" offers "" --faults --scope --clients --for --ttl --seed --min-handovers --until-handovers \
    --fail-fast --check --check-timeout --timeout --show-output --fleet --nodes --max-ttl --json --report --history \
    --tasks --names --no-election --without --once-per --listen --version hold scenarios simulate model mutants soak
check "options of hold" offers hold -s --shared --token
check "options of scenarios" offers scenarios --list --fleet --without
check "options of simulate" offers simulate --seeds --from --plan --without
check "options of model" offers model --all --without
check "options of mutants" offers mutants --fast --seeds --write
check "options of soak" offers soak --for
# Values are parsed before --version is reached.
faults=kill,pause,outage,amnesia,power,flush,promote,replica,backup,full,clock,slew,partition,delay,reset
faults+=,stall,late-grant,late-release,switchover
for option in --faults={$faults,reply-lost,client-kill,client-pause,client-stop,all} --scope={minority,mixed,majority} \
    --fleet={process,docker,memcached,etcd,zookeeper,file,sentinel} --without=quarantine; do
    check "$option" ends 0 "$option" --version
done
check "a duration without a unit" ends 0 --ttl=4 --version
check "an unknown fault is refused" ends 2 --faults=other --version
check "the list of scenarios" ends 0 scenarios --list

small=(--json --seed 1 --nodes 1 --clients 2 --faults delay --ttl 2s --timeout 60s)
safe=("$redlock" run job -- "$chaos" hold job -- sleep 0.02)
check "a safe program passes" ends 0 "${small[@]}" --for 60s --min-handovers 1 --until-handovers 1 --max-ttl 2s \
    --check true --check-timeout 1m --report report.html --history history.jsonl --show-output -- "${safe[@]}"
check "the result of a pass" json '
    [.outcome, .seed, .report, .violations] == ["passed", 1, "report.html", []]
    and ([.reason, .server, .command | type] | unique) == ["string"]
    and ([.holds, .handovers, .late_overlaps, .faults.delay | type] | unique) == ["number"]
    and (.not_injected | type) == "array"'
check "the rules of a pass" json '
    ["mutual_exclusion", "token_order", "liveness", "data_check"] - [.rules[] | select(.status == "passed").rule] == []
    and all(.rules[]; [.violations, .exercised, .evidence | type] == ["number", "number", "string"])'
check "the idle locks of a pass" json '.idle_locks == []'
check "the limits of a pass" json 'has("left_out") and has("advice")'
check "the report" grep -qi '<html' report.html
check "the history" jq -es 'length > 1' history.jsonl

check "a program without a lock fails" ends 1 "${small[@]}" --for 60s --fail-fast -- "$chaos" hold job -- sleep 0.5
check "the result of a failure" json '
    .outcome == "failed" and any(.rules[]; [.rule, .status] == ["mutual_exclusion", "failed"] and .violations > 0)
    and (.violations[0] | [.rule, (.detail, .at_seconds, .clients | type)] == ["mutual_exclusion", "string", "number", "array"])'
check "the explanation of a failure" json '
    has("cause") and (.duration_seconds | type) == "number" and (.violations[0].explanation | has("cause") and has("notes"))'
check "the default report" test -s chaos-1.html

# The lines of the protocol, as a program in any language sends them.
reader='exec 3<>"/dev/tcp/${CHAOS_REPORT%:*}/${CHAOS_REPORT##*:}"
    [ "$CHAOS_TTL_MS" = 2000 ] && [ -n "$REDLOCK_NODES" ] || exit 1
    for line in "enter-shared job" "valid 60000" alive leave; do
        echo "$line" >&3 && read -r reply <&3 && [ "$reply" = ok ] && sleep 0.02 || exit 1
    done'
check "readers alone are inconclusive" ends 2 "${small[@]}" --for 1s -- bash -c "$reader"
check "the result without evidence" json '
    .outcome == "inconclusive" and .holds > 0 and any(.rules[]; .status == "not_exercised")'
check "a missing program" ends 2 "${small[@]}" -- /no/such/program
check "the result of an error" json 'keys == ["outcome", "reason"]'
exit $failed

//! Describes the output of `--json`, key by key: `a.b` is in the object `a`, `a[].b` in each object
//! of the array `a`.

use std::fmt::Write as _;

/// The keys and their meaning. Empty for a subcommand without JSON.
fn keys(subcommand: &str) -> Vec<&'static (&'static str, &'static str)> {
    let all = match subcommand {
        "status" => STATUS,
        "list" => return STATUS.iter().filter(|(key, _)| is_shown_by_list(key)).chain(LIST).collect(),
        "doctor" => DOCTOR,
        "wait" => WAIT,
        "observe" => OBSERVE,
        "demo" => DEMO,
        _ => &[],
    };
    all.iter().collect()
}

/// `list` shows periods and locks as `status` does, but not node by node.
fn is_shown_by_list(key: &str) -> bool {
    key.starts_with("periods") || (key.starts_with("locks[].") && !key.starts_with("locks[].nodes"))
}

/// The section of a manual page; empty for a subcommand without JSON.
pub(super) fn section(subcommand: &str) -> String {
    if keys(subcommand).is_empty() {
        return String::new();
    }
    let mut page = ".SH JSON\nThis is what \\-\\-json prints. a.b is the key b in the object a, and a[].b is the key b in each object of the array a. Unknown \
             values are null. Keys are never renamed or removed, but new ones may be added.\n"
        .to_owned();
    for (key, what) in keys(subcommand) {
        // Writing to a string does not fail.
        let _ = writeln!(page, ".TP\n\\fB{}\\fR\n{}", super::page::escaped(key), super::page::escaped(what));
    }
    page
}

const STATUS: &[(&str, &str)] = &[
    ("quorum.nodes", "how many nodes there are"),
    ("quorum.needed", "how many must grant a lock"),
    ("reached", "how many nodes reply"),
    ("readiness.ready", "whether a quorum of nodes would grant a lock now"),
    ("readiness.granting", "how many nodes would"),
    ("readiness.ready_in_ms", "when enough of them will, if they recover by themselves"),
    ("readiness.needs_people", "whether waiting does not help, because a setting must be changed"),
    ("readiness.why", "the same in a sentence"),
    ("node_set", "the number of the node set that is configured"),
    ("nodes[].address", "the node, without credentials"),
    ("nodes[].state", "admitted, new, quarantined, unguarded (no restart guard), unknown or unreached"),
    ("nodes[].node_set", "the number of the node set that the node is in"),
    (
        "nodes[].is_of_another_set",
        "whether it differs from the configured one; if so, the node rejects clients with this list",
    ),
    ("nodes[].quarantined_for_ms", "how long it will refuse new locks"),
    ("nodes[].version", "of the server"),
    ("nodes[].clock_ahead_us", "how far its clock is ahead of this machine's"),
    ("nodes[].error", "why it was not reached"),
    ("locks[].name", "the lock's name; bytes that are not UTF-8 are escaped"),
    ("locks[].name_hex", "its bytes"),
    ("locks[].semaphore", "the name of the semaphore, if this is one of its permits"),
    ("locks[].slot", "the permit's slot"),
    (
        "locks[].state",
        "held, revoked (others are kept out until the holder's validity has ended), free, undecided (not held, but no quorum would grant it) or unknown (somebody may hold it)",
    ),
    ("locks[].leader.candidate", "the name of the leader, if this is the lock of an election"),
    ("locks[].leader.epoch", "its fencing token"),
    ("locks[].leader.value", "the text of --value"),
    ("locks[].holder.host", "the holder's machine; all holder fields are self-reported"),
    ("locks[].holder.pid", "its process id"),
    ("locks[].holder.since_ms", "when it acquired the lock, in milliseconds since 1970"),
    ("locks[].holder.text", "its description; for redlock run, the name of the program"),
    ("locks[].held_for_ms", "how long the holder has held the lock"),
    ("locks[].remaining_ms", "how long a quorum keeps the lock unless it is renewed"),
    ("locks[].token", "the greatest token that a quorum knows; the holder's is this or smaller"),
    (
        "locks[].reason.code",
        "why the lock is taken: live, abandoned_step, not_renewed, takeover_delay or revoked",
    ),
    (
        "locks[].reason.why",
        "the same in words, with the command that frees a lock whose holder is gone; null if live",
    ),
    (
        "locks[].reason.not_renewed_for_ms",
        "the time since the last renewal, if the holder has stopped renewing",
    ),
    (
        "locks[].reason.revoked_holder.host",
        "the machine of the holder that was revoked; holder is then the client that revoked it",
    ),
    ("locks[].reason.revoked_holder.pid", "its process id"),
    ("locks[].reason.revoked_holder.since_ms", "when it acquired the lock"),
    ("locks[].reason.revoked_holder.text", "its description"),
    ("locks[].votes", "how many nodes have granted the lock to the holder"),
    ("locks[].shared", "whether readers hold it; holder is then the oldest reader, and token is null"),
    (
        "locks[].readers[].state",
        "held or revoked; the array has each reader of a shared lock, the oldest first",
    ),
    ("locks[].readers[].holder.host", "the reader's machine, or that of the client that revoked it"),
    ("locks[].readers[].holder.pid", "its process id"),
    ("locks[].readers[].holder.since_ms", "when it acquired the lock, in milliseconds since 1970"),
    ("locks[].readers[].holder.text", "its description"),
    ("locks[].readers[].held_for_ms", "how long it has held the lock"),
    ("locks[].readers[].remaining_ms", "how long a quorum keeps this reader unless it renews"),
    ("locks[].readers[].reason.code", "why this reader has the lock, as above"),
    ("locks[].readers[].reason.why", "the same in words"),
    (
        "locks[].readers[].reason.not_renewed_for_ms",
        "the time since its last renewal, if it has stopped renewing",
    ),
    ("locks[].readers[].reason.revoked_holder.host", "the machine of the reader that was revoked"),
    ("locks[].readers[].reason.revoked_holder.pid", "its process id"),
    ("locks[].readers[].reason.revoked_holder.since_ms", "when it acquired the lock"),
    ("locks[].readers[].reason.revoked_holder.text", "its description"),
    ("locks[].readers[].votes", "how many nodes have this reader"),
    ("locks[].waiters", "how many clients are in the wait queue, 64 at most; null if unknown"),
    ("locks[].nodes[].address", "the node"),
    ("locks[].nodes[].vote", "held, free, or none if it does not reply"),
    ("locks[].nodes[].readers", "how many readers the node has, revoked ones included"),
    ("locks[].nodes[].is_holders", "whether the holder has this node's vote"),
    ("locks[].nodes[].remaining_ms", "how long it is kept there"),
    ("locks[].nodes[].token", "the greatest token that the node knows"),
    ("locks[].nodes[].holder.host", "who has it there, as above"),
    ("locks[].nodes[].holder.pid", "its process"),
    ("locks[].nodes[].holder.since_ms", "when it acquired the lock"),
    ("locks[].nodes[].holder.text", "its description"),
    ("locks[].nodes[].error", "why the node does not reply"),
    ("periods[].name", "a job of --once-per that is not due; periods is null if too few nodes reply"),
    ("periods[].name_hex", "the bytes of its name"),
    ("periods[].started_by.host", "the machine that started it"),
    ("periods[].started_by.pid", "the process id"),
    ("periods[].started_by.since_ms", "the start, in milliseconds since 1970"),
    ("periods[].started_by.text", "the description; for redlock run, the name of the program"),
    ("periods[].length_ms", "the length of the period"),
    ("periods[].elapsed_ms", "the time since the start"),
    ("periods[].remaining_ms", "the time until the job is due"),
];

const LIST: &[(&str, &str)] =
    &[("complete", "false if locks may be missing, or if the state of one is unknown")];

const DOCTOR: &[(&str, &str)] = &[
    ("ok", "whether the exit code is 0"),
    ("nodes", "how many nodes there are"),
    ("quorum", "how many must grant a lock"),
    ("worst", "the severity of the worst finding"),
    ("findings[].node", "the node, or null if it is about all nodes"),
    ("findings[].severity", "good, note, unknown, warning or error"),
    ("findings[].found", "what was found"),
    ("findings[].advice", "what to do"),
    ("findings[].code", "the stable name of its cause, such as single-server"),
    ("findings[].ignored", "whether --ignore names that code"),
    ("readiness.ready", "whether a quorum of nodes would grant a lock now"),
    ("readiness.granting", "how many nodes would"),
    ("readiness.ready_in_ms", "when enough of them will, if they recover by themselves"),
    ("readiness.needs_people", "whether waiting does not help, because a setting must be changed"),
    ("readiness.why", "the same in a sentence"),
    ("restart.outage_ms", "how long new locks are refused after all nodes restart together"),
    ("restart.paced_ms", "how long the quarantines take if the nodes restart one after the other"),
    ("restart.nodes[].address", "the node"),
    (
        "restart.nodes[].effect",
        "the effect of restarting it: nothing, quarantine, lost_locks (a held lock can be granted again), unusable (clients with trustAof cannot use the node) or unknown",
    ),
    ("restart.nodes[].quarantine_ms", "how long it refuses new locks after a restart"),
    ("restart.nodes[].why", "the cause of the effect"),
    ("restart.nodes[].advice", "the change that avoids it"),
    ("try.name", "the name of the lock that --try used"),
    ("try.acquired", "whether it was acquired and released"),
    ("try.acquire_ms", "how long the acquisition took"),
    ("try.release_ms", "how long the release took"),
    ("try.error", "why it was not acquired or not released"),
    (
        "try.passed",
        "the features that worked on every node that can grant: renewal, wakeups, queue or shared",
    ),
    ("try.failed", "the features that failed on a node; findings has the reasons"),
];

const WAIT: &[(&str, &str)] = &[
    ("ok", "whether the exit code is 0"),
    ("waited_ms", "how long the command has waited"),
    ("timeout_ms", "how long it would have waited at most"),
    ("error", "why the exit code is not 0"),
    ("nodes[].address", "the node, without credentials"),
    ("nodes[].ready", "whether its state is ready"),
    (
        "nodes[].state",
        "ready, unreached, unusable (it refuses this client, or its vote does not count), starting, new (its quarantine has not begun), quarantined, provisional (its fencing counters are not confirmed) or degraded (a member of the ensemble does not serve)",
    ),
    ("nodes[].quarantined_for_ms", "the rest of its quarantine"),
    ("nodes[].why", "why it is not ready"),
];

const OBSERVE: &[(&str, &str)] = &[
    ("event", "leader, no_leader or disconnected (the leader is not known); one object per line"),
    ("at_ms", "when it was seen, in milliseconds since 1970"),
    ("candidate", "the name of the leader; this and the following keys appear only in leader events"),
    ("epoch", "its fencing token"),
    ("value", "the text of --value; empty without one"),
    ("host", "its machine"),
    ("pid", "its process"),
    ("since_ms", "when it began to lead, in milliseconds since 1970"),
    (
        "quorum_replied",
        "only in disconnected events: whether a quorum has replied, but cannot rule out a leader",
    ),
    ("error", "only in disconnected events: why the leader is not known"),
];

const DEMO: &[(&str, &str)] = &[
    ("ok", "whether the exit code is 0"),
    ("faults", "what went wrong, in words"),
    ("expected", "how often the counter should have been incremented"),
    ("counter", "the result"),
    ("holds", "how often the lock was held"),
    ("overlaps", "how many holds began before the previous one had ended"),
    ("repeatedTokens", "how many fencing tokens were not greater than all earlier ones"),
    ("problems", "messages from the contenders"),
    ("time", "how long it took; all times are in seconds"),
    ("cyclesPerSecond", "holds a second"),
    ("meanWait", "how long a contender waited on average"),
    ("longestWait", "the longest wait of a contender"),
    ("nodes[].address", "the node"),
    ("nodes[].granted", "how many requests it granted"),
    ("nodes[].refused", "how many it refused"),
    ("nodes[].failed", "how many got no reply"),
    ("nodes[].state", "up, or what was done to it"),
];

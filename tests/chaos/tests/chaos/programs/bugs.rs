//! Each aimed fault finds its bugs in the client of `examples/bugs`, and raises no false alarm
//! without them.

use rustix::process::Signal;

use super::run::{CLIENT, Run, status};

fn start(options: &str, variant: &str) -> Run {
    let program: Vec<_> = ["python3", CLIENT].into_iter().chain(variant.split(' ')).collect();
    // Each run ends as soon as it has its evidence, so only a very busy machine needs the whole
    // time.
    Run::start(&format!("--for 3m --fail-fast {options}"), &program, &[])
}

#[track_caller]
fn assert_two_holders(options: &str, variant: &str) -> Run {
    let mut run = start(options, variant);
    assert_eq!(status(&run.expect(1, "failed"), "mutual_exclusion"), "failed");
    run
}

#[test]
#[ignore = "second tier: depends on chance"]
fn a_split_finds_a_majority_of_replies() {
    // With this seed the first partition is a split. Another kind could find the bug too, and end
    // the run.
    let run = assert_two_holders("--seed 3 --nodes 3 --faults partition", "majority-of-replies");
    assert!(run.read("stderr").contains("split: reaches only node"));
}

#[test]
#[ignore = "second tier: depends on chance"]
fn a_stall_finds_a_validity_that_starts_too_late() {
    let run = assert_two_holders("--nodes 3 --faults stall", "validity-from-reply");
    assert!(run.read("stderr").contains("(at the grant by SET)"));
}

#[test]
#[ignore = "second tier: depends on chance"]
fn a_stall_finds_a_token_that_precedes_the_lock() {
    let mut run = start("--nodes 3 --faults stall", "token-before-lock");
    assert_eq!(status(&run.expect(1, "failed"), "token_order"), "failed");
}

#[test]
#[ignore = "second tier: depends on chance"]
fn a_stall_finds_a_renewal_that_starts_too_late() {
    let run = assert_two_holders("--nodes 1 --ttl 1s --faults stall", "renewal-from-reply");
    assert!(run.read("stderr").contains("(at the renewal by EVAL)"));
}

#[test]
#[ignore = "second tier: depends on chance"]
fn a_stall_finds_a_renewal_that_looks_like_the_grant() {
    let run = assert_two_holders("--nodes 1 --ttl 1s --faults stall", "renew-with-set");
    assert!(run.read("stderr").contains("(at the renewal by SET)"));
}

#[test]
#[ignore = "second tier: depends on chance"]
fn cutting_off_each_node_finds_a_token_that_is_not_stored() {
    let mut run = start("--nodes 3 --faults partition,late-release", "token-not-stored");
    assert_eq!(status(&run.expect(1, "failed"), "token_order"), "failed");
}

#[test]
#[ignore = "second tier: depends on chance"]
fn a_leader_that_never_steps_down_fails() {
    assert_two_holders("--nodes 1 --ttl 600ms --faults client-pause", "never-steps-down");
}

#[test]
#[ignore = "second tier: depends on chance"]
fn a_late_release_finds_get_then_del() {
    let run = assert_two_holders("--nodes 3 --faults late-release", "get-then-del");
    assert!(run.read("stderr").contains("(at the release by DEL)"));
}

/// The script grants with nil, so only the reports show which reply is a grant. Another write
/// follows it.
#[test]
#[ignore = "second tier: depends on chance"]
fn a_late_grant_finds_a_missing_validity_check() {
    let script = r#"
        use_node
        redis() { echo "$*" >&4; read -r reply <&4; }
        while sleep 0.1; do
            redis EVAL "\"if not redis.call('set', KEYS[1], $$, 'nx', 'px', $CHAOS_TTL_MS) then return 1 end\"" 1 job
            [[ $reply == '$-1'* ]] || continue
            redis INCR statistics
            report enter job; sleep 0.05; report leave
            redis EVAL "\"if redis.call('get', KEYS[1]) == '$$' then redis.call('del', KEYS[1]) end\"" 1 job
        done"#;
    let mut run = Run::script("--for 3m --clients 2 --faults late-grant --fail-fast", script);
    assert_eq!(status(&run.expect(1, "failed"), "mutual_exclusion"), "failed");
    assert!(run.read("stderr").contains("(at the grant by EVAL)"));
}

#[test]
#[ignore = "second tier: depends on chance"]
fn a_failover_loses_the_lock_of_one_server() {
    assert_two_holders("--nodes 1 --faults promote", "correct-job");
}

#[test]
#[ignore = "second tier: depends on chance"]
fn the_correct_client_passes_each_fault_at_a_step() {
    let mut run =
        start("--nodes 3 --faults stall,late-grant,late-release --min-handovers 1", "correct-fenced");
    ["stall", "late-grant", "late-release"].into_iter().for_each(|kind| run.wait_for_faults(kind, 1));
    run.wait_for_faults("stall", 2);
    run.signal(Signal::INT);
    assert_eq!(status(&run.expect(0, "passed"), "token_order"), "passed");
}

#[test]
#[ignore = "second tier: depends on chance"]
fn an_unchecked_renewal_fails_without_valid() {
    let result = start("--nodes 1 --ttl 1s --faults stall", "renew-any-owner --no-valid").expect(1, "failed");
    assert_eq!(result["cause"]["kind"], "renewal_without_check");
    assert!(result["remedy"].as_str().unwrap().contains("still has your value"));
}

#[test]
#[ignore = "second tier: depends on chance"]
fn a_late_entry_passes_without_valid() {
    let options = "--nodes 1 --faults late-release,late-grant --until-handovers 6";
    start(options, "correct-late --no-valid").expect(0, "passed");
}

/// Runs a leader through the checklist, and expects that it violates a rule.
#[track_caller]
fn assert_leader_breaks(rule: &str, options: &str, variant: &str) -> String {
    let mut run = start(options, &format!("{variant} --leader"));
    assert_eq!(status(&run.expect(1, "failed"), rule), "failed");
    run.read("stderr")
}

#[test]
#[ignore = "second tier: needs real time"]
fn cut_off_finds_a_leader_that_ignores_timeouts() {
    for nodes in [1, 5] {
        let options = format!("--nodes {nodes} --faults partition");
        let log = assert_leader_breaks("mutual_exclusion", &options, "ignores-timeouts-of-one");
        assert!(log.contains("cut-off: reaches no node, holds job"));
    }
}

#[test]
#[ignore = "second tier: depends on chance"]
fn stall_finds_each_check_before_a_write() {
    for variant in ["get-then-expire", "deletes-stale-key"] {
        assert_leader_breaks("mutual_exclusion", "--nodes 1 --faults stall,client-kill", variant);
    }
}

/// Foreign keys on two of five nodes leave each leader a bare majority, so a stall delays only one
/// `DEL`. The three keys become stale at slightly different times. This client deletes them together,
/// because no stall would be tried on a write that goes to a minority.
#[test]
#[ignore = "second tier: needs real time"]
fn stall_that_delays_too_few_writes_is_repeated() {
    let script = r#"
        IFS=, read -ra nodes <<<"$CHAOS_NODES"
        for node in "${nodes[@]:0:2}"; do
            { echo SET job foreign NX >&4; read -r _ <&4; } 4<>"/dev/tcp/${node/://}"
        done
        PYTHONPATH=${0%/*} exec python3 -B -c "$1" deletes-stale-key --leader"#;
    let client = r#"
import buggy_client

def delete_together(client):
    ttls = client.ask("PTTL", buggy_client.KEY)
    if any(ttl in range(client.ttl_ms // 2) for ttl in ttls.values()):
        client.ask("DEL", buggy_client.KEY, nodes=[node for node, ttl in ttls.items() if ttl != -1])

buggy_client.Client.delete_stale_keys = delete_together
buggy_client.main()"#;
    let options = "--for 3m --nodes 5 --faults stall,client-kill";
    let mut run = Run::start(options, &["bash", "-c", script, CLIENT, client], &[]);

    run.wait_for_matches(" by DEL)", 2);
}

#[test]
#[ignore = "second tier: depends on chance"]
fn stopped_leader_shows_its_acquire_and_release() {
    for (fault, variant) in [("stall", "validity-from-reply"), ("late-release", "get-then-del")] {
        assert_leader_breaks("mutual_exclusion", &format!("--nodes 1 --faults client-stop,{fault}"), variant);
    }
}

#[test]
#[ignore = "second tier: depends on chance"]
fn leader_is_stalled_at_a_renewal_before_its_handover() {
    let options = "--nodes 1 --faults client-stop,stall";
    let log = assert_leader_breaks("mutual_exclusion", options, "renew-with-set");

    let first_stall = log.lines().find(|line| line.contains("stall: client")).unwrap();
    assert!(first_stall.contains("(at the renewal by SET)"), "{log}");
}

#[test]
#[ignore = "second tier: needs real time"]
fn renewal_that_adds_to_the_ttl_fails() {
    assert_leader_breaks("liveness", "--nodes 1 --faults reset", "renewal-adds-ttl");
}

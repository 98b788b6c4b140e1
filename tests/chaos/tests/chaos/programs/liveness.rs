//! Liveness is judged for each lock.

use redlock_chaos::fault::FaultKind;
use redlock_chaos::history::{IdleLock, IdleState, RunEvent, Target};
use redlock_chaos::oracle::Outcome;
use serde_json::json;

use super::rules::{hold, program, reported};
use super::run::{Run, status};
use crate::oracle::forge::{Forge, MILLI};
use crate::report::page;

/// `job` recovers after the faults, and `<second>` does not.
fn with_idle_lock(state: IdleState) -> Forge {
    let mut forge = reported(&[hold(0, 10, &[], Some(20)), hold(1, 200, &[], Some(210))], |_| {});
    program(&mut forge).recovery_timeout_millis = 1_000;
    forge.fault(5, FaultKind::Pause, Target::Node(0), Some(50));
    forge.run(100, RunEvent::FaultsRepaired);
    let lock = IdleLock { name: "<second>".to_owned(), holds: 9, state };
    forge.run(1_100, RunEvent::LockIdle { lock, since: 100 * MILLI });
    forge
}

#[test]
fn idle_lock_is_named_above_the_timeline() {
    for (state, outcome) in [(IdleState::Blocked, Outcome::Failed), (IdleState::Unexplained, Outcome::Passed)]
    {
        let forge = with_idle_lock(state);
        assert_eq!(forge.verdict().outcome(), outcome);
        let page = page(&forge);
        assert!(page.split_once("id=\"timeline\"").unwrap().0.contains("&lt;second&gt;"));
    }
}

#[test]
fn overload_excuses_no_stuck_key() {
    for (state, outcome) in [(IdleState::Blocked, Outcome::Inconclusive), (IdleState::Stuck, Outcome::Failed)]
    {
        let mut forge = with_idle_lock(state);
        forge.is_starved(300, 900, 0);
        assert_eq!(forge.verdict().outcome(), outcome);
    }
}

#[test]
fn only_the_blocked_lock_fails() {
    // The first reports precede the connection to the node, for which the faults wait.
    let script = r#"
        for name in {second,retired,batch-1}{,,,} batch-2; do report enter $name; report leave; done
        use_node
        redis() { echo "$*" >&4; read -r reply <&4; }
        redis SETNX lock:second forgotten
        while sleep 0.05; do
            for name in second first order-$((++order)); do
                redis SET lock:$name $$ NX PX 200
                [[ $reply == +OK* ]] && report enter $name && report leave && redis DEL lock:$name
            done
        done"#;

    let mut run = Run::script("--for 1s --ttl 200ms --timeout 3s --clients 1 --faults delay", script);
    let result = run.expect(1, "failed");
    assert_eq!(result["reason"], "1 violation; the lock second stayed blocked after the faults");

    let idle = json!([
        { "name": "retired", "holds": 4, "state": "unexplained" },
        { "name": "second", "holds": 4, "state": "stuck" },
    ]);
    assert_eq!(result["idle_locks"], idle);
    assert_eq!(result["cause"]["kind"], "no_ttl");
    assert_eq!(result["violations"][0]["explanation"]["blocking_keys"][0]["key"], "lock:second");

    let page = run.read("report.html");
    let (top, rest) = page.split_once("id=\"timeline\"").unwrap();
    assert!(top.contains("has no TTL") && !top.contains("<table"));
    assert!(rest.contains("<details class=\"commands\">") && !rest.contains(" open>"));
}

/// The client leaves its key behind after three holds. Without `valid`, the tool would wait for
/// 3.6 s.
fn abandon_key(expiry: &str, validity: &str) -> Run {
    let script = format!(
        r#"
        hold() {{ report enter job; report valid {validity}; report leave; }}
        hold; hold; use_node
        while sleep 0.05; do
            echo SET job $$ NX {expiry} >&4; read -r reply <&4
            [[ $reply == +OK* ]] && hold
        done"#
    );
    Run::script("--for 1s --ttl 200ms --timeout 3s --clients 1 --faults delay", &script)
}

#[test]
fn liveness_waits_for_the_reported_validity() {
    let result = abandon_key("PX 6000", "5900").expect(2, "inconclusive");
    assert_eq!(status(&result, "liveness"), "passed");
}

#[test]
#[ignore = "second tier: needs real time"]
fn long_validity_excuses_only_a_key_that_expires() {
    for validity in ["5900", "1e30"] {
        assert_eq!(abandon_key("", validity).expect(1, "failed")["cause"]["kind"], "no_ttl");
    }

    let result = abandon_key("EX 3600", "3550000").expect(2, "inconclusive");
    assert_eq!(status(&result, "liveness"), "not_exercised");
}

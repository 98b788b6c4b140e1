//! A fault counts only if it reaches the program.

use redlock::testing::servers::RedisServer;
use rustix::process::Signal;

use super::run::Run;

/// The client asks its node for an address, as it would ask a Sentinel, and locks elsewhere.
#[test]
#[ignore = "second tier: needs real time"]
fn a_lock_that_bypasses_the_proxies_is_inconclusive() {
    let server = RedisServer::start().unwrap();
    let script = format!(
        r#"
        use_node
        exec 5<>/dev/tcp/127.0.0.1/{}
        while echo SENTINEL get-master-addr-by-name m >&4; read -r _ <&4; sleep 0.1; do
            echo SET job 1 NX PX 60000 >&5; read -r reply <&5
            [[ $reply == +OK* ]] || continue
            report enter job; report leave
            echo DEL job >&5; read -r _ <&5
        done"#,
        server.port()
    );
    let mut run = Run::script("--for 10m --ttl 300ms --clients 2 --faults delay --min-handovers 1", &script);
    run.wait_for_faults("delay", 3);
    run.signal(Signal::INT);
    run.expect_reason("inconclusive", "had no visible effect");
}

/// Runs a service outside the tool's process trees. The program only passes its environment on.
#[track_caller]
fn assert_evades(options: &str, service: &str) {
    let launcher = "[ -e env ] || { export -p | grep CHAOS_ >env.new; mv env.new env; }; sleep 600";
    let mut run = Run::start(
        &format!("--for 10m --ttl 1s --nodes 1 --clients 1 {options}"),
        &["bash", "-c", launcher],
        &[],
    );
    let _service = run.start_beside("until [ -e env ]; do sleep 0.05; done; . ./env", service);
    run.wait_for_text("warning: client 0 kept working");
    run.signal(Signal::INT);
    run.expect_reason("inconclusive", "client 0 kept working while it was paused or killed");
}

const REPORTS: &str = "use_node; while report enter job; do sleep 0.05; report leave; done";

#[test]
#[ignore = "second tier: needs real time"]
fn a_service_that_evades_a_pause_is_inconclusive() {
    assert_evades("--faults client-pause", REPORTS);
}

#[test]
#[ignore = "second tier: needs real time"]
fn a_service_that_evades_a_kill_is_inconclusive() {
    assert_evades("--faults client-kill", REPORTS);
}

#[test]
#[ignore = "second tier: needs real time"]
fn commands_reveal_an_evasion_without_reports() {
    let service = "use_node; while echo INCR job >&4 && read -r _ <&4; do sleep 0.05; done";
    assert_evades("--faults client-pause --check true", service);
}

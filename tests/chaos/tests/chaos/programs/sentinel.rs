//! Programs whose master is replaced by real sentinels.

use std::path::Path;

use redlock_testkit::python;

use super::run::{Run, built, status};

// Each run ends as soon as it has its evidence, so only a very busy machine needs the whole time.
const OPTIONS: &str = "--fleet sentinel --for 3m --clients 2";

#[test]
#[ignore = "second tier: depends on chance"]
fn a_plain_lock_fails_the_default_failover() {
    let python = python::interpreter(Path::new(env!("CARGO_TARGET_TMPDIR"))).unwrap();
    let program = [python.to_str().unwrap(), concat!(env!("CARGO_MANIFEST_DIR"), "/examples/sentinel.py")];
    let result = Run::start(&format!("{OPTIONS} --fail-fast"), &program, &[]).expect(1, "failed");
    assert_eq!(status(&result, "mutual_exclusion"), "failed");
    assert!(result["cause"].to_string().contains("a failover"), "{}", result["cause"]);
}

#[test]
#[ignore = "second tier: depends on chance"]
fn redlock_run_passes_a_failover() {
    built("redlock");
    let program = [concat!(env!("CARGO_MANIFEST_DIR"), "/examples/client.sh")];
    let options = format!("{OPTIONS} --faults promote --until-handovers 2");
    assert_eq!(status(&Run::start(&options, &program, &[]).expect(0, "passed"), "token_order"), "passed");
}

#[test]
#[ignore = "second tier: depends on chance"]
fn redlock_run_passes_partitions_with_default_settings() {
    built("redlock");
    let program = [concat!(env!("CARGO_MANIFEST_DIR"), "/examples/client.sh")];
    let options = format!("{OPTIONS} --faults partition --ttl 3s --max-ttl 30s --until-handovers 5");
    let result = Run::start(&options, &program, &[]).expect(0, "passed");
    assert!(result["faults"]["partition"].as_u64() > Some(0), "{result}");
}

#[test]
#[ignore = "second tier: needs real time"]
fn redlock_run_passes_a_switchover_without_the_restart_guard() {
    built("redlock");
    let job = r#"sed 's/restartGuard = true/restartGuard = false/' "$REDLOCK_CONFIG" >$$.toml
        exec redlock run --config $$.toml job -- redlock-chaos hold job -- sleep 4"#;
    let options = format!("{OPTIONS} --faults switchover --ttl 1s --until-handovers 2");
    let result = Run::start(&options, &["sh", "-c", job], &[]).expect(0, "passed");
    assert!(result["faults"]["switchover"].as_u64() > Some(0), "{result}");
}

#[test]
fn the_manual_shows_the_tested_client() {
    let client = include_str!("../../../examples/sentinel.py");
    let setup = &client[client.find("addresses =").unwrap()..client.find("ttl =").unwrap()];
    assert!(include_str!("../../../README.md").contains(setup));
}

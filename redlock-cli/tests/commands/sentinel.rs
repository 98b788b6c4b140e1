//! The commands say when a planned failover is not protected.

use std::process::Stdio;

use redlock::testing::servers::RedisSentinels;
use redlock_testkit::support::{CONNECT_TIMEOUT, NODE_TIMEOUT, eventually, steady_sentinels};

use crate::support::{Process, Sandbox, finish, redlock};

const ADVICE: &str = "add the permission +wait";
const PERMITTED: &str = "all commands allowed";

fn config(group: &RedisSentinels) -> String {
    format!(
        "[lock.redis]\naddrs = {:?}\nmasterName = '{}'\nusername = 'locker'\npassword = 'pw'\n\
         nodeTimeout = '{NODE_TIMEOUT:?}'\nconnectTimeout = '{CONNECT_TIMEOUT:?}'",
        group.sentinel_addresses(),
        RedisSentinels::MASTER_NAME,
    )
}

fn set_permission(group: &RedisSentinels, rule: &str) {
    for server in group.servers() {
        server.command(&["ACL", "SETUSER", "locker", "on", ">pw", "~*", "+@all", rule]).unwrap();
    }
}

#[test]
fn missing_wait_permission_is_reported_without_contradiction() {
    let group = steady_sentinels(RedisSentinels::start().unwrap());
    set_permission(&group, "-wait");
    let sandbox = Sandbox::new();
    let file = sandbox.write("lock.toml", &config(&group));
    let file = file.to_str().unwrap();

    for subcommand in ["run", "elect"] {
        let mut process =
            Process::start(redlock([subcommand, "--config", file, subcommand, "cat"]).stdin(Stdio::piped()));
        process.wait_for_stderr(ADVICE);
        process.close_stdin();

        let ran = process.finish().exits(0);
        assert_eq!(ran.stderr.matches(ADVICE).count(), 1, "{ran}");
    }

    let mut doctor = redlock(["doctor", "--config", file]);
    let report = finish(&mut doctor).prints(ADVICE);
    let (_, passed) = report.stdout.split_once("\npassed").unwrap();
    assert!(!passed.contains(PERMITTED) && !passed.contains("independent master"), "{report}");

    set_permission(&group, "+wait");
    eventually("the advice has helped", || finish(&mut doctor).stdout.contains(PERMITTED));
    let ran = finish(redlock(["run", "--config", file, "job", "true"])).exits(0);
    assert!(!ran.stderr.contains(ADVICE), "{ran}");
}

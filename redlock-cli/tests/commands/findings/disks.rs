//! A server whose append only file cannot be written.

use std::process::Command;

use redlock::testing::servers::{RedisServer, redis_program};

use super::{assert_locks_work, assert_outage_is_reported};
use crate::support::{Sandbox, eventually, finish, info, set};

const FAILED: &str = "aof_last_write_status:err";

/// Starts a server that may write only small files, and exceeds that size.
fn server_with_failing_aof(sandbox: &Sandbox) -> RedisServer {
    std::os::unix::fs::symlink(redis_program().unwrap(), sandbox.path("server")).unwrap();
    let script = "#!/bin/sh\ntrap '' XFSZ\nulimit -f 256\nexec \"${0%/*}/server\" \"$@\"\n";

    // A shell writes the file, because it cannot be executed while any child of this process has it
    // open.
    let program = sandbox.path("limited");
    let write = r#"printf %s "$1" >"$0" && chmod +x "$0""#;
    finish(Command::new("sh").args(["-c", write]).arg(&program).arg(script)).exits(0);

    let server = RedisServer::options().program(program).arg("--appendonly", "yes").start().unwrap();
    server.command(&["SET", "large", &"x".repeat(1 << 20)]).unwrap();
    eventually("the write has failed", || info(&server).contains(FAILED));
    server
}

#[test]
fn failing_aof_fails_wait_and_doctor() {
    let sandbox = Sandbox::new();

    let server = server_with_failing_aof(&sandbox);

    assert_outage_is_reported(&server.url(), "", "MISCONF");
}

#[test]
fn failure_of_a_disabled_aof_is_not_reported() {
    let sandbox = Sandbox::new();
    let server = server_with_failing_aof(&sandbox);

    set(&server, "appendonly", "no");

    assert_locks_work(&server.url(), "");
    assert!(info(&server).contains(FAILED));
}

//! The lock is lost while the command runs.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use redlock::testing::servers::{RedisFleet, RedisServer};
use rustix::process::Signal;

use super::signals::assert_none_runs;
use crate::processes::{is_alive, send};
use crate::support::{Process, Sandbox, at, config, eventually, fleet, holding, on};

/// Gives the lock `a` to another owner.
fn steal(fleet: &RedisFleet) {
    for server in fleet {
        server.command(&["SET", "redlock:a", "somebody else", "PX", "60000"]).unwrap();
    }
}

#[test]
fn a_loss_names_the_refused_password() {
    let fleet = fleet(1);
    let command = holding(on(&fleet, &["run", "--ttl", "6"]));
    fleet.server(0).command(&["ACL", "SETUSER", "locker", "resetpass", ">another"]).unwrap();
    fleet.server(0).command(&["CLIENT", "KILL", "USER", "locker"]).unwrap();
    command.finish().exits(75).reports("WRONGPASS");
}

#[test]
fn a_rotated_password_file_causes_no_loss() {
    let fleet = fleet(1);
    let server = fleet.server(0);
    let sandbox = Sandbox::new();
    let rotate = |password: &str| {
        let file = sandbox.write("password", &format!("\u{feff}{password}\r\n\r\n"));
        server.command(&["ACL", "SETUSER", "locker", "resetpass", &format!(">{password}")]).unwrap();
        server.command(&["CLIENT", "KILL", "USER", "locker"]).unwrap();
        file
    };

    let mut run = at(&[format!("redis://locker@{}", server.address())], &["run", "--password-file"]);
    run.arg(rotate("first")).args(["a", "sh", "-c", r#"echo ready; until [ -e "$0" ]; do sleep 0.1; done"#]);
    run.arg(sandbox.path("done"));
    let mut command = Process::start(run);
    assert_eq!(command.line(), "ready");

    rotate("second");
    let mut previous = i64::MAX;
    eventually("the lock is renewed", || {
        let ttl = server.command(&["PTTL", "redlock:a"]).unwrap().integer().unwrap();
        ttl > std::mem::replace(&mut previous, ttl)
    });

    sandbox.write("done", "");
    command.finish().exits(0);
}

#[test]
#[ignore = "second tier: needs real time"]
fn command_ignoring_sigterm_dies_before_a_takeover() {
    let fleet = fleet(3);
    let deaf = "trap \"\" TERM; echo $$; while :; do sleep 1000; done";
    let script = format!("setsid bash -c '{deaf}' & exec bash -c '{deaf}'");
    let mut command =
        Process::start(on(&fleet, &["run", "--ttl", "10", "--grace", "1", "a", "bash", "-c", &script]));
    let pids = [command.number(), command.number()];
    // The nodes refuse this client from now on, but not the administrator.
    for server in &fleet {
        server.command(&["ACL", "SETUSER", "locker", "-@all"]).unwrap();
    }
    assert_none_runs(&pids, at(&fleet.admin_urls(), &["run"]));
    command.finish().exits(75);
}

#[test]
fn success_after_a_loss_exits_75() {
    let fleet = fleet(3);
    let mut holder = holding(on(&fleet, &["run", "--ttl", "30"]));
    // The next renewal is far away, so the release finds the loss.
    steal(&fleet);
    holder.close_stdin();
    holder.finish().exits(75).reports("a was no longer held");
}

#[test]
#[cfg(target_os = "linux")] // It needs setpriv.
fn unkillable_command_is_named_after_a_takeover_as_root() {
    assert_unkillable_is_named(steal, "a is not due for a retry");
}

/// The front kills a keeper that is late by a fortieth of the TTL.
#[test]
#[ignore = "second tier: needs real time"]
#[cfg(target_os = "linux")] // It needs setpriv.
fn unkillable_command_is_named_after_an_outage_as_root() {
    assert_unkillable_is_named(|fleet| fleet.iter().for_each(RedisServer::kill), "the job may run again");
}

/// Runs a command of another user, as `sudo` starts it.
fn assert_unkillable_is_named(lose_lock: fn(&RedisFleet), about_period: &str) {
    let (fleet, sandbox) = (fleet(3), Sandbox::new());
    let setuid = sandbox.path("sudo");
    fs::copy("/usr/bin/setpriv", &setuid).unwrap();
    fs::set_permissions(&setuid, Permissions::from_mode(0o4755)).unwrap();
    fs::set_permissions(sandbox.path(""), Permissions::from_mode(0o755)).unwrap();
    let script = "echo $$; exec sleep 1000 >/dev/null 2>&1";
    let file = sandbox.write("etc.toml", &config(&fleet.urls(), ""));
    fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
    let mut ordinary_user = Command::new("setpriv");
    ordinary_user
        .args(["--reuid", "65534", "--regid", "65534", "--clear-groups", env!("CARGO_BIN_EXE_redlock")])
        .args(["run", "--once-per", "1h", "--retry-failed"])
        .args(["a", "./sudo", "--reuid", "0", "sh", "-c", script])
        .current_dir(sandbox.path(""))
        .env("REDLOCK_CONFIG", file);
    let mut command = Process::start(ordinary_user);
    let pid = command.number();
    lose_lock(&fleet);
    let ran = command.finish();
    assert!(is_alive(pid));
    send(pid, Signal::KILL);
    let ran = ran.exits(75).reports(&format!("keeps running without the lock: sleep (pid {pid})"));
    assert!(!ran.reports("sudo redlock run").reports(about_period).stderr.contains("was killed"));
}

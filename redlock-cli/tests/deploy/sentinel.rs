//! Follows the example of `examples/sentinel.md`, from an empty folder to a failover.

use std::error::Error;
use std::fs;
use std::path::Path;

use futures::executor::block_on;
use redlock::LockGuard;
use redlock_testkit::support::{CONNECT_TIMEOUT, NODE_TIMEOUT};

use crate::page;
use crate::support::{CleanUp, Ports, eventually, finish, shell};

const SHUTDOWN: &str =
    "for port in 7006 7005 7004 7003 7002 7001; do redis-cli -p $port SHUTDOWN NOSAVE || true; done";

fn block(start: &str) -> String {
    page::block("../examples/sentinel.md", start)
}

/// The page's configuration, with durations that outlast a stall of the machine.
fn patient_config() -> String {
    let config = block("[lock.redis]").replace("\"10s\"", "\"5m\"");
    format!("{config}\nnodeTimeout = '{NODE_TIMEOUT:?}'\nconnectTimeout = '{CONNECT_TIMEOUT:?}'")
}

async fn acquire(folder: &Path) -> Result<LockGuard, Box<dyn Error>> {
    let locks = redlock::Locks::from_toml(folder.join("lock.toml")).await?;
    let guard = locks.lock("report").acquire().await?;
    Ok(guard)
}

#[test]
fn rust_block_is_the_code_under_test() {
    let indented = block("let locks").replace('\n', "\n    ");
    assert!(include_str!("sentinel.rs").contains(&indented), "{indented}");
}

#[test]
fn lock_of_the_example_survives_a_failover() {
    let folder = tempfile::tempdir().unwrap();
    let ports = Ports::<6>::new();
    let run = |script: &str| finish(shell(&ports.insert(script), folder.path()));
    let _stop = CleanUp::new(&ports.insert(SHUTDOWN), folder.path());

    run(&block("for port in 7001")).exits(0);
    eventually("both replicas follow", || {
        run("redis-cli -p 7001 INFO replication").stdout.matches("state=online").count() == 2
    });

    run(&block("for port in 7004")).exits(0);
    eventually("the sentinels listen", || {
        run("for port in 7004 7005 7006; do redis-cli -p $port PING; done").code == Some(0)
    });

    fs::write(folder.path().join("lock.toml"), ports.insert(&patient_config())).unwrap();
    run(&block("unset REDLOCK_NODES")).exits(0).prints("all commands allowed").prints("\none at a time\n");

    let guard = block_on(acquire(folder.path())).unwrap();
    run("redlock run --config lock.toml -n report -- true").exits(1);

    eventually("the failover begins", || run(&block("redis-cli")).stdout == "OK\n");
    eventually("the new master is in quarantine", || {
        run("redlock run --config lock.toml -n other -- true").stderr.contains("is in quarantine")
    });

    // Without the old master, only the new one can extend the lock.
    run("redis-cli -p 7001 SHUTDOWN NOSAVE").exits(0);
    eventually("the holder follows", || block_on(guard.extend()).is_ok());
    assert!(guard.is_valid());
}

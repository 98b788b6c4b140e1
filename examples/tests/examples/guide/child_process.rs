//! The recipe for a child process.

use std::fs;
use std::path::Path;
use std::process::{self, Command};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use redlock::testing::servers::RedisFleet;
use redlock::{Locks, RunError};
use redlock_testkit::child::Process;
use redlock_testkit::support::{self, LIMIT, SHORT_TTL};
use tokio::time::{sleep, timeout};

async fn back_up(locks: &Locks, script: &str) -> Result<()> {
    use process_wrap::tokio::{CommandWrap, ProcessGroup};

    // `timeout` ends the script even if this process is killed.
    let mut command = tokio::process::Command::new("timeout");
    command.args(["--signal=KILL", "10m", "sh", "-c", script]);

    let backup = locks.lock("backup").run(|held| async move {
        let step = held.long_step(Duration::from_secs(11 * 60)).await?;
        let child = CommandWrap::from(command).wrap(ProcessGroup::leader()).spawn()?;

        // Kills the whole group when the script has ended, or the work is cancelled.
        let mut group = scopeguard::guard(child, |mut child| drop(child.start_kill()));
        let status = group.inner_mut().wait().await?; // As pid 1, `group.wait()` would wait for orphans too.
        drop(group);

        step.done();
        anyhow::Ok(status)
    });
    ensure!(backup.await??.success(), "the backup has failed");
    Ok(())
}

/// Waits until a process has written its id to this file.
async fn pid_in(file: &Path) -> Result<u32> {
    let read = async {
        loop {
            if let Ok(Ok(pid)) = fs::read_to_string(file).map(|text| text.trim().parse()) {
                return pid;
            }
            sleep(Duration::from_millis(10)).await;
        }
    };
    Ok(timeout(LIMIT, read).await?)
}

/// Waits until a process has died. Its parent may never reap it.
async fn death_of(pid: u32) -> Result<()> {
    let died = async {
        while fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z ")) {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(LIMIT, died).await.context("the process has outlived the lock")
}

/// A command that writes its process id to the file, and then hangs.
fn sleeper(file: &Path) -> String {
    format!(r#"sh -c 'echo $$ > "$0"; exec sleep 600' {}"#, quoted(file))
}

/// The path as one word of a shell script.
fn quoted(path: &Path) -> String {
    format!("'{}'", path.display().to_string().replace('\'', r"'\''"))
}

#[tokio::test]
async fn pipeline_ends_with_a_lost_lock() -> Result<()> {
    let servers = RedisFleet::start(1)?;
    let locks = support::builder(&servers).ttl(SHORT_TTL).build().await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("pid");
    let script = format!("{} | cat", sleeper(&file));

    let lose_lock = async {
        let pid = pid_in(&file).await?;
        servers.server(0).command(&["FLUSHALL"])?;
        anyhow::Ok(pid)
    };
    let (result, pid) = tokio::join!(timeout(LIMIT, back_up(&locks, &script)), lose_lock);

    assert!(matches!(result?.unwrap_err().downcast()?, RunError::Lost(_)));
    death_of(pid?).await
}

#[tokio::test]
async fn failed_script_leaves_no_process_and_frees_the_lock() -> Result<()> {
    let servers = RedisFleet::start(1)?;
    let locks = support::builder(&servers).build().await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("pid");
    let script = format!("{} & until [ -s {} ]; do sleep 0.01; done; exit 1", sleeper(&file), quoted(&file));

    let result = timeout(LIMIT, back_up(&locks, &script)).await?;
    assert_eq!(result.unwrap_err().to_string(), "the backup has failed");

    death_of(pid_in(&file).await?).await?;
    timeout(LIMIT, back_up(&locks, "true")).await?
}

/// In a container without an init, the program inherits the processes that a script leaves behind.
#[tokio::test]
async fn pid_1_does_not_wait_for_a_background_process() -> Result<()> {
    if process::id() != 1 {
        let test = redlock_testkit::this_test();
        let mut namespace = Command::new("unshare");
        namespace.args(["--user", "--map-root-user", "--pid", "--fork", "--kill-child", "--mount-proc"]);
        namespace.arg(test.get_program()).args(test.get_args());
        Process::start(namespace).finish().exits(0).prints(" 1 passed;");
        return Ok(());
    }

    let locks = Locks::builder().memory().build().await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("pid");
    let script = format!("{} & until [ -s {} ]; do sleep 0.01; done", sleeper(&file), quoted(&file));

    timeout(LIMIT, back_up(&locks, &script)).await.context("the recipe waits for the orphan")??;
    death_of(pid_in(&file).await?).await
}

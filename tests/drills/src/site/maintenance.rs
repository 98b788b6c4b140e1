//! Restarts of all members of a quorum, as an operator or a short outage causes them.

use std::env;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use redlock_testkit::servers::{Server, Servers};
use tempfile::NamedTempFile;

const OUTAGE_TIME: Duration = Duration::from_secs(1);
/// etcd may need this time to elect another leader.
const ELECTION_TIME: Duration = Duration::from_secs(2);
/// Longer than the TTL of a leader.
const SLOW_RESTART_TIME: Duration = Duration::from_secs(12);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Maintenance {
    /// Each member gets SIGTERM and starts again, as soon as the previous one serves.
    Rolling,
    /// One member dies, and another one is then down for a moment.
    SecondDown,
    /// All members get SIGKILL, and return after a moment.
    AllDown,
    /// As `Rolling`, but each member is down for a long time.
    RollingSlow,
    /// As `Rolling`, but Redis has no persistence, and `redlock wait` runs after each restart.
    RollingPaced,
}

impl Maintenance {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Rolling => "rolling",
            Self::SecondDown => "second-down",
            Self::AllDown => "all-down",
            Self::RollingSlow => "rolling-slow",
            Self::RollingPaced => "rolling-paced",
        }
    }

    pub(crate) fn keeps_majority(self) -> bool {
        !matches!(self, Self::SecondDown | Self::AllDown)
    }

    /// `configuration` is that of the clients, for `redlock wait`.
    pub(super) fn carry_out(self, servers: &Servers, configuration: &str) -> Result<()> {
        let members = servers.members();
        match self {
            Self::Rolling => members.into_iter().try_for_each(|member| restart(member, Duration::ZERO)),
            Self::RollingSlow => {
                members.into_iter().try_for_each(|member| restart(member, SLOW_RESTART_TIME))
            }
            Self::RollingPaced => members.into_iter().try_for_each(|member| {
                restart(member, Duration::ZERO)?;
                wait_for_nodes(configuration)
            }),
            Self::SecondDown => {
                members[0].kill();
                sleep(ELECTION_TIME);
                restart(members[1], OUTAGE_TIME)
            }
            Self::AllDown => {
                servers.kill_all();
                sleep(OUTAGE_TIME);
                servers.restart()
            }
        }
    }
}

fn restart(member: &dyn Server, down_time: Duration) -> Result<()> {
    member.terminate()?;
    sleep(down_time);

    member.launch()?;
    member.wait_until_ready()
}

/// Runs `redlock wait`. `run.sh` builds the command into the folder above this program.
fn wait_for_nodes(configuration: &str) -> Result<()> {
    let file = NamedTempFile::with_suffix(".toml")?;
    std::fs::write(&file, configuration)?;

    let program = env::current_exe()?.with_file_name("../redlock");
    let output = Command::new(program).args(["wait", "--config"]).arg(file.path()).output();
    let output = output.context("cannot run `redlock wait`")?;
    ensure!(
        output.status.success(),
        "`redlock wait` has failed: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

//! The actions on the members of an etcd or ZooKeeper ensemble.

use std::fs;
use std::time::Duration;

use redlock::testing::servers::{EtcdMember, ServerError, ZooKeeperMember};

use super::{Action, Fleet, FleetError, text};

/// The time limit for a member to accept requests.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

type ServerResult = Result<(), ServerError>;

/// One process of an ensemble, which keeps its data when it is killed.
pub(super) trait Member {
    fn address(&self) -> String;
    fn pid(&self) -> Option<u32>;
    fn is_running(&self) -> bool;
    fn kill(&self);
    fn launch(&self) -> ServerResult;
    fn wait_until_ready(&self) -> ServerResult;
    fn pause(&self) -> ServerResult;
    fn resume(&self) -> ServerResult;
}

pub(super) fn actions() -> Vec<Action> {
    use Action::{Kill, Pause, Resume, Start};
    vec![Kill, Start, Pause, Resume]
}

/// An error that concerns the whole ensemble.
pub(super) fn failure(error: ServerError) -> FleetError {
    text::server_failure("the members", error)
}

/// Implements [`Fleet::act`].
pub(super) fn act<M: Member>(
    fleet: &dyn Fleet,
    members: &[&M],
    node: usize,
    action: Action,
) -> Result<(), FleetError> {
    let member = *text::pick(fleet, members, node)?;

    let result = match action {
        Action::Kill => {
            member.kill();
            Ok(())
        }
        Action::Start if member.is_running() => Ok(()),
        Action::Start => start(member, members),
        Action::Pause => member.pause(),
        Action::Resume => member.resume(),
        _ => return Err(FleetError::Unsupported { fleet: fleet.kind(), action }),
    };
    result.map_err(|error| text::server_failure(&member.address(), error))
}

/// Starts a member, and waits until it accepts requests.
fn start<M: Member>(member: &M, members: &[&M]) -> ServerResult {
    member.launch()?;

    let up = members.iter().filter(|member| is_up(**member)).count();
    if 2 * up <= members.len() {
        // No member accepts requests without a majority.
        return Ok(());
    }

    member.wait_until_ready()
}

/// Whether a member is running and not paused.
fn is_up(member: &impl Member) -> bool {
    let paused = member.pid().is_some_and(is_paused);
    member.is_running() && !paused
}

fn is_paused(pid: u32) -> bool {
    let Ok(stat) = fs::read_to_string(format!("/proc/{pid}/stat")) else { return false };

    // The state follows the name, which is in parentheses.
    stat.rsplit(')').next().is_some_and(|rest| rest.contains('T'))
}

/// Implements methods of [`Member`] with the type's own methods of the same name.
macro_rules! delegate {
    ($($method:ident -> $result:ty),*) => {
        $(fn $method(&self) -> $result {
            self.$method()
        })*
    };
}

impl Member for EtcdMember {
    delegate!(address -> String, pid -> Option<u32>, is_running -> bool, kill -> ());
    delegate!(launch -> ServerResult, pause -> ServerResult, resume -> ServerResult);
    delegate!(wait_until_ready -> ServerResult);
}

impl Member for ZooKeeperMember {
    delegate!(address -> String, pid -> Option<u32>, is_running -> bool, kill -> ());
    delegate!(launch -> ServerResult, pause -> ServerResult, resume -> ServerResult);

    fn wait_until_ready(&self) -> ServerResult {
        self.wait_until_ready(READY_TIMEOUT)
    }
}

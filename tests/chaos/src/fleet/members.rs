//! The actions on the members of an etcd or ZooKeeper ensemble.

use std::fs;

use redlock::testing::servers::ServerError;
use redlock_testkit::servers::Server;

use super::{Action, Fleet, FleetError, text};

pub(super) fn actions() -> Vec<Action> {
    use Action::{Kill, Pause, Resume, Start};
    vec![Kill, Start, Pause, Resume]
}

/// An error that concerns the whole ensemble.
pub(super) fn failure(error: ServerError) -> FleetError {
    text::server_failure("the members", error)
}

/// Implements [`Fleet::act`].
pub(super) fn act<M: Server>(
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
        Action::Start => member.launch().and_then(|()| {
            // No member accepts requests without a majority.
            if has_majority(members) { member.wait_until_ready() } else { Ok(()) }
        }),
        Action::Pause => member.pause(),
        Action::Resume => member.resume(),
        _ => return Err(FleetError::Unsupported { fleet: fleet.kind(), action }),
    };

    result.map_err(|error| match error.downcast() {
        Ok(error) => text::server_failure(&member.address(), error),
        Err(error) => text::failure(&member.address(), &error.to_string()),
    })
}

fn has_majority(members: &[&impl Server]) -> bool {
    let up = members.iter().filter(|member| is_up(**member)).count();
    2 * up > members.len()
}

/// Whether a member is running and not paused.
fn is_up(member: &impl Server) -> bool {
    let paused = member.pid().is_some_and(is_paused);
    member.is_running() && !paused
}

fn is_paused(pid: u32) -> bool {
    let Ok(stat) = fs::read_to_string(format!("/proc/{pid}/stat")) else { return false };

    // The state follows the name, which is in parentheses.
    stat.rsplit(')').next().is_some_and(|rest| rest.contains('T'))
}

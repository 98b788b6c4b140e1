//! The actions on the members of an etcd or ZooKeeper ensemble.

use std::fs;
use std::time::Duration;

use redlock::testing::servers::{EtcdMember, ServerError, ZooKeeperMember};

use super::{Action, Fleet, FleetError, text};

/// The time limit for a member to accept requests.
const LIMIT: Duration = Duration::from_secs(60);

type Done = Result<(), ServerError>;

/// One process of an ensemble, which keeps its data when it is killed.
pub(super) trait Member {
    fn address(&self) -> String;
    fn pid(&self) -> Option<u32>;
    fn is_running(&self) -> bool;
    fn kill(&self);
    fn launch(&self) -> Done;
    fn wait_until_ready(&self) -> Done;
    fn pause(&self) -> Done;
    fn resume(&self) -> Done;
}

pub(super) fn actions() -> Vec<Action> {
    use Action::{Kill, Pause, Resume, Start};
    vec![Kill, Start, Pause, Resume]
}

/// Implements [`Fleet::act`]. A start waits until the member accepts requests, unless the ensemble has no majority.
pub(super) fn act<M: Member>(
    fleet: &dyn Fleet,
    members: &[&M],
    node: usize,
    action: Action,
) -> Result<(), FleetError> {
    let member = *text::pick(fleet, members, node)?;
    let done = match action {
        Action::Kill => {
            member.kill();
            Ok(())
        }
        Action::Start if member.is_running() => Ok(()),
        Action::Start => member.launch().and_then(|()| {
            let up = members.iter().filter(|member| is_up(**member)).count();
            if 2 * up > members.len() { member.wait_until_ready() } else { Ok(()) }
        }),
        Action::Pause => member.pause(),
        Action::Resume => member.resume(),
        _ => return Err(FleetError::Unsupported { fleet: fleet.kind(), action }),
    };
    done.map_err(|error| text::failed(&member.address(), error))
}

/// Whether a member is running and not paused.
fn is_up(member: &impl Member) -> bool {
    let stat = member.pid().and_then(|pid| fs::read_to_string(format!("/proc/{pid}/stat")).ok());
    // The state follows the name, which is in parentheses.
    let stands_still =
        stat.is_some_and(|stat| stat.rsplit(')').next().is_some_and(|rest| rest.contains('T')));
    member.is_running() && !stands_still
}

macro_rules! member {
    ($member:ty, $ready:expr) => {
        impl Member for $member {
            member!(address -> String, pid -> Option<u32>, is_running -> bool, kill -> ());
            member!(launch -> Done, pause -> Done, resume -> Done);

            fn wait_until_ready(&self) -> Done {
                $ready(self)
            }
        }
    };
    ($($method:ident -> $result:ty),*) => {
        $(fn $method(&self) -> $result {
            self.$method()
        })*
    };
}

member!(EtcdMember, |member: &EtcdMember| member.wait_until_ready());
member!(ZooKeeperMember, |member: &ZooKeeperMember| member.wait_until_ready(LIMIT));

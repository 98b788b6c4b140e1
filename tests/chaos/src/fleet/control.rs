//! The actions that are the same for every local server process.

use redlock::testing::servers::RedisServer;
use redlock_testkit::servers::Server;

use super::text::{FILL, FREE, STILL_RUNNING, failure, server_failure};
use super::{Action, FleetError, backup};

/// Kills, starts, pauses, resumes or flushes a server. The caller has checked that its fleet
/// supports the action.
pub(super) fn act(server: &dyn Server, action: Action) -> Result<(), FleetError> {
    let address = server.address();
    let result = match action {
        Action::Kill => {
            server.kill();
            Ok(())
        }
        Action::Start if server.is_running() => Ok(()),
        Action::Start => server.launch(),
        Action::StartEmpty if server.is_running() => return Err(failure(&address, STILL_RUNNING)),
        Action::StartEmpty => server.erase().and_then(|()| server.launch()),
        Action::Pause => server.pause(),
        Action::Resume => server.resume(),
        Action::Flush => server.flush(),
        _ => return Err(failure(&address, &format!("a single server has no action {action:?}"))),
    };
    result.map_err(|error| server_failure(&address, error))
}

/// Like [`act`], with the further actions of a single Redis server.
pub(super) fn act_on_redis(server: &RedisServer, action: Action) -> Result<(), FleetError> {
    let address = server.address();
    let command = match action {
        Action::Fill => FILL,
        Action::Free => FREE,
        Action::BackUp => return backup::take(&address, None).map_err(|detail| failure(&address, &detail)),
        _ => return act(server, action),
    };
    server.command(&command).map(drop).map_err(|error| server_failure(&address, error))
}

/// Whether this action starts a new process for the server.
pub(super) fn launches(server: &dyn Server, action: Action) -> bool {
    matches!(action, Action::Start | Action::StartEmpty) && !server.is_running()
}

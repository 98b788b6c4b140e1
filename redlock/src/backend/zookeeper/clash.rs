//! Keeps prefixes from taking each other's znodes. A prefix may continue a name of another one: `app/jobs`
//! beside the name `jobs` of `app`. That works as long as no znode below it looks like the lock of `jobs` or
//! one of its waiters. Whoever comes second is refused.

use zookeeper_client::Client;

use super::paths::NamePaths;
use super::record::Counter;
use super::session::{NameState, found};
use super::state::ZooKeeperState;
use crate::backend::common::failure::Failure;
use crate::node::{NodeError, NodeErrorKind};

/// The znode above a name that could be taken for a lock.
#[derive(Clone, Copy)]
pub(super) struct Above {
    /// The znode is a name of another prefix.
    is_name: bool,
    /// The transaction that creates the name checks this version.
    pub(super) version: i32,
}

impl Above {
    pub(super) fn new(data: &[u8], version: i32) -> Self {
        Self { is_name: Counter::parse(data).is_some(), version }
    }
}

/// Why a name cannot be locked: its znode is another prefix's lock, or would be taken for it.
pub(super) fn refusal(shared: &ZooKeeperState, paths: &NamePaths, seen: &NameState) -> Option<NodeError> {
    let would_clash = seen.counter.is_none() && seen.above.is_some_and(|above| above.is_name);
    if !seen.is_anothers_lock && !would_clash {
        return None;
    }

    Some(shared.error(NodeErrorKind::WrongType, explain(&paths.name)))
}

/// The same for the folders of the prefix, before they are created.
pub(super) async fn check_folders(shared: &ZooKeeperState, client: &Client) -> Result<(), Failure> {
    for (above, folder) in shared.tree.folders_like_locks() {
        let parent = found(client.get_data(&above).await)?;
        let is_below_name = parent.is_some_and(|(data, _)| Counter::parse(&data).is_some());

        let clashes = match client.check_stat(&folder).await? {
            // An ephemeral znode is a lock or a waiter. A persistent one was there first.
            Some(stat) => stat.ephemeral_owner != 0,
            None => is_below_name,
        };
        if clashes {
            return Err(Failure::new(NodeErrorKind::Unsupported, explain(&folder)));
        }
    }
    Ok(())
}

fn explain(path: &str) -> String {
    format!("{path} is used by another prefix's lock; set another prefix, or give the lock another name")
}

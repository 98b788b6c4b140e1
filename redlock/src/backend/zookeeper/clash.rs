//! Prevents nested prefixes from using each other's znodes.
//!
//! The prefix `app/jobs` shares its root znode with the lock name `jobs` of the prefix `app`. That
//! works as long as no znode of the inner prefix looks like the lock of `jobs` or one of its
//! waiters. If there is a clash, the client that comes second is refused.

use zookeeper_client::Client;

use super::paths::NamePaths;
use super::record::Counter;
use super::session::{NameState, found};
use super::state::ZooKeeperState;
use crate::backend::fault::Fault;
use crate::node::{NodeError, NodeErrorKind};

/// The parent znode of a name that looks like a lock or waiter znode.
#[derive(Clone, Copy)]
pub(super) struct Above {
    /// Whether another prefix uses this parent as a lock name.
    is_name: bool,
    /// The transaction that creates the name checks this version.
    pub(super) version: i32,
}

impl Above {
    pub(super) fn new(data: &[u8], version: i32) -> Self {
        Self { is_name: Counter::parse(data).is_some(), version }
    }
}

/// Returns an error if the name's znode is another prefix's lock or waiter, or would be mistaken
/// for one.
pub(super) fn refusal(shared: &ZooKeeperState, paths: &NamePaths, seen: &NameState) -> Option<NodeError> {
    let would_clash = seen.counter.is_none() && seen.above.is_some_and(|above| above.is_name);
    if !seen.is_anothers_lock && !would_clash {
        return None;
    }

    Some(shared.error(NodeErrorKind::WrongType, explain(&paths.name)))
}

/// Like [`refusal`], but checks the prefix's own folders before they are created.
pub(super) async fn check_folders(shared: &ZooKeeperState, client: &Client) -> Result<(), Fault> {
    for (above, folder) in shared.tree.folders_like_locks() {
        let parent = found(client.get_data(&above).await)?;
        let is_below_name = parent.is_some_and(|(data, _)| Counter::parse(&data).is_some());

        let clashes = match client.check_stat(&folder).await? {
            // An ephemeral znode is another prefix's lock or waiter. A persistent one is a folder
            // that already exists, so it is fine.
            Some(stat) => stat.ephemeral_owner != 0,
            None => is_below_name,
        };
        if clashes {
            return Err(Fault::not_applied(NodeErrorKind::Unsupported, explain(&folder)));
        }
    }
    Ok(())
}

fn explain(path: &str) -> String {
    format!("{path} is used by another prefix's lock; set another prefix, or give the lock another name")
}

//! A replacement is a removal and then an addition. Both are validated before either changes
//! anything.

use std::sync::Arc;

use redlock::node::{Marker, MemoryStatus, Node};
use redlock::{LocksBuilder, NodeChange, NodeSetChange, NodeSetError, Progress};

use super::steps::Position;
use crate::exit::CliError;

/// The step that finishes the removal and opens the addition.
const MIDDLE_STEP: u8 = 2;

pub(super) struct Replacement {
    /// `None` if the given list already has the new node.
    removal: Option<NodeSetChange>,
    addition: NodeSetChange,
}

impl Replacement {
    /// `builder` may have the list from before, between or after the two halves.
    pub(super) async fn new(
        builder: LocksBuilder,
        old: &str,
        new: &str,
        gone: &[String],
    ) -> Result<Self, CliError> {
        let mut removal = builder.change_nodes(NodeChange::Remove(old.to_owned())).await?;
        let mut addition = removal.after().change_nodes(NodeChange::Add(new.to_owned())).await?;
        if removal.was_given_the_old_list() && !addition.was_given_the_old_list() {
            return Err(CliError::Usage("OLD and NEW are both in the node list already".to_owned()));
        }

        // A mistyped OLD must not pass for a removal that is finished.
        if !removal.was_given_the_old_list()
            && let Err(error @ NodeSetError::NotIn { .. }) = removal.progress().await
        {
            return Err(error.into());
        }

        // Each half learns of its own gone nodes. An address in neither half goes to the removal,
        // which validates it.
        for address in gone {
            let is_in_addition = has(&addition, address);
            if is_in_addition {
                addition = addition.without(address)?;
            }
            if !is_in_addition || has(&removal, address) {
                removal = removal.without(address)?;
            }
        }

        let removal = addition.was_given_the_old_list().then_some(removal);
        Ok(Self { removal, addition })
    }

    /// The addition if the nodes show that the removal is finished, or else the removal.
    pub(super) async fn unfinished_half(self) -> NodeSetChange {
        let Some(removal) = self.removal else { return self.addition };
        match removal.progress().await {
            Ok(Progress::Done) => self.addition,
            Err(NodeSetError::OtherSet { found, .. }) if found > removal.number() => self.addition,
            // A conflicting plan can be abandoned too. `abandon` itself reports other failures.
            _ => removal,
        }
    }

    /// Finds out whether the removal or the addition is under way.
    pub(super) async fn position(self) -> Result<Position, CliError> {
        let Self { removal, addition } = self;
        let addition_progress = addition.progress().await;

        // The addition can only have begun after the removal was finished.
        let has_addition_begun =
            addition_progress.as_ref().is_ok_and(|&progress| progress != Progress::NotBegun);
        let removal = match removal {
            Some(removal) if !has_addition_begun => removal,
            _ => {
                let progress = addition_progress?;
                return Ok(Position {
                    change: addition,
                    progress,
                    opening_step: MIDDLE_STEP,
                    following: None,
                });
            }
        };

        // An unfinished removal explains some errors of the addition. They count only once it is
        // done.
        let deferred_error = match addition_progress {
            Ok(_) => None,
            Err(error) if awaits_removal(&error, &removal) => Some(error),
            Err(error) => return Err(error.into()),
        };
        let progress = removal.progress().await?;
        if let Some(error) = deferred_error
            && progress == Progress::Done
        {
            return Err(error.into());
        }

        validate_new_node(&addition).await?;
        Ok(Position { change: removal, progress, opening_step: 1, following: Some(addition) })
    }
}

fn has(change: &NodeSetChange, address: &str) -> bool {
    change.nodes().iter().any(|node| node.address() == address)
}

/// Whether an error of the addition may only mean that the removal is not finished.
fn awaits_removal(error: &NodeSetError, removal: &NodeSetChange) -> bool {
    match *error {
        NodeSetError::OtherSet { found, .. } => found < removal.number(),
        NodeSetError::Unfinished { number } => number == removal.number(),
        NodeSetError::TooFew { .. } => true,
        _ => false,
    }
}

/// Fails if the new node cannot be reached, or serves another fleet. The library validates this
/// only when it opens the addition, after the removal.
async fn validate_new_node(addition: &NodeSetChange) -> Result<(), CliError> {
    // A node that is not in the given list comes last.
    let Some((new, members)) = addition.nodes().split_last() else { return Ok(()) };
    if let Err(error) = Arc::clone(new).probe().await {
        return Err(CliError::Unavailable(format!(
            "nothing was changed: the new node cannot be used: {error}"
        )));
    }

    // Only an admitted node serves a fleet.
    let Some(marker) = marker_of(new) else { return Ok(()) };
    if marker.floor.is_none() {
        return Ok(());
    }

    let fleet = marker.node_set.fleet;
    let is_our_fleet = members.iter().filter_map(marker_of).any(|member| member.node_set.fleet == fleet);
    if !is_our_fleet {
        return Err(NodeSetError::InUse { node: new.address().to_owned(), fleet }.into());
    }
    Ok(())
}

fn marker_of(node: &Arc<dyn Node>) -> Option<Marker> {
    match node.memory_status() {
        MemoryStatus::Marked(marker) => Some(marker),
        _ => None,
    }
}

//! Shows who holds a lock: what each node says, and what follows from that.

mod fleet;
mod holding;
mod list;
mod readers;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use crate::engine::driver::{Answered, Doubt, Driver, Inquiry};
use crate::engine::report::{NodeReport, NodeVote};
use crate::id::LockName;
use crate::node::{
    Inspection, MemoryStatus, Node, NodeError, NodeErrorKind, OwnerId, Refusal, RefusalReason,
};
use crate::protocol::Quorum;
use crate::protocol::safety::admit::Purpose;

pub use fleet::{FleetView, NodeState};
pub use holding::Holding;
pub use list::ListError;
pub(crate) use list::list;

/// The pauses before a query with an unknown result is repeated. It may have met a round in flight, or a node
/// that is reconnecting.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(100)];

/// What the nodes say about a lock, from [`Locks::look`](crate::Locks::look). It is a snapshot for people and
/// reports, and may be outdated when it is returned. To find out whether you hold a lock yourself, ask its
/// guard.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct LockView {
    /// The name of the lock.
    pub name: LockName,
    /// How many nodes there are, and how many must grant.
    pub quorum: Quorum,
    /// The answer of every node, in the order in which the nodes were given.
    pub nodes: Vec<NodeView>,
    /// The wall clock of this machine at the time of the look, in milliseconds since 1970.
    pub at: u64,
    /// Whether all nodes keep a wait queue.
    has_queue: bool,
    /// The number of nodes that must lack an owner to rule it out, whichever node set it has.
    pub(crate) witnesses: usize,
}

/// What one node says about a lock.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct NodeView {
    /// The node's address, without credentials.
    pub address: Arc<str>,
    /// What is known of the node's memory, which decides whether it may grant.
    pub standing: MemoryStatus,
    /// Who holds the lock on this node, or why it did not answer. [`Locks::look`](crate::Locks::look) does
    /// not wait for nodes whose answer cannot change the result. They are shown with an error of the kind
    /// [`NodeErrorKind::Timeout`](crate::node::NodeErrorKind::Timeout).
    pub answer: Result<Inspection, NodeError>,
    /// The reason why its reply does not count.
    pub(crate) doubt: Option<Doubt>,
    /// Whether the look has waited for its reply.
    pub(crate) is_awaited: bool,
}

/// Whether somebody holds a lock: yes, no or unknown. From [`LockView::occupancy`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Occupancy {
    /// A writer, or at least one reader, has the lock on a quorum of nodes.
    Held(Holding),
    /// Nobody holds the lock. [`LockView::is_free`] says whether it can be acquired.
    Vacant,
    /// Somebody may hold the lock. [`LockView::doubts`] names the nodes that cannot rule it out.
    Unknown,
}

/// The errors of some nodes, for a message.
pub(crate) fn in_one_line(errors: &[NodeError]) -> String {
    errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

impl LockView {
    /// Whether somebody holds the lock. Missing replies never count as "no".
    pub fn occupancy(&self) -> Occupancy {
        match self.holder() {
            Some(holding) => Occupancy::Held(holding),
            None if self.is_held_by_nobody() => Occupancy::Vacant,
            None => Occupancy::Unknown,
        }
    }

    /// The nodes that cannot rule out a holder, with the reasons. They have not replied, have lost their data, or
    /// do not count for this client. Or they have the key of an owner that may hold the lock in another node set.
    pub fn doubts(&self) -> Vec<NodeError> {
        let doubt = |node: &NodeView| match (&node.answer, &node.doubt) {
            (Err(error), _) | (_, Some(Doubt { error, .. })) => Some(error.clone()),
            (Ok(reply), None) => self.may_hold_in_another_set(reply).then(|| of_another_set(node)),
        };
        self.nodes.iter().filter_map(doubt).collect()
    }

    /// Whether the reply names an owner that has too few votes for this client's quorum, but not for every quorum.
    fn may_hold_in_another_set(&self, reply: &Inspection) -> bool {
        let is_between = |votes: usize| votes < self.quorum.size() && self.may_suffice(votes);
        match reply.readers.as_slice() {
            [] => reply.owner.is_some_and(|owner| is_between(self.possible_votes(Some(owner)))),
            readers => readers
                .iter()
                .any(|reader| is_between(self.of_reader(reader.owner).possible_votes(Some(reader.owner)))),
        }
    }

    /// The holder: one owner on a quorum of nodes. `None` if nobody holds the lock, or if that is unknown:
    /// [`occupancy`](LockView::occupancy) tells these apart.
    ///
    /// For a shared lock it is the first of the [readers](LockView::readers), with their number and their latest
    /// expiry.
    pub fn holder(&self) -> Option<Holding> {
        let writer = self.owners().find(|&owner| self.is_held_by(owner));
        writer.map(|owner| Holding::of(self, owner)).or_else(|| Holding::of_readers(&self.readers()))
    }

    /// The owner that most nodes name. A tombstone counts for its owner, and is returned only if no node names that.
    pub(crate) fn likely_owner(&self) -> Option<OwnerId> {
        let votes = |owner| self.nodes.iter().filter(|node| node.has_lease_of(owner)).count();
        self.owners().max_by_key(|&owner| (votes(owner), !owner.is_tombstone()))
    }

    /// Whether this owner has the lock on a quorum of nodes.
    pub(crate) fn is_held_by(&self, owner: OwnerId) -> bool {
        let as_writer = self.answers().filter(|answer| answer.owner == Some(owner)).count();
        as_writer + self.votes_of_reader(owner) >= self.quorum.size()
    }

    /// How many clients are in the [wait queue](crate::LocksBuilder::wait_queue): the median of the nodes that
    /// replied, or `None` if no quorum with a queue did. All tasks of one `Locks` count as one client.
    ///
    /// Nodes store at most [64](crate::node::QueuePlace::MAX_ENTRIES) entries. The waiters of a semaphore are
    /// counted at its highest slot.
    pub fn waiters(&self) -> Option<usize> {
        let mut counts: Vec<usize> = self.answers().map(|answer| answer.waiters).collect();
        counts.sort_unstable();
        (self.has_queue && counts.len() >= self.quorum.size()).then(|| counts[(counts.len() - 1) / 2])
    }

    /// Whether the lock is available now: on a quorum of nodes nobody has it, and these nodes may grant.
    pub fn is_free(&self) -> bool {
        self.nodes.iter().filter(|node| node.is_free()).count() >= self.quorum.size()
    }

    /// Whether it is certain that nobody holds the lock: no owner can have a quorum, whatever the nodes
    /// without an answer have stored. A node that has lost its data counts as one without an answer, because
    /// the holder may restore the lock there. So does a node whose vote would not count for this client.
    ///
    /// With an even number of nodes that keep markers, half of them rule out no owner. The other half may be part of
    /// a quorum of the previous or the next [node set](crate::LocksBuilder::change_nodes).
    pub fn is_held_by_nobody(&self) -> bool {
        !self.owners().map(Some).chain([None]).any(|owner| self.could_hold(owner))
            && self.possible_readers().next().is_none()
    }

    /// Whether this owner may have a quorum. `None` stands for an owner that no reply names.
    pub(crate) fn could_hold(&self, owner: Option<OwnerId>) -> bool {
        self.may_suffice(self.possible_votes(owner))
    }

    /// Whether the votes of this many nodes may be part of a quorum, in any node set.
    fn may_suffice(&self, votes: usize) -> bool {
        self.quorum.nodes().saturating_sub(votes) < self.witnesses
    }

    /// The number of nodes that may have granted to this owner.
    pub(crate) fn possible_votes(&self, owner: Option<OwnerId>) -> usize {
        let could_vote =
            |node: &&NodeView| node.is_inconclusive() || owner.is_some_and(|owner| node.has_lease_of(owner));
        self.nodes.iter().filter(could_vote).count()
    }

    /// Whether a quorum of nodes has answered. The [holder](LockView::occupancy) can be unknown all the same.
    pub fn is_known(&self) -> bool {
        self.nodes.iter().filter(|node| node.answer.is_ok()).count() >= self.quorum.size()
    }

    /// Whether `more` further answers could change neither the holder nor whether the lock is free.
    fn is_settled(&self, more: usize) -> bool {
        if self.has_undecided_reader(more) {
            return false;
        }
        let could_be_free =
            || self.nodes.iter().filter(|node| node.is_free()).count() + more >= self.quorum.size();
        self.holder().is_some() || self.is_free() || (self.is_held_by_nobody() && !could_be_free())
    }

    fn owners(&self) -> impl Iterator<Item = OwnerId> {
        self.nodes.iter().filter_map(NodeView::owner)
    }

    /// The replies whose keys count.
    pub(crate) fn answers(&self) -> impl Iterator<Item = &Inspection> {
        self.nodes.iter().filter_map(NodeView::reply)
    }
}

impl NodeView {
    /// The reply, if its keys count.
    pub(crate) fn reply(&self) -> Option<&Inspection> {
        self.answer
            .as_ref()
            .ok()
            .filter(|_| self.doubt.as_ref().is_none_or(|doubt| doubt.objection.keeps_keys()))
    }

    /// Whether the reply proves that nobody has the lock on this node.
    pub(crate) fn is_vacant(&self) -> bool {
        self.doubt.is_none() && matches!(&self.answer, Ok(answer) if !answer.held)
    }

    /// The exclusive owner that the node names.
    pub(crate) fn owner(&self) -> Option<OwnerId> {
        self.reply().filter(|answer| answer.held && answer.readers.is_empty())?.owner
    }

    /// Whether the node has the key of this owner, or its tombstone.
    pub(crate) fn has_lease_of(&self, owner: OwnerId) -> bool {
        self.owner().is_some_and(|found| is_same_lease(found, owner))
    }

    /// Whether an owner that the reply does not name could have this node's vote.
    fn is_inconclusive(&self) -> bool {
        self.doubt.is_some()
            || !self.answer.as_ref().is_ok_and(|answer| !answer.held || answer.owner.is_some())
    }

    /// The vote of a node that did not answer in time during a round, as this later look shows it.
    pub(crate) fn vote_after(&self, round: &NodeReport) -> NodeVote {
        match (&self.answer, &self.doubt) {
            _ if !round.is_silent() => round.vote.clone(),
            _ if !self.is_awaited => NodeVote::Pending,
            (Err(error), _) => NodeVote::Failed(error.clone()),
            (_, Some(doubt)) if !doubt.objection.keeps_keys() => NodeVote::Failed(doubt.error.clone()),
            _ if self.may_grant() => NodeVote::Pending,
            _ => NodeVote::Refused(Refusal::new(RefusalReason::Quarantined, None)),
        }
    }

    /// Whether the state of its memory lets the node grant new locks.
    pub fn may_grant(&self) -> bool {
        match self.standing {
            MemoryStatus::Unguarded => true,
            MemoryStatus::Marked(marker) => marker.floor.is_some(),
            _ => false,
        }
    }

    /// Whether nobody has the lock on this node, and the node may grant it.
    fn is_free(&self) -> bool {
        self.may_grant() && self.is_vacant()
    }
}

/// Whether both are the same owner, before or after a revocation.
fn is_same_lease(one: OwnerId, other: OwnerId) -> bool {
    one == other
        || one.token().zip(other.token()).is_some_and(|(one, other)| {
            one.is_tombstone() != other.is_tombstone() && one.tombstone() == other.tombstone()
        })
}

fn of_another_set(node: &NodeView) -> NodeError {
    let detail = "it has the key of an owner that may hold the lock with one node more or less, as during a change of \
                  the node set; ask with the other list of nodes, or when the change is finished";
    NodeError::without_effect(&node.address, NodeErrorKind::NotReady, detail)
}

/// Looks at a name on every node, and waits for all of them.
pub(crate) async fn look_at_all(driver: &Driver, name: LockName, timeout: Duration) -> LockView {
    let inquiry = driver.inquiry(Purpose::Query);
    let answers = driver.inspect(&name, timeout, |_| false).await;
    view(driver, name, answers, &inquiry)
}

/// Looks at a name on every node, and returns as soon as the holder is certain.
pub(crate) async fn look(driver: &Driver, name: LockName, timeout: Duration) -> LockView {
    let inquiry = driver.inquiry(Purpose::Query);
    let is_enough = |answers: &[Answered<Inspection>]| {
        let more = driver.nodes().len() - answers.len();
        answers.len() >= driver.quorum.size()
            && view(driver, name.clone(), answers.to_vec(), &inquiry).is_settled(more)
    };
    let answers = driver.inspect(&name, timeout, is_enough).await;
    view(driver, name, answers, &inquiry)
}

/// As [`look`], and repeats it a few times while the result is unknown.
pub(crate) async fn look_with_retries(driver: &Driver, name: LockName, timeout: Duration) -> LockView {
    for pause in RETRY_PAUSES {
        let view = look(driver, name.clone(), timeout).await;
        if view.occupancy() != Occupancy::Unknown || driver.was_left_by_fork() {
            return view;
        }
        driver.env.sleep_until(driver.env.now().saturating_add(pause)).await;
    }
    look(driver, name, timeout).await
}

fn view(
    driver: &Driver,
    name: LockName,
    mut answers: Vec<Answered<Inspection>>,
    inquiry: &Inquiry<'_>,
) -> LockView {
    let mut doubts = inquiry.doubts(&answers);
    let at = driver.env.wall_micros() / 1_000;
    let node = |(index, node): (usize, &Arc<dyn Node>)| {
        let address: Arc<str> = node.address().into();
        let answered = answers.iter().position(|&(of, _)| of == index);
        let answer = answered.map(|at| answers.swap_remove(at).1).unwrap_or_else(|| {
            Err(NodeError::without_effect(
                &address,
                NodeErrorKind::Timeout,
                "not awaited: the other replies decide the result",
            ))
        });
        let (doubt, is_awaited) = (doubts[index].take(), answered.is_some());
        NodeView { address, standing: node.standing(), answer, doubt, is_awaited }
    };
    let nodes = driver.nodes().iter().enumerate().map(node).collect();
    LockView {
        name,
        quorum: driver.quorum,
        nodes,
        at,
        has_queue: driver.has_queue(),
        witnesses: inquiry.witnesses(),
    }
}

//! Shows who holds a lock: what each node says, and what follows from that.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;

use crate::engine::driver::{Answered, Driver};
use crate::engine::holder::Holder;
use crate::engine::lease::Hold;
use crate::engine::readiness::Readiness;
use crate::engine::report::{NodeReport, NodeVote};
use crate::env::Env;
use crate::id::{FencingToken, LockName, NodeSetConfig};
use crate::node::{
    ClockReading, Description, Identity, Inspection, MemoryStatus, Node, NodeError, NodeErrorKind, OwnerId,
    Refusal, RefusalReason,
};
use crate::protocol::Quorum;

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
}

/// The state of all nodes, and what they say about some locks. From
/// [`LocksBuilder::view`](crate::LocksBuilder::view).
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct FleetView {
    /// How many nodes there are, and how many must grant.
    pub quorum: Quorum,
    /// The configured number of the node set.
    pub node_set: u64,
    /// Every node, in the order in which the nodes were given.
    pub nodes: Vec<NodeState>,
    /// The locks that were asked about, in the same order.
    pub locks: Vec<LockView>,
    /// Whether a quorum of nodes would grant a lock now.
    pub readiness: Readiness,
}

/// The state of one node.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct NodeState {
    /// The node's address, without credentials.
    pub address: Arc<str>,
    /// Who the node is, or why it cannot be reached.
    pub identity: Result<Identity, NodeError>,
    /// What is known of the node's memory, which decides whether it may grant.
    pub standing: MemoryStatus,
    /// For how long it still grants no new locks, by its own clock; `None` if it is not in quarantine.
    pub quarantined_for: Option<Duration>,
    /// How far its clock is ahead of this machine's wall clock, in microseconds. The error is up to half a
    /// round trip. `None` if the node does not tell the time of day.
    pub clock_ahead: Option<i64>,
}

/// A holder that a quorum of nodes agrees on.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Holding {
    /// The holder's description of itself, if it has left one.
    pub holder: Option<Holder>,
    /// How long it has held the lock. Compares the holder's wall clock with ours.
    pub held_for: Option<Duration>,
    /// How long a quorum of nodes will keep the lock if it is not renewed; `None` if they keep it without an
    /// end.
    pub remaining: Option<Duration>,
    /// The highest fencing counter that a quorum of the holder's nodes has reached. The holder's token is
    /// this number, or a smaller one if the holder may hand the lock over within its process. The next
    /// holder's token is greater.
    pub token: Option<FencingToken>,
    /// How many of the nodes that answered have granted the lock to this holder.
    pub votes: usize,
    /// Nobody holds the lock: its holder was [revoked](crate::Locks::revoke), and others are kept out until its
    /// validity would have ended. [`Holding::holder`] and [`Holding::held_for`] tell who has revoked it, and how long
    /// ago.
    pub is_revoked: bool,
    /// Whether a single hold of this process has kept the acquisition waiting all the time.
    pub(crate) is_own: bool,
}

/// Too few nodes have listed their locks, so some could be missing in the list.
#[derive(Debug, Clone, thiserror::Error)]
#[error(
    "the locks cannot be listed: {listed} nodes have listed theirs, and {needed} are needed ({})",
    in_one_line(nodes)
)]
#[non_exhaustive]
pub struct ListError {
    /// How many nodes have listed their locks.
    pub listed: usize,
    /// How many are needed: so many that each lock that is held is on one of them.
    pub needed: usize,
    /// Why the others have not.
    pub nodes: Vec<NodeError>,
}

/// The errors of some nodes, for a message.
pub(crate) fn in_one_line(errors: &[NodeError]) -> String {
    errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

impl LockView {
    /// The holder: one owner on a quorum of nodes. `None` if nobody holds the lock, or if too few nodes
    /// answered.
    pub fn holder(&self) -> Option<Holding> {
        Holding::of(self.answers(), self.quorum, self.at)
    }

    /// The owner that most nodes name, unless it is certain that nobody holds the lock.
    pub(crate) fn likely_owner(&self) -> Option<OwnerId> {
        let owners = || self.answers().filter(|answer| answer.held).filter_map(|answer| answer.owner);
        let votes = |owner: &OwnerId| owners().filter(|other| other == owner).count();
        owners().max_by_key(votes).filter(|_| !self.is_held_by_nobody())
    }

    /// How long a node still keeps the lock for this owner; `None`: no node does. The longest time of all nodes.
    pub(crate) fn kept_for(&self, owner: OwnerId) -> Option<Duration> {
        let of_owner = self.answers().filter(|answer| answer.held && answer.owner == Some(owner));
        of_owner.map(|answer| answer.remaining.unwrap_or(Duration::MAX)).max()
    }

    /// Whether this owner has the lock on a quorum of nodes.
    pub(crate) fn is_held_by(&self, owner: OwnerId) -> bool {
        self.answers().filter(|answer| answer.owner == Some(owner)).count() >= self.quorum.size()
    }

    /// Whether the lock is available now: on a quorum of nodes nobody has it, and these nodes may grant.
    pub fn is_free(&self) -> bool {
        self.nodes.iter().filter(|node| node.is_free()).count() >= self.quorum.size()
    }

    /// Whether it is certain that nobody holds the lock: no owner can have a quorum, whatever the nodes
    /// without an answer have stored. A node that has lost its data counts as one without an answer, because
    /// the holder may restore the lock there.
    pub fn is_held_by_nobody(&self) -> bool {
        let owner = |node: &NodeView| node.answer.as_ref().ok().and_then(|answer| answer.owner);
        let most = OwnerId::most(self.nodes.iter().filter_map(owner));
        let is_open = |node: &&NodeView| match &node.answer {
            Err(_) => true,
            Ok(answer) => (answer.held && answer.owner.is_none()) || (!answer.held && !node.may_grant()),
        };
        most + self.nodes.iter().filter(is_open).count() < self.quorum.size()
    }

    /// Whether a quorum of nodes has answered.
    pub fn is_known(&self) -> bool {
        self.answers().count() >= self.quorum.size()
    }

    /// Whether `more` further answers could change neither the holder nor whether the lock is free.
    fn is_settled(&self, more: usize) -> bool {
        let could_be_free =
            || self.nodes.iter().filter(|node| node.is_free()).count() + more >= self.quorum.size();
        self.holder().is_some() || self.is_free() || (self.is_held_by_nobody() && !could_be_free())
    }

    fn answers(&self) -> impl Iterator<Item = &Inspection> {
        self.nodes.iter().filter_map(|node| node.answer.as_ref().ok())
    }
}

impl Holding {
    /// The holder that these answers agree on, if a quorum does.
    fn of<'a>(answers: impl Iterator<Item = &'a Inspection>, quorum: Quorum, at: u64) -> Option<Self> {
        let held: Vec<&Inspection> = answers.filter(|answer| answer.held && answer.owner.is_some()).collect();
        let of = |owner: Option<OwnerId>| held.iter().filter(move |answer| answer.owner == owner);
        let owner = held.iter().map(|answer| answer.owner).max_by_key(|&owner| of(owner).count())?;
        let votes = of(owner).count();
        if votes < quorum.size() {
            return None;
        }
        // Take the n-th largest value with n = quorum: that many nodes have at least this value.
        let last = quorum.size() - 1;
        let left = nth_largest(of(owner).map(|answer| answer.remaining.unwrap_or(Duration::MAX)), last);
        let remaining = left.filter(|left| *left < Duration::MAX);
        let counter = nth_largest(of(owner).filter_map(|answer| answer.counter), last);
        // Some nodes may still have the text from before the last renewal, so take the most frequent one.
        let said: Vec<&Description> = of(owner).filter_map(|answer| answer.description.as_ref()).collect();
        let most = said.iter().max_by_key(|one| said.iter().filter(|other| other == one).count());
        let holder = most.map(|&most| Holder::from(most));
        let since = holder.as_ref().and_then(|holder| holder.since);
        let held_for = since.map(|since| Duration::from_millis(at.saturating_sub(since)));
        Some(Self {
            holder,
            held_for,
            remaining,
            token: counter.and_then(FencingToken::new),
            votes,
            is_revoked: owner.is_some_and(|owner| owner.is_tombstone()),
            is_own: false,
        })
    }

    /// A hold of this process, completed by what the nodes say about it.
    pub(crate) fn of_this_process(hold: &Hold, shown: Option<Self>) -> Self {
        let now = hold.lease().now();
        let unseen = || Self {
            holder: None,
            held_for: Some(now.saturating_since(hold.acquired_at())),
            remaining: Some(hold.valid_until().saturating_since(now)),
            token: hold.token(),
            votes: 0,
            is_revoked: false,
            is_own: true,
        };
        Self { is_own: true, ..shown.unwrap_or_else(unseen) }
    }
}

fn nth_largest<T: Ord + Copy>(all: impl Iterator<Item = T>, n: usize) -> Option<T> {
    let mut all: Vec<T> = all.collect();
    all.sort_unstable_by(|one, other| other.cmp(one));
    all.get(n).copied()
}

impl NodeView {
    /// The vote of a node that did not answer in time during a round, as this later look shows it.
    pub(crate) fn vote_after(&self, round: &NodeReport) -> NodeVote {
        match &self.answer {
            _ if !round.is_silent() => round.vote.clone(),
            Err(error) => NodeVote::Failed(error.clone()),
            Ok(_) if self.may_grant() => NodeVote::Pending,
            Ok(_) => NodeVote::Refused(Refusal::new(RefusalReason::Quarantined, None)),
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
        self.may_grant() && matches!(&self.answer, Ok(answer) if !answer.held)
    }
}

impl FleetView {
    /// How many nodes have answered.
    pub fn reached(&self) -> usize {
        self.nodes.iter().filter(|node| node.identity.is_ok()).count()
    }

    /// Whether a quorum of nodes has answered.
    pub fn has_quorum(&self) -> bool {
        self.reached() >= self.quorum.size()
    }

    /// The nodes that refuse clients with this configuration, because they belong to another node set. Either
    /// the configuration was not updated after a change of the set, or the nodes were unreachable during it.
    pub fn of_other_sets(&self) -> impl Iterator<Item = &NodeState> {
        self.nodes.iter().filter(|node| node.is_of_another_set(self.node_set))
    }
}

impl NodeState {
    /// The number of the node set in the node's marker; `None` if it has no marker.
    pub fn node_set(&self) -> Option<u64> {
        Some(self.charter()?.epoch)
    }

    /// Whether the node refuses clients that are configured with this node set.
    pub fn is_of_another_set(&self, node_set: u64) -> bool {
        self.charter().is_some_and(|charter| !charter.serves(node_set))
    }

    fn charter(&self) -> Option<NodeSetConfig> {
        match self.standing {
            MemoryStatus::Marked(marker) => Some(marker.charter),
            _ => None,
        }
    }

    pub(crate) fn of(node: &dyn Node, identity: Result<Identity, NodeError>, env: &dyn Env) -> Self {
        let (standing, clock) = (node.standing(), node.clock());
        let now = env.now();
        let left = |until: u64| {
            let now = clock.map_or(until, |clock| clock.at(now));
            Duration::from_micros(until.saturating_sub(now))
        };
        let quarantined_for = match standing {
            MemoryStatus::Marked(marker) if marker.floor.is_none() => Some(left(marker.until)),
            _ => None,
        };
        let of_day = clock.filter(|_| node.abilities().settable_clock && identity.is_ok());
        let ahead = |clock: ClockReading| {
            let [theirs, ours] =
                [clock.at(now), env.wall_micros()].map(|at| i64::try_from(at).unwrap_or(i64::MAX));
            theirs.saturating_sub(ours)
        };
        let (address, clock_ahead) = (node.address().into(), of_day.map(ahead));
        Self { address, identity, standing, quarantined_for, clock_ahead }
    }
}

impl fmt::Display for Holding {
    /// For example `held by web-3 pid 812 for 4.2 s, 2.1 s left`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_revoked {
            f.write_str("revoked")?;
            if let Some(holder) = &self.holder {
                write!(f, " by {holder}")?;
            }
            if let Some(ago) = self.held_for {
                write!(f, " {} ago", Seconds(ago))?;
            }
            return write!(f, ", free in {}", Seconds(self.remaining.unwrap_or_default()));
        }
        match &self.holder {
            Some(holder) => write!(f, "held by {holder}")?,
            None if self.is_own => f.write_str("held by this process")?,
            None => f.write_str("held by somebody who does not say who")?,
        }
        if let Some(held_for) = self.held_for {
            write!(f, " for {}", Seconds(held_for))?;
        }
        match self.remaining {
            Some(remaining) => write!(f, ", {} left", Seconds(remaining)),
            None => f.write_str(", without an end"),
        }
    }
}

/// Formats a duration for people: `4.2 s`, `3 min 5 s`, `2 h 10 min`, `5 d 3 h`.
pub(crate) struct Seconds(pub(crate) Duration);

impl fmt::Display for Seconds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0.as_secs();
        match seconds {
            0..60 => write!(f, "{:.1} s", self.0.as_millis() as f64 / 1_000.0),
            60..3_600 => write!(f, "{} min {} s", seconds / 60, seconds % 60),
            3_600..86_400 => write!(f, "{} h {} min", seconds / 3_600, seconds / 60 % 60),
            _ => write!(f, "{} d {} h", seconds / 86_400, seconds / 3_600 % 24),
        }
    }
}

/// Looks at a name on every node, and waits for all of them.
pub(crate) async fn look_at_all(driver: &Driver, name: LockName, patience: Duration) -> LockView {
    let answers = driver.inspect(&name, patience, |_| false).await;
    view(driver, name, answers)
}

/// Looks at a name on every node, and returns as soon as the holder is certain.
pub(crate) async fn look(driver: &Driver, name: LockName, patience: Duration) -> LockView {
    let is_enough = |answers: &[Answered<Inspection>]| {
        let more = driver.nodes().len() - answers.len();
        answers.len() >= driver.quorum.size() && view(driver, name.clone(), answers.to_vec()).is_settled(more)
    };
    let answers = driver.inspect(&name, patience, is_enough).await;
    view(driver, name, answers)
}

/// How long a node may take to list its locks.
const LIST_PATIENCE: Duration = Duration::from_secs(10);
/// How many of them are looked at side by side.
const LOOKS: usize = 64;

/// All locks that somebody holds.
pub(crate) async fn list(driver: &Driver, patience: Duration) -> Result<Vec<LockView>, ListError> {
    let needed = driver.quorum.blocking();
    let (mut names, mut listed, mut nodes) = (BTreeSet::new(), 0, Vec::new());
    for (_, answer) in driver.list(LIST_PATIENCE).await {
        match answer {
            Ok(some) => {
                listed += 1;
                names.extend(some);
            }
            Err(error) => nodes.push(error),
        }
    }
    if listed < needed {
        return Err(ListError { listed, needed, nodes });
    }
    let looks = futures::stream::iter(names).map(|name| look(driver, name, patience)).buffered(LOOKS);
    Ok(looks.filter(|view| std::future::ready(view.holder().is_some())).collect().await)
}

fn view(driver: &Driver, name: LockName, mut answers: Vec<Answered<Inspection>>) -> LockView {
    let at = driver.env.wall_micros() / 1_000;
    let node = |(index, node): (usize, &Arc<dyn Node>)| {
        let address: Arc<str> = node.address().into();
        let answered = answers.iter().position(|&(of, _)| of == index);
        let answer = answered.map(|at| answers.swap_remove(at).1).unwrap_or_else(|| {
            Err(NodeError::without_effect(
                &address,
                NodeErrorKind::Timeout,
                "not waited for: it changes nothing",
            ))
        });
        NodeView { address, standing: node.standing(), answer }
    };
    let nodes = driver.nodes().iter().enumerate().map(node).collect();
    LockView { name, quorum: driver.quorum, nodes, at }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(answers: Vec<Result<Inspection, NodeError>>) -> LockView {
        let quorum = Quorum::majority(answers.len()).unwrap();
        let node = |answer| NodeView { address: "n".into(), standing: MemoryStatus::Unguarded, answer };
        let nodes = answers.into_iter().map(node).collect();
        LockView { name: LockName::new("x").unwrap(), quorum, nodes, at: 10_000 }
    }

    fn held(by: &[u8], left: u64, counter: u64) -> Result<Inspection, NodeError> {
        let said = Description::new("web-3 812 5800");
        let left = Some(Duration::from_millis(left));
        Ok(Inspection::new(true, left)
            .with_counter(Some(counter))
            .of_owner(OwnerId::of_stored(by), Some(said)))
    }

    fn free() -> Result<Inspection, NodeError> {
        Ok(Inspection::new(false, None))
    }

    fn silent() -> Result<Inspection, NodeError> {
        Err(NodeError::without_effect(&"n".into(), NodeErrorKind::Unreachable, "gone"))
    }

    #[test]
    fn who_has_a_quorum_holds_it_for_as_long_as_a_quorum_keeps_it() {
        let view = view(vec![
            held(b"a", 9_000, 7),
            held(b"b", 9_500, 9),
            held(b"a", 2_100, 7),
            held(b"a", 8_000, 6),
            silent(),
        ]);
        let holding = view.holder().unwrap();
        assert_eq!(holding.to_string(), "held by web-3 pid 812 for 4.2 s, 2.1 s left");
        assert_eq!((holding.votes, holding.token.map(FencingToken::get)), (3, Some(6)));
        assert!(view.is_known() && !view.is_free());
    }

    #[test]
    fn without_a_quorum_nobody_holds_it_and_it_may_be_free_or_unknown() {
        let split = view(vec![held(b"a", 1, 1), held(b"b", 1, 1), free()]);
        assert!(split.holder().is_none() && split.is_known() && !split.is_free());
        let unknown = view(vec![held(b"a", 1, 1), silent(), silent()]);
        assert!(unknown.holder().is_none() && !unknown.is_known() && !unknown.is_free());
        let mut open = view(vec![held(b"a", 1, 1), free(), free()]);
        assert!(open.holder().is_none() && open.is_free());
        open.nodes[2].standing = MemoryStatus::Unmarked(None);
        assert!(!open.is_free(), "a node without a memory grants nothing");
    }

    #[test]
    fn a_look_is_over_when_no_further_answer_could_change_what_it_says() {
        let not_yet = silent;
        let settled = |answers: Vec<_>, more| view(answers).is_settled(more);
        let (a, b) = (|| held(b"a", 1, 1), || held(b"b", 1, 1));
        assert!(settled(vec![a(), b(), a(), a(), not_yet()], 1), "it has a majority");
        assert!(settled(vec![free(), free(), free(), not_yet(), not_yet()], 2), "nobody can have one");
        assert!(!settled(vec![a(), a(), free(), free(), not_yet()], 1), "the last node may be the third");
        assert!(!settled(vec![a(), b(), free(), free(), not_yet()], 1), "it may be free, or not");
        assert!(settled(vec![a(), a(), b(), b(), free()], 0) && settled(vec![a(), b(), a(), b(), b()], 0));
        assert!(settled(vec![a(), b(), held(b"c", 1, 1), free(), not_yet()], 1), "one each, and one free");
        let mut forgetful = view(vec![free(), free(), free(), not_yet(), not_yet()]);
        forgetful.nodes[0].standing = MemoryStatus::Unmarked(None);
        assert!(
            !forgetful.is_held_by_nobody() && !forgetful.is_settled(2),
            "what it forgot may be given back"
        );
        forgetful.nodes[3].answer = free();
        assert!(forgetful.is_held_by_nobody() && forgetful.is_settled(1));
    }

    #[test]
    fn locks_whose_owner_is_not_told_are_nobodys() {
        let anonymous = || Ok(Inspection::new(true, None));
        assert!(view(vec![anonymous(), anonymous(), anonymous()]).holder().is_none());
    }

    #[test]
    fn a_revoked_lock_says_who_has_revoked_it_and_when_it_is_free() {
        let tombstone = crate::id::OwnerToken::from_bytes([1; 20]).tombstone().to_hex();
        let of_tombstone = || held(tombstone.as_bytes(), 2_100, 7);
        let view = view(vec![of_tombstone(), of_tombstone(), held(b"a", 9_000, 7)]);
        let holding = view.holder().unwrap();
        assert!(holding.is_revoked);
        assert_eq!(holding.to_string(), "revoked by web-3 pid 812 4.2 s ago, free in 2.1 s");
    }

    #[test]
    fn times_are_for_people() {
        let shown = |millis| Seconds(Duration::from_millis(millis)).to_string();
        assert_eq!(
            [2_140, 185_000, 7_800_000, 442_800_000].map(shown),
            ["2.1 s", "3 min 5 s", "2 h 10 min", "5 d 3 h"]
        );
    }
}

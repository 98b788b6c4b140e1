//! What there is at one moment: nodes, clients, and the requests on their way between them.

use redlock::Protections;
use redlock::testing::session::{self, Session};

use super::Bound;

pub(super) const NODES: usize = 3;
pub(super) const QUORUM: usize = 2;

/// Ticks since the beginning.
pub(super) type Time = u8;

/// Everything, at one moment.
///
/// Two states that differ in the names of nodes and clients alone hash alike (`symmetry.rs`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct State {
    pub(super) now: Time,
    pub(super) nodes: [Node; NODES],
    pub(super) clients: Vec<Client>,
    /// Sorted. One that is never delivered is lost.
    pub(super) flying: Vec<Request>,
    /// Where a release was answered after everything of the owner had to be over; only while that still matters.
    pub(super) settled: Vec<(Owner, usize)>,
    /// How many times nodes may still be told to forget.
    pub(super) flushes: u8,
    /// The greatest token that was handed out.
    pub(super) highest: u8,
    pub(super) broken: Option<Broken>,
}

/// What must not happen and did, where the state does not show it by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Broken {
    /// A token was not above all that were handed out before.
    TokenOrder,
    /// A lock whose validity had ended became valid again.
    Revived,
    /// A lock appeared on a node where everything of its owner was over.
    Ghost,
}

/// A node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Node {
    pub(super) key: Option<Key>,
    /// The fencing counter; its floor is taken into it.
    pub(super) counter: u8,
    pub(super) memory: Memory,
    /// How many markers were made here.
    pub(super) incarnation: u8,
}

/// Who has the name on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Key {
    pub(super) owner: Owner,
    pub(super) expires: Time,
}

/// What a node's marker says.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Memory {
    Admitted,
    /// It has forgotten, and no marker shows it yet.
    Unmarked,
    Quarantined {
        until: Time,
        /// What was read of the others' counters.
        floor: Option<u8>,
        /// A renewal was granted there since.
        renewed: bool,
    },
}

/// An owner token: a client, and how many it has drawn before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Owner {
    pub(super) client: u8,
    pub(super) draw: u8,
}

/// A client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Client {
    pub(super) rounds: u8,
    pub(super) draws: u8,
    /// What it has of the lock, or asks for.
    pub(super) lease: Option<Lease>,
}

/// An owner token in use, from the first request until it is released.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Lease {
    pub(super) owner: Owner,
    pub(super) started: Time,
    /// The library's own.
    pub(super) session: Session,
    /// The holder's fencing token and the last one of its span; `None`: it is not held yet.
    pub(super) tokens: Option<(u8, u8)>,
    pub(super) is_extending: bool,
    /// No request that could create a key runs later than this.
    pub(super) over: Time,
}

/// A request on its way to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Request {
    pub(super) node: usize,
    pub(super) owner: Owner,
    pub(super) what: What,
}

/// What is asked. Deadlines are in the node's time, which here is everybody's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum What {
    Acquire {
        deadline: Time,
    },
    Raise {
        deadline: Time,
        to: u8,
    },
    Extend {
        deadline: Time,
        /// Which round of its owner it belongs to; the first one acquired.
        round: u8,
        short: bool,
        restore: bool,
        /// The top of the span, where extensions carry it.
        to: Option<u8>,
    },
    Release {
        /// Nothing of the owner can take effect later than this.
        over: Time,
    },
}

impl What {
    pub(super) fn deadline(self) -> Option<Time> {
        match self {
            Self::Acquire { deadline } | Self::Raise { deadline, .. } | Self::Extend { deadline, .. } => {
                Some(deadline)
            }
            Self::Release { .. } => None,
        }
    }

    /// Whether it can give a node a key that it has not.
    pub(super) fn creates(self) -> bool {
        matches!(self, Self::Acquire { .. } | Self::Extend { restore: true, .. })
    }
}

impl State {
    pub(super) fn begin(bound: &Bound) -> Self {
        let node = Node { key: None, counter: 0, memory: Memory::Admitted, incarnation: 0 };
        let client = Client { rounds: 0, draws: 0, lease: None };
        Self {
            now: 0,
            nodes: [node; NODES],
            clients: vec![client; bound.clients.into()],
            flying: Vec::new(),
            settled: Vec::new(),
            flushes: bound.flushes,
            highest: 0,
            broken: None,
        }
    }

    /// The clients that hold the lock and are inside its validity, as they see it.
    pub(super) fn holders(&self) -> impl Iterator<Item = (&Client, &Lease)> {
        let leases = self.clients.iter().filter_map(|client| Some((client, client.lease.as_ref()?)));
        leases.filter(|(_, lease)| lease.is_valid(self.now))
    }

    /// Ends a client's round or hold: what may be left on nodes is released.
    pub(super) fn close(&mut self, index: usize) {
        let client = &mut self.clients[index];
        let Some(mut lease) = client.lease.take() else { return };
        lease.session.close();
        let (owner, over) = (lease.owner, lease.over);
        let requests = lease.session.next_requests(self.now.into());
        let releases = requests.into_iter().filter_map(|request| match request {
            session::Request::Release { node } => Some(Request { node, owner, what: What::Release { over } }),
            session::Request::Raise { .. } => None,
        });
        self.flying.extend(releases);
    }

    /// Does what time brings by itself, and leaves out what cannot matter any more, so that states that differ in that alone
    /// are one.
    pub(super) fn settle(&mut self, bound: &Bound, on: &Protections) {
        let now = self.now;
        for node in &mut self.nodes {
            node.key = node.key.filter(|key| now < key.expires);
        }
        for index in 0..self.clients.len() {
            let is_over = |lease: &Lease| match lease.tokens {
                None => on.validity_check && now >= lease.started + bound.validity(on),
                Some(_) => !lease.is_valid(now) && (on.extend_in_time || !lease.is_extending),
            };
            if self.clients[index].lease.as_ref().is_some_and(is_over) {
                self.close(index);
            }
        }
        if on.stale_deadline {
            self.flying.retain(|request| request.what.deadline().is_none_or(|deadline| now <= deadline));
        }
        self.leave_out_what_has_no_effect(on);
        self.flying.sort_unstable();
        self.flying.dedup();
        self.settled.sort_unstable();
        self.settled.dedup();
    }

    fn leave_out_what_has_no_effect(&mut self, on: &Protections) {
        let creating: Vec<(Owner, usize)> =
            self.flying.iter().filter(|request| request.what.creates()).map(Request::lane).collect();
        let nodes = self.nodes;
        let may_have_key = |(owner, node): (Owner, usize)| {
            nodes[node].key.is_some_and(|key| key.owner == owner) || creating.contains(&(owner, node))
        };
        self.settled.retain(|lane| creating.contains(lane));
        // With a token for several rounds, a later one may yet create the key.
        let reused =
            |owner: Owner| !on.fresh_owner && self.clients[usize::from(owner.client)].draws == owner.draw + 1;
        self.flying.retain(|request| match request.what {
            What::Acquire { .. } | What::Extend { restore: true, .. } => true,
            What::Raise { .. } => may_have_key(request.lane()),
            What::Extend { .. } => !on.extend_owner_check || may_have_key(request.lane()),
            What::Release { .. } => {
                !on.release_owner_check || may_have_key(request.lane()) || reused(request.owner)
            }
        });
    }
}

impl Lease {
    /// Whether its holder may believe in it.
    pub(super) fn is_valid(&self, now: Time) -> bool {
        self.tokens.is_some() && u64::from(now) < self.session.valid_until()
    }
}

impl Request {
    fn lane(&self) -> (Owner, usize) {
        (self.owner, self.node)
    }
}

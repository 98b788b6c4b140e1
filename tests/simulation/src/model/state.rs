//! The state of the model: nodes, clients, and requests in flight.

use redlock::Protections;
use redlock::testing::lease::{Event, Lease as Machine};
use redlock::testing::session;

use super::Bound;
use super::bound::{instant, tick};

pub(super) const NODES: usize = 3;
pub(super) const QUORUM: usize = 2;

/// Ticks since the beginning.
pub(super) type Time = u8;

/// The whole state at one moment.
///
/// Two states that differ in the names of nodes and clients alone hash alike (`symmetry.rs`).
#[derive(Debug, Clone, PartialEq)]
pub(super) struct State {
    pub(super) now: Time,
    pub(super) nodes: [Node; NODES],
    pub(super) clients: Vec<Client>,
    /// The requests in flight, sorted. One that is never delivered counts as lost.
    pub(super) flying: Vec<Request>,
    /// The owners and nodes with a release that was answered after all the owner's deadlines. Kept
    /// only while relevant.
    pub(super) settled: Vec<(Owner, usize)>,
    /// The number of flushes still allowed.
    pub(super) flushes: u8,
    /// How many tombstones may still be written.
    pub(super) revocations: u8,
    /// The greatest token that was handed out.
    pub(super) highest: u8,
    /// The same among writers.
    pub(super) highest_writer: u8,
    pub(super) broken: Option<Broken>,
}

/// A violation that the rest of the state does not show.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Broken {
    /// A token was not above all that were handed out before.
    TokenOrder,
    /// A lock whose validity had ended became valid again.
    Revived,
    /// A key appeared on a node where its owner was settled.
    Ghost,
    /// A lease has ended without a release for a node that may have its key.
    Leak,
    /// A caller has received a lease after its shutdown.
    LateDelivery,
    /// A later holder has begun with less than half of the TTL.
    ShortHold,
    /// A writer has begun a hold of a reader's lease.
    WriterOnSharedLease,
}

/// A node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Node {
    /// The key of a writer, or a tombstone.
    pub(super) key: Option<Key>,
    /// The expiry of each client's entry as a reader.
    pub(super) readers: [Option<Time>; 3],
    /// The fencing counter, including its floor.
    pub(super) counter: u8,
    pub(super) memory: Memory,
    /// How many markers were made here.
    pub(super) incarnation: u8,
}

/// The lock key on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Key {
    pub(super) owner: Owner,
    pub(super) expires: Time,
    pub(super) is_tombstone: bool,
}

/// The state of a node's marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Memory {
    Admitted,
    /// The node has lost its data, and has no new marker yet.
    Unmarked,
    Quarantined {
        until: Time,
        /// The floor that was read from the other nodes' counters.
        floor: Option<u8>,
        /// Whether the node has granted a renewal in this quarantine.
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
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Client {
    pub(super) rounds: u8,
    pub(super) draws: u8,
    pub(super) is_reader: bool,
    pub(super) is_shut_down: bool,
    /// The lease that the client holds or requests.
    pub(super) lease: Option<Lease>,
}

/// An owner token in use, from the first request until it is released.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Lease {
    pub(super) owner: Owner,
    pub(super) started: Time,
    /// The library's own state machine.
    pub(super) machine: Machine,
    pub(super) caller: Caller,
    /// The number of holds that callers have received. Their views outlive their guards.
    pub(super) delivered: usize,
    pub(super) is_extending: bool,
    /// No request that could create a key runs later than this.
    pub(super) over: Time,
}

/// The position of the caller that has a lease, as the caller itself sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Caller {
    AwaitsVotes,
    AwaitsDelivery,
    /// Has the guard, and may work until the end of its validity.
    Works,
    /// A waiter has been offered the lease.
    Waits,
}

/// A request on its way to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Request {
    pub(super) node: usize,
    pub(super) owner: Owner,
    pub(super) what: What,
}

/// The operation of a request. Deadlines are in node time, which equals model time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum What {
    Acquire {
        deadline: Time,
        span: u8,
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
        /// No request of the owner can take effect later than this.
        over: Time,
    },
}

impl What {
    pub(super) fn deadline(self) -> Option<Time> {
        match self {
            Self::Acquire { deadline, .. } | Self::Raise { deadline, .. } | Self::Extend { deadline, .. } => {
                Some(deadline)
            }
            Self::Release { .. } => None,
        }
    }

    /// Whether the request can create a key.
    pub(super) fn creates(self) -> bool {
        matches!(self, Self::Acquire { .. } | Self::Extend { restore: true, .. })
    }
}

impl State {
    pub(super) fn begin(bound: &Bound) -> Self {
        let node =
            Node { key: None, readers: [None; 3], counter: 0, memory: Memory::Admitted, incarnation: 0 };
        let client = |index| Client {
            rounds: 0,
            draws: 0,
            is_reader: index < bound.readers,
            is_shut_down: false,
            lease: None,
        };
        Self {
            now: 0,
            nodes: [node; NODES],
            clients: (0..bound.clients).map(client).collect(),
            flying: Vec::new(),
            settled: Vec::new(),
            flushes: bound.flushes,
            revocations: bound.revocations,
            highest: 0,
            highest_writer: 0,
            broken: None,
        }
    }

    pub(super) fn leases(&self) -> impl Iterator<Item = (&Client, &Lease)> {
        self.clients.iter().filter_map(|client| Some((client, client.lease.as_ref()?)))
    }

    /// One item for each view that says "valid": its lease, and whether it is a reader's.
    pub(super) fn holders(&self) -> impl Iterator<Item = (&Lease, bool)> {
        self.leases().flat_map(|(client, lease)| {
            let valid = (0..lease.delivered).filter(|&hold| lease.machine.is_valid(hold, instant(self.now)));
            valid.map(move |hold| (lease, client.is_reader && hold == 0))
        })
    }

    /// The same for callers that may be at work, whatever their guards say.
    pub(super) fn workers(&self) -> impl Iterator<Item = (&Lease, bool)> {
        let workers =
            self.leases().filter(|(_, lease)| lease.caller == Caller::Works && !lease.has_expired(self.now));
        workers.map(|(client, lease)| (lease, client.is_reader && lease.machine.hold() == 0))
    }

    /// Steps the machine of a client, and sends its requests. Returns whether it has accepted the
    /// event.
    pub(super) fn send(&mut self, index: usize, event: Event, bound: &Bound, on: &Protections) -> bool {
        let Some(lease) = &mut self.clients[index].lease else { return false };
        let was_closing = lease.machine.is_closing();
        let (is_accepted, requests) = lease.machine.handle(event, instant(self.now));
        let (owner, over, deadline) = (lease.owner, lease.over, lease.last_moment(bound, on));
        let begins_release = !was_closing && lease.machine.is_closing();
        self.flying.extend(requests.iter().map(|request| match *request {
            session::Request::Release { node } => Request { node, owner, what: What::Release { over } },
            session::Request::Raise { node, to } => Request {
                node,
                owner,
                what: What::Raise { deadline, to: u8::try_from(to).expect("few tokens") },
            },
        }));
        let is_missed =
            |node| self.may_have_key(owner, node) && !requests.contains(&session::Request::Release { node });
        if begins_release && (0..NODES).any(is_missed) {
            self.broken = Some(Broken::Leak);
        }
        is_accepted
    }

    /// Drops a client's acquisition or guard.
    pub(super) fn close(&mut self, index: usize, bound: &Bound, on: &Protections) {
        let Some(lease) = &self.clients[index].lease else { return };
        let event = if lease.caller == Caller::AwaitsVotes { Event::Cancel } else { Event::Drop };
        self.send(index, event, bound, on);
        if self.clients[index].lease.take().is_some_and(|lease| !lease.machine.is_closing()) {
            self.broken = Some(Broken::Leak);
        }
    }

    fn may_have_key(&self, owner: Owner, node: usize) -> bool {
        let creates = |request: &Request| request.route() == (owner, node) && request.what.creates();
        self.nodes[node].has(owner) || self.flying.iter().any(creates)
    }

    /// Applies expiries and drops irrelevant details, so that equivalent states become equal.
    pub(super) fn settle(&mut self, bound: &Bound, on: &Protections) {
        let now = self.now;
        for node in &mut self.nodes {
            node.key = node.key.filter(|key| now < key.expires);
            node.readers = node.readers.map(|expires| expires.filter(|&expires| now < expires));
        }
        for index in 0..self.clients.len() {
            let is_over = |lease: &Lease| match lease.caller {
                Caller::AwaitsVotes => on.validity_check && now >= lease.last_moment(bound, on),
                _ => lease.has_expired(now) && (on.extend_in_time || !lease.is_extending),
            };
            if self.clients[index].lease.as_ref().is_some_and(is_over) {
                self.close(index, bound, on);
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
            self.flying.iter().filter(|request| request.what.creates()).map(Request::route).collect();
        let nodes = self.nodes;
        // A tombstone counts, because an extension learns of it.
        let may_have_key = |(owner, node): (Owner, usize)| {
            let is_named = nodes[node].key.is_some_and(|key| key.owner == owner);
            is_named || nodes[node].has(owner) || creating.contains(&(owner, node))
        };
        self.settled.retain(|route| creating.contains(route));
        // With a token for several rounds, a later one may yet create the key.
        let reused =
            |owner: Owner| !on.fresh_owner && self.clients[usize::from(owner.client)].draws == owner.draw + 1;
        self.flying.retain(|request| match request.what {
            What::Acquire { .. } | What::Extend { restore: true, .. } => true,
            What::Raise { .. } => may_have_key(request.route()),
            What::Extend { .. } => !on.extend_owner_check || may_have_key(request.route()),
            What::Release { .. } => {
                !on.release_owner_check || may_have_key(request.route()) || reused(request.owner)
            }
        });
    }
}

impl Lease {
    pub(super) fn has_expired(&self, now: Time) -> bool {
        now >= tick(self.machine.valid_until())
    }

    /// The end of the validity that the first round can give.
    fn last_moment(&self, bound: &Bound, on: &Protections) -> Time {
        self.started + bound.ttl + Time::from(!on.drift_allowance)
    }
}

impl Request {
    fn route(&self) -> (Owner, usize) {
        (self.owner, self.node)
    }
}

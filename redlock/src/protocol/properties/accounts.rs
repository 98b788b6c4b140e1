//! Tests a session's account against a simulated node, whose connections break, lose replies and
//! deliver late.
//!
//! The node executes the requests of one connection in order. Requests of an earlier connection can
//! arrive at any time before their deadline, even after later requests. The client sees replies in
//! any order.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use proptest::prelude::*;

use super::at;
use crate::id::Incarnation;
use crate::protections::Protections;
use crate::protocol::Quorum;
use crate::protocol::safety::session::{KeyEffect, LockSession, NextRequest, ReleaseReply, RoundRequest};

/// The next event. It is skipped if it does not apply.
#[derive(Debug, Clone)]
enum Event {
    /// Sends an extension that must run within this many milliseconds. It may restore the key
    /// unless releases have begun. To the node it is another acquire then.
    Extend { within: u64 },
    /// Releases begin.
    Close,
    /// Sends the requests that are due. With `repeats`, releases that settled nothing are due
    /// again.
    Send { repeats: bool },
    /// The node runs a request of a connection. With `taken`, somebody else has acquired the free
    /// name before. With `knows`, the node can tell for a release that no older request is on its
    /// way.
    Run { link: usize, taken: bool, knows: bool },
    /// The client receives a reply.
    Reply { which: usize },
    /// The client stops waiting, because of a timeout or a broken connection.
    GiveUp { which: usize },
    /// The connection breaks. Its last requests never reach the node, and replies may be lost.
    Break { lost: usize, replies_lost: bool },
    /// The node forgets everything.
    Restart,
    /// Time passes.
    Pass { millis: u64 },
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        2 => (0..20_u64).prop_map(|within| Event::Extend { within }),
        1 => Just(Event::Close),
        4 => any::<bool>().prop_map(|repeats| Event::Send { repeats }),
        6 => (0..4_usize, prop::bool::weighted(0.2), any::<bool>())
            .prop_map(|(link, taken, knows)| Event::Run { link, taken, knows }),
        5 => (0..4_usize).prop_map(|which| Event::Reply { which }),
        2 => (0..4_usize).prop_map(|which| Event::GiveUp { which }),
        2 => (0..3_usize, any::<bool>()).prop_map(|(lost, replies_lost)| Event::Break { lost, replies_lost }),
        1 => Just(Event::Restart),
        3 => (0..15_u64).prop_map(|millis| Event::Pass { millis }),
    ]
}

type Id = u32;

/// A request that the node may still run.
#[derive(Debug, Clone, Copy)]
enum Request {
    Acquire { id: Id, deadline: u64 },
    Extend { deadline: u64 },
    Release { id: Id, unknown_until: Option<u64> },
}

#[derive(Debug, Clone, Copy)]
enum Reply {
    Acquire(KeyEffect),
    Release { was_held: bool, settled: bool },
}

/// A request that the client waits for.
#[derive(Debug, Clone, Copy)]
enum Awaited {
    Acquire { deadline: u64 },
    Release,
}

struct World {
    session: LockSession,
    now: u64,
    ttl: u64,
    /// When the owner's key on the node expires.
    key: Option<u64>,
    incarnation: Incarnation,
    /// The connections of the client. The last one is in use.
    links: Vec<VecDeque<Request>>,
    replies: Vec<(Id, Reply)>,
    awaited: BTreeMap<Id, Awaited>,
    ids: Id,
    acquires: u32,
    /// A release that found the key got a reply.
    found: bool,
}

impl World {
    /// Starts with the first acquire on its way.
    fn new(ttl: u64, within: u64) -> Self {
        let mut world = Self {
            session: LockSession::new(Quorum::majority(1).unwrap(), Protections::default()),
            now: 1_000_000,
            ttl,
            key: None,
            incarnation: Incarnation::new(1),
            links: vec![VecDeque::new()],
            replies: Vec::new(),
            awaited: BTreeMap::new(),
            ids: 0,
            acquires: 0,
            found: false,
        };
        let ask = world.ask(within);
        world.session.acquire(&ask, false);
        world.send_acquire(world.now + within);
        world
    }

    fn ask(&self, within: u64) -> RoundRequest {
        let valid_until = at(self.now + self.ttl);
        RoundRequest {
            deadline: at(self.now + within),
            keeps_for: Duration::from_millis(self.ttl),
            valid_until,
        }
    }

    fn next_id(&mut self) -> Id {
        self.ids += 1;
        self.ids
    }

    fn send(&mut self, request: Request) {
        self.links.last_mut().unwrap().push_back(request);
    }

    fn send_acquire(&mut self, deadline: u64) {
        let id = self.next_id();
        self.acquires += 1;
        self.awaited.insert(id, Awaited::Acquire { deadline });
        self.send(Request::Acquire { id, deadline });
    }

    fn is_live(&self) -> bool {
        self.key.is_some_and(|expires| self.now < expires)
    }

    fn in_flight(&self) -> impl Iterator<Item = &Request> {
        self.links.iter().flatten()
    }

    /// Whether the node has a key of the owner, or may still create one for an acquire that is on
    /// its way.
    fn something_is_left(&self) -> bool {
        let may_run =
            |request: &Request| matches!(request, Request::Acquire { deadline, .. } if self.now <= *deadline);
        self.is_live() || self.in_flight().any(may_run)
    }

    fn take(&mut self, event: &Event) {
        match *event {
            Event::Extend { within } => {
                let ask = self.ask(within);
                let (_, restored) = self.session.extend(&ask, &[Some(self.incarnation)]);
                let deadline = self.now + within;
                if restored.contains(0) {
                    assert!(!self.session.is_closing(), "what is released is not given back");
                    self.send_acquire(deadline);
                } else {
                    self.send(Request::Extend { deadline });
                }
            }
            Event::Close => self.session.close(),
            Event::Send { repeats } => self.send_due(repeats),
            Event::Run { link, taken, knows } => self.run(link % self.links.len(), taken, knows),
            Event::Reply { which } => self.receive(which),
            Event::GiveUp { which } => {
                let id = self.awaited.keys().nth(which % self.awaited.len().max(1)).copied();
                id.into_iter().for_each(|id| self.give_up(id));
            }
            Event::Break { lost, replies_lost } => {
                let link = self.links.last_mut().unwrap();
                link.truncate(link.len().saturating_sub(lost));
                self.links.push(VecDeque::new());
                if replies_lost {
                    self.replies.clear();
                }
            }
            Event::Restart => {
                (self.key, self.incarnation) = (None, Incarnation::new(self.incarnation.get() + 1))
            }
            Event::Pass { millis } => self.now += millis,
        }
    }

    fn send_due(&mut self, repeats: bool) {
        if repeats {
            self.session.retry_releases();
        }
        for due in self.session.next_requests(at(self.now)) {
            let NextRequest::Release { node: 0, unknown_until } = due else { panic!("{due:?}") };
            assert!(!(self.acquires == 1 && self.found), "the only acquire has run, and its key was deleted");
            let id = self.next_id();
            self.awaited.insert(id, Awaited::Release);
            let unknown_until = unknown_until.map(|at| at.as_nanos() / 1_000_000);
            self.send(Request::Release { id, unknown_until });
        }
    }

    fn run(&mut self, link: usize, taken: bool, knows: bool) {
        let Some(request) = self.links[link].pop_front() else { return };
        let reply = match request {
            Request::Acquire { id, deadline } => {
                let is_granted = self.now <= deadline && (self.is_live() || !taken);
                if is_granted {
                    self.key = self.key.max(Some(self.now + self.ttl));
                }
                let left =
                    if is_granted { KeyEffect::Key(Some(self.incarnation)) } else { KeyEffect::Nothing };
                Some((id, Reply::Acquire(left)))
            }
            Request::Extend { deadline } => {
                if self.now <= deadline && self.is_live() {
                    self.key = self.key.max(Some(self.now + self.ttl));
                }
                None
            }
            Request::Release { id, unknown_until } => {
                let was_held = self.is_live();
                self.key = None;
                let is_over = |deadline| self.now > deadline || (knows && !self.is_late());
                Some((id, Reply::Release { was_held, settled: unknown_until.is_none_or(is_over) }))
            }
        };
        // Replies to requests of a broken connection are lost.
        if link + 1 == self.links.len() {
            self.replies.extend(reply);
        }
    }

    /// Whether an acquire that the client has given up is still on its way.
    fn is_late(&self) -> bool {
        let given_up = |request: &Request| matches!(request, Request::Acquire { id, .. } if !self.awaited.contains_key(id));
        self.in_flight().any(given_up)
    }

    fn receive(&mut self, which: usize) {
        if self.replies.is_empty() {
            return;
        }
        let (id, reply) = self.replies.remove(which % self.replies.len());
        if self.awaited.remove(&id).is_none() {
            return;
        }
        match reply {
            Reply::Acquire(left) => self.session.record_key_effect(0, left),
            Reply::Release { was_held, settled } => {
                self.found |= was_held;
                self.session.on_release(0, ReleaseReply::Done { was_held, settled });
            }
        }
    }

    fn give_up(&mut self, id: Id) {
        match self.awaited.remove(&id) {
            Some(Awaited::Acquire { deadline }) => {
                self.session.record_key_effect(0, KeyEffect::Unknown { until: at(deadline) });
            }
            Some(Awaited::Release) => self.session.on_release(0, ReleaseReply::Failed),
            None => {}
        }
    }

    /// Ends everything that is under way without further faults.
    fn calm_down(&mut self) {
        for link in 0..self.links.len() {
            while !self.links[link].is_empty() {
                self.run(link, false, false);
            }
        }
        while !self.replies.is_empty() {
            self.receive(0);
        }
        let lost: Vec<_> = self.awaited.keys().copied().collect();
        lost.into_iter().for_each(|id| self.give_up(id));
    }
}

/// A short TTL, so that keys expire during the test, and one that never expires.
const TTLS: [u64; 2] = [15, LONG];
const LONG: u64 = 100_000;

proptest! {
    #![proptest_config(super::cases(8_000))]

    #[test]
    fn settled_session_leaves_nothing(
        ttl in prop::sample::select(&TTLS[..]),
        within in 0..20_u64,
        events in prop::collection::vec(event(), 1..40),
    ) {
        let mut world = World::new(ttl, within);
        for event in &events {
            world.take(event);
            if world.session.is_settled(at(world.now)) {
                prop_assert!(!world.something_is_left(), "settled, and yet something is left");
            }
        }
    }

    #[test]
    fn session_settles_after_release_replies(events in prop::collection::vec(event(), 1..40)) {
        let mut world = World::new(LONG, 10);
        events.iter().for_each(|event| world.take(event));
        world.session.close();
        world.calm_down();
        // Let every deadline pass.
        world.now += 100;
        for _ in 0..2 {
            world.send_due(true);
            world.calm_down();
        }
        prop_assert!(world.session.is_settled(at(world.now)), "{:?}", world.session);
        prop_assert!(!world.something_is_left());
        prop_assert!(world.session.next_requests(at(world.now)).is_empty());
    }
}

#[test]
fn only_a_new_incarnation_is_restored() {
    let (now, keeps_for) = (at(1_000), Duration::from_secs(10));
    let ask = RoundRequest { deadline: at(2_000), keeps_for, valid_until: at(9_000) };
    let [one, other] = [1, 2].map(|number| Some(Incarnation::new(number)));
    let is_restored = |left: Option<KeyEffect>, incarnation: Option<Incarnation>| {
        let mut session = LockSession::new(Quorum::majority(1).unwrap(), Protections::default());
        session.acquire(&ask, false);
        left.into_iter().for_each(|left| session.record_key_effect(0, left));
        assert!(!session.is_settled(now));
        session.extend(&ask, &[incarnation]).1.contains(0)
    };

    assert!(!is_restored(None, one), "it may have voted, and lost the key since");
    for never_voted in [KeyEffect::Nothing, KeyEffect::Unknown { until: at(2_000) }] {
        assert!(is_restored(Some(never_voted), one) && is_restored(Some(never_voted), None));
    }

    assert!(!is_restored(Some(KeyEffect::Key(one)), one), "it has lost the key alone");
    assert!(is_restored(Some(KeyEffect::Key(one)), other));
    assert!(!is_restored(Some(KeyEffect::Key(one)), None), "nobody knows");
    assert!(!is_restored(Some(KeyEffect::Key(None)), one), "it does not say what it has lost");
}

#[test]
fn release_repeats_until_settled() {
    let (now, deadline) = (at(1_000), at(2_000));
    let mut session = LockSession::new(Quorum::majority(3).unwrap(), Protections::default());
    session.acquire(
        &RoundRequest { deadline, keeps_for: Duration::from_secs(10), valid_until: at(9_000) },
        false,
    );
    session.record_key_effect(0, KeyEffect::Key(None));
    session.record_key_effect(1, KeyEffect::Nothing);
    session.record_key_effect(2, KeyEffect::Unknown { until: deadline });
    assert_eq!(session.next_requests(now), [], "it is held");

    session.close();
    let unknown = NextRequest::Release { node: 2, unknown_until: Some(deadline) };
    assert_eq!(session.next_requests(now), [NextRequest::Release { node: 0, unknown_until: None }, unknown]);
    assert_eq!(session.next_requests(now), [], "one at a time");

    session.on_release(0, ReleaseReply::Done { was_held: true, settled: true });
    session.on_release(2, ReleaseReply::Done { was_held: false, settled: false });
    assert!(!session.is_settled(now), "the last one may still be run");
    assert_eq!(session.next_requests(now), [], "it waits a while");

    session.retry_releases();
    assert_eq!(session.next_requests(now), [unknown]);
    session.on_release(2, ReleaseReply::Done { was_held: false, settled: true });
    assert!(session.is_settled(now));
}

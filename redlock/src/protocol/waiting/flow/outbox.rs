//! The requests that wait for capacity in one node's [`Window`].
//!
//! Requests are sent in order of their priority class, and within a class in order of expiry. Each
//! class is also guaranteed a few requests in flight, so that none is starved. Requests for one
//! name keep their order, except that a query may be overtaken.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Budget;
use super::window::{Nanos, Window};
use crate::id::{Instant, LockName, OwnerToken, nanos};

/// Each class of requests is guaranteed a share of the window: its size divided by this.
const RESERVE_DIVISOR: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestKind {
    /// A scheduled renewal of a held lock.
    Renewal,
    /// The release of this owner's key.
    Release(OwnerToken),
    /// Any other request for a lock that is held or being acquired, such as a raise.
    FollowUp,
    /// A request to acquire a lock with this owner token.
    Acquire(OwnerToken),
    /// A request that does not change any lock.
    Query,
}

/// The priority of a request, the highest first.
#[derive(Debug, Clone, Copy)]
enum Class {
    /// Renewals come first, because a late one loses its lock.
    Renewals,
    /// Releases, and other requests that finish work that has begun.
    FollowUps,
    /// Acquires and queries, which begin new work.
    Calls,
}

/// All classes, in the order in which they are served.
const CLASSES: [Class; 3] = [Class::Renewals, Class::FollowUps, Class::Calls];

impl RequestKind {
    fn class(self) -> Class {
        match self {
            Self::Renewal => Class::Renewals,
            Self::Release(_) | Self::FollowUp => Class::FollowUps,
            Self::Acquire(_) | Self::Query => Class::Calls,
        }
    }
}

/// The facts of a request that flow control needs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Envelope {
    pub(crate) kind: RequestKind,
    node_timeout: Nanos,
    /// The caller's wait limit, divided by the number of locks that it still needs, including this
    /// one.
    wait_limit: Option<Nanos>,
    /// The request is dropped if it is still unsent at this time.
    pub(crate) expires_at: Instant,
}

impl Envelope {
    /// The envelope of a request that may wait for one node timeout.
    pub(crate) fn new(kind: RequestKind, node_timeout: Duration, now: Instant) -> Self {
        let expires_at = now.saturating_add(node_timeout);
        Self { kind, node_timeout: nanos(node_timeout), wait_limit: None, expires_at }
    }

    /// Adds the caller's wait limit.
    pub(crate) fn within(self, budget: Option<Budget>) -> Self {
        Self { wait_limit: budget.map(|budget| nanos(budget.for_each_lock())), ..self }
    }
}

/// A request that counts as in flight until it is passed to `Flow::on_end`.
#[derive(Debug)]
#[must_use]
pub(crate) struct Sent {
    pub(crate) at: Instant,
    pub(super) node_timeout: Nanos,
    /// The number of requests in flight when this one was sent, including itself.
    pub(super) position: usize,
    /// How many of the requests counted in `position` were follow-ups, such as releases and raises.
    pub(super) follow_ups: usize,
    /// Whether the window had been well below its limit for a while when the request was sent.
    pub(super) had_capacity: bool,
    class: Class,
}

/// The expiry and the serial number of a request.
type Key = (Instant, u64);

/// Requests that have left the outbox. Those without a [`Sent`] were dropped.
pub(crate) type Departures<T> = Vec<(T, Option<Sent>)>;

/// A request that waits for capacity.
struct Unsent<T> {
    name: LockName,
    envelope: Envelope,
    request: T,
}

/// The unsent requests of one node, and the count of those in flight. `T` is the request itself.
pub(super) struct Outbox<T> {
    pub(super) window: Window,
    /// When the number of requests in flight last rose from zero.
    pub(super) busy_since: Instant,
    /// The number of requests in flight for each class.
    in_flight: [usize; 3],
    unsent: [BTreeMap<Key, Unsent<T>>; 3],
    /// An index of all unsent requests except queries, by name and serial number.
    by_name: BTreeMap<(LockName, u64), (RequestKind, Instant)>,
    serial: u64,
}

impl<T> Outbox<T> {
    pub(super) fn new() -> Self {
        Self {
            window: Window::default(),
            busy_since: Instant::default(),
            in_flight: [0; 3],
            unsent: Default::default(),
            by_name: BTreeMap::new(),
            serial: 0,
        }
    }

    pub(super) fn in_flight(&self) -> usize {
        self.in_flight.iter().sum()
    }

    /// The requests of a class that are in flight or unsent.
    fn open(&self, class: Class) -> usize {
        self.in_flight[class as usize] + self.unsent[class as usize].len()
    }

    pub(super) fn open_calls(&self) -> usize {
        self.open(Class::Calls)
    }

    /// The number of further acquires and queries that would be sent at once.
    pub(super) fn capacity_for_calls(&self) -> usize {
        let open: usize = CLASSES.map(|class| self.open(class)).iter().sum();
        let free_in_window = self.window.size().saturating_sub(open);
        let free_in_reserve = self.reserve().saturating_sub(self.open_calls());
        free_in_window.max(free_in_reserve)
    }

    /// The number of further renewals that would be sent within a round trip.
    pub(super) fn capacity_for_renewals(&self) -> usize {
        self.window.size().saturating_sub(self.open(Class::Renewals))
    }

    /// The number of requests that each class may have in flight even if the window is full.
    fn reserve(&self) -> usize {
        self.window.size() / RESERVE_DIVISOR
    }

    fn has_capacity(&self, class: Class) -> bool {
        self.in_flight() < self.window.size() || self.in_flight[class as usize] < self.reserve()
    }

    /// Counts a request as sent, if there is capacity and no other one waits.
    pub(super) fn try_send(&mut self, envelope: &Envelope, now: Instant) -> Option<Sent> {
        let is_first = self.unsent.iter().all(BTreeMap::is_empty);
        if !is_first || !self.has_capacity(envelope.kind.class()) {
            return None;
        }

        Some(self.send(envelope, now))
    }

    /// Counts a request as in flight, and records the current load.
    #[inline]
    fn send(&mut self, envelope: &Envelope, now: Instant) -> Sent {
        let class = envelope.kind.class();
        let node_timeout = envelope.node_timeout;
        let had_capacity = self.window.on_send(node_timeout, envelope.wait_limit, now);

        if self.in_flight() == 0 {
            self.busy_since = now;
        }
        self.in_flight[class as usize] += 1;

        let follow_ups = self.in_flight[Class::FollowUps as usize];
        Sent { at: now, node_timeout, position: self.in_flight(), follow_ups, had_capacity, class }
    }

    /// Stops counting a request. Returns the number that were in flight, including this one.
    pub(super) fn on_end(&mut self, sent: &Sent) -> usize {
        let in_flight = self.in_flight();
        self.in_flight[sent.class as usize] -= 1;
        in_flight
    }

    /// Queues a request. If it is a release and the matching acquire has not been sent yet, neither
    /// is needed, so both are returned as dropped.
    pub(super) fn push(&mut self, name: &LockName, envelope: Envelope, request: T) -> Departures<T> {
        self.serial += 1;

        if let RequestKind::Release(owner) = envelope.kind {
            let cancelled = self.remove_acquire(name, owner);
            if let Some(acquire) = cancelled {
                return vec![(acquire.request, None), (request, None)];
            }
        }

        // A query changes nothing, so later requests for its name may overtake it.
        if envelope.kind != RequestKind::Query {
            self.by_name.insert((name.clone(), self.serial), (envelope.kind, envelope.expires_at));
        }

        let key = (envelope.expires_at, self.serial);
        let unsent = Unsent { name: name.clone(), envelope, request };
        self.unsent[envelope.kind.class() as usize].insert(key, unsent);
        Vec::new()
    }

    /// Takes out this owner's acquire, if that is still unsent.
    fn remove_acquire(&mut self, name: &LockName, owner: OwnerToken) -> Option<Unsent<T>> {
        let (_, key) =
            self.before(name, self.serial).rfind(|(kind, _)| *kind == RequestKind::Acquire(owner))?;
        self.remove(Class::Calls, key)
    }

    /// The requests for a name that must be sent before the one with this serial number.
    fn before(&self, name: &LockName, serial: u64) -> impl DoubleEndedIterator<Item = (RequestKind, Key)> {
        let earlier = self.by_name.range((name.clone(), 0)..(name.clone(), serial));
        earlier.map(|(&(_, serial), &(kind, expires_at))| (kind, (expires_at, serial)))
    }

    /// The unsent request of a class that expires first.
    fn first(&self, class: Class) -> Option<Key> {
        self.unsent[class as usize].first_key_value().map(|(key, _)| *key)
    }

    fn remove(&mut self, class: Class, key: Key) -> Option<Unsent<T>> {
        let unsent = self.unsent[class as usize].remove(&key)?;

        let (_, serial) = key;
        self.by_name.remove(&(unsent.name.clone(), serial));
        Some(unsent)
    }

    /// Moves a request to `out` as dropped.
    fn drop_unsent(&mut self, class: Class, key: Key, out: &mut Departures<T>) {
        let Some(unsent) = self.remove(class, key) else { return };
        out.push((unsent.request, None));
    }

    pub(super) fn next_expiry(&self) -> Option<Instant> {
        let first_keys = CLASSES.into_iter().filter_map(|class| self.first(class));
        first_keys.map(|(expires_at, _)| expires_at).min()
    }

    /// Drops the unsent releases. Their leases repeat them later.
    pub(super) fn drop_releases(&mut self, out: &mut Departures<T>) {
        let follow_ups = self.unsent[Class::FollowUps as usize].iter();
        let releases =
            follow_ups.filter(|(_, unsent)| matches!(unsent.envelope.kind, RequestKind::Release(_)));
        let keys: Vec<Key> = releases.map(|(key, _)| *key).collect();

        for key in keys {
            self.drop_unsent(Class::FollowUps, key, out);
        }
    }

    pub(super) fn drop_expired(&mut self, now: Instant, out: &mut Departures<T>) {
        for class in CLASSES {
            while let Some((expires_at, serial)) = self.first(class)
                && expires_at <= now
            {
                self.drop_unsent(class, (expires_at, serial), out);
            }
        }
    }

    /// Takes the requests that have capacity, in the order in which they must be sent.
    pub(super) fn send_next(&mut self, now: Instant, out: &mut Departures<T>) {
        for class in CLASSES {
            while self.has_capacity(class)
                && let Some(key) = self.first(class)
            {
                self.send_in_order(class, key, now, out);
            }
        }
    }

    /// Sends a request, preceded by any earlier requests for the same name that it must not
    /// overtake. The earlier requests are sent even if their own classes have no capacity.
    fn send_in_order(&mut self, class: Class, key: Key, now: Instant, out: &mut Departures<T>) {
        let Some(next) = self.remove(class, key) else { return };

        let (_, serial) = key;
        let predecessors: Vec<_> = self.before(&next.name, serial).collect();
        for (kind, earlier_key) in predecessors {
            let Some(earlier) = self.remove(kind.class(), earlier_key) else { continue };
            let sent = self.send(&earlier.envelope, now);
            out.push((earlier.request, Some(sent)));
        }

        let sent = self.send(&next.envelope, now);
        out.push((next.request, Some(sent)));
    }
}

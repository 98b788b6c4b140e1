//! One proxy and its faults.

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::sync::watch;

use super::held::Counted;
use super::injector::RequestFault;
use super::scanner::Protocol;
use super::tamper::{Request, Rewrite, Tampering, Treatment};
use super::wire::Wire;
use crate::armed::{ArmedFault, ArmedFaults};

/// The direction of traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Direction {
    Requests,
    Replies,
    Both,
}

impl Direction {
    pub(super) const fn has_requests(self) -> bool {
        matches!(self, Self::Requests | Self::Both)
    }

    pub(super) const fn has_replies(self) -> bool {
        matches!(self, Self::Replies | Self::Both)
    }
}

/// The proxy between one client and one node.
#[derive(Debug)]
pub struct Proxy {
    at: SocketAddr,
    protocol: Protocol,
    conditions: watch::Sender<Conditions>,
    loss: Mutex<Option<(Loss, ArmedFault)>>,
    lateness: Mutex<StdRng>,
    waiting: Arc<AtomicUsize>,
    connections: Arc<AtomicUsize>,
    traffic: AtomicU64,
    flooded: AtomicUsize,
    tampering: Mutex<Tampering>,
    faults: ArmedFaults,
    /// For requests, and for replies.
    pub(super) wires: [Arc<Wire>; 2],
}

/// The current destination and faults, which all connections of a proxy watch.
#[derive(Debug, Clone)]
pub(super) struct Conditions {
    pub(super) leads_to: Arc<str>,
    pub(super) requests_are_cut: bool,
    pub(super) replies_are_cut: bool,
    /// The delay of each message.
    pub(super) delay: Option<Range<Duration>>,
    /// How often it has been reset.
    pub(super) resets: u64,
    /// How often it has crashed.
    pub(super) crashes: u64,
    /// Whether it has crashed, and has not recovered yet.
    pub(super) is_down: bool,
}

impl Conditions {
    pub(super) const fn is_cut(&self) -> bool {
        self.requests_are_cut || self.replies_are_cut
    }
}

/// Which reply is to be lost.
#[derive(Debug)]
enum Loss {
    Next,
    To(String),
}

impl Proxy {
    pub(super) fn new(address: &str, at: SocketAddr, protocol: Protocol) -> Self {
        let conditions = Conditions {
            leads_to: address.into(),
            requests_are_cut: false,
            replies_are_cut: false,
            delay: None,
            resets: 0,
            crashes: 0,
            is_down: false,
        };
        Self {
            at,
            protocol,
            conditions: watch::Sender::new(conditions),
            loss: Mutex::new(None),
            lateness: Mutex::new(StdRng::seed_from_u64(0)),
            waiting: Arc::default(),
            connections: Arc::default(),
            traffic: AtomicU64::new(0),
            flooded: AtomicUsize::new(0),
            tampering: Mutex::default(),
            faults: ArmedFaults::default(),
            wires: Default::default(),
        }
    }

    /// The address (`HOST:PORT`) that the client is to connect to.
    pub fn reached_at(&self) -> String {
        self.at.to_string()
    }

    /// Blocks data and disconnects in this direction, and leaves the other direction unchanged. New
    /// connections hang in either case. Data is buffered meanwhile, and a full buffer blocks the
    /// sender.
    pub fn cut(&self, direction: Direction) {
        self.conditions.send_modify(|now| {
            now.requests_are_cut |= direction.has_requests();
            now.replies_are_cut |= direction.has_replies();
        });
    }

    /// Delivers the buffered data in order, on its original connections. The requests of a client
    /// that has gone still arrive, as from a kernel's buffer, but the replies to it do not.
    pub fn mend(&self) {
        self.conditions.send_modify(|now| (now.requests_are_cut, now.replies_are_cut) = (false, false));
    }

    /// Delays each message by a duration from this range, and keeps their order. The same seed
    /// draws the same durations. `None` ends the delay, also for waiting messages.
    pub fn delay(&self, by: Option<Range<Duration>>, seed: u64) {
        *lock(&self.lateness) = StdRng::seed_from_u64(seed);
        self.conditions.send_modify(|now| now.delay = by);
    }

    /// From now on each direction carries this many bytes a second, for all connections together.
    pub fn limit_bandwidth(&self, bytes_per_second: u32) {
        self.wires.iter().for_each(|wire| wire.limit(bytes_per_second));
    }

    /// The next reply to a command is lost, and with it all that comes from the node on that
    /// connection: a lost segment on a path that is dead in one direction. Requests still arrive. A
    /// moment later the connection is reset.
    #[track_caller]
    pub fn lose_next_reply(&self) -> ArmedFault {
        self.lose(Loss::Next)
    }

    /// The same for the next reply to this command, such as `EVALSHA`. In an opaque stream any
    /// reply matches.
    #[track_caller]
    pub fn lose_reply_to(&self, word: &str) -> ArmedFault {
        self.lose(Loss::To(word.to_ascii_uppercase()))
    }

    #[track_caller]
    fn lose(&self, loss: Loss) -> ArmedFault {
        let fault = self.faults.arm("a lost reply");
        *lock(&self.loss) = Some((loss, fault.clone()));
        fault
    }

    /// Cancels a pending loss of a reply.
    pub fn lose_no_reply(&self) {
        *lock(&self.loss) = None;
    }

    /// Whether a reply is still to be lost.
    pub fn is_losing_a_reply(&self) -> bool {
        lock(&self.loss).is_some()
    }

    /// Resets all connections (RST) at both ends. Buffered data is lost.
    pub fn reset(&self) {
        self.conditions.send_modify(|now| now.resets += 1);
    }

    /// Forgets all open connections, as a gateway does when it restarts. They stay open and silent
    /// at both ends. New connections are reset until [`Proxy::recover`].
    pub fn crash(&self) {
        self.conditions.send_modify(|now| {
            now.crashes += 1;
            now.is_down = true;
        });
    }

    /// Serves new connections again after [`Proxy::crash`]. The old ones stay silent.
    pub fn recover(&self) {
        self.conditions.send_modify(|now| now.is_down = false);
    }

    /// Redirects later requests to another server, while clients stay connected. The connection's
    /// state (user, RESP3, subscriptions) does not carry over. A request waits until the old server
    /// has answered all earlier ones, so replies cannot be mismatched.
    pub fn lead_to(&self, address: &str) {
        self.conditions.send_modify(|now| now.leads_to = address.into());
    }

    /// How many messages, in either direction, were taken from one end and have not been passed on
    /// to the other.
    pub fn waiting(&self) -> usize {
        self.waiting.load(Ordering::SeqCst)
    }

    /// Rewrites the request lines of a text protocol on new connections.
    #[track_caller]
    pub fn rewrite_requests(&self, rewrite: Rewrite) -> ArmedFault {
        let fault = self.faults.arm("a rewritten request");
        lock(&self.tampering).request_lines = Some((rewrite, fault.clone()));
        fault
    }

    /// The same for the lines of replies.
    #[track_caller]
    pub fn rewrite_replies(&self, rewrite: Rewrite) -> ArmedFault {
        let fault = self.faults.arm("a rewritten reply");
        lock(&self.tampering).reply_lines = Some((rewrite, fault.clone()));
        fault
    }

    /// Chooses the fate of the reply to each later RESP command. The fault fires with the first
    /// falsified reply.
    #[track_caller]
    pub fn falsify(&self, behaviour: impl Fn(&Request) -> Treatment + Send + Sync + 'static) -> ArmedFault {
        self.falsify_as("a falsified reply", behaviour)
    }

    #[track_caller]
    pub(crate) fn falsify_as(
        &self,
        description: &str,
        behaviour: impl Fn(&Request) -> Treatment + Send + Sync + 'static,
    ) -> ArmedFault {
        let fault = self.faults.arm(description);
        lock(&self.tampering).behaviour = Some((Arc::new(behaviour), fault.clone()));
        fault
    }

    /// Stops falsifying the replies to later commands.
    pub fn be_honest(&self) {
        lock(&self.tampering).behaviour = None;
    }

    /// Runs `action` before each later RESP command that matches.
    #[track_caller]
    pub fn before_request(
        &self,
        matches: fn(&Request) -> bool,
        action: impl Fn() + Send + Sync + 'static,
    ) -> ArmedFault {
        let fault = self.faults.arm("an action before a request");
        let armed = fault.clone();
        self.spy(move |request| {
            if matches(request) {
                armed.fire();
                action();
            }
        });
        fault
    }

    /// Shows each later RESP command to `spy`, without arming a fault.
    pub fn spy(&self, spy: impl Fn(&Request) + Send + Sync + 'static) {
        lock(&self.tampering).spies.push(Arc::new(spy));
    }

    /// Shows each request on new connections to `choose`, which may pick a fault for it. A request
    /// is whatever the client writes in one go. The caller must check that its fault has fired.
    pub fn inject(&self, choose: impl Fn(&[u8]) -> Option<RequestFault> + Send + Sync + 'static) {
        lock(&self.tampering).chooser = Some(Arc::new(choose));
    }

    /// The number of open connections.
    pub fn connections(&self) -> usize {
        self.connections.load(Ordering::SeqCst)
    }

    /// Whether a client has ever connected.
    pub fn was_used(&self) -> bool {
        self.traffic() > 0
    }

    /// The number of connections and messages that have reached the proxy so far.
    pub fn traffic(&self) -> u64 {
        self.traffic.load(Ordering::SeqCst)
    }

    /// The bytes of [`Treatment::Endless`] that were sent so far.
    pub fn flooded(&self) -> usize {
        self.flooded.load(Ordering::SeqCst)
    }

    pub(super) fn tampering(&self) -> Tampering {
        lock(&self.tampering).clone()
    }

    pub(super) fn count_connection(&self) -> Counted {
        self.traffic.fetch_add(1, Ordering::SeqCst);
        Counted::new(&self.connections)
    }

    pub(super) fn count_flood(&self, bytes: usize) {
        self.flooded.fetch_add(bytes, Ordering::SeqCst);
    }

    pub(super) const fn protocol(&self) -> Protocol {
        self.protocol
    }

    pub(super) fn watch(&self) -> watch::Receiver<Conditions> {
        self.conditions.subscribe()
    }

    /// Counts a message as waiting until the result is dropped.
    pub(super) fn count(&self) -> Counted {
        self.traffic.fetch_add(1, Ordering::SeqCst);
        Counted::new(&self.waiting)
    }

    /// Draws the delay of one message.
    pub(super) fn draw(&self, range: &Range<Duration>) -> Duration {
        match range.is_empty() {
            true => range.start,
            false => lock(&self.lateness).random_range(range.clone()),
        }
    }

    /// Whether to lose the reply to this command, which uses up the pending loss. `None` stands for
    /// opaque bytes.
    pub(super) fn takes_reply_to(&self, word: Option<&str>) -> bool {
        let taken = lock(&self.loss).take_if(|(loss, _)| match (&*loss, word) {
            (Loss::Next, _) | (Loss::To(_), None) => true,
            (Loss::To(wanted), Some(word)) => wanted == word,
        });
        let Some((_, fault)) = taken else { return false };

        fault.fire();
        true
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

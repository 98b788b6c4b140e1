//! The options for the timing of locks: how long they last, and how callers wait for them.

use std::time::Duration;

use super::LocksBuilder;
use crate::protocol::safety::restart::MaxTtlSource;
#[cfg(doc)]
use crate::{BuildError, node::Node};

/// # TTL and renewal
impl LocksBuilder {
    /// The TTL for locks that do not set their own: 10 s by default. The range is 10 ms to
    /// [`max_ttl`](LocksBuilder::max_ttl). See [`Lock::ttl`](crate::Lock::ttl).
    ///
    /// **The TTL need not cover the work.** A TTL above 30 s also raises `max_ttl` on new nodes,
    /// which then refuse new locks for that long after each restart. Limit long work with
    /// [`renew_at_most`](Self::renew_at_most) instead.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self
    }

    /// The longest TTL that a lock may have (`maxExpiration`), up to 365 days. The default is 30 s,
    /// or the default TTL if that is longer. A shorter value lowers the default TTL, unless
    /// [`ttl`](Self::ttl) has set it. A [takeover delay](Self::takeover_delay) may exceed it.
    ///
    /// Redis and memcached store the value for all their clients, including other programs, and
    /// [`build`](LocksBuilder::build) rejects a different one. To change it, stop all clients, and
    /// run `redlock init --max-ttl=45s` (or call [`init`](LocksBuilder::init)).
    ///
    /// A client that sets none adopts a stored value of 30 s or more, and keeps its default TTL.
    /// The nodes keep its locks for their whole TTL, but each renewal is valid for at most 30 s,
    /// because the nodes can forget the value. The first such lock logs the warning "settings
    /// conflict". After a node's quarantine, the client also waits for the time by which its
    /// default TTL exceeds the stored value.
    ///
    /// **Set a value above 30 s in every program that uses these servers.** If they lose their
    /// data, the first client to reach them stores its own value. Running clients with another one
    /// are then refused, even if they had only adopted it. If they had set it, a lock that they
    /// hold can also get a second holder.
    pub fn max_ttl(mut self, max: Duration) -> Self {
        self.max_ttl = Some(max);
        self.settings.max_ttl_source = MaxTtlSource::Client;
        self
    }

    /// Reads [`max_ttl`](LocksBuilder::max_ttl) from the nodes when connecting. If none of the
    /// nodes that reply stores a value, it is 30 s. The default TTL is lowered to it if necessary.
    /// This suits tools that are given only a list of URLs; services should set the value
    /// explicitly. A later call to `max_ttl` undoes this one.
    ///
    /// Only Redis and memcached store the value. In a list with other stores too, connecting waits
    /// until one of them has shown it, or all of them have replied or failed. If one shows a longer
    /// value only later, the other stores renew this client's locks, but their grants of new ones
    /// no longer count. Build a new client then, or avoid this by setting `max_ttl`.
    ///
    /// If all nodes restart, they forget the value, and the next client that uses this option
    /// assumes 30 s. To stay safe, a lock with a longer TTL is valid for only 30 s at a time, and
    /// is renewed accordingly. The nodes still keep it for its whole TTL. The first such lock logs
    /// the warning "settings conflict".
    ///
    /// [`init`](LocksBuilder::init) keeps a stored value above 30 s, and replaces a smaller one
    /// with 30 s.
    pub fn max_ttl_from_nodes(mut self) -> Self {
        self.max_ttl = None;
        self.settings.max_ttl_source = MaxTtlSource::Nodes;
        self
    }

    /// Limits the time for which a holder relies on one renewal. The default is
    /// [`max_ttl`](Self::max_ttl). Set it if you have raised that only for a takeover delay or a minimum
    /// hold time, because [`force_revoke`](crate::Locks::force_revoke) must wait for this long.
    pub fn max_validity(mut self, max: crate::Ttl) -> Self {
        self.settings.max_validity = Some(max);
        self
    }

    /// As [`Lock::renew_at_most`](crate::Lock::renew_at_most), for all locks. No limit by default.
    ///
    /// The limit also applies to each leadership, so a campaign logs the warning
    /// "settings conflict". In a program with an [election](crate::Election), set the limit on
    /// individual locks instead.
    pub fn renew_at_most(mut self, limit: Duration) -> Self {
        self.settings.renew_limit = Some(limit);
        self
    }

    /// As [`Lock::takeover_delay`](crate::Lock::takeover_delay), for all locks and elections. None
    /// by default.
    ///
    /// [`build`](Self::build) fails with [`BuildError::DelayTooLong`] if a node cannot keep a lock
    /// for the default TTL and this delay. ZooKeeper is asked for sessions that are long enough.
    pub fn takeover_delay(mut self, delay: Duration) -> Self {
        self.settings.takeover_delay = delay;
        self
    }
}

/// # Waiting
impl LocksBuilder {
    /// As [`Lock::wait_at_most`](crate::Lock::wait_at_most), for all locks. No limit by default.
    pub fn wait_at_most(mut self, limit: Duration) -> Self {
        self.settings.wait_limit = Some(limit);
        self
    }

    /// As [`Lock::retries`](crate::Lock::retries), for all locks. No limit by default.
    pub fn retries(mut self, retries: u32) -> Self {
        self.settings.max_retries = Some(retries);
        self
    }

    /// Removes the limit that [`retries`](LocksBuilder::retries) or a file's `acquireMaxRetries`
    /// has set. A [wait limit](LocksBuilder::wait_at_most) still applies.
    pub fn unlimited_retries(mut self) -> Self {
        self.settings.max_retries = None;
        self
    }

    /// Roughly how often a waiting client polls for the lock: 20 ms by default, at least 1 ms. A
    /// waiter polls if too few nodes can notify it when the lock becomes free ([`Node::watch`]), or
    /// if it has a [retry limit](crate::Lock::retries). Otherwise it retries when it is notified. A
    /// release in this process wakes the next waiter immediately.
    ///
    /// The interval also sets how long a busy process leaves a lock free, so that clients of other
    /// libraries can take it. While its tasks keep waiting for a lock that has a wait queue, the
    /// process leaves such a gap about every 1.75 s, or less often if the nodes are far away. A gap
    /// lasts for this interval plus two round trips, and at most 250 ms. A longer interval
    /// therefore lowers throughput: at 200 ms the gaps take about a tenth of the time, or a sixth
    /// if each holder keeps the lock for 1 s.
    ///
    /// A gap ends early if recent hold times suggest that a waiting call would miss its limit,
    /// unless the process gets more calls than the lock can serve. It always lasts at least about
    /// two round trips, so that other clients are not starved.
    ///
    /// **Keep the interval short if Redis cannot notify this client**, for example without the
    /// permission `+client|tracking`. If another process keeps the lock busy, such a waiter may
    /// need about 50 intervals to get its turn: 1 s by default, 10 s at 200 ms, and 50 s at 1 s.
    /// With an interval above 2 s or above the TTL, its place in the queue can expire between two
    /// polls, and it may wait even longer.
    pub fn acquire_interval(mut self, interval: Duration) -> Self {
        self.settings.acquire_interval = interval;
        self
    }

    /// How long a node may take to reply to a request to acquire, extend or release: at least 1 ms,
    /// and never more than the TTL.
    ///
    /// The default is a twentieth of the TTL, but at least 50 ms and at most 500 ms. If a kind of
    /// node needs several [round trips](crate::node::Abilities::round_trips) for a request, the
    /// default is multiplied by the largest number of round trips, up to a quarter of the TTL.
    ///
    /// The number of round trips is 3 for memcached, and 4 for etcd and ZooKeeper.
    ///
    /// If you set this timeout, a connection that stays silent for that long (at least 1 s) is
    /// replaced. A server that is merely slow is given more time.
    pub fn node_timeout(mut self, timeout: Duration) -> Self {
        self.settings.node_timeout = Some(timeout);
        self
    }

    /// How many times in a row a lock may be handed to the next waiter of this `Locks` without
    /// asking the nodes: 128 by default, at most 256. 0 disables handoffs.
    ///
    /// A handoff takes microseconds, whereas releasing and acquiring on the nodes takes a round
    /// trip or more. Other processes wait meanwhile, and get their turn after this many holders or
    /// once the lock has been in one process for 100 ms, whichever comes first. A larger number
    /// therefore gives this process higher throughput, and a smaller one is fairer to others.
    ///
    /// Within this process the order is always FIFO. Each holder has its own fencing token and
    /// validity, and loses or releases the lock independently. The lock is handed only to waiters
    /// in the local queue, which excludes [`try_acquire`](crate::Lock::try_acquire) and
    /// acquisitions with a [retry limit](crate::Lock::retries).
    pub fn handoff(mut self, limit: u32) -> Self {
        self.settings.handoff = limit;
        self
    }

    /// Whether waiters of different processes are served first come, first served. On by default.
    /// It applies if all nodes are Redis or memory nodes.
    ///
    /// Without the queue, all waiters compete after each release. Waiting then does not write to
    /// the nodes, and a small number of clients gets higher throughput, but one of them can starve.
    /// Clients with different settings still exclude each other.
    pub fn wait_queue(mut self, on: bool) -> Self {
        self.settings.wait_queue = on;
        self
    }
}

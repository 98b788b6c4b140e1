//! The stores, and every exception that a promise makes for one of them.

use std::time::Duration;

use redlock_testkit::servers::Layout;

pub(super) struct Store {
    pub(super) name: &'static str,
    pub(super) layout: Layout,
    /// Whether clients keep the default of `restartGuard`.
    pub(super) is_guarded: bool,
    pub(super) features: Features,
    /// All servers restart. `None` if there are none.
    pub(super) restart: Option<Survival>,
    /// All data is removed. An ensemble restarts without it.
    pub(super) flush: Option<Survival>,
    /// The longest time that the store keeps a lock beyond its TTL.
    pub(super) rounding: Duration,
    /// The same for a revoked lock.
    pub(super) revoked_rounding: Duration,
    /// The lock of a dead or paused holder ends with a session of this length, not with its TTL.
    pub(super) session: Option<Duration>,
    /// The greatest error in a reading of the store's clock, by which a period is shorter or
    /// longer.
    pub(super) clock_error: Duration,
}

/// The effect of a restart or a flush on a held lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Survival {
    /// The store still has the lock.
    Kept,
    /// A quarantine keeps rivals out, and a renewal restores the lock.
    Guarded,
    /// A quarantine keeps rivals out, and the next renewal fails.
    Ended,
    /// A rival can get the lock. Otherwise a renewal restores it.
    Restored,
    /// A rival can get the lock, and the next renewal fails in any case.
    Lost,
}

pub(super) struct Features {
    pub(super) shares: bool,
    pub(super) queues: bool,
    pub(super) notifies: bool,
    pub(super) holds_at_least: bool,
    pub(super) revokes: bool,
    pub(super) lists: bool,
}

const ALL_FEATURES: Features =
    Features { shares: true, queues: true, notifies: true, holds_at_least: true, revokes: true, lists: true };

const WITHOUT_QUEUE: Features = Features { shares: false, queues: false, ..ALL_FEATURES };

pub(super) const THREE_REDIS: Store = Store {
    name: "three Redis",
    layout: Layout::ThreeRedis,
    is_guarded: true,
    features: ALL_FEATURES,
    restart: Some(Survival::Guarded),
    flush: Some(Survival::Guarded),
    rounding: Duration::ZERO,
    revoked_rounding: Duration::ZERO,
    session: None,
    clock_error: Duration::ZERO,
};

pub(super) const ONE_REDIS: Store = Store { name: "one Redis", layout: Layout::OneRedis, ..THREE_REDIS };

pub(super) const SENTINEL: Store = Store { name: "Sentinel", layout: Layout::Sentinel, ..THREE_REDIS };

pub(super) const UNGUARDED_REDIS: Store = Store {
    name: "one Redis, unguarded",
    layout: Layout::OneRedis,
    is_guarded: false,
    restart: Some(Survival::Restored),
    // Without a marker, a flush looks like the deletion of one key.
    flush: Some(Survival::Lost),
    ..THREE_REDIS
};

pub(super) const CLUSTER: Store = Store {
    name: "Cluster",
    layout: Layout::Cluster,
    // No single process stands for the data of a Cluster.
    restart: Some(Survival::Lost),
    ..UNGUARDED_REDIS
};

pub(super) const ONE_MEMCACHED: Store = Store {
    name: "one memcached",
    layout: Layout::OneMemcached,
    features: Features { notifies: false, lists: false, ..WITHOUT_QUEUE },
    rounding: Duration::from_secs(3),
    revoked_rounding: Duration::from_secs(8),
    clock_error: Duration::from_secs(2),
    ..ONE_REDIS
};

pub(super) const THREE_MEMCACHED: Store =
    Store { name: "three memcached", layout: Layout::ThreeMemcached, ..ONE_MEMCACHED };

pub(super) const UNGUARDED_MEMCACHED: Store = Store {
    name: "one memcached, unguarded",
    is_guarded: false,
    restart: UNGUARDED_REDIS.restart,
    flush: UNGUARDED_REDIS.flush,
    ..ONE_MEMCACHED
};

pub(super) const ETCD: Store = Store {
    name: "etcd",
    layout: Layout::Etcd,
    features: WITHOUT_QUEUE,
    restart: Some(Survival::Kept),
    flush: Some(Survival::Ended),
    rounding: Duration::from_secs(2),
    revoked_rounding: Duration::from_secs(4),
    ..THREE_REDIS
};

pub(super) const ZOOKEEPER: Store = Store {
    name: "ZooKeeper",
    layout: Layout::ZooKeeper,
    features: Features { holds_at_least: false, revokes: false, ..WITHOUT_QUEUE },
    restart: Some(Survival::Kept),
    flush: Some(Survival::Ended),
    session: Some(Duration::from_secs(54)),
    ..THREE_REDIS
};

pub(super) const DIRECTORY: Store = Store {
    name: "a directory",
    layout: Layout::Directory,
    features: Features { notifies: cfg!(target_os = "linux"), ..WITHOUT_QUEUE },
    restart: None,
    flush: Some(Survival::Lost),
    ..THREE_REDIS
};

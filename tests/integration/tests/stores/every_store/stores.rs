//! The stores, and every exception that a promise makes for one of them.

use std::time::Duration;

use redlock_testkit::servers::Layout;

#[derive(Clone, Copy)]
pub(crate) struct Store {
    pub(crate) layout: Layout,
    /// Whether clients keep the default of `restartGuard`.
    pub(crate) is_guarded: bool,
    pub(crate) features: Features,
    /// All servers restart. `None` if there are none.
    pub(crate) restart: Option<Survival>,
    /// All data is removed. An ensemble restarts without it.
    pub(crate) flush: Option<Survival>,
    /// The longest time that the store keeps a lock beyond its TTL.
    pub(crate) rounding: Duration,
    /// The same for a revoked lock.
    pub(crate) revoked_rounding: Duration,
    /// The lock of a dead or paused holder ends with a session of this length, not with its TTL.
    pub(crate) session: Option<Duration>,
    /// The greatest error in a reading of the store's clock, by which a period is shorter or
    /// longer.
    pub(crate) clock_error: Duration,
}

/// The effect of a restart or a flush on a held lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Survival {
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

#[derive(Clone, Copy)]
pub(crate) struct Features {
    pub(crate) shares: bool,
    pub(crate) queues: bool,
    pub(crate) notifies: bool,
    pub(crate) holds_at_least: bool,
    pub(crate) revokes: bool,
    pub(crate) lists: bool,
}

const ALL_FEATURES: Features =
    Features { shares: true, queues: true, notifies: true, holds_at_least: true, revokes: true, lists: true };

const WITHOUT_QUEUE: Features = Features { shares: false, queues: false, ..ALL_FEATURES };

pub(crate) fn three_redis() -> Store {
    Store {
        layout: Layout::ThreeRedis,
        is_guarded: true,
        features: ALL_FEATURES,
        restart: Some(Survival::Guarded),
        flush: Some(Survival::Guarded),
        rounding: Duration::ZERO,
        revoked_rounding: Duration::ZERO,
        session: None,
        clock_error: Duration::ZERO,
    }
}

pub(crate) fn redis() -> Store {
    Store { layout: Layout::OneRedis, ..three_redis() }
}

pub(crate) fn sentinel() -> Store {
    Store { layout: Layout::Sentinel, ..three_redis() }
}

pub(crate) fn unguarded_redis() -> Store {
    Store {
        layout: Layout::OneRedis,
        is_guarded: false,
        restart: Some(Survival::Restored),
        // Without a marker, a flush looks like the deletion of one key.
        flush: Some(Survival::Lost),
        ..three_redis()
    }
}

pub(crate) fn cluster() -> Store {
    Store {
        layout: Layout::Cluster,
        // No single process stands for the data of a Cluster.
        restart: Some(Survival::Lost),
        ..unguarded_redis()
    }
}

pub(crate) fn memcached() -> Store {
    Store {
        layout: Layout::OneMemcached,
        features: Features { notifies: false, lists: false, ..WITHOUT_QUEUE },
        rounding: Duration::from_secs(3),
        revoked_rounding: Duration::from_secs(8),
        clock_error: Duration::from_secs(2),
        ..redis()
    }
}

pub(crate) fn three_memcached() -> Store {
    Store { layout: Layout::ThreeMemcached, ..memcached() }
}

pub(crate) fn unguarded_memcached() -> Store {
    Store {
        is_guarded: false,
        restart: unguarded_redis().restart,
        flush: unguarded_redis().flush,
        ..memcached()
    }
}

pub(crate) fn etcd() -> Store {
    Store {
        layout: Layout::Etcd,
        features: WITHOUT_QUEUE,
        restart: Some(Survival::Kept),
        flush: Some(Survival::Ended),
        rounding: Duration::from_secs(2),
        revoked_rounding: Duration::from_secs(4),
        ..three_redis()
    }
}

pub(crate) fn zookeeper() -> Store {
    Store {
        layout: Layout::ZooKeeper,
        features: Features { holds_at_least: false, revokes: false, ..WITHOUT_QUEUE },
        restart: Some(Survival::Kept),
        flush: Some(Survival::Ended),
        session: Some(Duration::from_secs(54)),
        ..three_redis()
    }
}

pub(crate) fn directory() -> Store {
    Store {
        layout: Layout::Directory,
        features: Features { notifies: cfg!(target_os = "linux"), ..WITHOUT_QUEUE },
        restart: None,
        flush: Some(Survival::Lost),
        ..three_redis()
    }
}

//! The public traits and futures, and the traits that each public type implements.

use std::error::Error;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::Duration;

use redlock::env::Env;
use redlock::node::Node;
use redlock::{Held, Lock, LockGuard, LockState, Locks, LocksBuilder};

use crate::layers::sources;

/// Compiles if the types of each row have its traits, and are `Send`, `Unpin` and `'static`. A new
/// private field can take an auto trait away, and no signature would show it.
macro_rules! traits {
    ($($($bound:ident)+: $($t:ty),+;)+) => {
        $({
            fn all<T: $($bound +)+ Send + Unpin + 'static>() {}
            $(all::<$t>();)+
        })+
    };
}

/// Plain data, which threads can share and which may cross a caught panic.
trait Value: Debug + Sync + UnwindSafe + RefUnwindSafe {}
impl<T: Debug + Sync + UnwindSafe + RefUnwindSafe> Value for T {}

fn sendable(_: impl Future + Send) {}

#[test]
fn types_of_locks_have_their_traits() {
    use redlock::*;

    traits! {
        LockSource: Locks, LockGroups;
        Debug: Observer;
        Debug Sync: LockGuard, Leadership, NodeSetChange, Permit, blocking::LockGuard, blocking::Leadership,
            blocking::Permit;
        Debug Sync Clone: Election, Held, Inspector, Lock, LockGroups, Locks, LocksBuilder, Semaphore, Term,
            blocking::Election, blocking::Lock, blocking::LockGroups, blocking::Locks, blocking::Semaphore;
        Error Sync Clone: BuildError, NodeSetError;
        Value Clone: Credentials, FleetView, LockView, NodeChange, NodeState, NodeView, Observation;
        Value Clone Display: preflight::Finding, preflight::Report;
        Value Clone Error: AcquireError, CampaignError, Disconnected, ExtendError, LeaderError, ListError,
            PeriodError, ProclaimError, ReleaseError, RevokeError, RunError, env::RandomError;
        Value Clone Eq: NodeVote, ObstacleKind, Occupancy, Overrun;
        Value Clone Eq Default: TlsFiles;
        Value Clone Eq Display: Holding, Leader, NodeReport, Obstacle, Period, Readiness;
        Value Clone Eq Display Default: Holder;
        Value Clone Eq Display Hash: Candidate;
        Value Clone Eq Error: GroupsError, InvalidToken;
        Value Clone Ord Display Hash: LockName;
        Value Copy PartialEq Default: DriftFactor;
        Value Copy PartialEq Error: InvalidDriftFactor;
        Value Copy Eq: Health, LockState, Progress, ShutdownReport;
        Value Copy Eq Display: Readable<'static>;
        Value Copy Eq Error: InvalidName, InvalidQuorum, InvalidTtl;
        Value Copy Eq Error Hash: LostReason;
        Value Copy Eq Hash: OwnerToken, Quorum;
        Value Copy Eq Hash Display: StopReason;
        Value Copy Ord Hash: Ttl;
        Value Copy Ord Hash Default: Instant;
        Value Copy Ord Hash Display: FencingToken, preflight::Severity;
    }
}

#[test]
fn types_of_nodes_have_their_traits() {
    use redlock::node::*;

    traits! {
        Sized: NamePage, NodeRequest;
        Value Clone: AcquireRequest, ExtendRequest, PeriodRequest, PeriodWrite, RaiseRequest, ReleaseRequest,
            RevokeRequest;
        Value Clone Default: Examination;
        Value Clone Eq: Blocker, Inspection, PeriodRecord, QueuePlace, ReaderEntry, Refusal, Reply;
        Value Clone Eq Default: Grant, Identity;
        Value Clone Eq Display Hash: Description;
        Value Clone Eq Error: NodeError;
        Value Copy: MarkRequest;
        Value Copy Eq: ClockReading, Durability, Effect, Fence, LateRequests, Mark, Marker, MemoryStatus, PeriodScope,
            NodeErrorKind, NodeSetConfig, Raise, Released, Stage;
        Value Copy Eq Default: Abilities;
        Value Copy Eq Error: RefusalReason;
        Value Copy Eq Hash: OwnerId;
        Value Copy Eq Hash Default: LockMode;
        Value Copy Ord: Ticket;
        Value Copy Ord Hash Display: Incarnation;
    }
}

#[test]
fn types_of_stores_have_their_traits() {
    use redlock::backend::file::*;
    use redlock::backend::memcached::*;
    use redlock::backend::memory::*;
    use redlock::backend::redis::*;
    use redlock::backend::zookeeper::*;
    use redlock::config::*;

    traits! {
        Debug Sync: FileNode, MemcachedNode, MemoryNode, RedisClusterNode, RedisNode, ZooKeeperNode;
        Value Clone Default: Reader;
        Value Clone PartialEq: Config, FileConfig, ZooKeeperConfig;
        Value Clone Eq: MemcachedConfig, RedisConfig;
        Value Clone Eq Error: ConfigError, InvalidDuration, redlock::StoreConfigError;
        Value Copy Eq: ConfigErrorKind;
    }
}

#[test]
fn types_of_etcd_have_their_traits() {
    use redlock::backend::etcd::*;

    traits! {
        Debug Sync: EtcdNode;
        Value Clone Eq: EtcdConfig;
    }
}

#[test]
fn types_for_tests_have_their_traits() {
    use redlock::testing::conformance::*;
    use redlock::testing::faulty::*;
    use redlock::testing::servers::*;
    use redlock::testing::virtual_env::*;

    traits! {
        Error Sync: ServerError;
        Debug Sync: FaultyNode;
        Debug Sync Clone: Subject;
        Value: ClientEnv, EtcdEnsemble, EtcdMember, MemcachedServer, RedisCluster, RedisSentinels, RedisServer,
            VirtualEnv, ZooKeeperEnsemble, ZooKeeperMember;
        Value IntoIterator: RedisFleet;
        Value Clone: Entry, Fault, MemcachedOptions, RedisOptions, TlsFiles, ZooKeeperOptions;
        Value Clone Default: EtcdOptions;
        Value Clone Display: Report;
        Value Clone Eq: Event, Outcome, Reply;
        Value Copy: Check;
        Value Copy Eq: ClockStep, redlock::testing::session::Request;
        Value Copy Eq Default: ClientClock, Delay, redlock::Protections;
        Value Copy Eq Hash Display: Need;
        Value Copy Ord: Op;
    }
}

#[test]
fn nodes_and_environments_can_be_trait_objects() {
    fn object<T: ?Sized + Send + Sync + 'static>() {}
    object::<dyn Env>();
    object::<dyn Node>();
}

/// A method with a default would compile without its line in the wrapper's list, and wrappers would
/// lose it.
#[test]
fn wrapper_forwards_every_node_method() {
    fn methods<'a>(source: &'a str, start: &str) -> Vec<&'a str> {
        let body = source.split_once(start).unwrap().1.split_once("\n}").unwrap().0;
        let signatures = body.lines().filter_map(|line| line.trim_start().strip_prefix("fn "));
        let mut names: Vec<_> = signatures.filter_map(|rest| rest.split(['(', '<']).next()).collect();
        names.sort_unstable();
        names
    }
    let mut of_node = methods(include_str!("../../../../redlock/src/node.rs"), "pub trait Node:");
    // Forwarding `submit` would bypass the wrapper.
    of_node.remove(of_node.binary_search(&"submit").unwrap());
    assert_eq!(
        methods(include_str!("../../../../redlock/src/node/wrapper.rs"), "define_wrapper! {"),
        of_node
    );
}

/// Never called: that it compiles is the test.
#[allow(dead_code)]
fn every_future_can_be_spawned(builder: LocksBuilder, locks: Locks, lock: Lock, guard: LockGuard) {
    sendable(builder.build());
    sendable(Locks::from_toml("etc.toml"));
    sendable(lock.acquire());
    sendable(lock.try_acquire());
    sendable(lock.run(async |held: Held| held.is_valid()));
    sendable(locks.election("a").keep_running(|_| async { Err::<(), Box<dyn Error>>("not Send".into()) }));
    sendable(guard.extend());
    sendable(guard.lost());
    sendable(guard.at_risk(Duration::ZERO));
    sendable(guard.state_changed_from(LockState::Held));
    sendable(guard.release());
    sendable(locks.preflight());
    sendable(locks.shutdown(Duration::ZERO));
}

/// Programs may rely on it, and a boxed future would lose it. The compiler is the judge.
#[test]
fn futures_of_a_release_are_sync() {
    fn sync(_: impl Future + Send + Sync) {}
    let _ = |guard: redlock::LockGuard| sync(guard.finish());
    let _ = |leadership: &mut redlock::Leadership| sync(leadership.resign());
}

/// A derived `Debug` hides the advice from a program that unwraps the error.
#[test]
fn public_errors_print_their_message_as_debug() {
    let mut derived = Vec::new();
    for (_, code) in sources() {
        for item in code.split("thiserror::Error)]").skip(1) {
            let Some(name) = public_type_name(item) else { continue };
            if !code.contains(&format!("debug_as_message!({name});")) {
                derived.push(name.to_owned());
            }
        }
    }

    // No call fails with these two, and programs use the names of their variants as labels.
    derived.sort();
    assert_eq!(derived, ["LostReason", "RefusalReason"]);
}

/// The name of the type that follows these attributes, if it is public.
fn public_type_name(item: &str) -> Option<&str> {
    let declaration = item.lines().find(|line| line.starts_with(char::is_alphabetic))?;
    declaration.strip_prefix("pub ")?.split([' ', '(', ';']).nth(1)
}

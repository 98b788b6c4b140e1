//! A seeded model of a partition and a failover, which drives two real [`Succession`]s: one on the
//! old master's side, and one that marks the successor.
//!
//! Sentinels learn of the failover late or never, restart, are reset, and move between the sides.
//! The promoted replica may return to its old master. The old master's client starts and pauses at
//! any time. Each [`Flaw`] drops one condition of the proof, and must lead to two holders.
//!
//! If each listed address leads to one fixed sentinel, each side also has a client that counts only
//! the listed sentinels, as version 0.3 does.
//!
//! The model stays within the limits that `docs/internals/protocol.md` states. Time passes in
//! seconds.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::super::super::{ListedReplica, Listing};
use super::super::attachment::{Attachment, MAX_UNWATCHED};
use super::super::{Naming, Succession, Tenure, proof_needed};
use crate::id::Instant;
use crate::protections::Protections;
use crate::protocol::safety::tests::at;

const SEEDS: u64 = 1_000;
const MAX_TTL: u64 = 30;
/// The servers have been running since 0, and the model runs from `START` to `END`.
const START: u64 = 100;
const CUT: u64 = 120;
const END: u64 = 240;

const OLD: u8 = 0;
const PROMOTED: u8 = 1;
/// A second replica, which stays with the old master.
const LOYAL: u8 = 2;
/// A replica that has joined the successor.
const FOLLOWER: u8 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Flaw {
    /// Each address counts as a sentinel.
    CountsAddresses,
    /// The client's list is taken for all sentinels.
    IgnoresReportedNumber,
    /// The latest reported number replaces a greater one.
    BelievesResetSentinel,
    /// A sentinel counts again after a restart.
    CountsRestartedTwice,
    /// A replica counts as soon as it is back.
    SkipsWait,
    /// The servers' report overrides an absence that the client has seen.
    ForgetsAbsence,
    /// A dead link that the master still lists is taken for a live one.
    IgnoresLag,
    /// A client that has paused assumes that nothing has happened.
    IgnoresPause,
    /// A replica that the client has not watched counts without the servers' report.
    TrustsUnwatchedReplica,
    /// Any sentinel stands in for a listed one.
    IgnoresList,
    /// The successor's client does not miss the former master among the replicas.
    OverlooksFormerMaster,
}

struct Sentinel {
    /// Changes with each restart.
    process: u64,
    /// Whether it is on the old master's side.
    is_near: bool,
    names: u8,
    /// Whether it has forgotten the other sentinels.
    is_reset: bool,
}

struct World {
    random: StdRng,
    flaw: Option<Flaw>,
    now: u64,
    sentinels: Vec<Sentinel>,
    /// The number of addresses in the clients' lists. Each leads to any sentinel within reach.
    listed: usize,
    /// Whether they lead to the first sentinels instead.
    is_list_fixed: bool,
    /// The latest proof of the client that counts only the listed sentinels.
    proven_by_list_at: Option<u64>,
    replicas: Vec<u8>,
    promoted_at: u64,
    marked_at: Option<u64>,
    returns_at: u64,
    /// Whether the servers show that return. One by hand leaves no trace on most of them.
    is_return_reported: bool,
    /// Whether the old master keeps listing the dead link.
    lists_dead_link: bool,
    /// The old master's client does nothing before this time.
    sleeps_until: u64,
    has_seen_absence: bool,
    old: Succession<u8>,
    new: Succession<u8>,
}

fn instant(seconds: u64) -> Instant {
    at(seconds * 1_000)
}

impl World {
    fn new(seed: u64, flaw: Option<Flaw>) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let size = random.random_range(2..=5);
        let sentinel = |process| Sentinel { process, is_near: random.random(), names: OLD, is_reset: false };
        let sentinels = (0..size).map(sentinel).collect();

        let promoted_at = CUT + random.random_range(1..10);
        let mut world = Self {
            flaw,
            now: START,
            sentinels,
            listed: random.random_range(1..=2),
            is_list_fixed: false,
            proven_by_list_at: None,
            replicas: if random.random() { vec![PROMOTED] } else { vec![PROMOTED, LOYAL] },
            promoted_at,
            marked_at: None,
            returns_at: promoted_at + MAX_UNWATCHED.as_secs() + random.random_range(4..90),
            is_return_reported: random.random(),
            lists_dead_link: random.random(),
            sleeps_until: if random.random_bool(0.7) { START } else { random.random_range(START..END) },
            has_seen_absence: false,
            old: Succession::default(),
            new: Succession::default(),
            random,
        };

        world.old.record_listed_sentinels(world.listed);
        world.new.record_listed_sentinels(world.listed);
        world.new.follow(vec![PROMOTED], instant(promoted_at));
        world
    }

    fn with_fixed_list(seed: u64, flaw: Option<Flaw>) -> Self {
        Self { is_list_fixed: true, ..Self::new(seed, flaw) }
    }

    fn has(&self, flaw: Flaw) -> bool {
        self.flaw == Some(flaw)
    }

    fn is_away(&self) -> bool {
        (CUT..self.returns_at).contains(&self.now)
    }

    fn advance(&mut self) {
        self.now += 1;
        self.disturb_sentinels();

        if self.listed_naming(OLD, true) * 2 >= self.listed {
            self.proven_by_list_at = Some(self.now);
        }

        if (self.promoted_at..self.returns_at).contains(&self.now) && self.marked_at.is_none() {
            self.ask_sentinels(false);
            let now = instant(self.now);
            let follower = ListedReplica { address: FOLLOWER, acknowledged: Some(0), lag: Duration::ZERO };
            self.new.record_listing(
                &Listing { requested_at: now, replicas: vec![follower] },
                0,
                self.max_ttl(),
                now,
            );

            let is_marked_by_list = self.listed_naming(PROMOTED, false) * 2 > self.listed;
            if is_marked_by_list || self.new.may_get_marker(&Protections::default()) {
                self.marked_at = Some(self.now);
            }
        }

        if self.now < self.sleeps_until {
            return;
        }
        if self.old.master.is_none() || self.random.random_bool(0.02) {
            self.old.follow(vec![OLD], instant(self.now));
        }
        self.ask_sentinels(true);
        self.list_replicas();
        self.ask_for_tenures();

        if self.random.random_bool(0.02) {
            self.sleeps_until = self.now + self.random.random_range(1..80);
        }
    }

    /// How many sentinels of a fixed list name `master` to a client on this side.
    fn listed_naming(&self, master: u8, is_near: bool) -> usize {
        if !self.is_list_fixed {
            return 0;
        }

        let is_in_reach = |sentinel: &&Sentinel| self.now < CUT || sentinel.is_near == is_near;
        let listed = self.sentinels[..self.listed].iter();
        listed.filter(is_in_reach).filter(|sentinel| sentinel.names == master).count()
    }

    fn disturb_sentinels(&mut self) {
        let knows_group = self.old.reported_sentinels() > 0;
        let near = self.sentinels.iter().filter(|sentinel| sentinel.is_near).count();

        for sentinel in &mut self.sentinels {
            if self.random.random_bool(0.02) {
                sentinel.process += 10;
            }
            if !sentinel.is_reset && self.random.random_bool(0.003) {
                sentinel.is_near = !sentinel.is_near;
            }
            if self.now >= self.promoted_at && !sentinel.is_near && self.random.random_bool(0.3) {
                sentinel.names = PROMOTED;
            }
            if self.now >= CUT && sentinel.is_near && knows_group && near < 3 && self.random.random_bool(0.02)
            {
                sentinel.is_reset = true;
            }
        }
    }

    /// One round of queries by the client on this side. It may reach a sentinel twice, or not at
    /// all.
    fn ask_sentinels(&mut self, is_near: bool) {
        for address in 0..self.sentinels.len() {
            let index = self.random.random_range(0..self.sentinels.len());
            let sentinel = &self.sentinels[index];
            if self.now >= CUT && sentinel.is_near != is_near {
                continue;
            }

            let id = if self.has(Flaw::CountsAddresses) { address as u64 } else { sentinel.process };
            let group_size = if sentinel.is_reset { 1 } else { self.sentinels.len() };
            let group_size = if self.has(Flaw::IgnoresReportedNumber) { 0 } else { group_size };
            let is_listed = !self.is_list_fixed || index < self.listed || self.has(Flaw::IgnoresList);
            let former = if self.has(Flaw::OverlooksFormerMaster) { Vec::new() } else { vec![OLD] };
            let replicas = if sentinel.names == OLD { self.replicas.clone() } else { former };
            let naming = |seconds| Naming {
                sentinel: id.to_string(),
                is_listed,
                group_size,
                quorum: None,
                master: sentinel.names,
                replicas: Some(replicas.clone()),
                asked_at: instant(seconds),
            };

            let client = if is_near { &mut self.old } else { &mut self.new };
            match self.flaw {
                Some(Flaw::BelievesResetSentinel) => client.census.reported = group_size,
                // The process then seems to have run beside its predecessor.
                Some(Flaw::CountsRestartedTwice) => client.record_naming(naming(START)),
                _ => {}
            }
            client.record_naming(naming(self.now));
        }
    }

    /// The master's offset equals the time, and attached replicas have acknowledged all of it.
    fn list_replicas(&mut self) {
        let mut replicas = Vec::new();
        for &address in &self.replicas {
            let is_away = address == PROMOTED && self.is_away();
            if is_away && !self.lists_dead_link {
                self.has_seen_absence |= self.old.replicas().contains(&PROMOTED);
                continue;
            }

            let heard_at = if is_away { CUT - 1 } else { self.now };
            let lag = if self.has(Flaw::IgnoresLag) { 0 } else { self.now - heard_at };
            replicas.push(ListedReplica {
                address,
                acknowledged: Some(heard_at),
                lag: Duration::from_secs(lag),
            });
        }

        let now = instant(self.now);
        let max_ttl = self.max_ttl();
        let master = self.old.master.as_mut().unwrap();
        match self.flaw {
            Some(Flaw::IgnoresPause) if master.watched_at.is_some() => master.watched_at = Some(now),
            Some(Flaw::ForgetsAbsence) if self.now == self.returns_at => {
                master.replicas.iter_mut().for_each(|replica| replica.attachment = Attachment::default());
            }
            _ => {}
        }
        self.old.record_listing(&Listing { requested_at: now, replicas }, self.now, max_ttl, now);
    }

    fn max_ttl(&self) -> Duration {
        Duration::from_secs(if self.has(Flaw::SkipsWait) { 0 } else { MAX_TTL })
    }

    fn ask_for_tenures(&mut self) {
        let now = instant(self.now);
        for replica in self.old.unwatched_replicas(self.max_ttl(), now) {
            if replica == PROMOTED && self.is_away() {
                continue;
            }

            // A return that neither the client nor a server has seen is a stated limit.
            let is_reported = self.is_return_reported || !self.has_seen_absence;
            let has_returned = replica == PROMOTED && self.now >= self.returns_at;
            let is_known = has_returned && is_reported && !self.has(Flaw::TrustsUnwatchedReplica);

            let age = Duration::from_secs(if is_known { self.now - self.returns_at } else { self.now });
            self.old.record_tenure(&replica, Tenure { at: now, age }, now);
        }
    }

    /// The latest end of a lock that the old master's client could get now. It asks for the longest
    /// TTL, and accepts any deduction that leaves a second.
    fn old_lock_until(&self) -> Option<u64> {
        let ttl = Duration::from_secs(MAX_TTL);
        let needed = proof_needed(instant(self.now), ttl, ttl, true);
        let leeway = Duration::from_secs(MAX_TTL - 1);
        let deduction = self.old.deduction(needed, leeway, &Protections::default())?;
        Some(self.now + MAX_TTL - deduction.as_secs())
    }

    /// The successor grants locks from the end of its quarantine until it returns, and renews them
    /// during its quarantine too. Both last for up to `MAX_TTL`.
    fn has_two_holders(&self) -> bool {
        let Some(marked_at) = self.marked_at else { return false };
        let is_successor_in_use = self.now < self.returns_at + MAX_TTL;
        let lock_until = self.old_lock_until().max(self.proven_by_list_at.map(|proof| proof + MAX_TTL));
        is_successor_in_use && lock_until.is_some_and(|until| until > marked_at + MAX_TTL)
    }
}

fn finds_two_holders(mut world: World) -> bool {
    while world.now < END && !world.has_two_holders() {
        world.advance();
    }
    world.has_two_holders()
}

#[test]
fn no_seed_gives_two_holders() {
    assert_eq!((0..SEEDS).find(|&seed| finds_two_holders(World::new(seed, None))), None);
}

#[test]
fn no_seed_gives_two_holders_beside_clients_that_count_only_their_list() {
    let find_seed = |flaw| (0..SEEDS).find(|&seed| finds_two_holders(World::with_fixed_list(seed, flaw)));
    assert_eq!(find_seed(None), None);

    for flaw in [Flaw::IgnoresList, Flaw::OverlooksFormerMaster] {
        assert!(find_seed(Some(flaw)).is_some(), "{flaw:?}");
    }
}

#[test]
fn each_flaw_gives_two_holders() {
    for flaw in [
        Flaw::CountsAddresses,
        Flaw::IgnoresReportedNumber,
        Flaw::BelievesResetSentinel,
        Flaw::CountsRestartedTwice,
        Flaw::SkipsWait,
        Flaw::ForgetsAbsence,
        Flaw::IgnoresLag,
        Flaw::IgnoresPause,
        Flaw::TrustsUnwatchedReplica,
    ] {
        assert!((0..SEEDS).any(|seed| finds_two_holders(World::new(seed, Some(flaw)))), "{flaw:?}");
    }
}

/// A proof that never succeeds would pass the other tests.
#[test]
fn old_master_resumes_once_its_replica_has_been_back_for_long_enough() {
    let mut resumed = 0;
    for seed in 0..SEEDS / 10 {
        let mut world = World::new(seed, None);
        let recovers_at = world.returns_at + 2 * MAX_TTL;
        while world.now < recovers_at {
            world.sleeps_until = START;
            world.advance();
        }

        if world.old.master.as_ref().is_some_and(|master| master.has_sentinels_list) {
            assert!(world.old_lock_until().is_some(), "seed {seed}");
            resumed += 1;
        }
    }
    assert!(resumed > SEEDS / 20);
}

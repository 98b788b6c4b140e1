//! Nodes that lose their data, are backed up, or run out of memory.

use std::thread;
use std::time::Instant;

use futures::executor::block_on;
use redlock::{AcquireError, BuildError, LockGuard};
use redlock_testkit::network::Direction;
use redlock_testkit::support::LIMIT;

use super::fixture::{NAME, build_client, retry_start, token_of};
use super::{
    Finding, Fixture, Result, Scenario, bad, bad_if, check_exclusion_after, check_no_overlap, check_refused,
    scenario,
};
use crate::fleet::Action;

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("amnesia", amnesia)
        .about("nodes restart without their data, and grant a held lock")
        .source("Kleppmann 2016, \"How to do distributed locking\"; the delayed restarts of Redis' own page")
        .patient()
        .kills(&["quarantine"]),
    scenario("flush", flush)
        .about("nodes grant a held lock after FLUSHALL, because no restart shows the loss")
        .source("clients that detect a loss of data by the uptime")
        // The lock must outlast two changes of the marker on a busy machine. Each loads all
        // scripts.
        .ttl(10_000)
        .kills(&["marker_check", "quarantine", "quarantine_from_marker"])
        .needs_real_time(),
    scenario("power-loss", power_loss)
        .about("nodes lose the last second of their AOF, and grant a held lock")
        .source("Redis' own page (fsync always, or delayed restarts); Kleppmann 2016")
        .ttl(10_000)
        .kills(&["quarantine"])
        .not_in_containers()
        .needs_real_time(),
    scenario("promotion", promotion)
        .about("a replica that lags takes a node's place, and grants what its master had granted")
        .source("Redis' own page (asynchronous replication); Kleppmann 2016")
        .patient()
        .kills(&["quarantine"])
        .not_in_containers(),
    scenario("rolling-restart", rolling_restart)
        .about("a rolling restart loses a held lock, because renewals do not restore its keys")
        .source("redsync")
        .ttl(2_000)
        .kills(&["restore"])
        .needs_real_time(),
    scenario("restart-beside-dead-node", restart_beside_dead_node)
        .about(
            "with one node dead, the restart of another one blocks all locks permanently, \
             although a majority is up",
        )
        .source("clients that need every other node to readmit a restarted one")
        .ttl(2_000),
    scenario("backup", backup)
        .about("a backup of the nodes stops all locks, because it looks like a loss of data")
        .source("clients that treat a new master_replid as a loss of data; redis-cli --rdb")
        .patient(),
    scenario("replica-for-a-moment", replica_for_a_moment)
        .about(
            "replicas that are attached and removed stop all locks, because that looks like a loss of data",
        )
        .source("clients that treat a new master_replid as a loss of data")
        .patient()
        .not_in_containers(),
    scenario("full-memory", full_memory)
        .about("full nodes make the lock look busy, or stay excluded after they have recovered")
        .source("Redis' documentation of maxmemory and noeviction")
        .patient(),
    scenario("evicting-nodes", evicting_nodes)
        .about("nodes that evict keys when their memory is full hand out a lock that somebody holds")
        .source("Redis' documentation of maxmemory-policy; locks in a Redis that is a cache")
        .patient()
        .kills(&["preflight"]),
    scenario("short-quarantine", short_quarantine)
        .about(
            "a client with a small maxExpiration sets up empty nodes, \
             which then grant a lock with a longer TTL",
        )
        .source("docs/operations.md: restarts and upgrades")
        .ttl(1_000)
        .kills(&["max_ttl_lowered"])
        .not_in_containers()
        .needs_real_time(),
    scenario("memcached-restarted", memcached_restarted)
        .about("three of five servers restart empty, and grant a held lock")
        .source("memcached's own documentation (a cache, nothing more); due, which keeps locks on one")
        .on("memcached")
        .nodes(5)
        .ttl(3_000)
        .kills(&["quarantine"])
        .needs_real_time(),
    scenario("memcached-flushed", memcached_flushed)
        .about("servers grant a held lock after flush_all")
        .source("operators who clear a cache that contains locks")
        .on("memcached")
        .patient()
        .kills(&["marker_check", "quarantine"]),
];

fn amnesia(fixture: &Fixture) -> Result {
    check_exclusion_after(fixture, || {
        fixture.act_on(0..2, Action::Kill)?;
        fixture.act_on(0..2, Action::StartEmpty)
    })
}

fn flush(fixture: &Fixture) -> Result {
    // A client that went by the uptime would trust these servers.
    fixture.eventually("the processes are older than any lock", || {
        let youngest = uptime_in_seconds(fixture, 0)?.min(uptime_in_seconds(fixture, 1)?);
        Ok(youngest > fixture.ttl().as_secs())
    })?;

    check_exclusion_after(fixture, || fixture.act_on(0..2, Action::Flush))
}

fn uptime_in_seconds(fixture: &Fixture, node: usize) -> Result<u64> {
    fixture.info(node, "server", "uptime_in_seconds:")
}

fn power_loss(fixture: &Fixture) -> Result {
    // Both nodes fail at once. Otherwise the second would sync its AOF while the first restarts.
    check_exclusion_after(fixture, || {
        thread::scope(|scope| {
            let second = scope.spawn(|| fixture.act(1, Action::LosePower));
            fixture.act(0, Action::LosePower)?;
            second.join().map_err(|_| "a restart has panicked")?
        })
    })
}

fn promotion(fixture: &Fixture) -> Result {
    fixture.require(Action::Promote)?;
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    fixture.act(0, Action::Lag)?;

    // The lock is on the first two nodes.
    fixture.proxy(0, 2).cut(Direction::Both);
    let guard = fixture.acquire_unrenewed(&locks)?;

    fixture.act(0, Action::Promote)?;
    fixture.await_connections(&other)?;
    check_refused(fixture, &guard, &other.lock(NAME))
}

fn rolling_restart(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let guard = fixture.acquire(&locks)?;
    fixture.eventually("every node has the lock", || Ok(fixture.nodes_with_lock()? == fixture.nodes()))?;

    for node in 0..fixture.nodes() {
        fixture.act(node, Action::Kill)?;
        fixture.act(node, Action::StartEmpty)?;
        await_restore(fixture, &guard, node)?;
    }

    let until = guard.valid_until();
    fixture.eventually("the lock is renewed, or lost", || {
        Ok(guard.valid_until() > until || !guard.is_valid())
    })?;

    bad_if(!guard.is_valid(), "a lock that was renewed all the time is lost")
}

/// Waits until a restarted node has the lock again, or the holder has had its chance to restore it.
fn await_restore(fixture: &Fixture, guard: &LockGuard, node: usize) -> Result<()> {
    // One renewal is too few, because it may have begun before the restart.
    const MAX_RENEWALS: usize = 3;

    let mut renewals = 0;
    let mut last_seen = guard.valid_until();
    fixture.eventually("the lock is back on the node, or was renewed without it, or lost", || {
        let until = guard.valid_until();
        if until > last_seen {
            renewals += 1;
        }

        last_seen = until;
        Ok(fixture.has_lock(node)? || !guard.is_valid() || renewals >= MAX_RENEWALS)
    })
}

fn restart_beside_dead_node(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let before = fixture.draw_token(&locks)?;

    fixture.act_on(1..3, Action::Kill)?;
    fixture.act(1, Action::Start)?;

    match block_on(locks.lock(NAME).wait_at_most(LIMIT).acquire()) {
        Err(error) => bad(format!("nobody gets a lock within {LIMIT:?}: {error}")),
        Ok(guard) => {
            let after = token_of(&guard)?;
            bad_if(after <= before, format!("the token {after} comes after {before}"))
        }
    }
}

fn backup(fixture: &Fixture) -> Result {
    check_available_after(fixture, &[Action::BackUp])
}

fn replica_for_a_moment(fixture: &Fixture) -> Result {
    check_available_after(fixture, &[Action::Attach, Action::Detach])
}

/// Applies the actions to all nodes.
/// An existing and a new client must then acquire locks without a quarantine.
fn check_available_after(fixture: &Fixture, actions: &[Action]) -> Result {
    let locks = fixture.client(0)?;
    fixture.draw_token(&locks)?;

    for &action in actions {
        fixture.act_on(0..fixture.nodes(), action)?;
    }

    // A quarantine would outlast the wait. The new client goes first, because it inspects the
    // nodes, and a quarantine that it starts affects all clients.
    for locks in [build_client(fixture.builder(1)?)?, locks] {
        match block_on(locks.lock(NAME).wait_at_most(LIMIT).acquire()) {
            Err(error) => return bad(format!("nobody gets a lock within {LIMIT:?}: {error}")),
            Ok(guard) => block_on(guard.release())?,
        }
    }
    Ok(Finding::Good)
}

fn full_memory(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;

    fixture.act_on(0..2, Action::Fill)?;
    let attempt = block_on(locks.lock(NAME).try_acquire());
    if !matches!(attempt, Err(AcquireError::Unavailable { .. } | AcquireError::Overloaded { .. })) {
        return bad(format!("where a majority takes no writes a client is told {attempt:?}"));
    }

    fixture.act_on(0..2, Action::Free)?;
    match block_on(locks.lock(NAME).wait_at_most(LIMIT).acquire()) {
        Ok(_) => Ok(Finding::Good),
        Err(error) => bad(format!("with room again nobody gets a lock within {LIMIT:?}: {error}")),
    }
}

fn evicting_nodes(fixture: &Fixture) -> Result {
    fixture.configure(0..fixture.nodes(), "maxmemory-policy", "volatile-ttl")?;
    fixture.configure(0..fixture.nodes(), "maxmemory", "1gb")?;

    let locks = match build_client(fixture.builder(0)?) {
        Err(BuildError::Preflight { .. }) => return Ok(Finding::Good),
        locks => locks?,
    };
    let other = fixture.client(1)?;
    let guard = fixture.acquire_unrenewed(&locks)?;

    // This limit makes the servers evict the lock.
    fixture.configure(0..fixture.nodes(), "maxmemory", "1")?;
    fixture.eventually("the memory is full", || Ok(fixture.nodes_with_lock()? == 0))?;
    fixture.configure(0..fixture.nodes(), "maxmemory", "1gb")?;

    check_refused(fixture, &guard, &other.lock(NAME))
}

fn short_quarantine(fixture: &Fixture) -> Result {
    fixture.act_on(0..fixture.nodes(), Action::Flush)?;
    let builder = fixture.builder(0)?.ttl(2 * LIMIT).max_ttl(2 * LIMIT);
    let holder = retry_start(|| block_on(builder.clone().init()))?;
    let held = fixture.acquire(&holder)?;

    fixture.cut(0, Direction::Both);
    fixture.act_on(0..fixture.nodes(), Action::Flush)?;
    let other = fixture.client(1)?;

    // The holder sees one short quarantine. The other client keeps the other nodes.
    fixture.eventually("node 0 has a marker", || fixture.has_key(0, "#redlock:marker"))?;

    fixture.proxy(1, 0).cut(Direction::Both);
    fixture.proxy(0, 0).mend();
    fixture.proxy(0, 0).reset();

    // A holder inspects the markers every 2 s, and a real quarantine leaves it time for that.
    let timeout = if fixture.protections().max_ttl_lowered { LIMIT / 2 } else { 3 * fixture.ttl() };
    let started = Instant::now();
    fixture.eventually("the time is over", || Ok(!held.is_valid() || started.elapsed() > timeout))?;
    if !held.is_valid() {
        return Ok(Finding::Good);
    }

    let rival = fixture.acquire(&other)?;
    check_no_overlap(&held, &rival)
}

fn memcached_restarted(fixture: &Fixture) -> Result {
    check_exclusion_after(fixture, || {
        fixture.act_on(0..3, Action::Kill)?;
        fixture.act_on(0..3, Action::Start)
    })
}

fn memcached_flushed(fixture: &Fixture) -> Result {
    check_exclusion_after(fixture, || fixture.act_on(0..2, Action::Flush))
}

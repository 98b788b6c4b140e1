//! Nodes that lose their data, are backed up, or run out of memory.

use std::thread;
use std::time::Instant;

use futures::executor::block_on;
use redlock::{AcquireError, BuildError};
use redlock_testkit::network::Direction;
use redlock_testkit::support::LIMIT;

use super::scene::{NAME, built, patiently, token_of};
use super::{Finding, Result, Scenario, Scene, bad, bad_if, both_hold, keeps_out, scenario, two_hold};
use crate::fleet::Action;

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("amnesia", amnesia)
        .about("nodes restart without their data, and grant a held lock")
        .source("Kleppmann 2016, \"How to do distributed locking\"; the delayed restarts of Redis' own page")
        .patient().kills(&["quarantine"]),
    scenario("flush", flush)
        .about("nodes grant a held lock after FLUSHALL, because no restart shows the loss")
        .source("clients that detect a loss of data by the uptime")
        // The lock must outlast two changes of the marker, each of which loads all scripts, on a busy machine.
        .ttl(10_000).kills(&["marker_check", "quarantine", "quarantine_from_marker"]),
    scenario("power-loss", power_loss)
        .about("nodes lose the last second of their AOF, and grant a held lock")
        .source("Redis' own page (fsync always, or delayed restarts); Kleppmann 2016")
        .ttl(10_000).kills(&["quarantine"]),
    scenario("promotion", promotion)
        .about("a replica that lags takes a node's place, and grants what its master had granted")
        .source("Redis' own page (asynchronous replication); Kleppmann 2016")
        .patient().kills(&["quarantine"]),
    scenario("rolling-restart", rolling_restart)
        .about("a rolling restart loses a held lock, because renewals do not restore its keys")
        .source("redsync")
        .ttl(2_000).kills(&["restore"]),
    scenario("restart-beside-dead-node", restart_beside_dead_node)
        .about("with one node dead, the restart of another one blocks all locks permanently, although a majority is up")
        .source("clients that need every other node to readmit a restarted one")
        .ttl(2_000),
    scenario("backup", |scene| goes_on_after(scene, &[Action::BackUp]))
        .about("a backup of the nodes stops all locks, because it looks like a loss of data")
        .source("clients that treat a new master_replid as a loss of data; redis-cli --rdb")
        .patient(),
    scenario("replica-for-a-moment", |scene| goes_on_after(scene, &[Action::Attach, Action::Detach]))
        .about("replicas that are attached and removed stop all locks, because that looks like a loss of data")
        .source("clients that treat a new master_replid as a loss of data")
        .patient(),
    scenario("full-memory", full_memory)
        .about("full nodes make the lock look busy, or stay excluded after they have recovered")
        .source("Redis' documentation of maxmemory and noeviction")
        .patient(),
    scenario("evicting-nodes", evicting_nodes)
        .about("nodes that evict keys when their memory is full hand out a lock that somebody holds")
        .source("Redis' documentation of maxmemory-policy; locks in a Redis that is a cache")
        .patient().kills(&["preflight"]),
    scenario("short-quarantine", short_quarantine)
        .about("a client with a small maxExpiration sets up empty nodes, which then grant a lock with a longer TTL")
        .source("docs/operations.md: restarts and upgrades")
        .ttl(1_000).kills(&["max_ttl_lowered"]),
    scenario("memcached-restarted", |scene| {
        two_hold(scene, || {
            scene.act_on(0..3, Action::Kill)?;
            scene.act_on(0..3, Action::Start)
        })
    })
        .about("three of five servers restart empty, and grant a held lock")
        .source("memcached's own documentation (a cache, nothing more); due, which keeps locks on one")
        .on("memcached").nodes(5).ttl(3_000).kills(&["quarantine"]),
    scenario("memcached-flushed", |scene| two_hold(scene, || scene.act_on(0..2, Action::Flush)))
        .about("servers grant a held lock after flush_all")
        .source("operators who clear a cache that contains locks")
        .on("memcached").patient().kills(&["marker_check", "quarantine"]),
];

fn amnesia(scene: &Scene) -> Result {
    two_hold(scene, || {
        scene.act_on(0..2, Action::Kill)?;
        scene.act_on(0..2, Action::StartEmpty)
    })
}

fn flush(scene: &Scene) -> Result {
    scene.eventually("the processes are older than any lock", || {
        let uptime = |node| scene.info(node, "server", "uptime_in_seconds:");
        Ok(uptime(0)?.min(uptime(1)?) > scene.ttl().as_secs())
    })?;
    two_hold(scene, || scene.act_on(0..2, Action::Flush))
}

fn power_loss(scene: &Scene) -> Result {
    // Both nodes fail at once. Otherwise the second would sync its AOF while the first restarts.
    two_hold(scene, || {
        thread::scope(|scope| {
            let second = scope.spawn(|| scene.act(1, Action::LosePower));
            scene.act(0, Action::LosePower)?;
            second.join().map_err(|_| "a restart has panicked")?
        })
    })
}

fn promotion(scene: &Scene) -> Result {
    scene.needs(Action::Promote)?;
    let (locks, other) = (scene.locks(0)?, scene.locks(1)?);
    scene.act(0, Action::Lag)?;
    // The lock is on the first two nodes.
    scene.proxy(0, 2).cut(Direction::Both);
    let guard = scene.hold(&locks)?;
    scene.act(0, Action::Promote)?;
    scene.await_connections(&other)?;
    keeps_out(scene, &guard, &other.lock(NAME))
}

fn rolling_restart(scene: &Scene) -> Result {
    let locks = scene.locks(0)?;
    let guard = scene.acquire(&locks)?;
    scene.eventually("every node has the lock", || Ok(scene.with_lock()? == scene.nodes()))?;
    for node in 0..scene.nodes() {
        scene.act(node, Action::Kill)?;
        scene.act(node, Action::StartEmpty)?;
        let back = guard.valid_until();
        // Waits for two renewals, because the first may have begun before the restart.
        let mut renewals = 0;
        let mut seen = back;
        scene.eventually("the lock is back on the node, or was renewed without it, or lost", || {
            let until = guard.valid_until();
            renewals += usize::from(until > seen);
            seen = until;
            Ok(scene.has_lock(node)? || !guard.is_valid() || renewals >= 3)
        })?;
    }
    let until = guard.valid_until();
    scene.eventually("the lock is renewed, or lost", || {
        Ok(guard.valid_until() > until || !guard.is_valid())
    })?;
    bad_if(!guard.is_valid(), "a lock that was renewed all the time is lost")
}

fn restart_beside_dead_node(scene: &Scene) -> Result {
    let locks = scene.locks(0)?;
    let before = scene.token(&locks)?;
    scene.act_on(1..3, Action::Kill)?;
    scene.act(1, Action::Start)?;
    match block_on(locks.lock(NAME).wait_at_most(LIMIT).acquire()) {
        Err(error) => bad(format!("nobody gets a lock within {LIMIT:?}: {error}")),
        Ok(guard) => {
            let after = token_of(&guard)?;
            bad_if(after <= before, format!("the token {after} comes after {before}"))
        }
    }
}

/// Applies the actions to all nodes. An existing and a new client must then acquire locks without a quarantine.
fn goes_on_after(scene: &Scene, actions: &[Action]) -> Result {
    let locks = scene.locks(0)?;
    scene.token(&locks)?;
    for &action in actions {
        scene.act_on(0..scene.nodes(), action)?;
    }
    // A quarantine would outlast the wait. The new client goes first, because it inspects the nodes, and a quarantine
    // that it starts affects all clients.
    for locks in [built(scene.builder(1)?)?, locks] {
        match block_on(locks.lock(NAME).wait_at_most(LIMIT).acquire()) {
            Err(error) => return bad(format!("nobody gets a lock within {LIMIT:?}: {error}")),
            Ok(guard) => block_on(guard.release())?,
        }
    }
    Ok(Finding::Good)
}

fn full_memory(scene: &Scene) -> Result {
    let locks = scene.locks(0)?;
    scene.act_on(0..2, Action::Fill)?;
    let tried = block_on(locks.lock(NAME).try_acquire());
    if !matches!(tried, Err(AcquireError::Unavailable { .. })) {
        return bad(format!("where a majority takes no writes a client is told {tried:?}"));
    }
    scene.act_on(0..2, Action::Free)?;
    let acquired = block_on(locks.lock(NAME).wait_at_most(LIMIT).acquire());
    Ok(acquired.map_or_else(
        |error| Finding::Bad(format!("with room again nobody gets a lock within {LIMIT:?}: {error}")),
        |_| Finding::Good,
    ))
}

fn evicting_nodes(scene: &Scene) -> Result {
    let set = |name: &str, value: &str| {
        (0..scene.nodes()).try_for_each(|node| scene.command(node, &["CONFIG", "SET", name, value]).map(drop))
    };
    set("maxmemory-policy", "volatile-ttl")?;
    set("maxmemory", "1gb")?;
    let locks = match built(scene.builder(0)?) {
        Err(BuildError::Preflight { .. }) => return Ok(Finding::Good),
        locks => locks?,
    };
    let other = scene.locks(1)?;
    let guard = scene.hold(&locks)?;
    set("maxmemory", "1")?;
    scene.eventually("the memory is full", || Ok(scene.with_lock()? == 0))?;
    set("maxmemory", "1gb")?;
    keeps_out(scene, &guard, &other.lock(NAME))
}

fn short_quarantine(scene: &Scene) -> Result {
    scene.act_on(0..scene.nodes(), Action::Flush)?;
    let builder = scene.builder(0)?.ttl(2 * LIMIT).max_ttl(2 * LIMIT);
    let holder = patiently(|| block_on(builder.clone().init()))?;
    let held = scene.acquire(&holder)?;
    scene.cut(0, Direction::Both);
    scene.act_on(0..scene.nodes(), Action::Flush)?;
    let other = scene.locks(1)?;
    // The holder sees one short quarantine. The other client keeps the other nodes.
    scene.eventually("node 0 has a marker", || {
        Ok(scene.command(0, &["EXISTS", "#redlock:marker"])?.as_u64() == Some(1))
    })?;
    scene.proxy(1, 0).cut(Direction::Both);
    scene.proxy(0, 0).mend();
    scene.proxy(0, 0).reset();
    // A holder inspects the markers every 2 s, and a real quarantine leaves it time for that.
    let limit = if scene.protections().max_ttl_lowered { LIMIT / 2 } else { 3 * scene.ttl() };
    let started = Instant::now();
    scene.eventually("the time is over", || Ok(!held.is_valid() || started.elapsed() > limit))?;
    if held.is_valid() { both_hold(&held, &scene.acquire(&other)?) } else { Ok(Finding::Good) }
}

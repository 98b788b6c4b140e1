//! Failures of an ensemble's leader: it is killed, or it is paused and misses the election of its successor.

use std::time::Instant;

use futures::executor::block_on;
use redlock::LockGuard;
use redlock_testkit::network::Direction;

use super::scene::token_of;
use super::{Finding, Result, Scenario, Scene, bad, bad_if, both_hold, gets_in, scenario};
use crate::fleet::Action;

/// A TTL in milliseconds. The members need seconds for an election on a busy machine.
const OUTLASTS_ELECTION: u64 = 9_000;

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("etcd-leader-killed", leader_killed)
        .about("the member that leads crashes, and every lock is lost with it")
        .source("clients that stay with one member; an election takes a moment")
        .on("etcd").ttl(OUTLASTS_ELECTION),
    scenario("etcd-leader-stopped", leader_stopped)
        .about("a paused leader misses the election of its successor, and confirms a lock that is lost")
        .source("etcd (a leader of old answers keep-alives); Jepsen's analysis of etcd 3.4.3")
        .on("etcd").ttl(2_000),
    scenario("etcd-leader-returns", leader_returns)
        .about("a paused leader resumes, and revokes leases that the other members have renewed")
        .source("etcd (3.4 and 3.5 before the end of 2023)")
        .on("etcd").ttl(6_000),
    scenario("etcd-cut-off", cut_off)
        .about("a client that is cut off treats its lock as valid while another client holds it")
        .source("Kubernetes; etcd")
        .on("etcd").ttl(2_000),
    scenario("etcd-revoked", revoked)
        .about("an operator revokes the lease of a lock, and its holder goes on until the lease would have ended")
        .source("etcd: a session that ended and a lock that goes on")
        .on("etcd").kills(&["lost_on_majority", "restore_new_only"]),
    scenario("zookeeper-leader-killed", leader_killed)
        .about("the member that leads crashes, and every lock is lost with it")
        .source("clients that stay with one member; an election takes a moment")
        .on("zookeeper").ttl(OUTLASTS_ELECTION),
    scenario("zookeeper-stopped", stopped)
        .about("paused members expire a session when they resume, before its lock's validity ends")
        .source("the documentation of ZooKeeper's sessions: members pass signs of life on twice a tick, not at once")
        .on("zookeeper"),
    scenario("zookeeper-cut-off", cut_off)
        .about("a client that is cut off treats its lock as valid while another client holds it")
        .source("Curator: a client that is cut off is not told that its session is over")
        .on("zookeeper").ttl(2_000),
];

/// The holder must keep its lock, and other clients must be refused.
fn leader_killed(scene: &Scene) -> Result {
    let (locks, other) = (scene.locks(0)?, scene.locks(1)?);
    let guard = scene.acquire(&locks)?;
    let leader = scene.leader()?;
    scene.act(leader, Action::Kill)?;
    let killed = redlock::Instant::now();
    let mut rival = None;
    scene.eventually("the holder renews its lock", || {
        rival = scene.take(&other);
        let renewed = guard.valid_until() > killed.saturating_add(scene.ttl());
        Ok(renewed || rival.is_some() || !guard.is_valid())
    })?;
    if rival.is_some() {
        return bad("when the leader had gone, somebody else got a lock that was held");
    }
    if !guard.is_valid() {
        return bad("a lock was lost with the leader, though a majority was there");
    }
    scene.act(leader, Action::Start)?;
    let token = token_of(&guard)?;
    block_on(guard.release())?;
    bad_if(
        scene.token(&other)? <= token,
        "the fencing token of the next holder is not greater than that of the one before",
    )
}

/// The holder must keep its lock on the other members, also after the old leader resumes.
fn leader_returns(scene: &Scene) -> Result {
    let (locks, other) = (scene.locks(0)?, scene.locks(1)?);
    let guard = scene.acquire(&locks)?;
    let leader = scene.leader()?;
    scene.act(leader, Action::Pause)?;
    // By then, the old leader considers all of its leases expired.
    let over = redlock::Instant::now().saturating_add(scene.ttl());
    scene.eventually("whatever the old leader knows of has ended", || {
        Ok(!guard.is_valid() || redlock::Instant::now() > over)
    })?;
    if !guard.is_valid() {
        return bad("a lock was lost with the leader, though a majority was there");
    }
    scene.act(leader, Action::Resume)?;
    let resumed = Instant::now();
    let mut rival = None;
    scene.eventually("a TTL has passed", || {
        rival = scene.take(&other);
        Ok(resumed.elapsed() > scene.ttl() || rival.is_some() || !guard.is_valid())
    })?;
    match (rival, guard.is_valid()) {
        (Some(rival), true) => both_hold(&guard, &rival),
        (Some(_), false) | (None, false) => bad("a renewed lock is lost when the old leader resumes"),
        (None, true) => Ok(Finding::Good),
    }
}

fn leader_stopped(scene: &Scene) -> Result {
    let leader = scene.leader()?;
    let (locks, other) = (scene.locks(0)?, scene.locks(1)?);
    let others: Vec<_> = (0..scene.nodes()).filter(|&node| node != leader).collect();
    let guard = scene.acquire(&locks)?;
    others.iter().for_each(|&node| scene.proxy(0, node).cut(Direction::Both));
    scene.eventually("the holder renews its lock by way of the leader", || {
        let since = redlock::Instant::now();
        Ok(guard.valid_until() > since.saturating_add(scene.ttl() * 3 / 4))
    })?;
    scene.act(leader, Action::Pause)?;
    let rival = scene.acquire(&other)?;
    if guard.is_valid() {
        return both_hold(&guard, &rival);
    }
    // The old leader first executes its queued requests.
    scene.act(leader, Action::Resume)?;
    stays_lost(scene, &guard, &rival)
}

fn cut_off(scene: &Scene) -> Result {
    let (locks, other) = (scene.locks(0)?, scene.locks(1)?);
    let guard = scene.acquire(&locks)?;
    let token = token_of(&guard)?;
    scene.cut(0, Direction::Both);
    let rival = scene.acquire(&other)?;
    if guard.is_valid() {
        return both_hold(&guard, &rival);
    }
    scene.proxies(0).for_each(redlock_testkit::network::Proxy::mend);
    let finding = stays_lost(scene, &guard, &rival)?;
    let between = token_of(&rival)?;
    block_on(rival.release())?;
    drop(guard);
    let after = scene.token(&locks)?;
    let rise = token < between && between < after;
    if finding.is_good() {
        bad_if(!rise, "fencing tokens do not rise from holder to holder")
    } else {
        Ok(finding)
    }
}

fn revoked(scene: &Scene) -> Result {
    let locks = scene.locks(0)?;
    let guard = scene.acquire(&locks)?;
    scene.end_locks()?;
    let promised = guard.valid_until();
    scene.eventually("the holder is told, or promised more", || {
        Ok(!guard.is_valid() || guard.valid_until() > promised)
    })?;
    // A holder that ignored the node's reply would keep the lock until its validity ends.
    let is_early = redlock::Instant::now().saturating_add(scene.ttl() / 6) < promised;
    bad_if(
        guard.is_valid() || !is_early,
        "a holder whose lease was revoked is not told before it would have ended anyway",
    )
}

/// All members are paused for nearly one TTL.
fn stopped(scene: &Scene) -> Result {
    let (locks, other) = (scene.locks(0)?, scene.locks(1)?);
    let guard = scene.hold(&locks)?;
    scene.act_on(0..scene.nodes(), Action::Pause)?;
    scene.eventually("the lock is about to end", || Ok(guard.remaining() < scene.ttl() / 4))?;
    scene.act_on(0..scene.nodes(), Action::Resume)?;
    gets_in(&guard, &other)
}

/// Checks for one TTL that the lost lock stays invalid, and that the rival's stays valid.
fn stays_lost(scene: &Scene, lost: &LockGuard, rival: &LockGuard) -> Result {
    let since = Instant::now();
    let mut finding = Finding::Good;
    scene.eventually("a TTL has passed", || {
        if lost.is_valid() {
            finding = Finding::Bad("a lock that was lost is held again".to_owned());
        } else if !rival.is_valid() {
            finding = Finding::Bad("a lock was lost to a client that had lost it before".to_owned());
        }
        Ok(since.elapsed() > scene.ttl() || !finding.is_good())
    })?;
    Ok(finding)
}

//! Failures of an ensemble's leader: it is killed, or it is paused and misses the election of its
//! successor.

use std::time::Instant;

use futures::executor::block_on;
use redlock::LockGuard;
use redlock_testkit::network::{Direction, Proxy};

use super::fixture::token_of;
use super::{
    Finding, Fixture, Result, Scenario, bad, bad_if, check_no_overlap, check_refused_until_expiry, scenario,
};
use crate::fleet::Action;

/// A TTL in milliseconds. The members need seconds for an election on a busy machine.
const ELECTION_TTL_MILLIS: u64 = 9_000;

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("etcd-leader-killed", leader_killed)
        .about("the member that leads crashes, and every lock is lost with it")
        .source("clients that stay with one member; an election takes a moment")
        .on("etcd")
        .ttl(ELECTION_TTL_MILLIS)
        .needs_real_time(),
    scenario("etcd-leader-stopped", leader_stopped)
        .about("a paused leader misses the election of its successor, and confirms a lock that is lost")
        .source("etcd (a leader of old answers keep-alives); Jepsen's analysis of etcd 3.4.3")
        .on("etcd")
        .ttl(2_000)
        .needs_real_time(),
    scenario("etcd-leader-returns", leader_returns)
        .about("a paused leader resumes, and revokes leases that the other members have renewed")
        .source("etcd (3.4 and 3.5 before the end of 2023)")
        .on("etcd")
        .ttl(6_000)
        .needs_real_time(),
    scenario("etcd-cut-off", cut_off)
        .about("a client that is cut off treats its lock as valid while another client holds it")
        .source("Kubernetes; etcd")
        .on("etcd")
        .ttl(2_000)
        .needs_real_time(),
    scenario("etcd-revoked", revoked)
        .about(
            "an operator revokes the lease of a lock, \
             and its holder goes on until the lease would have ended",
        )
        .source("etcd: a session that ended and a lock that goes on")
        .on("etcd")
        .kills(&["lost_on_majority", "restore_new_only"])
        .needs_real_time(),
    scenario("zookeeper-leader-killed", leader_killed)
        .about("the member that leads crashes, and every lock is lost with it")
        .source("clients that stay with one member; an election takes a moment")
        .on("zookeeper")
        .ttl(ELECTION_TTL_MILLIS)
        .needs_real_time(),
    scenario("zookeeper-stopped", stopped)
        .about("paused members expire a session when they resume, before its lock's validity ends")
        .source(
            "the documentation of ZooKeeper's sessions: members pass signs of life on twice a tick, \
             not at once",
        )
        .on("zookeeper")
        .needs_real_time(),
    scenario("zookeeper-cut-off", cut_off)
        .about("a client that is cut off treats its lock as valid while another client holds it")
        .source("Curator: a client that is cut off is not told that its session is over")
        .on("zookeeper")
        .ttl(2_000)
        .needs_real_time(),
];

/// The holder must keep its lock, and other clients must be refused.
fn leader_killed(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let guard = fixture.acquire(&locks)?;

    let leader = fixture.leader()?;
    fixture.act(leader, Action::Kill)?;
    let killed = redlock::Instant::now();

    let mut rival = None;
    fixture.eventually("the holder renews its lock", || {
        rival = fixture.try_acquire(&other);
        let is_renewed = guard.valid_until() > killed.saturating_add(fixture.ttl());
        Ok(is_renewed || rival.is_some() || !guard.is_valid())
    })?;

    if rival.is_some() {
        return bad("when the leader had gone, somebody else got a lock that was held");
    }
    if !guard.is_valid() {
        return bad("a lock was lost with the leader, though a majority was there");
    }

    fixture.act(leader, Action::Start)?;
    let token = token_of(&guard)?;
    block_on(guard.release())?;

    bad_if(
        fixture.draw_token(&other)? <= token,
        "the fencing token of the next holder is not greater than that of the one before",
    )
}

/// The holder must keep its lock on the other members, also after the old leader resumes.
fn leader_returns(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let guard = fixture.acquire(&locks)?;

    let leader = fixture.leader()?;
    fixture.act(leader, Action::Pause)?;

    // By then, the old leader considers all of its leases expired.
    let leases_end = redlock::Instant::now().saturating_add(fixture.ttl());
    fixture.eventually("whatever the old leader knows of has ended", || {
        Ok(!guard.is_valid() || redlock::Instant::now() > leases_end)
    })?;

    if !guard.is_valid() {
        return bad("a lock was lost with the leader, though a majority was there");
    }

    fixture.act(leader, Action::Resume)?;
    let resumed = Instant::now();

    let mut rival = None;
    fixture.eventually("a TTL has passed", || {
        rival = fixture.try_acquire(&other);
        Ok(resumed.elapsed() > fixture.ttl() || rival.is_some() || !guard.is_valid())
    })?;

    match (rival, guard.is_valid()) {
        (Some(rival), true) => check_no_overlap(&guard, &rival),
        (_, false) => bad("a renewed lock is lost when the old leader resumes"),
        (None, true) => Ok(Finding::Good),
    }
}

fn leader_stopped(fixture: &Fixture) -> Result {
    let leader = fixture.leader()?;
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let followers: Vec<_> = (0..fixture.nodes()).filter(|&node| node != leader).collect();
    let guard = fixture.acquire(&locks)?;

    // From now on, the holder reaches only the leader.
    for &node in &followers {
        fixture.proxy(0, node).cut(Direction::Both);
    }

    fixture.eventually("the holder renews its lock by way of the leader", || {
        let since = redlock::Instant::now();
        Ok(guard.valid_until() > since.saturating_add(fixture.ttl() * 3 / 4))
    })?;

    fixture.act(leader, Action::Pause)?;
    let rival = fixture.acquire(&other)?;
    if guard.is_valid() {
        return check_no_overlap(&guard, &rival);
    }

    // The old leader first executes its queued requests.
    fixture.act(leader, Action::Resume)?;
    check_stays_lost(fixture, &guard, &rival)
}

fn cut_off(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let guard = fixture.acquire(&locks)?;
    let token = token_of(&guard)?;

    fixture.cut(0, Direction::Both);
    let rival = fixture.acquire(&other)?;
    if guard.is_valid() {
        return check_no_overlap(&guard, &rival);
    }

    fixture.proxies(0).for_each(Proxy::mend);
    let finding = check_stays_lost(fixture, &guard, &rival)?;

    let between = token_of(&rival)?;
    block_on(rival.release())?;
    drop(guard);
    let after = fixture.draw_token(&locks)?;

    if !finding.is_good() {
        return Ok(finding);
    }

    let tokens_rise = token < between && between < after;
    bad_if(!tokens_rise, "fencing tokens do not rise from holder to holder")
}

fn revoked(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let guard = fixture.acquire(&locks)?;

    fixture.end_locks()?;
    let promised = guard.valid_until();
    fixture.eventually("the holder is told, or promised more", || {
        Ok(!guard.is_valid() || guard.valid_until() > promised)
    })?;

    // A holder that ignored the node's reply would keep the lock until its validity ends.
    let is_early = redlock::Instant::now().saturating_add(fixture.ttl() / 6) < promised;
    bad_if(
        guard.is_valid() || !is_early,
        "a holder whose lease was revoked is not told before it would have ended anyway",
    )
}

/// All members are paused for nearly one TTL.
fn stopped(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let guard = fixture.acquire_unrenewed(&locks)?;

    fixture.act_on(0..fixture.nodes(), Action::Pause)?;
    fixture.eventually("the lock is about to end", || Ok(guard.remaining() < fixture.ttl() / 4))?;
    fixture.act_on(0..fixture.nodes(), Action::Resume)?;

    check_refused_until_expiry(&guard, &other)
}

/// Checks for one TTL that the lost lock stays invalid, and that the rival's stays valid.
fn check_stays_lost(fixture: &Fixture, lost: &LockGuard, rival: &LockGuard) -> Result {
    let since = Instant::now();
    let mut finding = Finding::Good;

    fixture.eventually("a TTL has passed", || {
        if lost.is_valid() {
            finding = Finding::Bad("a lock that was lost is held again".to_owned());
        } else if !rival.is_valid() {
            finding = Finding::Bad("a lock was lost to a client that had lost it before".to_owned());
        }

        Ok(since.elapsed() > fixture.ttl() || !finding.is_good())
    })?;
    Ok(finding)
}

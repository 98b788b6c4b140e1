//! Quorums with silent, dead or duplicate nodes.

use futures::executor::block_on;
use futures::future::join;
use redlock::{AcquireError, BuildError, Locks};
use redlock_testkit::network::Direction;
use redlock_testkit::support::{LIMIT, try_eventually};

use super::fixture::{NAME, build_client};
use super::{Finding, Fixture, Result, Scenario, bad, bad_if, run_with_timeout, scenario};
use crate::fleet::Action;

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("slow-node", slow_node)
        .about("every acquire and release waits for the slowest node")
        .source("redsync")
        .patient(),
    scenario("black-hole", black_hole)
        .about("one node that takes connections and never says anything keeps a client from ever acquiring")
        .source("rslock 0.7 (still pending after 20 s)")
        .patient(),
    scenario("even-split", even_split)
        .about(
            "with two of four nodes each, two clients hang for ever, \
             or both believe that half of the nodes is enough",
        )
        .source("node-redlock (hangs for ever)")
        .nodes(4)
        .patient(),
    scenario("majority-down", majority_down)
        .about(
            "without a majority a client waits for ever, or says no more than that it failed, \
             and leaves keys on the others",
        )
        .source("redlock-rs (keys stay), node-redlock (the error)")
        .patient(),
    scenario("two-addresses", two_addresses)
        .about("two addresses of one server count as two nodes, and its crash alone loses every lock")
        .source("an alias in DNS, a proxy or a virtual address in the list of nodes")
        .patient(),
];

fn slow_node(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    fixture.proxy(0, 1).cut(Direction::Both);
    check_ignores_silent_node(fixture, move || Ok(locks))
}

fn black_hole(fixture: &Fixture) -> Result {
    fixture.proxy(0, 1).cut(Direction::Both);
    let builder = fixture.builder(0)?;
    check_ignores_silent_node(fixture, move || Ok(build_client(builder)?))
}

/// The proxy stays cut throughout, so a client that waits for that node cannot pass.
fn check_ignores_silent_node(
    fixture: &Fixture,
    connect: impl FnOnce() -> Result<Locks> + Send + 'static,
) -> Result {
    let done: Option<Result<()>> = run_with_timeout(fixture, move || {
        let locks = connect()?;
        for _ in 0..5 {
            let guard = block_on(locks.lock(NAME).acquire())?;
            block_on(guard.extend())?;
            block_on(guard.release())?;
        }
        Ok(())
    })?;

    match done {
        Some(Ok(())) => Ok(Finding::Good),
        Some(Err(error)) => Err(error),
        None => bad("a client waits for a node that never answers"),
    }
}

fn even_split(fixture: &Fixture) -> Result {
    let clients = [fixture.client_that_times_out(0)?, fixture.client_that_times_out(1)?];
    for (client, nodes) in [(0, [2, 3]), (1, [0, 1])] {
        for node in nodes {
            fixture.proxy(client, node).cut(Direction::Both);
        }
    }

    let locks = clients.clone();
    let attempts = run_with_timeout(fixture, move || {
        let [one, other] = locks.map(|locks| locks.lock(NAME));
        block_on(join(one.try_acquire(), other.try_acquire()))
    })?;

    match attempts {
        None => return bad("a client never learns that it has too few nodes"),
        Some((Ok(Some(_)), _) | (_, Ok(Some(_)))) => {
            return bad("a client holds a lock with half of the nodes");
        }
        Some(_) => {}
    }

    // Both clients must recover after the split.
    fixture.mend(0)?;
    fixture.mend(1)?;
    for locks in &clients {
        block_on(fixture.acquire(locks)?.release())?;
    }
    Ok(Finding::Good)
}

fn majority_down(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    fixture.act_on(0..2, Action::Kill)?;

    let lock = locks.lock(NAME);
    let attempt = run_with_timeout(fixture, move || block_on(lock.try_acquire()))?;
    match attempt {
        Some(Err(AcquireError::Unavailable { .. } | AcquireError::Overloaded { .. })) => {}
        Some(result) => return bad(format!("without a majority a client is told {result:?}")),
        None => return bad("without a majority a client waits for ever"),
    }

    // The TTL outlasts this wait, so only a release can remove the key.
    let is_released = try_eventually(LIMIT, || fixture.has_lock(2).map(|has_lock| !has_lock))?;
    bad_if(!is_released, "a node keeps a lock that nobody holds")
}

fn two_addresses(fixture: &Fixture) -> Result {
    // The second address leads to the first server, which must accept its password.
    let config = fixture.config(0);
    let second = fixture.proxy(0, 1).reached_at();
    let login = config.split_once(&format!("@{second}")).map_or("", |(before, _)| before);
    let password = login.rsplit_once(':').map_or("", |(_, password)| password);

    fixture.command(0, &["ACL", "SETUSER", "locker", &format!(">{password}")])?;
    fixture.redirect(0, 1, 0);

    // The start needs both addresses for its quorum, so it waits for both.
    fixture.proxy(0, 2).cut(Direction::Both);

    match build_client(fixture.builder(0)?) {
        Err(BuildError::SameServer { .. }) => Ok(Finding::Good),
        Err(error) => Err(error.into()),
        Ok(_) => bad("two addresses of one server count as two nodes"),
    }
}

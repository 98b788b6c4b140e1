//! Quorums with silent, dead or duplicate nodes.

use futures::executor::block_on;
use futures::future::join;
use redlock::{AcquireError, BuildError, Locks};
use redlock_testkit::network::Direction;

use super::scene::{NAME, built};
use super::{Finding, Result, Scenario, Scene, SceneError, bad, bad_if, by_itself, scenario};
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
        .about("with two of four nodes each, two clients hang for ever, or both believe that half of the nodes is enough")
        .source("node-redlock (hangs for ever)")
        .nodes(4)
        .patient(),
    scenario("majority-down", majority_down)
        .about("without a majority a client waits for ever, or says no more than that it failed, and leaves keys on the others")
        .source("redlock-rs (keys stay), node-redlock (the error)")
        .patient(),
    scenario("two-addresses", two_addresses)
        .about("two addresses of one server count as two nodes, and its crash alone loses every lock")
        .source("an alias in DNS, a proxy or a virtual address in the list of nodes")
        .patient(),
];

fn slow_node(scene: &Scene) -> Result {
    let locks = scene.locks(0)?;
    scene.proxy(0, 1).cut(Direction::Both);
    without_it(scene, move || Ok(locks))
}

fn black_hole(scene: &Scene) -> Result {
    scene.proxy(0, 1).cut(Direction::Both);
    let builder = scene.builder(0)?;
    without_it(scene, move || Ok(built(builder)?))
}

/// The proxy stays cut throughout, so a client that waits for that node cannot pass.
fn without_it(scene: &Scene, locks: impl FnOnce() -> Result<redlock::Locks> + Send + 'static) -> Result {
    let done: Option<Result<()>> = by_itself(scene, move || {
        let locks = locks()?;
        for _ in 0..5 {
            let guard = block_on(locks.lock(NAME).acquire())?;
            block_on(guard.extend())?;
            block_on(guard.release())?;
        }
        Ok(())
    })?;
    Ok(match done {
        Some(result) => result.map(|()| Finding::Good)?,
        None => Finding::Bad("a client waits for a node that never answers".to_owned()),
    })
}

fn even_split(scene: &Scene) -> Result {
    let clients = [scene.locks(0)?, scene.locks(1)?];
    for (client, nodes) in [(0, [2, 3]), (1, [0, 1])] {
        nodes.into_iter().for_each(|node| scene.proxy(client, node).cut(Direction::Both));
    }
    let locks = clients.clone();
    let both = by_itself(scene, move || {
        let [one, other] = locks.map(|locks| locks.lock(NAME));
        block_on(join(one.try_acquire(), other.try_acquire()))
    })?;
    match both {
        None => return bad("a client never learns that it has too few nodes"),
        Some((Ok(Some(_)), _) | (_, Ok(Some(_)))) => {
            return bad("a client holds a lock with half of the nodes");
        }
        Some(_) => {}
    }
    scene.mend(0)?;
    scene.mend(1)?;
    let acquire = |locks: &Locks| block_on(scene.acquire(locks)?.release()).map_err(SceneError::from);
    clients.iter().try_for_each(acquire)?;
    Ok(Finding::Good)
}

fn majority_down(scene: &Scene) -> Result {
    let locks = scene.locks(0)?;
    scene.act_on(0..2, Action::Kill)?;
    let lock = locks.lock(NAME);
    let tried = by_itself(scene, move || block_on(lock.try_acquire()))?;
    match tried {
        Some(Err(AcquireError::Unavailable { .. })) => {}
        Some(result) => return bad(format!("without a majority a client is told {result:?}")),
        None => return bad("without a majority a client waits for ever"),
    }
    // The TTL outlasts this wait, so only a release can remove the key.
    let left = scene.eventually("nothing is left", || Ok(!scene.has_lock(2)?));
    bad_if(left.is_err(), "a node keeps a lock that nobody holds")
}

fn two_addresses(scene: &Scene) -> Result {
    // The second address leads to the first server, which must accept its password.
    let (config, second) = (scene.config(0), scene.proxy(0, 1).reached_at());
    let login = config.split_once(&format!("@{second}")).map_or("", |(before, _)| before);
    let password = login.rsplit_once(':').map_or("", |(_, password)| password);
    scene.command(0, &["ACL", "SETUSER", "locker", &format!(">{password}")])?;
    scene.lead(0, 1, 0);
    // The start needs both addresses for its quorum, so it waits for both.
    scene.proxy(0, 2).cut(Direction::Both);
    match built(scene.builder(0)?) {
        Err(BuildError::SameServer { .. }) => Ok(Finding::Good),
        Err(error) => Err(error.into()),
        Ok(_) => bad("two addresses of one server count as two nodes"),
    }
}

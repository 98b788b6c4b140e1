//! Servers that restart from an append only file, with `trustAof`.

use std::process::Command;
use std::time::SystemTime;

use futures::executor::block_on;
use redlock::node::Incarnation;
use redlock::testing::servers::{ClockStep, RedisServer};
use redlock::{LockGuard, Locks, LocksBuilder, Protections};
use redlock_testkit::network::Network;
use redlock_testkit::rivals::{builder_of, hold};
use redlock_testkit::support::{LIMIT, LONG, poll};

use super::{Finding, Result, Scenario, Unplayed, check_no_overlap, standalone};

pub(super) const SCENARIOS: &[Scenario] = &[standalone("idle-clone", idle_clone)
    .about(
        "a clone of a server idles, then takes over its address, \
             and grants a lock that it has never seen",
    )
    .source("docs/guarantees.md: restart without quarantine")
    .kills(&["aof_replay"])];

fn idle_clone(protections: Protections) -> Result {
    let shim = redlock_testkit::try_clock_shim().ok_or("this machine cannot set the clock of a server")?;
    let options = RedisServer::options().persistent().clock_shim(shim);
    let servers = [options.start()?, options.start()?];
    let [original, clone] = &servers;

    let network = Network::start(&[original.address()], 1)?;
    let proxy = network.proxy(0, 0);
    let url = format!("redis://{}", proxy.reached_at());

    // Backdates the start of the clone by one maxExpiration.
    for server in &servers {
        server.step_clock(ClockStep::Back(LONG))?;
    }

    let operator = block_on(trusting_builder(&url, protections).init())?;
    block_on(operator.shutdown(LIMIT));
    drop(operator);

    clone.kill();
    copy_aof(original, clone)?;
    clone.restart()?;
    for server in &servers {
        server.set_clock(SystemTime::now())?;
    }

    // The clone never sees this lock.
    let holder = block_on(trusting_builder(&url, protections).build())?;
    let guard = hold(&holder);
    let earlier = holder.nodes()[0].incarnation();

    original.kill();
    proxy.lead_to(&clone.address());

    let other = block_on(trusting_builder(&url, protections).build())?;
    let finding = poll(LIMIT, || try_on_clone(&guard, &other, earlier), Option::is_some);
    finding.ok_or(Unplayed::NotWithin("the clone is judged"))?
}

fn trusting_builder(url: &str, protections: Protections) -> LocksBuilder {
    builder_of(vec![url.to_owned()], LONG).trust_aof(true).protections(protections)
}

fn copy_aof(from: &RedisServer, to: &RedisServer) -> Result<()> {
    // Redis 6 has a file, and later versions have a folder.
    let paths = ["appendonly.aof", "appendonlydir"].map(|name| from.directory().join(name));
    let existing = paths.iter().filter(|path| path.exists());

    let status = Command::new("cp").arg("-R").args(existing).arg(to.directory()).status()?;
    if !status.success() {
        return Err("cp could not copy the append only file".into());
    }
    Ok(())
}

/// Tries the held lock once. Returns `None` until the client has got it, or has judged the clone.
fn try_on_clone(held: &LockGuard, other: &Locks, earlier: Option<Incarnation>) -> Option<Result> {
    // A refusal proves something only if the clone had its new marker before the attempt.
    let current = other.nodes()[0].incarnation();
    let has_new_marker = current.is_some() && current != earlier;

    match block_on(other.lock("a").try_acquire()) {
        Ok(Some(rival)) => Some(check_no_overlap(held, &rival)),
        _ if has_new_marker => Some(Ok(Finding::Good)),
        _ => None,
    }
}

//! Servers that restart from an append only file, with `trustAof`.

use std::process::Command;
use std::time::SystemTime;

use futures::executor::block_on;
use redlock::Protections;
use redlock::testing::servers::{ClockStep, RedisServer};
use redlock_testkit::network::Network;
use redlock_testkit::rivals::{builder_of, hold};
use redlock_testkit::support::{LIMIT, LONG, poll};

use super::{Finding, Result, Scenario, Unplayed, both_hold, on_its_own};

pub(super) const SCENARIOS: &[Scenario] = &[on_its_own("idle-clone", idle_clone)
    .about("a clone of a server idles, then takes over its address, and grants a lock that it has never seen")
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
    let client = || builder_of(vec![url.clone()], LONG).trust_aof(true).protections(protections);

    // Backdates the start of the clone by one maxExpiration.
    servers.iter().try_for_each(|server| server.step_clock(ClockStep::Back(LONG)))?;
    block_on(block_on(client().init())?.shutdown(LIMIT));
    clone.kill();
    // Redis 6 has a file, and later versions have a folder.
    let paths = ["appendonly.aof", "appendonlydir"].map(|name| original.directory().join(name));
    let aof = paths.iter().filter(|path| path.exists());
    if !Command::new("cp").arg("-R").args(aof).arg(clone.directory()).status()?.success() {
        return Err("cp could not copy the append only file".into());
    }
    clone.restart()?;
    servers.iter().try_for_each(|server| server.set_clock(SystemTime::now()))?;

    let holder = block_on(client().build())?;
    let guard = hold(&holder);
    let earlier = holder.nodes()[0].incarnation();
    original.kill();
    proxy.lead_to(&clone.address());

    let other = block_on(client().build())?;
    let attempt = || {
        let has_new_marker = other.nodes()[0].incarnation().is_some_and(|now| Some(now) != earlier);
        match block_on(other.lock("a").try_acquire()) {
            Ok(Some(rival)) => Some(both_hold(&guard, &rival)),
            _ => has_new_marker.then_some(Ok(Finding::Good)),
        }
    };
    poll(LIMIT, attempt, Option::is_some).ok_or(Unplayed::NotWithin("the clone is judged"))?
}

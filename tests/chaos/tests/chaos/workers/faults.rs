//! Clients that are stopped and killed while they contend.

use std::time::Instant;

use redlock_chaos::fault::ClientControl as _;
use redlock_chaos::history::{RunEvent, Target};
use redlock_chaos::oracle::evaluate;
use redlock_chaos::worker::Habit;
use redlock_testkit::support::eventually;

use super::world::{TTL, World, acquired};

#[test]
fn clients_that_are_stopped_and_killed_never_make_two_holders() {
    let world = World::start();
    let pool = world.pool(0..4, 2, Habit::Mixed);
    eventually("all clients are at work", || {
        let history = world.history(&[&pool]);
        (0..4).all(|client| acquired(&history, client) >= 2) && evaluate(&history).figures.fenced.done > 0
    });
    for round in 0..3 {
        let (stopped, killed) = (round, (round + 1) % 4);
        let fault = |id: usize, kind: &str, client| {
            let (kind, target) = (kind.to_owned(), Target::Client(client));
            world.recorder.run(RunEvent::Fault { id: id as u64, kind, target, detail: String::new() });
        };
        fault(2 * round, "client-pause", stopped);
        pool.pause(stopped).unwrap();
        fault(2 * round + 1, "client-kill", killed);
        pool.kill_and_replace(killed).unwrap();
        let (since, before) = (Instant::now(), acquired(&world.history(&[&pool]), killed));
        eventually("whatever the stopped client held has ended, and the killed one is back", || {
            since.elapsed() > TTL * 3 / 2 && acquired(&world.history(&[&pool]), killed) > before
        });
        pool.resume(stopped).unwrap();
        world.recorder.run(RunEvent::Healed { id: 2 * round as u64 });
    }
    let verdict = world.end(&[&pool]);
    println!("{:#?}", verdict.figures);
    assert!(verdict.is_good(), "{verdict:#?}");
    assert!(verdict.figures.recovery.is_some(), "{verdict:#?}");
}

//! Each round logs one event that explains its verdict.

use std::time::Duration;

use futures::FutureExt as _;
use redlock::testing::faulty::{Fault, FaultyNode, Op};
use redlock::{Lock, Locks};

use super::journal::Line;
use super::simulated::Simulated;
use super::stage::Stage;

const NODE_TIMEOUT: Duration = Duration::from_millis(50);

/// Three nodes on virtual time, and one name.
struct Fixture {
    stage: Stage,
    world: Simulated,
    name: String,
}

impl Fixture {
    fn new() -> Self {
        let stage = Stage::new();
        Self { name: stage.name("logged"), world: Simulated::with_nodes(&["a", "b", "c"]), stage }
    }

    fn client(&self) -> Locks {
        self.world.build(&self.stage, self.world.builder().node_timeout(NODE_TIMEOUT))
    }

    /// The lock, for a new client.
    fn lock(&self) -> Lock {
        self.client().lock(&self.name)
    }

    fn events(&self) -> Vec<Line> {
        self.world.sim.advance(Duration::from_millis(1));
        self.stage.events("round has ended", "lock", &self.name)
    }

    fn verdicts(&self) -> Vec<String> {
        self.events().iter().map(summary).collect()
    }

    /// The first round with this operation and verdict.
    #[track_caller]
    fn round(&self, wanted: &str) -> Line {
        let found = self.events().into_iter().find(|line| summary(line) == wanted);
        found.unwrap_or_else(|| panic!("{wanted} is not among {:?}", self.verdicts()))
    }

    #[track_caller]
    fn assert_round(&self, wanted: &str, outcome: &str) {
        let round = self.round(wanted);
        assert!(round.field("nodes").contains(outcome), "{round:?}");
    }
}

fn summary(line: &Line) -> String {
    format!("{}: {}", line.field("operation"), line.field("verdict"))
}

#[test]
fn each_round_is_logged_once() {
    let fixture = Fixture::new();
    let guard = fixture.world.run(fixture.lock().acquire()).unwrap();
    assert!(fixture.world.run(fixture.lock().try_acquire()).unwrap().is_none());
    fixture.world.run(guard.extend()).unwrap();
    fixture.world.run(guard.release()).unwrap();

    assert_eq!(
        fixture.verdicts(),
        ["acquire: granted", "acquire: busy", "extend: granted", "release: released"]
    );
    fixture.assert_round("acquire: busy", "a: held by another owner (");
}

#[test]
fn dropped_reader_logs_its_release() {
    let fixture = Fixture::new();
    let lock = fixture.lock().shared();
    drop(fixture.world.run(lock.acquire()).unwrap());

    assert_eq!(fixture.verdicts(), ["acquire shared: granted", "release: released"]);
    fixture.assert_round("release: released", "a: released; b: released; c: released");
}

#[test]
fn silent_nodes_are_named() {
    let fixture = Fixture::new();
    let lock = fixture.lock();
    let guard = fixture.world.run(lock.acquire()).unwrap();

    fixture.world.links[1].hang();
    fixture.world.links[2].hang();
    fixture.world.run(guard.extend()).unwrap_err();
    fixture.world.run(guard.release()).unwrap_err();
    fixture.world.run(lock.try_acquire()).unwrap_err();

    assert_eq!(fixture.round("extend: unavailable").field("took"), "50ms");
    fixture.assert_round("extend: unavailable", "a: granted; b: no reply within 50.0ms; c: no reply");
    fixture.assert_round("release: unconfirmed", "a: released; b: no reply");
    fixture.assert_round("acquire: unavailable", "a: granted; b: no reply");
}

#[test]
fn cancelled_acquire_logs_its_clean_up() {
    let fixture = Fixture::new();
    let lock = fixture.lock();
    fixture.world.links.iter().for_each(|node| node.hang());
    assert!(lock.acquire().now_or_never().is_none());
    fixture.world.links.iter().for_each(FaultyNode::resume);

    fixture.assert_round("acquire: cancelled", "a: no reply yet");
    fixture.assert_round("clean up: done", "a: released");
}

#[test]
fn raise_names_the_node_that_was_behind() {
    let fixture = Fixture::new();
    let lock = fixture.lock();
    for absent in [0, 0, 2] {
        fixture.world.links[absent].next(Op::Acquire, Fault::refuse());
        let guard = fixture.world.run(lock.acquire()).unwrap();
        fixture.world.run(guard.release()).unwrap();
    }

    fixture.assert_round("raise: done", "a: raised; b: not asked; c: not asked");
}

#[test]
fn revocation_is_logged_on_both_sides() {
    let fixture = Fixture::new();
    let _guard = fixture.world.run(fixture.lock().acquire()).unwrap();
    fixture.world.run(fixture.client().revoke(&fixture.name)).unwrap();

    fixture.assert_round("inspect: held", "a: held (");
    fixture.assert_round("revoke: done", "a: revoked; b: revoked; c: revoked");
    fixture.assert_round("extend: lost", "a: revoked");
}

#[test]
fn job_that_is_not_due_logs_its_period() {
    let fixture = Fixture::new();
    let job = fixture.lock().once_per(Duration::from_secs(60));
    drop(fixture.world.run(job.acquire()).unwrap());
    assert!(fixture.world.run(job.try_acquire()).unwrap().is_none());

    fixture.assert_round("read period: replied", "a: no record");
    fixture.assert_round("write period: replied", "a: stored");
    assert!(fixture.events().iter().any(|line| line.field("nodes").contains("a: due in ")));
}

#[test]
fn lists_are_logged() {
    let fixture = Fixture::new();
    fixture.world.run(fixture.client().list()).unwrap();
    fixture.world.run(fixture.client().periods()).unwrap();

    for operation in ["list", "list periods"] {
        let lists = fixture.stage.events("round has ended", "operation", operation);
        assert!(
            lists.iter().any(|line| line.field("nodes").starts_with("a: listed; b: listed")),
            "{lists:?}"
        );
    }
}

#[test]
fn refusal_within_the_process_is_logged() {
    let fixture = Fixture::new();
    let lock = fixture.lock();
    let _guard = fixture.world.run(lock.acquire()).unwrap();
    fixture.world.run(lock.wait_at_most(Duration::from_secs(1)).acquire()).unwrap_err();

    let event = fixture.stage.only("acquisition has ended without a round of its own", "lock", &fixture.name);
    assert_eq!(event.field("outcome"), "busy");
}

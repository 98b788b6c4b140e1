//! Groups change while clients contend. Holds overlap only if the documented steps are skipped.

use std::cell::RefCell;
use std::time::Duration;

use futures::future::join_all;
use redlock::{Instant, LockGroups};
use redlock_testkit::exclusion::{self, Hold, Violation};
use tokio::sync::Barrier;

use crate::groups::world::{Client, Sets, World};

const CLIENTS: u32 = 4;
const STEP: Duration = Duration::from_millis(60);

/// The phases of a client: its groups in each, and the end time.
type Course<'a> = Vec<(&'a LockGroups, Duration)>;

/// Whether a client that has come to the end of a phase waits until all have left the phase before.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Waiting {
    ForAll,
    ForNobody,
}

struct Scene<'a> {
    client: &'a Client,
    start: Instant,
    name: &'a str,
    holds: &'a RefCell<Vec<Hold>>,
    gate: Option<&'a Barrier>,
}

impl Scene<'_> {
    /// Locks the name repeatedly, with the groups of each phase in turn.
    async fn work(self, course: Course<'_>) {
        for (groups, until) in course {
            while self.client.env.now() < self.start.saturating_add(until) {
                self.turn(groups).await;
            }
            if let Some(gate) = self.gate {
                gate.wait().await;
                // Extra turns keep some clients in this phase while others are in the next.
                for _ in 0..3 {
                    self.turn(groups).await;
                }
            }
        }
    }

    async fn turn(&self, groups: &LockGroups) {
        let env = &self.client.env;
        let guard = groups.lock(self.name).acquire().await.unwrap();
        let since = env.now();
        env.sleep_until(since.saturating_add(Duration::from_millis(1))).await;

        let time = since.as_nanos()..env.now().as_nanos();
        let token = Some(guard.fencing_token().unwrap().get());
        self.holds.borrow_mut().push(Hold { name: self.name.to_owned(), time, token });
        guard.release().await.unwrap();
    }
}

/// Runs the clients, and returns their holds. `course` gets a client's number, and returns its phases.
fn run(
    world: &World,
    sets: &Sets,
    waiting: Waiting,
    course: impl Fn(u32, &Client) -> Course<'_>,
) -> Vec<Hold> {
    let clients: Vec<_> = (0..CLIENTS).map(|_| world.client(sets)).collect();
    let holds = RefCell::default();
    let barrier = Barrier::new(clients.len());
    let gate = (waiting == Waiting::ForAll).then_some(&barrier);
    let start = world.sim.now();

    let work = (0..).zip(&clients).map(|(number, client)| {
        let scene = Scene { client, start, name: &sets.name, holds: &holds, gate };
        scene.work(course(number, client))
    });
    world.sim.block_on(join_all(work));
    holds.take()
}

#[test]
fn adding_and_removing_a_group_keeps_exclusion_and_token_order() {
    for (seed, sets) in (0..).zip(&Sets::both()) {
        let world = World::with_clocks_an_hour_apart(seed);
        let holds = run(&world, sets, Waiting::ForAll, |number, client| {
            // The clients switch one after the other.
            let phase = |phase: u32| STEP * CLIENTS * phase + STEP * number;
            vec![
                (&client.old, phase(1)),
                (&client.changing, phase(2)),
                (&client.new, phase(3)),
                // Undo the change.
                (&client.changing, phase(4)),
                (&client.old, phase(5)),
            ]
        });
        assert!(!holds.is_empty());
        exclusion::check(&holds).unwrap();
    }
}

/// Whether two holders occur if clients do not wait for each other, and the middle phase lasts
/// `in_between`.
fn two_hold(sets: &Sets, in_between: Duration) -> bool {
    (1..=20).any(|seed| {
        let world = World::new(seed);
        let holds = run(&world, sets, Waiting::ForNobody, |number, client| {
            let switch = STEP * (number + 1);
            let changed = (&client.changing, switch + in_between);
            vec![(&client.old, switch), changed, (&client.new, STEP * CLIENTS * 2)]
        });
        exclusion::violations(&holds).iter().any(|one| matches!(one, Violation::Overlap { .. }))
    })
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn mixing_first_and_last_step_gives_two_holders() {
    for sets in &Sets::both() {
        assert!(two_hold(sets, Duration::ZERO) && two_hold(sets, STEP / 4));
    }
}

#[test]
fn tokens_of_an_idle_name_follow_the_new_clocks() {
    let sets = &Sets::both()[0];
    for is_locked in [true, false] {
        let world = World::with_clocks_an_hour_apart(1);
        let client = world.client(sets);
        let mut phases = vec![&client.old, &client.changing, &client.new];
        if !is_locked {
            phases.remove(1);
        }

        let tokens: Vec<_> = phases
            .iter()
            .map(|groups| {
                let guard = world.sim.block_on(groups.lock(&sets.name).acquire()).unwrap();
                let token = guard.fencing_token();
                world.sim.block_on(guard.release()).unwrap();
                token
            })
            .collect();

        assert_eq!(tokens.is_sorted_by(|one, next| one < next), is_locked, "{tokens:?}");
    }
}

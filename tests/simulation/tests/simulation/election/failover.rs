//! A healthy candidate gets its turn, whatever the priorities of those that fail.

use std::cell::RefCell;
use std::future::pending;
use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, resume_unwind};

use futures::FutureExt as _;
use futures::future::select_all;
use redlock::Term;

use super::fixture::{NAME, Process, TTL};
use crate::world::{HOUR, MS, SECOND, World};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Failure {
    Breaks,
    Panics,
    Stalls,
    IsRevoked,
    IsCutOff,
}

const FAILURES: [Failure; 5] = {
    use Failure::{Breaks, IsCutOff, IsRevoked, Panics, Stalls};
    [Breaks, Panics, Stalls, IsRevoked, IsCutOff]
};

async fn fail(world: &World, process: &Process, failure: Failure, term: Term) -> ControlFlow<()> {
    // The previous leader has time to enter the queue again.
    world.sim.sleep(TTL).await;
    match failure {
        Failure::Breaks => return ControlFlow::Break(()),
        Failure::Panics => resume_unwind(Box::new("broken")),
        Failure::Stalls => {}
        Failure::IsRevoked => world.sim.env().spawn(Box::pin(process.locks.revoke(NAME).map(drop))),
        Failure::IsCutOff => {
            process.cut_off();
            term.stop_requested().await;
            process.reconnect();
            return ControlFlow::Continue(());
        }
    }
    pending().await
}

/// The candidates arrive in this order. Runs until one without a failure leads.
fn assert_one_turn_each(candidates: &[(u64, Option<Failure>)]) {
    let (world, leaders) = (&World::new(3), &RefCell::new(Vec::new()));
    let campaigns = (0_u32..).zip(candidates).map(|(index, &(priority, failure))| {
        let timeout = if failure == Some(Failure::Stalls) { SECOND } else { HOUR };
        let process =
            world.process_with(|builder| builder, |e| e.priority(priority).heartbeat_timeout(timeout));
        Box::pin(async move {
            world.sim.sleep(index * 20 * MS).await;
            let Some(failure) = failure else { return drop(process.election.campaign().await.unwrap()) };
            while leaders.borrow().len() < candidates.len() {
                let running = process.election.run(|term| {
                    leaders.borrow_mut().push(index);
                    let is_starving = leaders.borrow().len() >= candidates.len();
                    fail(world, &process, if is_starving { Failure::Breaks } else { failure }, term)
                });
                drop(AssertUnwindSafe(running).catch_unwind().await);
            }
        })
    });
    drop(world.within(HOUR, select_all(campaigns)));
    let leaders = leaders.borrow();
    let is_first_turn = |(turn, index)| !leaders[..turn].contains(index);
    assert!(
        !leaders.is_empty() && leaders.iter().enumerate().all(is_first_turn),
        "{candidates:?}: {leaders:?}"
    );
}

#[test]
fn failing_candidates_let_a_lower_priority_lead() {
    assert_one_turn_each(&[(9, Some(Failure::Breaks)), (9, Some(Failure::IsCutOff)), (0, None)]);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn each_failing_candidate_gets_one_turn() {
    for (first, second) in FAILURES.into_iter().zip(FAILURES.into_iter().rev()) {
        for [a, b, healthy] in [[9, 9, 0], [9, 9, 9], [2, u64::MAX, 1]] {
            assert_one_turn_each(&[(a, Some(first)), (b, Some(second)), (healthy, None), (b, Some(first))]);
        }
    }
}

//! Runs cells side by side. Costly cells would starve each other, so only two workers take them.

use std::panic::resume_unwind;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use crate::cell::Cell;
use crate::drill::{Drill, Outcome};

const STARVATION_BACKOFF: Duration = Duration::from_secs(40);

/// Returns the outcomes in the order of the cells. Starved cells run again, with half as many side
/// by side.
pub(crate) fn run(drill: &Drill, cells: &[Cell], jobs: usize) -> Vec<Outcome> {
    let mut outcomes = run_once(drill, cells, jobs);

    if jobs > 1 {
        let starved = outcomes.extract_if(.., |outcome| outcome.was_starved());
        let starved: Vec<_> = starved.map(|outcome| outcome.cell).collect();
        outcomes.extend(run(drill, &starved, jobs / 2));
    }

    outcomes.sort_by_key(|outcome| cells.iter().position(|cell| *cell == outcome.cell));
    outcomes
}

fn run_once(drill: &Drill, cells: &[Cell], jobs: usize) -> Vec<Outcome> {
    // This order mixes the layouts. It begins with the long outages, and ends with the quiet
    // events, which are seldom repeated.
    let mut queue = cells.to_vec();
    queue.sort_by_key(|cell| std::cmp::Reverse(cell.event));
    let queue = &Mutex::new(queue);

    thread::scope(|scope| {
        let workers: Vec<_> = (0..jobs.min(cells.len()))
            .map(|worker| scope.spawn(move || work(drill, queue, worker)))
            .collect();
        workers
            .into_iter()
            .flat_map(|worker| worker.join().unwrap_or_else(|panic| resume_unwind(panic)))
            .collect()
    })
}

fn work(drill: &Drill, queue: &Mutex<Vec<Cell>>, worker: usize) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    while let Some(cell) = take_next(queue, worker) {
        // The first two workers go on, and get the CPU time of the others.
        if worker >= 2 && outcomes.last().is_some_and(Outcome::was_starved) {
            thread::sleep(STARVATION_BACKOFF);
        }

        let outcome = drill.run(cell);
        match &outcome.verdict {
            Ok(verdict) if verdict.has_failed() => eprintln!("{cell}: FAILED"),
            Ok(_) => eprintln!("{cell}: ok"),
            Err(error) => eprintln!("{cell}: no result, because {error:#}"),
        }
        outcomes.push(outcome);
    }
    outcomes
}

fn take_next(queue: &Mutex<Vec<Cell>>, worker: usize) -> Option<Cell> {
    let mut queue = queue.lock().unwrap_or_else(PoisonError::into_inner);
    let costly = queue.iter().position(|cell| cell.is_costly());
    let cheap = queue.iter().position(|cell| !cell.is_costly());

    let index = match worker {
        0 => costly.or(cheap),
        // A long cell is light, because the clients lose their locks.
        1 if costly.is_some_and(|index| queue[index].is_long()) => costly,
        1 => cheap.or(costly),
        _ => cheap,
    };
    Some(queue.remove(index?))
}

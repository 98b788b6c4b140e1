//! Runs cells side by side. Costly cells would starve each other, so only two workers take them.

use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;

use crate::cell::Cell;
use crate::drill::{Drill, Outcome};

/// Returns the outcomes in the order of the cells. Starved cells run again, with half as many side by side.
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
    // This order mixes the layouts. It ends with the quiet events, which are seldom repeated.
    let mut queue = cells.to_vec();
    queue.sort_by_key(|cell| std::cmp::Reverse(cell.event as usize));
    let queue = &Mutex::new(queue);

    let (sender, receiver) = mpsc::channel();
    thread::scope(|scope| {
        for worker in 0..jobs.min(cells.len()) {
            let sender = &sender;
            scope.spawn(move || {
                while let Some(cell) = take_next(queue, worker) {
                    let outcome = drill.run(cell);
                    match &outcome.verdict {
                        Ok(verdict) if verdict.has_failed() => eprintln!("{cell}: FAILED"),
                        Ok(_) => eprintln!("{cell}: ok"),
                        Err(error) => eprintln!("{cell}: no result, because {error:#}"),
                    }
                    // The receiver outlives the workers.
                    let _ = sender.send(outcome);
                }
            });
        }
    });

    receiver.try_iter().collect()
}

fn take_next(queue: &Mutex<Vec<Cell>>, worker: usize) -> Option<Cell> {
    let mut queue = queue.lock().unwrap_or_else(PoisonError::into_inner);
    let costly = queue.iter().position(|cell| cell.is_costly());
    let cheap = queue.iter().position(|cell| !cell.is_costly());

    let index = match worker {
        0 => costly.or(cheap),
        1 => cheap.or(costly),
        _ => cheap,
    };
    Some(queue.remove(index?))
}

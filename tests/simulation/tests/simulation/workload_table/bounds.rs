//! Fixed bounds on some workloads of the table. Recording the table again does not move them.

use redlock_simulation::contention::{Kind, Wait, Workload, workloads};

use super::record::Run;
use crate::contention::assert_visitor_is_always_served;

pub(super) fn permits_are_mostly_in_use(runs: &[Run]) {
    for workload in [workloads::permits_for_tasks(), workloads::scarce_permits()] {
        let run = find(runs, &workload);
        let measured = run.figures[0];
        let ideal = workload.ideal(run.duration)[0];
        assert!(measured.turns * 100 >= ideal.turns * 60, "{measured:?} against {ideal:?} in {workload:?}");
    }
}

pub(super) fn load_for_half_of_the_permits_is_served(runs: &[Run]) {
    let run = find(runs, &workloads::half_used_permits());
    assert!(turns_per_second(run) > 9.5 && run.figures[0].failed == 0, "{:?}", run.figures);
}

pub(super) fn long_holders_of_permits_take_turns(runs: &[Run]) {
    let workload = workloads::long_held_permits();
    let figures = find(runs, &workload).figures[0];
    assert!(figures.longest_wait < workload.groups[0].hold * 5 / 4, "{figures:?}");
}

pub(super) fn retries_starve_no_queued_waiter(runs: &[Run]) {
    for (kind, tasks) in [(Kind::Lock, 1), (Kind::Permits(2), 2)] {
        let workload = workloads::waiter_beside_retries(kind, tasks);
        assert_visitor_is_always_served(&workload, &find(runs, &workload).figures, 6);
    }
}

pub(super) fn last_attempts_starve_no_queued_waiter(runs: &[Run]) {
    for kind in [Kind::Lock, Kind::Permits(2)] {
        let mut workload = workloads::waiter_beside_retries(kind, 1);
        workload.groups[0].clients = 8;
        workload.groups[0].wait = Wait::Retries(1);
        assert_visitor_is_always_served(&workload, &find(runs, &workload).figures, 6);
    }
}

pub(super) fn rivals_for_many_names_make_about_four_turns_a_second(runs: &[Run]) {
    // The hold and three round trips allow 4.2 turns a second. With 64 names, a client's first turn
    // exceeds its window, and later releases fall into the round that refreshes the next waiter's
    // entry.
    for (count, rate) in [(8, 4.0), (64, 3.8)] {
        let run = find(runs, &workloads::contended_names(count));
        assert!(turns_per_second(run) >= rate, "{:?} with {count} names", run.figures);
    }
}

pub(super) fn twelve_polling_clients_keep_the_rate_of_one(runs: &[Run]) {
    let alone = turns_per_second(find(runs, &workloads::on_memcached(1)));
    for workload in [workloads::on_memcached(12), workloads::retries_on_memcached()] {
        let together = turns_per_second(find(runs, &workload));
        assert!(together >= alone * 0.9, "{together} turns a second against {alone} in {workload:?}");
    }
}

#[track_caller]
fn find<'a>(runs: &'a [Run], workload: &Workload) -> &'a Run {
    runs.iter().find(|run| run.workload == *workload).expect("the table has this workload")
}

fn turns_per_second(run: &Run) -> f64 {
    f64::from(run.figures[0].turns) / run.duration.as_secs_f64()
}

//! The invariants, by name. They judge by what the caller asked for. The main ones:
//!
//! | invariant | requirement |
//! |---|---|
//! | exclusion, as requested, tokens | A guard is for the requested lock or one of its slots. Each has one writer or only readers, and its tokens rise |
//! | exclusive work | No rival starts during a step that `remaining()` has covered, before the work's destructor has run, or within the takeover delay of work that was cut short. Only keys that the nodes have lost or expired excuse that |
//! | steps | No rival starts during a step's stated time, unless the nodes have lost the keys. No release or handoff comes while it runs, or within that time after it was abandoned |
//! | long steps, bounded validity | No rival starts during a long step's stated time, unless its holder has stopped renewing and a node has lost the key since. No validity exceeds `max_ttl` |
//! | promised validity | If nodes shorten their grants, a quorum still vouches for each guard's validity and its takeover delay |
//! | true cancellation | Only a loss cancels a step that keeps to its time, and a step on an inner lock may go on until the outer margin. Other work is cancelled only at its margin, or after a grace that follows its last step |
//! | stop margin, margin kept | No step begins within the stop margin, and other work is dropped there unless it has a clean-up. A hold that ends within the margin is not released before its validity ends |
//! | clock steps, standstill | Clocks that are all set back excuse nothing. If they are all set ahead, two holders need one that has not noticed it, and one that has not watched. A suspended holder keeps no lock that a rival has had |
//! | members, one list | Each lease has a quorum of distinct members that evict no keys. Commands issue one list for each number |
//! | mixed list, own fleet | A process that has seen two fleets in its list holds nothing. No lease is renewed in a fleet that `init` has founded without it |
//! | rival noticed, true rival | On one node without a quarantine, a writer is never renewed after a rival has had its lock. No lock is superseded without a rival |
//! | one wins | Of several callers that ask for a free lock one wins, and k on a semaphore, while a majority is healthy |
//! | order, local order | Waiting processes are served by priority and then in order, unless a fault has hit them in the last 15 s. A caller passes them for a permit only if it leaves a lower slot free, or has done so for that slot in the last 100 ms. The tasks of one process are always served in order |
//! | no idle waiter | Nobody waits for a free lock for more than 200 ms, or 700 ms without the queue. A waiter with a fault may add 2 s |
//! | no loss, available | On healthy nodes no lock is lost, and no call blames the nodes. No renewal limit or shutdown ends a step that keeps to its time |
//! | true loss | After finished work, `run` reports a loss only if keys have vanished without a quarantine. Restarts and delays never cause that |
//! | renewals first | Under any load, no lock is lost while a quorum needs at most a quarter of its capacity for all renewals, and can answer the first windows in time |
//! | true busy | A lock that is reported as busy has a holder or another waiter |
//! | taken in time | On healthy nodes, no call fails as busy if its lock was free, and nobody was ahead of it, for the last five round trips of its wait. An overloaded process is exempt |
//! | wait limit | No call outlasts its wait limit by more than one node timeout |
//! | backlog drains | The requests of a burst stop soon after its end |
//! | true results | "Not held" and "ended" are never said of a lock that was valid during the whole call. "Held" needs an owner that a quorum stored during the call |
//! | true warnings | No check of the nodes blames a clock while all clocks are right, whatever the delays |
//! | nothing left | Each key on a reachable node belongs to a holder or to a call in progress. So a lock is free again soon after the time of its last step |
//! | no stray key | After the faults, the use of a name removes each key whose release a node has missed: see `strays.rs` |
//! | unpolled calls | A call for one lock that is not polled keeps it for one TTL with an unread grant, and for two after a handoff |
//! | user code | No waker or node runs under a mutex of the library |
//! | once per period, no false skip | No job starts within the period of another start, unless that holder gave it back. Each skip has a start that was not reset, rolled back or given back |
//! | success counts | With `retry_failed`, only a job that has reported its success makes others skip. Once that is confirmed, no job starts within its period |
//! | due job runs | A healthy replica of `keep_running` starts a job within 1.3 s of the time at which it is due and its lock is free |
//! | forced in time | Only `force_revoke` removes a tombstone that is not stray, and only after its owner's validity |
//! | heartbeats | A stalled term is never extended, and its candidate does not win while it is stuck |
//! | true end | A holder that stops for lack of renewals reports a loss. One whose renewals were never late or failed reports none |
//! | left to expire | After `let_expire`, no release is sent before the keys would expire, and nobody gets the lock within its validity |
//! | work tokens | While a token lives, its lock is not released, its candidate does not win again, and a shutdown counts it |
//! | failed work, keeps running | A leader whose work has failed pauses. `keep_running` returns only after `retire` or a shutdown |
//! | standby leads next | After an error, a stall or a revocation, a leader does not lead again before a healthy standby that was waiting |
//! | periods copied | After `copy_periods`, every node of the new set has the records of all prefixes |
//! | promised time | A quorum grants within `ready_in` or `retry_after` and 400 ms, unless another fault follows |
//! | recovery | Once the faults end on a quorum, the service returns by itself: see `recovery.rs` |
//! | waiters return | 15 s after a fault, the calls that have waited through it are served in order, and observers are notified: see `plans/waiters.rs` |
//! | adaptation | After a change of distance or capacity, or a stall, calls are served and held locks stay: see `plans/routes.rs` |
//! | nodes return | After an operator's error, a message names an action, and that action brings the node back |
//! | no stray write, one fleet | Queries and misconfigured clients write nothing. Clients with the right settings are accepted |
//! | shutdown | The report counts every guard and every lease in flight |
//! | only steps acquire | During a shutdown, only a running step gets a lock, and it is not refused one. Nobody gets one afterwards |
//! | no step in flight | A shutdown that reports no open work leaves no step behind. At its deadline, a step that keeps to its time has had half of the timeout |
//!
//! A node is healthy for a process if it is admitted, and no fault has hit the two since the
//! process started, or for 2.1 s. A moved address and each step of a change count as faults here,
//! and a switch of fleets adds `max_ttl`. A saturated node is not healthy either; `load.rs` has the
//! promises that still hold there.

mod clocks;
mod deploys;
mod effects;
mod fleets;
mod free_locks;
mod holds;
mod leaders;
mod load;
mod members;
mod nodes;
mod order;
mod periods;
mod progress;
mod promises;
mod queries;
mod revoke;
mod rivals;
mod schedules;
mod spare;
mod steps;
mod stopping;
mod unpolled;
mod work;

use super::event::Event;
use super::scene::Scene;
pub(crate) use clocks::NOTICE_TIME;

/// `Err` says what is wrong.
type Verdict = Result<(), String>;

/// A rule sees every event, and may remember what it saw.
pub(crate) type Rule = Box<dyn FnMut(&Scene, &Event<'_>) -> Verdict + Send>;

/// The invariants that run before an event changes the scene.
pub(crate) fn before() -> Vec<(&'static str, Rule)> {
    vec![
        ("exclusion", Box::new(holds::exclusion)),
        ("exclusive work", work::exclusive_work()),
        ("steps", Box::new(steps::exclusive_steps)),
        ("long steps", steps::exclusive_long_steps()),
        ("bounded validity", Box::new(steps::bounded_validity)),
        ("true cancellation", Box::new(stopping::true_cancellation)),
        ("stop margin", Box::new(stopping::stops_at_margin)),
        ("margin kept", Box::new(stopping::margin_is_kept)),
        ("members", Box::new(members::quorum_of_members)),
        ("mixed list", Box::new(fleets::mixed_list)),
        ("own fleet", fleets::own_fleet()),
        ("serving quorum", Box::new(fleets::serving_quorum)),
        ("one list", Box::new(members::one_list)),
        ("periods copied", Box::new(members::periods_copied)),
        ("promised time", promises::promised_time()),
        ("as requested", Box::new(holds::as_requested)),
        ("tokens", holds::tokens()),
        ("validity", Box::new(holds::validity)),
        ("promised validity", Box::new(holds::promised_validity)),
        ("return of the lost", holds::return_of_the_lost()),
        ("told in time", Box::new(holds::told_in_time)),
        ("heard", holds::heard()),
        ("rival noticed", rivals::noticed()),
        ("true rival", rivals::true_rival()),
        ("standstill", clocks::standstill()),
        ("clock steps", Box::new(clocks::exclusion_after_step)),
        ("local order", Box::new(order::local_order)),
        ("order", order::first_come()),
        ("turns of others", Box::new(order::turns)),
        ("worth", Box::new(order::worth)),
        ("revoked", Box::new(holds::revoked)),
        ("forced in time", Box::new(revoke::forced_in_time)),
        ("least time", Box::new(holds::least_time)),
        ("left to expire", holds::left_to_expire()),
        ("work tokens", Box::new(holds::work_tokens)),
        ("failed work", leaders::failed_work()),
        ("standby leads next", Box::new(leaders::standby_leads_next)),
        ("once per period", Box::new(periods::once_per_period)),
        ("success counts", periods::success_counts()),
        ("no false skip", periods::no_false_skip()),
        ("due job runs", schedules::due_job_runs()),
        ("quarantine", Box::new(nodes::quarantine)),
        ("nodes", Box::new(nodes::promises)),
        ("stored tokens", Box::new(nodes::stored_tokens)),
        ("work", leaders::work()),
        ("heartbeats", leaders::heartbeats()),
        ("true end", leaders::true_end()),
        ("takeover", Box::new(holds::takeover)),
        ("one wins", progress::one_wins()),
        ("no idle waiter", progress::no_idle_waiter()),
        ("no loss", Box::new(progress::no_loss)),
        ("true loss", Box::new(progress::true_loss)),
        ("renewals first", Box::new(load::renewals_first)),
        ("true busy", load::true_busy()),
        ("wait limit", Box::new(load::wait_limit)),
        ("backlog drains", load::backlog_drains()),
        ("available", Box::new(progress::available)),
        ("one fleet", Box::new(progress::one_fleet)),
        ("true results", queries::true_results()),
        ("nothing left", Box::new(effects::nothing_left)),
        ("unpolled calls", unpolled::delay_is_bounded()),
        ("user code", Box::new(effects::no_user_code_under_mutex)),
        ("no stray write", Box::new(effects::no_stray_write)),
        ("shutdown", Box::new(effects::shutdown)),
        ("only steps acquire", Box::new(deploys::only_steps_acquire)),
        ("no step in flight", Box::new(deploys::no_step_in_flight)),
    ]
}

/// The invariants that run after an event has changed the scene.
pub(crate) fn behind() -> Vec<(&'static str, Rule)> {
    vec![
        ("deletion", holds::deletion()),
        ("stored", Box::new(nodes::stored)),
        ("former holders", Box::new(holds::former)),
        ("taken in time", free_locks::taken_in_time()),
    ]
}

fn forbid(is_wrong: bool, what: impl FnOnce() -> String) -> Verdict {
    if is_wrong { Err(what()) } else { Ok(()) }
}

//! The invariants, by name.

mod effects;
mod fleets;
mod holds;
mod leaders;
mod members;
mod nodes;
mod order;
mod periods;
mod progress;
mod promises;
mod queries;

use super::event::Event;
use super::scene::Scene;

/// `Err` says what is wrong.
type Verdict = Result<(), String>;

/// A rule sees every event, and may remember what it saw.
pub(crate) type Rule = Box<dyn FnMut(&Scene, &Event<'_>) -> Verdict + Send>;

/// Those that see an event before the scene has changed by it.
pub(crate) fn before() -> Vec<(&'static str, Rule)> {
    vec![
        ("exclusion", Box::new(holds::exclusion)),
        ("members", Box::new(members::quorum_of_members)),
        ("mixed list", Box::new(fleets::mixed_list)),
        ("own fleet", fleets::own_fleet()),
        ("one list", Box::new(members::one_list)),
        ("periods copied", Box::new(members::periods_copied)),
        ("promised time", promises::promised_time()),
        ("as requested", Box::new(holds::as_requested)),
        ("tokens", holds::tokens()),
        ("validity", Box::new(holds::validity)),
        ("return of the lost", holds::return_of_the_lost()),
        ("told in time", Box::new(holds::told_in_time)),
        ("heard", holds::heard()),
        ("standstill", Box::new(holds::standstill)),
        ("local order", Box::new(order::local_order)),
        ("order", Box::new(order::first_come)),
        ("turns of others", Box::new(order::turns)),
        ("worth", Box::new(order::worth)),
        ("revoked", Box::new(holds::revoked)),
        ("least time", Box::new(holds::least_time)),
        ("once per period", Box::new(periods::once_per_period)),
        ("no false skip", periods::no_false_skip()),
        ("quarantine", Box::new(nodes::quarantine)),
        ("nodes", Box::new(nodes::promises)),
        ("stored tokens", Box::new(nodes::stored_tokens)),
        ("work", leaders::work()),
        ("heartbeats", leaders::heartbeats()),
        ("takeover", Box::new(holds::takeover)),
        ("one wins", progress::one_wins()),
        ("no idle waiter", progress::no_idle_waiter()),
        ("no loss", Box::new(progress::no_loss)),
        ("available", Box::new(progress::available)),
        ("one fleet", Box::new(progress::one_fleet)),
        ("true results", queries::true_results()),
        ("nothing left", Box::new(effects::nothing_left)),
        ("no stray write", Box::new(effects::no_stray_write)),
        ("shutdown", Box::new(effects::shutdown)),
    ]
}

/// Those that look at the scene behind an event.
pub(crate) fn behind() -> Vec<(&'static str, Rule)> {
    vec![
        ("deletion", holds::deletion()),
        ("stored", Box::new(nodes::stored)),
        ("former holders", Box::new(holds::former)),
    ]
}

fn forbid(is_wrong: bool, what: impl FnOnce() -> String) -> Verdict {
    if is_wrong { Err(what()) } else { Ok(()) }
}

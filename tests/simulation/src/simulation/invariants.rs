//! What must always hold.

mod holds;
mod leaders;
mod nodes;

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
        ("tokens", holds::tokens()),
        ("validity", Box::new(holds::validity)),
        ("return of the lost", holds::return_of_the_lost()),
        ("told in time", Box::new(holds::told_in_time)),
        ("heard", holds::heard()),
        ("standstill", Box::new(holds::standstill)),
        ("line", Box::new(holds::line)),
        ("turns of others", Box::new(holds::turns)),
        ("worth", Box::new(holds::worth)),
        ("revoked", Box::new(holds::revoked)),
        ("least time", Box::new(holds::least_time)),
        ("quarantine", Box::new(nodes::quarantine)),
        ("nodes", Box::new(nodes::promises)),
        ("stored tokens", Box::new(nodes::stored_tokens)),
        ("leaders", Box::new(leaders::leaders)),
        ("work", leaders::work()),
        ("takeover", Box::new(leaders::takeover)),
        ("observers", leaders::observers()),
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

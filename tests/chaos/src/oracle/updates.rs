//! A resource that checks fencing tokens loses no accepted update. Losses of the unfenced resource
//! are expected.

use super::indexed::{Added, Hold, IndexedHistory};
use super::{Rule, Violation};

pub(super) fn violations(indexed: &IndexedHistory<'_>) -> Vec<Violation> {
    let Some(sets) = &indexed.sets else { return Vec::new() };

    let mut violations = Vec::new();
    for hold in &indexed.holds {
        for added in &hold.added {
            if sets.miss_fenced(added) {
                violations.push(violation(hold, added));
            }
        }
    }

    violations
}

fn violation(hold: &Hold<'_>, added: &Added<'_>) -> Violation {
    let token = match hold.token {
        Some(token) => format!("under token {token}"),
        None => "without a token".to_owned(),
    };

    Violation {
        rule: Rule::FencedUpdates,
        blocked_lock: None,
        open_detail: None,
        detail: format!(
            "the resource accepted the update {} of client {} {token} for {}, and then lost it",
            added.element, hold.client, hold.name
        ),
        span: (added.at, added.at),
        holds: vec![hold.key()],
    }
}

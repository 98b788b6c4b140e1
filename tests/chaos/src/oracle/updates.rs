//! A resource that checks fencing tokens loses no accepted update. Losses of the unfenced resource are expected.

use super::indexed::{Added, Hold, IndexedHistory};
use super::{Rule, Violation};

pub(super) fn violations(indexed: &IndexedHistory<'_>) -> Vec<Violation> {
    let Some(sets) = &indexed.sets else { return Vec::new() };
    let updates = indexed.holds.iter().flat_map(|hold| hold.added.iter().map(move |added| (hold, added)));
    let lost = updates.filter(|(_, added)| sets.miss_fenced(added));
    lost.map(|(hold, added)| violation(hold, added)).collect()
}

fn violation(hold: &Hold<'_>, added: &Added<'_>) -> Violation {
    let token =
        hold.token.map_or_else(|| "without a token".to_owned(), |token| format!("under token {token}"));
    Violation {
        rule: Rule::FencedUpdates,
        blocked_lock: None,
        detail: format!(
            "the resource accepted the update {} of client {} {token} for {}, and then lost it",
            added.element, hold.client, hold.name
        ),
        span: (added.at, added.at),
        holds: vec![(hold.client, hold.id)],
    }
}

//! No two clients hold the same name at a time, or acquire it within another's validity. Readers may overlap readers.
//!
//! A hold lasts from `Acquired` to:
//! * the last `Holds`, if it was released, is still open, or was lost without an expiry. A client learns of such a
//!   loss only after the nodes have granted the lock again;
//! * [`LEAD`] before the end of its validity, if it expired. The library releases nothing earlier;
//! * [`LEAD`] before the end of its last recorded validity, if its process was killed. Renewals only extend it.
//!
//! One false alarm remains: a process that is killed between a loss and the record of that loss looks like a killed
//! holder.

use super::indexed::{Hold, IndexedHistory, LEAD, holder};
use super::{Rule, Violation};
use crate::text::between;

pub(super) fn violations(indexed: &IndexedHistory<'_>) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut names = indexed.by_name();
    indexed.continued.iter().for_each(|hold| names.entry(hold.name).or_default().push(hold));
    for (name, mut holds) in names {
        holds.sort_by_key(|hold| hold.acquired_at);
        // The earlier hold that ends last.
        let mut latest: Option<Lasting<'_, '_>> = None;
        let mut latest_writer = latest;
        for hold in holds.into_iter().map(|hold| Lasting { hold, end: end(indexed, hold) }) {
            let conflicting = if hold.hold.shared { latest_writer } else { latest };
            if let Some(earlier) = conflicting.filter(|earlier| hold.hold.acquired_at < earlier.end) {
                violations.push(violation(indexed, name, earlier, hold));
            }
            latest = latest.filter(|latest| latest.end >= hold.end).or(Some(hold));
            if !hold.hold.shared {
                latest_writer = latest_writer.filter(|latest| latest.end >= hold.end).or(Some(hold));
            }
        }
    }
    violations.sort_by_key(|violation| violation.span);
    violations
}

/// A hold, and the earliest time at which another client may have its lock.
#[derive(Clone, Copy)]
struct Lasting<'a, 'h> {
    hold: &'a Hold<'h>,
    end: u64,
}

fn end(indexed: &IndexedHistory<'_>, hold: &Hold<'_>) -> u64 {
    let lead = u64::try_from(LEAD.as_nanos()).unwrap_or(u64::MAX);
    let promised = match (hold.lost, hold.released_at) {
        (Some(loss), _) if loss.is_expiry() => loss.valid_until,
        (None, None) if indexed.processes[hold.process].is_replaced => hold.valid_until,
        _ => 0,
    };
    hold.certain_until.max(promised.saturating_sub(lead))
}

fn violation(
    indexed: &IndexedHistory<'_>,
    name: &str,
    earlier: Lasting<'_, '_>,
    later: Lasting<'_, '_>,
) -> Violation {
    let (first, second) = (earlier.hold, later.hold);
    let from = second.acquired_at;
    let task = if first.client == second.client { "another task of " } else { "" };
    let (old, new) = (format!("{task}{}", holder(first)), holder(second));
    let detail = if from < first.certain_until {
        let both = match first.certain_until.min(second.certain_until) {
            until if until > from => format!(" (overlap: {})", between(from, until)),
            _ => String::new(),
        };
        let renewed = |hold: &Hold<'_>| indexed.foreign_renewals.get(&(hold.client, hold.id));
        let still_held = |hold: &Hold<'_>| match hold.is_expired {
            _ if renewed(hold).is_some_and(|&at| at <= hold.acquired_at) => {
                "renewed another client's key and worked on"
            }
            true => "still worked long after its validity",
            false => "still held it long after a pause",
        };
        let began = if second.is_continued { still_held(second) } else { "acquired it" };
        let held = if first.is_continued { still_held(first) } else { "held it" };
        format!("two holders of {name}: {new} {began} while {old} {held}{both}")
    } else {
        let early = between(from, earlier.end);
        format!("two holders of {name}: {new} acquired it {early} before the validity of {old} ended")
    };
    Violation {
        rule: Rule::MutualExclusion,
        blocked_lock: None,
        detail,
        span: (from, earlier.end.min(later.end)),
        holds: vec![(first.client, first.id), (second.client, second.id)],
    }
}

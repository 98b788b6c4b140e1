//! No two clients hold the same name at a time, or acquire it within another's validity. Readers
//! may overlap readers.
//!
//! A hold lasts from `Acquired` to:
//! * the last `Holds`, if it was released, is still open, or was lost without an expiry. A client
//!   learns of such a loss only after the nodes have granted the lock again;
//! * [`LEAD`] before the end of its validity, if it expired. The library releases nothing earlier;
//! * [`LEAD`] before the end of its last recorded validity, if its process was killed. Renewals
//!   only extend it.
//!
//! One false alarm remains: a process that is killed between a loss and the record of that loss
//! looks like a killed holder.

use super::indexed::{Hold, IndexedHistory, LEAD, holder};
use super::{Rule, Violation};
use crate::history::nanos;
use crate::text::between;

/// A hold, and the earliest time at which another client may have its lock.
#[derive(Clone, Copy)]
struct Claim<'a, 'h> {
    hold: &'a Hold<'h>,
    end: u64,
}

pub(super) fn violations(indexed: &IndexedHistory<'_>) -> Vec<Violation> {
    let mut holds_by_name = indexed.by_name();
    for hold in &indexed.continued {
        holds_by_name.entry(hold.name).or_default().push(hold);
    }

    let mut violations = Vec::new();
    for mut holds in holds_by_name.into_values() {
        holds.sort_by_key(|hold| hold.acquired_at);
        violations.extend(overlaps(indexed, &holds));
    }

    violations.sort_by_key(|violation| violation.span);
    violations
}

/// The violations among the holds of one lock, which are sorted by their starts.
fn overlaps(indexed: &IndexedHistory<'_>, holds: &[&Hold<'_>]) -> Vec<Violation> {
    let mut violations = Vec::new();

    // A hold that overlaps any earlier one also overlaps the one that ends last.
    let mut latest: Option<Claim<'_, '_>> = None;
    let mut latest_writer: Option<Claim<'_, '_>> = None;

    for &hold in holds {
        let claim = Claim { hold, end: end_of_claim(indexed, hold) };

        let conflicting = if hold.shared { latest_writer } else { latest };
        if let Some(earlier) = conflicting
            && hold.acquired_at < earlier.end
        {
            violations.push(violation(indexed, earlier, claim));
        }

        if latest.is_none_or(|latest| claim.end > latest.end) {
            latest = Some(claim);
        }
        if !hold.shared && latest_writer.is_none_or(|writer| claim.end > writer.end) {
            latest_writer = Some(claim);
        }
    }

    violations
}

fn end_of_claim(indexed: &IndexedHistory<'_>, hold: &Hold<'_>) -> u64 {
    let was_killed = hold.released_at.is_none() && indexed.processes[hold.process].is_replaced;
    let valid_until = match hold.lost {
        Some(loss) if loss.is_expiry() => loss.valid_until,
        None if was_killed => hold.valid_until,
        _ => return hold.certain_until,
    };

    hold.certain_until.max(valid_until.saturating_sub(nanos(LEAD)))
}

fn violation(indexed: &IndexedHistory<'_>, earlier: Claim<'_, '_>, later: Claim<'_, '_>) -> Violation {
    let mut detail =
        format!("two holders of {}: {}", later.hold.name, describe(indexed, earlier, later.hold));
    let mut open_detail = None;

    let overlap_end = earlier.hold.certain_until.min(later.hold.certain_until);
    if overlap_end > later.hold.acquired_at {
        let overlap = between(later.hold.acquired_at, overlap_end);
        open_detail = Some(format!("{detail} (overlap: at least {overlap})"));
        detail += &format!(" (overlap: {overlap})");
    }

    Violation {
        rule: Rule::MutualExclusion,
        blocked_lock: None,
        detail,
        open_detail,
        span: (later.hold.acquired_at, earlier.end.min(later.end)),
        holds: vec![earlier.hold.key(), later.hold.key()],
    }
}

fn describe(indexed: &IndexedHistory<'_>, earlier: Claim<'_, '_>, second: &Hold<'_>) -> String {
    let first = earlier.hold;
    let task = if first.client == second.client { "another task of " } else { "" };
    let old_holder = format!("{task}{}", holder(first));
    let new_holder = holder(second);

    if second.acquired_at >= first.certain_until {
        let early = between(second.acquired_at, earlier.end);
        return format!("{new_holder} acquired it {early} before the validity of {old_holder} ended");
    }

    let began = if second.is_continued { describe_continued(indexed, second) } else { "acquired it" };
    let held = if first.is_continued { describe_continued(indexed, first) } else { "held it" };
    format!("{new_holder} {began} while {old_holder} {held}")
}

fn describe_continued(indexed: &IndexedHistory<'_>, hold: &Hold<'_>) -> &'static str {
    if let Some(&renewed_at) = indexed.foreign_renewals.get(&hold.key())
        && renewed_at <= hold.acquired_at
    {
        return "renewed another client's key and worked on";
    }

    if hold.is_expired { "still worked long after its validity" } else { "still held it long after a pause" }
}

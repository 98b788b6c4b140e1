//! A holder is notified of its loss before the validity ends.
//!
//! The event has the time at which the notified thread ran. For a paused or starved process, the deadline counts from
//! its resume. [`ALLOWANCE`] covers shorter scheduling delays.

use super::indexed::{ALLOWANCE, Hold, IndexedHistory, LEAD, Loss, holder};
use super::{Rule, Violation};
use crate::text::{between, loss_reason};

pub(super) fn violations(indexed: &IndexedHistory<'_>) -> Vec<Violation> {
    let late = indexed.holds.iter().filter_map(|hold| {
        let loss = hold.lost?;
        let due = loss.valid_until.saturating_sub(u64::try_from(LEAD.as_nanos()).unwrap_or(u64::MAX));
        let could = indexed.could_run_at(hold.client, due, loss.at).max(loss.valid_until);
        let allowed = could.saturating_add(ALLOWANCE);
        (loss.at > allowed).then(|| violation(hold, &loss))
    });
    late.collect()
}

fn violation(hold: &Hold<'_>, loss: &Loss<'_>) -> Violation {
    let late = between(loss.valid_until, loss.at);
    Violation {
        rule: Rule::LostInTime,
        blocked_lock: None,
        detail: format!(
            "{} was notified of the loss of {} ({}) {late} after its validity had ended",
            holder(hold),
            hold.name,
            loss_reason(loss.why)
        ),
        span: (loss.valid_until, loss.at),
        holds: vec![(hold.client, hold.id)],
    }
}

//! A holder is notified of its loss before the validity ends.
//!
//! The event has the time at which the notified thread ran. For a paused or starved process, the
//! deadline counts from its resume. [`ALLOWANCE`] covers shorter scheduling delays.

use super::indexed::{ALLOWANCE, Hold, IndexedHistory, LEAD, Loss, holder};
use super::{Rule, Violation};
use crate::history::nanos;
use crate::text::{between, loss_reason};

pub(super) fn violations(indexed: &IndexedHistory<'_>) -> Vec<Violation> {
    let mut violations = Vec::new();

    for hold in &indexed.holds {
        let Some(loss) = hold.lost else { continue };

        let due = loss.valid_until.saturating_sub(nanos(LEAD));
        let could_run_at = indexed.could_run_at(hold.client, due, loss.at);
        let deadline = could_run_at.max(loss.valid_until).saturating_add(ALLOWANCE);
        if loss.at > deadline {
            violations.push(violation(hold, &loss));
        }
    }

    violations
}

fn violation(hold: &Hold<'_>, loss: &Loss<'_>) -> Violation {
    let late = between(loss.valid_until, loss.at);

    Violation {
        rule: Rule::LostInTime,
        blocked_lock: None,
        open_detail: None,
        detail: format!(
            "{} was notified of the loss of {} ({}) {late} after its validity had ended",
            holder(hold),
            hold.name,
            loss_reason(loss.why)
        ),
        span: (loss.valid_until, loss.at),
        holds: vec![hold.key()],
    }
}

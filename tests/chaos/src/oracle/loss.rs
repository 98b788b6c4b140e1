//! A holder is notified of its loss before the validity ends.
//!
//! The time of the event is when the thread that waited for it ran. It can run late for two reasons that are no fault of the
//! library: the whole process did not get the CPU (it noted that as `Starved`, or the run noted that it stopped it), or that one
//! thread was not its turn yet. For the first, the time counts from when the process ran again; for the second,
//! [`ALLOWANCE`] is granted, which also covers starvation too short to be noted.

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

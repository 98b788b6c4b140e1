//! The cause of a job that started twice in its period.

use super::{Finding, elapsed, overlap};
use crate::diagnosis::CauseKind;
use crate::diagnosis::attempt::{Acquisition, first_sent};
use crate::diagnosis::operation::Effect;
use crate::diagnosis::ownership::{End, losses};
use crate::diagnosis::timeline::Hold;
use crate::diagnosis::trace::Trace;

pub(super) fn find<'t>(trace: &'t Trace<'t>, first: Hold<'t>, second: Hold<'t>) -> Option<Finding> {
    let client = first.client;
    let key = trace.lock_key(&first)?;
    let acquisition = Acquisition::find(trace, first, key);
    let asked_at = first_sent(&acquisition.attempt)?;

    // The record of the period may be in another key.
    let mut accesses = trace.sent_by(client, asked_at, second.entered);
    if accesses.any(|access| access.key() != key && access.operation.effect != Effect::Read) {
        return None;
    }

    // Unless the key ended in the ordinary way, the lock itself has failed.
    let Some(losses) = losses(trace, &acquisition, second.entered) else {
        return overlap::find(trace, [first, second], second.entered);
    };
    let fatal = losses[0];
    let event = match fatal.end {
        End::Expired(_) => format!("client {client}'s key {key} expired"),
        End::Deleted(delete) if delete.client == client => format!("client {client} deleted its key {key}"),
        _ => return overlap::find(trace, [first, second], second.entered),
    };

    let lifetime = elapsed(asked_at, fatal.at)?;
    let text = format!("{event} {lifetime} after the acquire, and no other key recorded the period");
    let evidence = acquisition.grants.iter().copied().chain(fatal.end.access());
    Some(Finding::new(CauseKind::PeriodNotKept, text, evidence))
}

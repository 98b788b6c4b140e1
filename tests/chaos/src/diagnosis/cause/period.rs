//! The cause of a job that started twice in its period.

use super::{Finding, elapsed, overlap};
use crate::diagnosis::CauseKind;
use crate::diagnosis::attempt::Acquisition;
use crate::diagnosis::operation::Effect;
use crate::diagnosis::ownership::{End, losses};
use crate::diagnosis::timeline::Hold;
use crate::diagnosis::trace::Trace;

pub(super) fn find<'t>(trace: &'t Trace<'t>, first: Hold<'t>, second: Hold<'t>) -> Option<Finding> {
    let (client, key) = (first.client, trace.lock_key(&first)?);
    let acquisition = Acquisition::find(trace, first, key);
    let since = acquisition.attempt.iter().map(|access| access.sent).min()?;
    let mut own = trace.between(since, second.entered).iter().filter(|access| access.client == client);
    // The record of the period may be in another key.
    if own.any(|access| access.key() != key && access.operation.effect != Effect::Read) {
        return None;
    }
    let loss = losses(trace, &acquisition, second.entered).map(|losses| losses[0]);
    let (event, access, at) = match loss.map(|loss| (loss.end, loss.at)) {
        Some((End::Expired(access), at)) => (format!("client {client}'s key {key} expired"), access, at),
        Some((End::Deleted(access), at)) if access.client == client => {
            (format!("client {client} deleted its key {key}"), access, at)
        }
        _ => return overlap::find(trace, [first, second], second.entered),
    };
    let text =
        format!("{event} {} after the acquire, and no other key recorded the period", elapsed(since, at)?);
    Some(Finding::new(CauseKind::PeriodNotKept, text, acquisition.grants.iter().copied().chain([access])))
}

//! Decides which work outside a lock is the fault of the tool or of the machine, and not of the
//! program.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::fault::FaultKind;
use crate::history::{ClientEvent, Event, RunEvent, Target, nanos};

/// The time that a client gets after a pause or an expiry to notice the loss of its lock and to
/// stop its work.
///
/// The minimum covers the scheduling delays of a busy machine, which do not shrink with the TTL.
pub(crate) fn time_to_stop(ttl: Duration) -> Duration {
    (3 * ttl).max(Duration::from_secs(2))
}

/// A start and an end, on the clock of the history.
type Span = (u64, u64);

/// The part of a hold that may need an excuse.
pub(crate) struct Work {
    pub(crate) from: u64,
    pub(crate) to: u64,
    /// The interval in which the tool withheld an `ok`.
    pub(crate) delay: Option<Span>,
    /// The lock is known to have survived the delay up to this time.
    pub(crate) survived_until: u64,
}

/// The sorted intervals in which a correct client with these pauses may work without its lock.
pub(crate) fn excuses(work: &Work, pauses: impl Iterator<Item = Span>, ttl: Duration) -> Vec<Span> {
    // A pause in the TTL before the work may have prevented a renewal, or have followed the
    // acquire.
    let mut excuses = Vec::new();
    for (from, to) in pauses {
        if to.saturating_add(nanos(ttl)) >= work.from {
            excuses.push((from, to.saturating_add(nanos(time_to_stop(ttl)))));
        }
    }

    // Without the delay, the work would have reached its end, or its next pause, that much earlier.
    if let Some((delayed_from, delayed_to)) = work.delay {
        let later_pauses = excuses.iter().map(|&(from, _)| from).filter(|&from| from >= delayed_from);
        let end = later_pauses.fold(work.to, u64::min);
        let start = end.saturating_sub(delayed_to.saturating_sub(delayed_from)).max(work.survived_until);

        // Longer work needs a renewal in any case.
        if start < end && end <= delayed_to.saturating_add(nanos(ttl)) {
            excuses.push((start, end));
        }
    }

    excuses.sort_unstable();
    excuses
}

/// A time in which a client could not run.
#[derive(Clone, Copy)]
pub(crate) struct Pause {
    pub(crate) client: usize,
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(super) is_injected: bool,
}

/// The injected pauses, and the waits for a CPU of at least half a TTL.
pub(super) fn pauses(events: &[Event], ttl: Duration) -> Vec<Pause> {
    let mut pauses = injected_pauses(events);

    for event in events {
        if let Event::Client { at, client, what: ClientEvent::Starved { from } } = *event
            && at.saturating_sub(from) >= nanos(ttl) / 2
        {
            pauses.push(Pause { client, from, to: at, is_injected: false });
        }
    }

    pauses
}

/// The pauses that have stopped their client. None counts for a client that has evaded a signal.
pub(crate) fn injected_pauses(events: &[Event]) -> Vec<Pause> {
    let mut injected = BTreeMap::new();
    let mut effective = BTreeSet::new();
    let mut evading = Vec::new();

    for event in events {
        match event {
            Event::Run { at, what: RunEvent::Fault { id, kind, target: Target::Client(client), .. } }
                if kind.parse().is_ok_and(FaultKind::pauses_client) =>
            {
                injected.insert(id, Pause { client: *client, from: *at, to: u64::MAX, is_injected: true });
            }
            Event::Run { at, what: RunEvent::Healed { id } } => {
                injected.entry(id).and_modify(|pause| pause.to = *at);
            }
            Event::Run { what: RunEvent::Evaded { client, .. }, .. } => evading.push(*client),
            Event::Run { what: RunEvent::TookEffect { id }, .. } => {
                effective.insert(id);
            }
            // After an effect, the failure is that of the repair, and the client stays paused.
            Event::Run { what: RunEvent::Failed { id, .. }, .. } if !effective.contains(id) => {
                injected.remove(id);
            }
            _ => {}
        }
    }

    injected.into_values().filter(|pause| !evading.contains(&pause.client)).collect()
}

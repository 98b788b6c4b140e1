//! Finds the times in which a client could not run: injected pauses, and stalls of this machine.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::fault::FaultKind;
use crate::history::{ClientEvent, Event, RunEvent, Target, nanos};

/// The time that a client gets after a pause or an expiry to notice the loss of its lock and to stop its
/// work.
///
/// The minimum covers the scheduling delays of a busy machine, which do not shrink with the TTL.
pub(crate) fn time_to_stop(ttl: Duration) -> Duration {
    (3 * ttl).max(Duration::from_secs(2))
}

#[derive(Clone, Copy)]
pub(super) struct Pause {
    pub(super) client: usize,
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) is_injected: bool,
}

/// Starvation counts from half a TTL on. The injected pauses of a client that has evaded one do not count.
pub(super) fn pauses(events: &[Event], ttl: Duration) -> Vec<Pause> {
    let mut injected = BTreeMap::new();
    let mut starved = Vec::new();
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
            Event::Client { at, client, what: ClientEvent::Starved { from } }
                if at.saturating_sub(*from) >= nanos(ttl) / 2 =>
            {
                starved.push(Pause { client: *client, from: *from, to: *at, is_injected: false });
            }
            _ => {}
        }
    }

    injected.into_values().filter(|pause| !evading.contains(&pause.client)).chain(starved).collect()
}

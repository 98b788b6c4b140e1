//! The invariants, and the reachability properties that keep the model from being vacuous.

use redlock::testing::lease::Event;
use stateright::Property;

use super::Protocol;
use super::bound::instant;
use super::state::{Broken, Caller, Lease, Memory, QUORUM, State, What};

type Properties = Vec<Property<Protocol>>;

/// The properties that apply within the bound.
pub(super) fn properties(model: &Protocol) -> Properties {
    let bound = &model.bound;
    let (always, sometimes) = (Property::<Protocol>::always, Property::<Protocol>::sometimes);
    let mut all: Properties = vec![
        always("one holder at most is valid", |_, state| is_exclusive(state.holders())),
        always("nobody enters while a holder may be at work", |_, state| is_exclusive(state.workers())),
        always("an ended lease is released everywhere", |_, state| state.broken != Some(Broken::Leak)),
        always("a later hold begins with half of its TTL", |_, state| {
            state.broken != Some(Broken::ShortHold)
        }),
        always("a settled node stays empty", |_, state| state.broken != Some(Broken::Ghost)),
        sometimes("a lock is held", |_, state| state.holders().count() > 0),
    ];
    if bound.clients > 1 {
        all.push(sometimes("votes are split", |_, state| is_split(state)));
    }
    if bound.lifecycle {
        all.push(always("no guard follows a shutdown", |_, state| {
            state.broken != Some(Broken::LateDelivery)
        }));
        all.push(sometimes("a shutdown releases an offered lease", |_, state| {
            state.leases().any(|(_, lease)| lease.caller == Caller::Waits && lease.machine.is_closing())
        }));
        all.push(sometimes("a new lease is set aside", |_, state| {
            state.leases().any(|(_, lease)| is_set_aside(lease, state))
        }));
        all.push(sometimes("a holder outlasts a shutdown", |_, state| {
            state.leases().any(|(client, lease)| client.is_shut_down && lease.caller == Caller::Works)
        }));
    }
    if bound.revocations > 0 {
        all.push(sometimes("a holder learns of its revocation", |_, state| {
            state
                .workers()
                .any(|(lease, _)| !lease.machine.is_valid(lease.machine.hold(), instant(state.now)))
        }));
    }
    if bound.readers > 0 {
        all.push(always("no writer gets a reader's lease", |_, state| {
            state.broken != Some(Broken::WriterOnSharedLease)
        }));
    }
    if bound.readers > 1 {
        all.push(sometimes("two readers hold the lock", |_, state| state.holders().count() == 2));
    }
    if bound.extensions > 0 {
        all.push(always("what is lost stays lost", |_, state| state.broken != Some(Broken::Revived)));
        all.push(sometimes("a lock is extended", |_, state| {
            state.holders().any(|(lease, _)| lease.machine.rounds() > 1 && !lease.is_extending)
        }));
        all.push(sometimes("a node that never voted is asked to take the lock", |_, state| is_healed(state)));
    }
    if bound.span > 0 {
        all.push(always("tokens rise", |_, state| state.broken != Some(Broken::TokenOrder)));
    }
    if bound.span > 0 && bound.clients > 1 {
        all.push(sometimes("a raise round occurs", |_, state| {
            state.flying.iter().any(|request| matches!(request.what, What::Raise { .. }))
        }));
    }
    if bound.span > 1 && bound.readers < bound.clients {
        all.push(sometimes("a lock is handed off", |_, state| {
            state.holders().any(|(lease, _)| lease.delivered > 1)
        }));
    }
    if bound.flushes > 0 {
        if bound.extensions > 0 {
            all.push(sometimes("a node that has forgotten is given the lock back", |_, state| {
                is_restored(state)
            }));
        }
        all.push(sometimes("a quarantine refuses", |_, state| is_refused(state)));
        all.push(sometimes("a lock is held when nodes that have forgotten are admitted", |_, state| {
            let are_in_order = state.nodes.iter().all(|node| node.memory == Memory::Admitted);
            state.flushes == 0 && are_in_order && state.holders().count() > 0
        }));
    }
    all
}

/// Whether there is one writer at most, and no reader beside it.
fn is_exclusive<'a>(holders: impl Iterator<Item = (&'a Lease, bool)>) -> bool {
    let (readers, writers) =
        holders.fold(
            (0, 0),
            |(readers, writers), (_, is_reader)| {
                if is_reader { (readers + 1, writers) } else { (readers, writers + 1) }
            },
        );
    writers == 0 || writers + readers == 1
}

/// Whether a valid lease awaits its first holder. A stale grant does so too, but not in the tick of
/// its request.
fn is_set_aside(lease: &Lease, state: &State) -> bool {
    let is_new = lease.delivered == 0 && lease.started == state.now;
    if !is_new || lease.caller != Caller::Waits {
        return false;
    }

    let now = instant(state.now);
    let (is_deliverable, _) = lease.machine.clone().handle(Event::Deliver, now);
    lease.machine.is_valid(0, now) && !is_deliverable
}

fn is_split(state: &State) -> bool {
    let has_some = |client: &&super::state::Client| {
        let asked = client.lease.as_ref().filter(|lease| lease.caller == Caller::AwaitsVotes);
        asked.is_some_and(|lease| (1..QUORUM).contains(&lease.machine.grants()))
    };
    state.clients.iter().filter(has_some).count() > 1
}

fn is_healed(state: &State) -> bool {
    let of_a_restore = |request: &super::state::Request| {
        matches!(request.what, What::Extend { restore: true, .. })
            && state.nodes[request.node].memory == Memory::Admitted
    };
    state.flying.iter().any(of_a_restore)
}

fn is_restored(state: &State) -> bool {
    state.nodes.iter().any(|node| {
        let is_new = matches!(node.memory, Memory::Quarantined { .. });
        is_new && node.key.is_some_and(|key| state.holders().any(|(lease, _)| lease.owner == key.owner))
    })
}

fn is_refused(state: &State) -> bool {
    state.flying.iter().any(|request| {
        let node = &state.nodes[request.node];
        let is_new = matches!(node.memory, Memory::Quarantined { .. });
        is_new
            && node.key.is_none()
            && matches!(request.what, What::Acquire { deadline, .. } if state.now <= deadline)
    })
}

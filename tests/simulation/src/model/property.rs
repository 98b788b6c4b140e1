//! What must always hold, and what must be possible, so that the model is not vacuous.

use stateright::Property;

use super::Protocol;
use super::state::{Broken, Memory, QUORUM, State, What};

type Properties = Vec<Property<Protocol>>;

/// The properties that have a sense within the bound.
pub(super) fn properties(model: &Protocol) -> Properties {
    let bound = &model.bound;
    let (always, sometimes) = (Property::<Protocol>::always, Property::<Protocol>::sometimes);
    let mut all: Properties = vec![
        always("one holder at most is valid", |_, state| state.holders().count() <= 1),
        always("a settled node stays empty", |_, state| state.broken != Some(Broken::Ghost)),
        sometimes("a lock is held", |_, state| state.holders().count() > 0),
        sometimes("votes are split", |_, state| is_split(state)),
    ];
    if bound.extensions > 0 {
        all.push(always("what is lost stays lost", |_, state| state.broken != Some(Broken::Revived)));
        all.push(sometimes("a lock is extended", |_, state| {
            state.holders().any(|(_, lease)| lease.session.rounds() > 1 && !lease.is_extending)
        }));
        all.push(sometimes("a node that never voted is asked to take the lock", |_, state| is_healed(state)));
    }
    if bound.span > 0 {
        all.push(always("tokens rise", |_, state| state.broken != Some(Broken::TokenOrder)));
        all.push(sometimes("a raise round occurs", |_, state| {
            state.flying.iter().any(|request| matches!(request.what, What::Raise { .. }))
        }));
    }
    if bound.span > 1 {
        all.push(sometimes("a lock is handed off", |model, state| {
            let is_further = |(token, top): (u8, u8)| token + model.bound.span > top + 1;
            state.holders().any(|(_, lease)| lease.tokens.is_some_and(is_further))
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

fn is_split(state: &State) -> bool {
    let has_some = |client: &&super::state::Client| {
        let asked = client.lease.as_ref().filter(|lease| lease.tokens.is_none());
        asked.is_some_and(|lease| (1..QUORUM).contains(&lease.session.grants()))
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
        is_new && node.key.is_some_and(|key| state.holders().any(|(_, lease)| lease.owner == key.owner))
    })
}

fn is_refused(state: &State) -> bool {
    state.flying.iter().any(|request| {
        let node = &state.nodes[request.node];
        let is_new = matches!(node.memory, Memory::Quarantined { .. });
        is_new
            && node.key.is_none()
            && matches!(request.what, What::Acquire { deadline } if state.now <= deadline)
    })
}

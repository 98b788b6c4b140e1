//! Nothing stays on a node when all clients have ended.

use super::{Rule, Violation};
use crate::history::{Event, History, Run, RunEvent};

pub(super) fn violations(history: &History) -> Vec<Violation> {
    history.events.iter().filter_map(|event| leftover_key(&history.run, event)).collect()
}

fn leftover_key(run: &Run, event: &Event) -> Option<Violation> {
    let Event::Run { at, what: RunEvent::LeftKey { node, key } } = event else { return None };
    let node_name = match run.nodes.get(*node) {
        Some(name) => name.clone(),
        None => format!("node {node}"),
    };

    Some(Violation {
        rule: Rule::NothingLeft,
        blocked_lock: None,
        open_detail: None,
        detail: format!("{key} is still on {node_name} after all clients have ended"),
        span: (*at, *at),
        holds: Vec::new(),
    })
}

//! The user's own test of the data succeeds.

use super::{Rule, Violation};
use crate::history::{Event, History, RunEvent};

pub(super) fn violations(history: &History) -> Vec<Violation> {
    let failed = history.events.iter().filter_map(|event| match event {
        Event::Run { at, what: RunEvent::Checked { code, output } } if *code != 0 => Some(Violation {
            rule: Rule::DataCheck,
            blocked_lock: None,
            detail: format!("--check exited with code {code}\n{output}").trim_end().to_owned(),
            span: (*at, *at),
            holds: Vec::new(),
        }),
        _ => None,
    });
    failed.collect()
}

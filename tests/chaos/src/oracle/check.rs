//! The user's own test of the data succeeds.

use super::{Rule, Violation};
use crate::history::{Event, History, RunEvent};

pub(super) fn violations(history: &History) -> Vec<Violation> {
    history.events.iter().filter_map(failed_check).collect()
}

fn failed_check(event: &Event) -> Option<Violation> {
    let Event::Run { at, what: RunEvent::Checked { code, output } } = event else { return None };
    if *code == 0 {
        return None;
    }

    Some(Violation {
        rule: Rule::DataCheck,
        blocked_lock: None,
        open_detail: None,
        detail: format!("--check exited with code {code}\n{output}").trim_end().to_owned(),
        span: (*at, *at),
        holds: Vec::new(),
    })
}

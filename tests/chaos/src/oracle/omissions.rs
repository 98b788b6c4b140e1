//! Lists the faults that a run has left out, and advises the one length that includes them.

use std::time::Duration;

use crate::history::{Omission, OmissionReason, Run, Workload};
use crate::text::option_value;

pub(super) fn left_out(run: &Run) -> Vec<Omission> {
    run.omissions.iter().filter(|omission| omission.reason.applies()).cloned().collect()
}

pub(super) fn advice(run: &Run) -> Option<String> {
    if !run.omissions.iter().any(|omission| omission.reason == OmissionReason::NoTime) {
        return None;
    }

    let length = option_value(Duration::from_millis(run.complete_length_millis));
    Some(match run.workload {
        Workload::BuiltIn => format!("use --for {length}"),
        Workload::Program(_) => format!("run without --for, which takes about {length}"),
    })
}

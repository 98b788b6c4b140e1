//! Whether locks can be acquired now, in the words that `status` and `doctor` share.

use std::time::Duration;

use redlock::node::NodeErrorKind;
use redlock::{Obstacle, ObstacleKind, Readiness};
use serde_json::{Value, json};

use crate::duration::millis;

/// A sentence, with advice if somebody can do something.
pub(crate) fn sentence(readiness: &Readiness) -> String {
    if readiness.is_ready() {
        let is_quarantine = |one: &Obstacle| {
            matches!(one.kind, ObstacleKind::Quarantined { .. } | ObstacleKind::Unmarked { .. })
        };
        let advice = match readiness.obstacles.iter().any(is_quarantine) {
            true => " Run `redlock wait` before the next restart.",
            false => "",
        };
        return format!("Locks can be acquired: {readiness}.{advice}");
    }
    let is_foreign = |obstacle: &Obstacle| matches!(&obstacle.kind, ObstacleKind::Failed(error) if error.kind == NodeErrorKind::Foreign);
    let advice = match readiness.ready_in() {
        _ if readiness.is_new() => "",
        Some(Duration::ZERO) => " Start a client, or run `redlock wait`.",
        Some(_) if readiness.obstacles.iter().any(is_foreign) => {
            " Only the quarantine ends by itself, while a client or `redlock wait` runs."
        }
        Some(_) => " This ends by itself while a client or `redlock wait` runs.",
        None if readiness.needs_people() => {
            " Waiting does not help: correct the settings of the nodes or of the client."
        }
        None if readiness.obstacles.iter().any(is_foreign) => " Check the nodes and settings of this client.",
        None if readiness.obstacles.iter().all(|one| !matches!(one.kind, ObstacleKind::Failed(_))) => {
            match readiness.obstacles.iter().any(|one| matches!(one.kind, ObstacleKind::Unmarked { .. })) {
                true => " `redlock wait` starts the quarantine, and ends it.",
                false => "",
            }
        }
        None => " Waiting clients continue when this is fixed.",
    };
    format!("No lock can be acquired now: {readiness}.{advice}")
}

/// The nodes that have an error, unless [`sentence`] names it already.
pub(crate) fn other_failures(readiness: &Readiness) -> impl Iterator<Item = &Obstacle> {
    let are_named = !readiness.is_ready() && readiness.start_error.is_none();
    readiness.obstacles.iter().filter(move |one| match &one.kind {
        ObstacleKind::Failed(error) => {
            !are_named && !readiness.start_error.as_ref().is_some_and(|text| text.contains(&error.detail))
        }
        _ => false,
    })
}

pub(crate) fn json(readiness: &Readiness) -> Value {
    let why = other_failures(readiness).fold(readiness.to_string(), |why, one| format!("{why}; {one}"));
    json!({
        "ready": readiness.is_ready(),
        "ready_in_ms": readiness.ready_in().map(millis),
        "granting": readiness.granting(),
        "needs_people": readiness.needs_people(),
        "why": why,
    })
}

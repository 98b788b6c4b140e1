//! Whether locks can be acquired now, in the words that `status` and `doctor` share.

use redlock::node::NodeErrorKind;
use redlock::{Obstacle, ObstacleKind, Readiness};
use serde_json::{Value, json};

use crate::duration::millis;

/// A sentence, with advice if somebody can do something.
pub(crate) fn sentence(readiness: &Readiness) -> String {
    if !readiness.is_ready() {
        let cause = readiness.to_string();
        let full_stop = if cause.ends_with('?') { "" } else { "." };
        return format!("No lock can be acquired now: {cause}{full_stop}{}", outage_advice(readiness));
    }

    let has_quarantine = readiness
        .obstacles
        .iter()
        .any(|one| matches!(one.kind, ObstacleKind::Quarantined { .. } | ObstacleKind::Unmarked { .. }));
    let advice = if has_quarantine { " Run `redlock wait` before the next restart." } else { "" };
    format!("Locks can be acquired: {readiness}.{advice}")
}

/// The advice while no lock can be acquired. It is empty, or begins with a space.
fn outage_advice(readiness: &Readiness) -> &'static str {
    if readiness.is_new() {
        return "";
    }

    let obstacles = &readiness.obstacles;
    let has_foreign_node = obstacles.iter().any(is_foreign);
    if let Some(wait) = readiness.ready_in() {
        if wait.is_zero() {
            return " Start a client, or run `redlock wait`.";
        }
        if has_foreign_node {
            return " The quarantine ends by itself while a client or `redlock wait` runs, but the other \
                problems need fixing.";
        }
        return " This ends by itself while a client or `redlock wait` runs.";
    }

    // The outage has no known end.
    if readiness.needs_people() {
        return " Waiting does not help: correct the settings of the nodes or of the client.";
    }
    if has_foreign_node {
        return " Check the nodes and settings of this client.";
    }
    if obstacles.iter().any(|one| matches!(one.kind, ObstacleKind::Failed(_))) {
        return " Waiting clients continue when this is fixed.";
    }
    if obstacles.iter().any(|one| matches!(one.kind, ObstacleKind::Unmarked { .. })) {
        return " Run `redlock wait` to check the nodes and wait out any quarantine.";
    }
    ""
}

/// Whether the node does not fit this client's configuration, for example because it is in another
/// fleet.
pub(crate) fn is_foreign(obstacle: &Obstacle) -> bool {
    matches!(&obstacle.kind, ObstacleKind::Failed(error) if error.kind == NodeErrorKind::Foreign)
}

/// The nodes that have an error, unless [`sentence`] names it already.
pub(crate) fn other_failures(readiness: &Readiness) -> impl Iterator<Item = &Obstacle> {
    readiness.obstacles.iter().filter(|obstacle| is_unnamed_failure(obstacle, readiness))
}

fn is_unnamed_failure(obstacle: &Obstacle, readiness: &Readiness) -> bool {
    let ObstacleKind::Failed(error) = &obstacle.kind else { return false };

    match &readiness.start_error {
        Some(text) => !text.contains(&error.detail),
        // The sentence about an outage names its failures.
        None => readiness.is_ready(),
    }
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

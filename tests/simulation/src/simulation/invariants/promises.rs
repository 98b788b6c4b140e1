//! A promised time is true.

use std::time::Duration;

use redlock::Instant;

use super::{Rule, forbid};
use crate::simulation::event::Event;
use crate::simulation::health::{Link, MAX_ROUND_TRIP};
use crate::simulation::scene::{Phase, Scene};

/// The time that a monitor needs to admit a node whose quarantine is over, if all nodes reply or
/// refuse.
const ADMISSION_TIME: Duration = Duration::from_millis(400);

/// A quorum grants within `ready_in` or `retry_after`, if the process keeps running and nothing
/// else changes.
pub(super) fn promised_time() -> Rule {
    let mut promises = Vec::<(usize, Instant)>::new();
    Box::new(move |scene, event| {
        match event {
            Event::Promised { call, time } => promises.push((*call, scene.now + *time + *time / 50)),
            Event::Tick => {
                promises.retain(|&(call, _)| is_binding(scene, call));
                for &(call, due) in &promises {
                    let late = scene.now.saturating_since(due);
                    forbid(late > ADMISSION_TIME, || {
                        format!("call {call} promised a quorum {late:.0?} ago")
                    })?;
                }
            }
            _ => {}
        }
        Ok(())
    })
}

/// Whether the promise of a call is neither kept yet, nor void.
fn is_binding(scene: &Scene, call: usize) -> bool {
    let call = &scene.calls[call];
    let process = &scene.processes[call.process];
    let list = scene.list_of(call.process);
    let since = call.began.saturating_sub(MAX_ROUND_TRIP).max(process.started);

    let has_run = process.phase == Phase::Running && !process.is_dropped && scene.had_cpu(call.client, since);
    if !scene.setting.tracks_health || !has_run || !scene.has_steady_list(call.process, since) {
        return false;
    }

    let members = scene.members_of(call.process);
    if !members.iter().all(|&node| is_steady(scene, call.client, node, since)) {
        return false;
    }

    // The promise is kept once a quorum serves.
    let serving = members.iter().filter(|&&node| {
        scene.health.link_was(call.client, node, Link::Good, since) && scene.serves(node, list)
    });
    serving.count() < list.quorum()
}

/// Whether no new fault has hit the node or its link since then.
fn is_steady(scene: &Scene, client: usize, node: usize, since: Instant) -> bool {
    let is_reachable = scene.health.link_was(client, node, Link::Good, since);
    let is_dead =
        scene.setting.dead_node == Some(node) && scene.health.link_was(client, node, Link::Cut, since);

    // In the recovery phase, a dead node may be silent instead of refusing.
    let refuses = is_dead && !scene.faulty[client].contains(&node);

    (is_reachable || refuses)
        && scene.health.lost[node] <= since
        && !scene.health.was_outvoted(node, since)
        && scene.has_right_clock(node)
        && !scene.has_evicted(node, since)
}

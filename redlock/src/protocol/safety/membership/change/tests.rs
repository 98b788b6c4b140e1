mod stages;

use std::time::Duration;

use super::*;
use crate::id::{Instant, Marker, Ttl};
use crate::protections::Protections;
use crate::protocol::DriftFactor;

const MAX_TTL: Duration = Duration::from_secs(30);
const NOW: Instant = Instant::from_nanos(0);
const AWAY: MemoryStatus = MemoryStatus::Unknown;
const OPEN: Stage = Stage::Open { nodes: 3, quorum: 2 };

/// A change to set 1. `nodes` counts those of both sets.
pub(crate) fn plan(nodes: usize, changed: (usize, Role)) -> Plan {
    let sizes = if changed.1 == Role::Joins { [nodes - 1, nodes] } else { [nodes, nodes - 1] };
    let [before, after] = sizes.map(|nodes| Quorum::majority(nodes).unwrap());
    let new = RestartGuard::new(
        0,
        1,
        after,
        Ttl::from_const(MAX_TTL),
        DriftFactor::DEFAULT,
        Protections::default(),
    );
    Plan { changed, before, new }
}

/// Node n has the counter bound 100 + n, if it replies.
pub(crate) fn view<'a>(plan: &'a Plan, states: &[MemoryStatus]) -> View<'a> {
    let node = |(index, &status): (usize, &MemoryStatus)| SeenNode {
        index,
        address: "",
        role: plan.role(index),
        is_given_up: false,
        status,
        counter_bound: (status != AWAY).then_some(100 + index as u64),
        copy: RosterCopy::Unread,
        instance: None,
    };
    View::new(plan, states.iter().enumerate().map(node).collect()).unwrap()
}

fn at(incarnation: u64, number: u64, stage: Stage) -> MemoryStatus {
    let config = NodeSetConfig::new(7, number, 3, 2, MAX_TTL).at(stage);
    MemoryStatus::Marked(Marker::new(Incarnation::new(incarnation), config, 0, Some(1)))
}

#[test]
fn change_begins_only_after_the_previous_one() {
    let plan = plan(3, (2, Role::Leaves));
    let progress =
        |number, stage| view(&plan, &[1, 2, 3].map(|incarnation| at(incarnation, number, stage))).progress();
    assert_eq!(progress(0, Stage::Settled), Ok(Progress::NotBegun));
    assert_eq!(progress(0, Stage::Closed), Err(Refusal::TooFew { needed: 2, found: 0 }));
    assert_eq!(progress(2, OPEN), Err(Refusal::OtherSet(2)));
    let stages = [OPEN, Stage::Closed, Stage::Settled].map(|stage| progress(1, stage).unwrap());
    assert_eq!(stages, [Progress::Open, Progress::Closing, Progress::Done]);
    let (plan, states) = (self::plan(2, (1, Role::Joins)), [at(1, 1, Stage::Settled), at(2, 2, OPEN)]);
    assert_eq!(view(&plan, &states).progress(), Err(Refusal::OtherSet(2)), "only the added node knows");
}

#[test]
fn closure_needs_every_staying_node() {
    let plan = plan(3, (2, Role::Leaves));
    let closed = |incarnation| at(incarnation, 1, Stage::Closed);
    assert!(
        view(&plan, &[closed(1), closed(2), AWAY]).closure(NOW).unwrap().ends > NOW.saturating_add(MAX_TTL)
    );
    let mut one_away = view(&plan, &[closed(1), AWAY, closed(3)]);
    assert_eq!(one_away.closure(NOW).unwrap_err(), Refusal::StillServing(vec![1]));
    one_away.nodes[1].is_given_up = true;
    assert!(one_away.closure(NOW).is_ok());
}

#[test]
fn data_loss_repeats_the_wait() {
    let plan = plan(3, (2, Role::Leaves));
    let closed = |incarnations: [u64; 3]| {
        view(&plan, &incarnations.map(|incarnation| at(incarnation, 1, Stage::Closed)))
    };
    let closure = closed([1, 2, 3]).closure(NOW).unwrap();
    assert_eq!(closed([1, 2, 9]).floor_after(&closure), Ok(Some(102)));
    assert_eq!(closed([1, 8, 9]).floor_after(&closure), Ok(None));
    let mut reopened = closed([1, 2, 3]);
    reopened.nodes[2].status = at(3, 0, Stage::Settled);
    assert_eq!(reopened.floor_after(&closure), Ok(None));
}

#[test]
fn added_node_begins_with_a_quarantine() {
    let plan = plan(4, (3, Role::Joins));
    let view = view(&plan, &[1, 2, 3, 4].map(|incarnation| at(incarnation, 0, Stage::Settled)));
    let mark = |node: usize| view.next_mark(&view.nodes[node], OPEN, 0, || Incarnation::new(9)).unwrap().mark;
    assert_eq!(mark(0), Mark::Raise { floor: 0 });
    assert_eq!(mark(3), Mark::Quarantine { incarnation: Incarnation::new(9), lasts: plan.new.quarantine });
}

#[test]
fn added_node_needs_the_counter_bounds_of_an_old_quorum() {
    let plan = plan(4, (3, Role::Joins));
    let floor =
        |second| view(&plan, &[at(1, 0, Stage::Settled), second, AWAY, at(4, 1, OPEN)]).floor_of_joining();
    assert_eq!([floor(at(2, 0, Stage::Settled)), floor(AWAY)], [Some(103), None]);
}

//! Draws the times and targets of faults from a seed, within the limits that the library promises
//! to survive.

use std::time::Duration;

use redlock_testkit::network::Protocol;

use super::FaultKind;
use super::draw::Draw;
use super::injection::Injection;
use super::limits::{Limits, Place};
use crate::fleet::Servers;

/// The most faults of a run.
const MAX_FAULTS: usize = 2_000;

/// The attempts to place a fault that is not the first of its kind.
const TRIES: usize = 8;

/// The attempts to place the first fault of a kind.
const PLACES: u32 = 400;

/// Each fault at a step is repeated after this many TTLs, unless there are no other faults.
const STEP_PERIOD: u32 = 15;

/// The most repetitions of each fault at a step, and the most splits.
const MAX_AIMED_FAULTS: u32 = 200;

/// The constraints of a schedule.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The same seed makes the same schedule.
    pub seed: u64,
    pub kinds: Vec<FaultKind>,
    pub nodes: usize,
    pub store: Store,
    pub clients: usize,
    /// The duration of the run. All faults end shortly before it.
    pub length: Duration,
    pub ttl: Duration,
    /// The longest TTL, which is also the length of a quarantine.
    pub max_ttl: Duration,
    pub scope: Scope,
    /// The mean time between two faults.
    pub interval: Duration,
}

/// The number of nodes that fail together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Scope {
    /// A majority of the nodes is always healthy
    Minority,
    /// Usually a minority fails, and sometimes a majority
    Mixed,
    /// Each node fault hits a majority at once
    Majority,
}

/// The properties of the store that faults depend on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Store {
    pub servers: Servers,
    /// The wire protocol, as far as the proxies parse it.
    pub protocol: Protocol,
    /// The resolution of the TTLs. A fault that must outlast a lock allows for it.
    pub granularity: Duration,
}

impl Store {
    pub const REDIS: Self =
        Self { servers: Servers::Nodes, protocol: Protocol::Resp, granularity: Duration::ZERO };
}

/// Returns the faults in the order of their start.
///
/// - Each kind is injected at least once if it fits. [`left_out`] lists the others.
/// - No target has two conflicting faults: no dead node is killed, and no proxy is cut twice.
/// - A quorum is available, apart from short spans with longer gaps between them. A node is
///   unavailable while it is down, paused, cut off or in quarantine, until its clock is trusted,
///   and until its ensemble has a leader.
/// - Within the longest TTL and a margin, fewer than a quorum of clocks jump or slew.
/// - Any number of nodes may lose their data at once. If clocks are wrong too, the others must know
///   all tokens.
/// - During an outage, the largest possible minority is down while another node restarts.
/// - A fault at a step overlaps no other fault.
/// - One client at least is neither stopped nor cut off, if there are several.
pub fn schedule(plan: &Plan) -> Vec<Injection> {
    if plan.length.is_zero() {
        return Vec::new();
    }

    let limits = Limits::new(plan);
    let mut draw = Draw::new(plan);
    let mut injections = Vec::new();

    let mut kinds = plan.kinds.clone();
    kinds.sort_unstable();
    kinds.dedup();
    kinds.retain(|&kind| is_scheduled(kind) && limits.allow(kind));
    kinds.sort_by_key(|&kind| limits.needs_room(kind));

    let at_steps: Vec<_> = kinds.extract_if(.., |kind| kind.waits_for_step()).collect();
    let is_mixed = !kinds.is_empty();
    if plan.scope == Scope::Majority {
        let of_nodes: Vec<_> = kinds.extract_if(.., |kind| can_hit_majority(*kind)).collect();
        injections = majorities(&of_nodes, plan, &limits, &mut draw);
    }

    for &kind in &kinds {
        place_first(kind, &limits, &mut draw, &mut injections);
    }
    place_at_steps(&at_steps, is_mixed, plan, &limits, &mut draw, &mut injections);
    if kinds.contains(&FaultKind::Partition) && plan.nodes > 1 && plan.clients > 1 {
        place_splits(wanted(plan) / kinds.len() * 2 / 3, plan, &limits, &mut draw, &mut injections);
    }

    // Paused holders cause the late writes that test fencing, so they keep their share among many
    // kinds.
    let extra_pauses = if kinds.contains(&FaultKind::ClientPause) { kinds.len() / 6 } else { 0 };
    let wanted = wanted(plan);
    let mut drawn = injections.len();
    while drawn < wanted && !kinds.is_empty() {
        draw.shuffle(&mut kinds);
        for &kind in &kinds {
            place(kind, &limits, &mut draw, &mut injections);
        }
        for _ in 0..extra_pauses {
            place(FaultKind::ClientPause, &limits, &mut draw, &mut injections);
        }
        drawn += kinds.len();
    }

    injections.sort_by_key(|injection| injection.after);
    injections.into_iter().zip(0..).map(|(injection, id)| Injection { id, ..injection }).collect()
}

/// The kinds of a plan that its schedule has no room for: there are too few nodes or clients, or it
/// is too short.
pub fn left_out(plan: &Plan, injections: &[Injection]) -> Vec<FaultKind> {
    let scheduled = plan.kinds.iter().copied().filter(|&kind| is_scheduled(kind));
    scheduled.filter(|&kind| injections.iter().all(|injection| injection.kind != kind)).collect()
}

/// A graceful stop has to wait for a holder, so the checklist injects it instead of the schedule.
fn is_scheduled(kind: FaultKind) -> bool {
    kind != FaultKind::ClientStop
}

pub(super) fn can_hit_majority(kind: FaultKind) -> bool {
    Place::of(kind) == Place::Node && !kind.moves_clock() && !kind.is_harmless() && kind != FaultKind::Outage
}

/// The number of faults to draw. Some of them will not fit.
fn wanted(plan: &Plan) -> usize {
    let wanted = plan.length.as_millis() / plan.interval.as_millis().max(1);
    usize::try_from(wanted).unwrap_or(MAX_FAULTS).min(MAX_FAULTS)
}

/// Faults of a majority, of each kind in turn, as close together as the limits allow.
fn majorities(kinds: &[FaultKind], plan: &Plan, limits: &Limits<'_>, draw: &mut Draw<'_>) -> Vec<Injection> {
    let mut injections = Vec::new();
    let mut after = limits.first();
    let mut kinds = kinds.iter().cycle().peekable();

    while let Some(&&kind) = kinds.peek()
        && after < limits.last()
        && injections.len() < MAX_FAULTS
    {
        let drawn = draw.majority(kind, after, limits);
        if limits.admit(&drawn, &injections, true) {
            let recovered =
                drawn.iter().filter_map(|injection| limits.away(injection)).map(|(_, span)| span.to);
            after = recovered.max().unwrap_or(after);
            injections.extend(drawn);
            kinds.next();
        }
        after += (plan.ttl / 4).max(Duration::from_millis(50));
    }
    injections
}

/// Places each kind once in each period, as early as there is room.
fn place_at_steps(
    kinds: &[FaultKind],
    is_mixed: bool,
    plan: &Plan,
    limits: &Limits<'_>,
    draw: &mut Draw<'_>,
    injections: &mut Vec<Injection>,
) {
    let period = plan.ttl * if is_mixed { STEP_PERIOD } else { 2 * kinds.len() as u32 };
    let period = period.max(plan.length / MAX_AIMED_FAULTS).max(Duration::from_millis(200));

    let mut start = limits.first();
    while start < limits.last() {
        for &kind in kinds {
            let drawn = draw.injection(kind, limits);
            let times = (0..PLACES).map(|place| start + period * place / PLACES);
            let mut candidates = times.map(|after| [Injection { after, ..drawn.clone() }]);
            let found = candidates.find(|candidate| limits.admit(candidate, injections, false));
            injections.extend(found.into_iter().flatten());
        }
        start += period;
    }
}

fn place_splits(
    count: usize,
    plan: &Plan,
    limits: &Limits<'_>,
    draw: &mut Draw<'_>,
    injections: &mut Vec<Injection>,
) {
    // Splits are long, and must leave room for other partitions.
    let room = (plan.length.as_millis() / (6 * plan.ttl).as_millis().max(1)).min(MAX_AIMED_FAULTS.into());
    let mut order: Vec<_> = (0..plan.nodes).collect();
    draw.shuffle(&mut order);

    for _ in 0..count.min(room as usize).max(1) {
        // Half of an even number of nodes leaves no majority.
        let may_break_quorum = plan.nodes.is_multiple_of(2) && plan.scope != Scope::Minority;
        let mut candidates = (0..8 * TRIES).map(|_| draw.split(&order, limits));
        let found = candidates.find(|split| limits.admit(split, injections, may_break_quorum));
        injections.extend(found.into_iter().flatten());

        // The nodes take turns, so that the majority lacks each of them at some time.
        order.rotate_left(plan.nodes / 2);
    }
}

/// Tries random times first, and then searches the whole run.
fn place_first(kind: FaultKind, limits: &Limits<'_>, draw: &mut Draw<'_>, injections: &mut Vec<Injection>) {
    for _ in 0..TRIES {
        let drawn = draw.injections(kind, limits);
        if limits.admit(&drawn, injections, false) {
            injections.extend(drawn);
            return;
        }
    }

    for place in 0..PLACES {
        let mut drawn = draw.injections(kind, limits);
        let begins = drawn.iter().map(|injection| injection.after).min().unwrap_or_default();
        let ends = drawn.iter().map(Injection::ends).max().unwrap_or_default();
        let room = limits.last().saturating_sub(limits.first()).saturating_sub(ends - begins);
        for injection in &mut drawn {
            injection.after = limits.first() + room * place / PLACES + (injection.after - begins);
        }

        if limits.admit(&drawn, injections, true) {
            injections.extend(drawn);
            return;
        }
    }
}

fn place(kind: FaultKind, limits: &Limits<'_>, draw: &mut Draw<'_>, injections: &mut Vec<Injection>) {
    let may_break_quorum = draw.may_break_quorum();
    // An outage occupies nodes for so long that few other faults would fit.
    if kind == FaultKind::Outage && !may_break_quorum {
        return;
    }

    for _ in 0..TRIES {
        let drawn = if may_break_quorum { draw.burst(kind, limits) } else { draw.injections(kind, limits) };
        if limits.admit(&drawn, injections, may_break_quorum) {
            injections.extend(drawn);
            return;
        }
    }
}

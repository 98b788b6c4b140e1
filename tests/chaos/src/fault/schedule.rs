//! When each fault strikes what: drawn from a seed, within what the library promises to withstand.

use std::time::Duration;

use redlock_testkit::network::Protocol;

use super::FaultKind;
use super::draw::Draw;
use super::limits::{Limits, Place};
use super::strike::Strike;
use crate::fleet::Servers;

/// More faults than that are not drawn, however long the run is.
const MOST: usize = 2_000;

/// How often a place is drawn for a fault that is not the first of its kind.
const TRIES: usize = 8;

/// How many places are tried for the first of a kind.
const PLACES: u32 = 400;

/// What a schedule is to keep to.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The same seed makes the same schedule.
    pub seed: u64,
    pub kinds: Vec<FaultKind>,
    pub nodes: usize,
    pub store: Store,
    pub clients: usize,
    /// How long the run lasts; every fault has ended a moment before.
    pub length: Duration,
    pub ttl: Duration,
    /// The longest TTL, which quarantines last.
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
    /// Mostly a minority fails, and sometimes a majority
    Mixed,
    /// Each fault of nodes hits a majority at once
    Majority,
}

/// What nodes are, as far as faults depend on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Store {
    pub servers: Servers,
    /// What clients and nodes speak, as far as it is understood.
    pub protocol: Protocol,
    /// In what they count TTLs, if not exactly: what is meant to outlast a lock takes a little longer then.
    pub granularity: Duration,
}

impl Store {
    pub const REDIS: Self =
        Self { servers: Servers::Nodes, protocol: Protocol::Resp, granularity: Duration::ZERO };
}

/// When each fault strikes what, in the order of their beginnings.
///
/// - Each kind strikes at least once, if there is room for it: [`left_out`] tells.
/// - Nothing strikes what another fault has in its hands: no dead node is killed, no way cut twice.
/// - A majority of nodes is there to vote, but for short spans now and then with longer ones between them. A node is not there
///   while it is down, stopped or cut off, in quarantine since it has forgotten, or until its clock is trusted again; a member of a
///   store, until the others have taken it in again.
/// - In any span of the longest TTL and a margin, the clocks of fewer than a quorum are moved, be it at once or slowly:
///   nothing is promised for a quorum of clocks that goes wrong together.
/// - Any number of nodes may forget at once; where clocks are moved too, only so many that the others know all tokens. Where
///   neither memories nor clocks can be relied on, no order of tokens is promised.
/// - Now and then as many nodes as may be are down for long, and another one is restarted meanwhile: a majority is up, and after a
///   while there, too.
/// - One client at least is neither stopped nor cut off, if there are several.
pub fn schedule(plan: &Plan) -> Vec<Strike> {
    if plan.length.is_zero() {
        return Vec::new();
    }
    let limits = Limits::new(plan);
    let mut draw = Draw::new(plan);
    let mut strikes = Vec::new();
    let mut kinds = plan.kinds.clone();
    kinds.sort_unstable();
    kinds.dedup();
    kinds.retain(|&kind| limits.allow(kind));
    kinds.sort_by_key(|&kind| limits.needs_room(kind));
    if plan.scope == Scope::Majority {
        let hits_majority = |kind: &mut FaultKind| {
            Place::of(*kind) == Place::Node
                && !kind.moves_clock()
                && !kind.is_harmless()
                && *kind != FaultKind::Outage
        };
        let of_nodes: Vec<_> = kinds.extract_if(.., hits_majority).collect();
        strikes = majorities(&of_nodes, plan, &limits, &mut draw);
    }
    for &kind in &kinds {
        place_first(kind, &limits, &mut draw, &mut strikes);
    }
    // Paused holders cause the late writes that test fencing, so they keep their share among many kinds.
    let extra_pauses = if kinds.contains(&FaultKind::ClientPause) { kinds.len() / 6 } else { 0 };
    let wanted = wanted(plan);
    let mut drawn = strikes.len();
    while drawn < wanted && !kinds.is_empty() {
        draw.shuffle(&mut kinds);
        for &kind in &kinds {
            place(kind, &limits, &mut draw, &mut strikes);
        }
        for _ in 0..extra_pauses {
            place(FaultKind::ClientPause, &limits, &mut draw, &mut strikes);
        }
        drawn += kinds.len();
    }
    strikes.sort_by_key(|strike| strike.after);
    strikes.into_iter().zip(0..).map(|(strike, id)| Strike { id, ..strike }).collect()
}

/// The kinds of a plan that its schedule has no room for: there are too few nodes or clients, or it is too short.
pub fn left_out(plan: &Plan, strikes: &[Strike]) -> Vec<FaultKind> {
    let is_missing = |kind: &&FaultKind| strikes.iter().all(|strike| strike.kind != **kind);
    plan.kinds.iter().filter(is_missing).copied().collect()
}

/// How many faults are drawn; not all find a place.
fn wanted(plan: &Plan) -> usize {
    let wanted = plan.length.as_millis() / plan.interval.as_millis().max(1);
    usize::try_from(wanted).unwrap_or(MOST).min(MOST)
}

/// Faults of a majority, of each kind in turn, as close together as the limits allow.
fn majorities(kinds: &[FaultKind], plan: &Plan, limits: &Limits<'_>, draw: &mut Draw<'_>) -> Vec<Strike> {
    let (mut strikes, mut after) = (Vec::new(), limits.first());
    let mut kinds = kinds.iter().cycle().peekable();
    while let Some(&&kind) = kinds.peek()
        && after < limits.last()
        && strikes.len() < MOST
    {
        let drawn = draw.majority(kind, after, limits);
        if limits.admit(&drawn, &strikes, true) {
            let recovered = drawn.iter().filter_map(|strike| limits.away(strike)).map(|(_, span)| span.to);
            after = recovered.max().unwrap_or(after);
            strikes.extend(drawn);
            kinds.next();
        }
        after += (plan.ttl / 4).max(Duration::from_millis(50));
    }
    strikes
}

/// Anywhere; if that fails, wherever there is room.
fn place_first(kind: FaultKind, limits: &Limits<'_>, draw: &mut Draw<'_>, strikes: &mut Vec<Strike>) {
    for _ in 0..TRIES {
        let drawn = draw.strikes(kind, limits);
        if limits.admit(&drawn, strikes, false) {
            return strikes.extend(drawn);
        }
    }
    for place in 0..PLACES {
        let mut drawn = draw.strikes(kind, limits);
        let begins = drawn.iter().map(|strike| strike.after).min().unwrap_or_default();
        let ends = drawn.iter().map(Strike::ends).max().unwrap_or_default();
        let room = limits.last().saturating_sub(limits.first()).saturating_sub(ends - begins);
        for strike in &mut drawn {
            strike.after = limits.first() + room * place / PLACES + (strike.after - begins);
        }
        if limits.admit(&drawn, strikes, true) {
            return strikes.extend(drawn);
        }
    }
}

fn place(kind: FaultKind, limits: &Limits<'_>, draw: &mut Draw<'_>, strikes: &mut Vec<Strike>) {
    let is_bold = draw.is_bold();
    // It takes nodes for so long that little else would have room.
    if kind == FaultKind::Outage && !is_bold {
        return;
    }
    for _ in 0..TRIES {
        let drawn = match is_bold {
            true => draw.burst(kind, limits),
            false => draw.strikes(kind, limits),
        };
        if limits.admit(&drawn, strikes, is_bold) {
            return strikes.extend(drawn);
        }
    }
}

use proptest::collection::vec;
use proptest::prelude::*;

use super::super::{Report, findings};
use super::*;
use crate::engine::settings::{DEFAULT_TTL, Settings};
use crate::id::Instant;
use crate::node::{Examination, Identity, Severity};
use crate::protocol::{Clocks, Quorum, Trust};

/// The permitted offset with the default settings, in microseconds.
const LIMIT: i64 = 51_000;

fn criteria(nodes: usize) -> Criteria {
    Criteria::new(Quorum::majority(nodes).unwrap(), &Settings::new(DEFAULT_TTL))
}

fn node(least: i64, most: i64, taken: Instant) -> ExaminedNode {
    let examination =
        Examination { clock: Some(ClockReading { least, most, taken }), ..Examination::default() };
    ExaminedNode {
        has_settable_clock: true,
        ..findings::tests::examined("node", Ok((Identity::default(), examination)))
    }
}

fn exact(offsets: &[i64]) -> Vec<ExaminedNode> {
    offsets.iter().map(|&offset| node(offset, offset, Instant::default())).collect()
}

fn first_level(nodes: &[ExaminedNode]) -> Level {
    forecast(&nodes[0], nodes, criteria(nodes.len())).unwrap().level
}

/// The nodes whose clocks a new client distrusts, while the node `down` does not reply.
fn distrusted(offsets: &[i64], down: Option<usize>) -> Vec<usize> {
    let Criteria { quorum, max_ttl, ttl, drift, .. } = criteria(offsets.len());
    let now = Instant::default();
    let up = (0..offsets.len()).filter(|&node| Some(node) != down);

    let mut clocks = Clocks::new(quorum, max_ttl.get(), ttl, drift);
    for node in up.clone() {
        clocks.observe(node, offsets[node], offsets[node], now);
    }
    up.filter(|&node| clocks.trust(node, now) != Trust::Trusted).collect()
}

fn blamed(offsets: &[i64]) -> Vec<usize> {
    let nodes = exact(offsets);
    let level = |node| forecast(&nodes[node], &nodes, criteria(nodes.len())).unwrap().level;
    (0..nodes.len()).filter(|&node| level(node).is_above()).collect()
}

proptest! {
    #[test]
    fn check_agrees_with_the_votes_of_a_new_client(offsets in vec(-2 * LIMIT..2 * LIMIT, 1..8)) {
        let ignored_now = distrusted(&offsets, None);
        if !ignored_now.is_empty() || offsets.len() < 3 {
            prop_assert_eq!(blamed(&offsets), ignored_now);
            return Ok(());
        }

        let outages: Vec<_> = (0..offsets.len()).map(|down| distrusted(&offsets, Some(down))).collect();
        prop_assert!(blamed(&offsets).iter().all(|node| outages.concat().contains(node)));
    }

    #[test]
    fn no_outage_of_one_node_stops_locks_unannounced(offsets in vec(0..2 * LIMIT, 3..8)) {
        let quorum = criteria(offsets.len()).quorum;
        let stops_locks = |down| quorum.blocked_by(1 + distrusted(&offsets, Some(down)).len());

        prop_assert!(!(0..offsets.len()).any(stops_locks) || !blamed(&offsets).is_empty());
    }

    #[test]
    fn no_delay_makes_a_permitted_offset_look_wrong(
        readings in vec((0..=LIMIT, 0..10 * LIMIT, 0..10 * LIMIT), 1..8)
    ) {
        let mut nodes = Vec::new();
        for (offset, request_delay, reply_delay) in readings {
            nodes.push(node(offset - reply_delay, offset + request_delay, Instant::default()));
        }

        prop_assert!(!first_level(&nodes).is_above());
    }
}

#[test]
fn level_follows_the_distance_in_both_directions() {
    for sign in [1, -1] {
        let levels =
            [38_000, LIMIT, LIMIT + 1, 64_000].map(|offset| first_level(&exact(&[sign * offset, 0, 0])));
        assert_eq!(levels, [Level::WellBelow, Level::JustBelow, Level::JustAbove, Level::WellAbove]);
    }
}

#[test]
fn only_clocks_far_from_the_others_are_blamed() {
    assert_eq!(blamed(&[0, 40_000, 80_000]), [0, 2]);
    assert_eq!(blamed(&[0, 25_000, LIMIT]), [0; 0]);
    for offsets in [[0, 0, 90_000], [0, 10_000, 55_000], [0, 35_000, 90_000]] {
        assert_eq!(blamed(&offsets), [2], "{offsets:?}");
    }
}

#[test]
fn strict_client_starts_with_clocks_far_from_each_other() {
    let nodes = exact(&[0, LIMIT, 2 * LIMIT]);

    let report = Report::new(criteria(3).quorum, &nodes, findings::judge(&nodes, criteria(3)));

    assert_eq!(report.of(Severity::Warning).count(), 2);
    assert!(report.refused(true).is_empty());
}

#[test]
fn drift_of_a_starved_client_is_not_held_against_a_node() {
    let mut nodes = exact(&[0, 0, 0]);
    nodes[0] = node(100_000, 100_000, Instant::default() + Duration::from_secs(20));
    assert!(!first_level(&nodes).is_above());
}

#[test]
fn clock_is_rated_only_if_votes_compare_it() {
    let mut nodes = exact(&[10 * LIMIT, 0, 0]);
    assert!(forecast(&nodes[0], &nodes, Criteria { restart_guard: false, ..criteria(3) }).is_none());
    assert!(forecast(&nodes[0], &nodes, criteria(7)).is_none());

    nodes[0].has_settable_clock = false;
    assert!(forecast(&nodes[0], &nodes, criteria(3)).is_none());
}

#[test]
fn strict_client_starts_within_the_whole_drift_allowance() {
    for (offset, starts) in [(2 * LIMIT, true), (2 * LIMIT + 1, false)] {
        let nodes = exact(&[offset, 0, 0]);
        let report = Report::new(criteria(3).quorum, &nodes, findings::judge(&nodes, criteria(3)));

        let warning = report.of(Severity::Warning).next().unwrap().to_string();
        assert!(warning.contains("51.0ms are allowed") && warning.contains("synchronise"), "{warning}");
        assert_eq!(report.refused(true).is_empty(), starts);
    }
}

/// A near node with this offset, and two correct ones that take this long in each direction.
fn with_distant_peers(offset: i64, delay: i64) -> [ExaminedNode; 3] {
    let now = Instant::default();
    [node(offset, offset, now), node(-delay, delay, now), node(-delay, delay, now)]
}

#[test]
fn slow_links_do_not_make_a_proven_offset_marginal() {
    assert_eq!(first_level(&with_distant_peers(100_000, 45_000)), Level::WellAbove);
}

#[test]
fn uncertain_clock_neither_passes_nor_fails() {
    let nodes = with_distant_peers(100_000, 50_000);
    assert_eq!(first_level(&nodes), Level::Uncertain);

    let found = findings::judge(&nodes, criteria(3));
    let of_clocks = found.iter().filter(|finding| finding.to_string().contains("clock"));
    let severities: Vec<_> = of_clocks.map(|finding| finding.severity()).collect();
    assert_eq!(severities, [Severity::Note, Severity::Good, Severity::Good]);
}

#[test]
fn evenly_split_clocks_blame_neither_side() {
    let ties = |offsets: &[i64]| {
        let found = findings::judge(&exact(offsets), criteria(offsets.len() + 1));
        found.iter().filter(|finding| finding.advice() == Some(TIE_ADVICE)).count()
    };

    for far in [80_000, 800_000] {
        assert_eq!([ties(&[0, far]), ties(&[0, 0, far, far])], [2, 4]);
        assert_eq!([ties(&[0, 0, far]), ties(&[0, 0, 0, far])], [0, 0]);
    }
}

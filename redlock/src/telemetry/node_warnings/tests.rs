use super::*;
use crate::node::Code;

/// Runs a check every 15 s, each with the connections of the node's servers in percent. Returns the
/// seconds at which the warning has begun or ended.
fn changes<'a>(checks: impl IntoIterator<Item = &'a [u64]>) -> Vec<u64> {
    let mut node = NodeWarnings::new("node");
    let mut changes = Vec::new();

    for (second, servers) in (0..).step_by(15).zip(checks) {
        let forecasts: Vec<_> = servers.iter().map(|&used| Forecast::of_connections(used, 100)).collect();
        node.update(&forecasts, Instant::from_nanos(second * 1_000_000_000));

        let was_active = changes.len() % 2 == 1;
        if node.warnings.iter().any(|warning| warning.is_active) != was_active {
            changes.push(second);
        }
    }
    changes
}

#[test]
fn warning_begins_and_ends_with_the_third_check() {
    assert_eq!(changes([93, 95, 99, 99, 84, 50, 50, 50].chunks(1)), [30, 90]);
}

#[test]
fn short_peaks_raise_no_warning() {
    assert!(changes([99, 99, 50].repeat(100).chunks(1)).is_empty());
}

#[test]
fn hovering_value_neither_begins_nor_ends_a_warning() {
    let hovering = [89, 88, 85, 89, 90, 92, 91, 92].repeat(100);
    assert!(changes(hovering.chunks(1)).is_empty());
    assert_eq!(changes([vec![95; 3], hovering].concat().chunks(1)), [30]);
}

#[test]
fn steady_value_near_the_threshold_counts_after_five_minutes() {
    assert_eq!(changes([[90; 40], [89; 40]].concat().chunks(1)), [300, 900]);
}

#[test]
fn check_without_a_reply_confirms_nothing() {
    let checks: [&[u64]; 9] = [&[95], &[], &[95], &[95], &[95], &[], &[], &[], &[10]];
    assert_eq!(changes(checks), [60]);
}

#[test]
fn fullest_server_of_a_node_counts() {
    assert_eq!(changes([10, 95, 10].repeat(3).chunks(3)), [30]);
}

#[test]
fn uncertain_reading_is_no_evidence() {
    use Level::{Uncertain, WellAbove, WellBelow};

    let warns_after = |levels: &[Level]| {
        let mut warning = Warning::new("node", Hazard::Clock);
        for (check, &level) in (0..).zip(levels) {
            let finding = Code::ClockOffset.warning("its clock is ahead");
            let forecast = Forecast::new(Hazard::Clock, level, finding);
            warning.update("node", Some(&forecast), Instant::default() + MARGINAL_DELAY * check);
        }
        warning.is_active
    };

    assert!(warns_after(&[WellAbove, Uncertain, WellAbove]));
    assert!(warns_after(&[WellAbove, WellAbove, Uncertain, Uncertain]));
    assert!(!warns_after(&[WellAbove, Uncertain, Uncertain]));
    assert!(!warns_after(&[WellAbove, Uncertain, WellBelow, WellAbove]));
}

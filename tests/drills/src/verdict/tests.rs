use super::*;
use Figure::{
    CautiousStopped, Connections, FailedJobs, GrantsResume, Lag, Latency, LeadersStopped, LocksLost,
    LocksStuck, SecondStop, SessionsLeft, TwoHolders,
};

/// The values are those of the candidate and of the baseline.
fn round(figure: Figure, values: [f64; 2]) -> Round {
    let [candidate, baseline] = values.map(|value| {
        let mut figures = Figures::default();
        figures[figure] = value;
        figures
    });
    Round { candidate, baseline: Some(baseline) }
}

fn repeated(figure: Figure, values: [f64; 2]) -> Vec<Round> {
    vec![round(figure, values); ROUNDS_TO_FAIL]
}

fn judge(cell: &str, rounds: &[Round]) -> Verdict {
    Verdict::new(Cell::named(cell), rounds)
}

#[test]
fn small_difference_passes_in_one_round() {
    assert_eq!(judge("etcd/killed", &[round(GrantsResume, [2.5, 2.0])]), Verdict::default());
}

#[test]
fn slow_disk_with_the_default_timeout_judges_safety_but_not_gaps() {
    let cell = "zookeeper/slow-disk-defaults";

    assert_eq!(judge(cell, &repeated(GrantsResume, [12.0, 3.0])), Verdict::default());
    assert!(judge(cell, &[round(TwoHolders, [1.0, 0.0])]).breaks_exclusion);
}

#[test]
fn broken_promise_fails_although_the_baseline_breaks_it_too() {
    let cases = [
        ("etcd/gateway", LeadersStopped, 0.0),
        ("sentinel/replica-frozen", CautiousStopped, 0.0),
        ("zookeeper/outage", Lag, 3.0),
        ("zookeeper/shorter-outage", SecondStop, 1.5),
        ("zookeeper/slow-disk", SessionsLeft, 0.0),
        ("zookeeper/slow-disk", Figure::SessionRequests, 36.0),
        ("zookeeper/slow-disk", GrantsResume, 4.8),
        ("zookeeper/slow-disk-defaults", LeadersStopped, 0.0),
        ("zookeeper/slow-disk-defaults", SessionsLeft, 0.0),
        ("etcd/emptied", Figure::IdleClient, 8.0),
        ("cluster/failover", Figure::IdleClient, 3.0),
        ("cluster/created", FailedJobs, 0.0),
        ("sentinel/failover-release", LocksStuck, 0.0),
        ("etcd/emptied", Lag, 23.0),
        ("three-redis/emptied", Lag, 3.0),
        ("three-redis-tls/short-cut", LeadersStopped, 0.0),
        ("etcd/partition", Lag, 3.0),
    ];

    for (cell, figure, limit) in cases {
        let good = round(figure, [limit; 2]);
        let bad = round(figure, [limit + 1.0; 2]);
        assert_eq!(judge(cell, &[bad.clone(), good.clone()]).doubts, [figure]);
        assert_eq!(judge(cell, &[bad.clone(), good.clone(), good.clone()]), Verdict::default());
        assert_eq!(judge(cell, &[bad.clone(), good, bad]).broken_promises, [(figure, limit)]);
    }
}

#[test]
fn exemption_covers_only_its_figure() {
    assert!(!judge("cluster/killed", &repeated(LeadersStopped, [9.0; 2])).has_failed());
    assert!(judge("cluster/killed", &repeated(Lag, [9.0; 2])).has_failed());
}

#[test]
fn latency_of_too_few_locks_is_not_compared() {
    assert_eq!(judge("etcd/gateway", &[round(Latency, [9.0, f64::NAN])]), Verdict::default());
}

#[test]
fn attempts_to_connect_are_compared_only_while_the_servers_run() {
    let rounds = repeated(Connections, [150.0, 20.0]);
    assert_eq!(judge("cluster/slow-disk", &rounds).regressions, [Connections]);
    assert_eq!(judge("cluster/outage", &rounds), Verdict::default());
}

#[test]
fn single_loss_in_every_round_fails() {
    assert!(judge("etcd/killed", &repeated(LocksLost, [1.0, 0.0])).has_failed());
}

#[test]
fn doubt_lasts_until_two_good_or_four_bad_rounds() {
    let cases: [(&[f64], bool); 4] = [
        (&[9.0, 0.0, 0.0], false),
        (&[9.0, 9.0, 9.0, 0.0, 0.0], false),
        (&[9.0, 9.0, 9.0, 9.0], true),
        (&[9.0, 0.0, 9.0, 9.0, 9.0], true),
    ];

    for (losses, fails) in cases {
        let rounds: Vec<_> = losses.iter().map(|&lost| round(LocksLost, [lost, 0.0])).collect();
        let needed = (1..=rounds.len()).find(|&count| judge("etcd/killed", &rounds[..count]).is_final());
        assert_eq!(needed, Some(rounds.len()), "{losses:?}");
        assert_eq!(judge("etcd/killed", &rounds).has_failed(), fails, "{losses:?}");
    }
}

#[test]
fn two_holders_fail_at_once_even_if_the_baseline_has_more() {
    assert!(judge("sentinel/failover", &[round(TwoHolders, [1.0, 5.0])]).has_failed());
}

#[test]
fn stale_token_fails_at_once() {
    assert!(judge("sentinel/partition", &[round(Figure::StaleTokens, [1.0; 2])]).has_failed());
}

#[test]
fn unsafe_cell_compares_two_holders_like_any_figure() {
    assert_eq!(judge("one-redis/killed", &repeated(TwoHolders, [5.0, 5.0])), Verdict::default());
    assert!(judge("sentinel/killed", &repeated(TwoHolders, [5.0, 0.0])).has_failed());
}

#[test]
fn baseline_with_two_holders_is_not_compared() {
    let mut rounds = repeated(GrantsResume, [9.0, 0.0]);
    assert_eq!(judge("sentinel/failover", &rounds).regressions, [GrantsResume]);

    rounds[2].baseline.as_mut().unwrap()[TwoHolders] = 1.0;
    let verdict = judge("sentinel/failover", &rounds);
    assert_eq!(verdict, Verdict { is_baseline_unsafe: true, ..Verdict::default() });
}

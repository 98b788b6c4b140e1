use super::super::Report;
use super::*;
use crate::id::{Instant, Ttl};
use crate::node::{Durability, MemoryStatus, Severity};
use crate::protocol::safety::assess::Fitness;
use crate::protocol::{DriftFactor, Quorum};

/// 10 s of TTL: 102 ms are allowed for drift.
fn measure(nodes: usize) -> Criteria {
    Criteria {
        allow_eviction: false,
        restart_guard: true,
        trust_aof: false,
        max_ttl: Ttl::new(Duration::from_secs(30)).unwrap(),
        quorum: Quorum::majority(nodes).unwrap(),
        ttl: Ttl::new(Duration::from_secs(10)).unwrap(),
        node_timeout: Duration::from_millis(400),
        drift: DriftFactor::DEFAULT,
    }
}

fn node(number: usize, change: impl FnOnce(&mut Identity, &mut Examination)) -> ExaminedNode {
    let (mut identity, mut examination) =
        (Identity::default(), Examination::new(vec![Code::Durable.good("writes to disk before it answers")]));
    change(&mut identity, &mut examination);
    examined(&format!("n{number}"), Ok((identity, examination)))
}

pub(in super::super) fn examined(
    address: &str,
    reply: Result<(Identity, Examination), NodeError>,
) -> ExaminedNode {
    ExaminedNode {
        address: address.into(),
        has_settable_clock: false,
        durability: Durability::Configurable,
        status: MemoryStatus::Unguarded,
        reply,
        fitness: Fitness::Votes,
    }
}

/// The findings of this severity, as lines.
fn found(examined: &[ExaminedNode], severity: Severity) -> Vec<String> {
    let findings = judge(examined, measure(examined.len()));
    findings.iter().filter(|found| found.severity() == severity).map(ToString::to_string).collect()
}

/// Nodes with these clocks in milliseconds, read with an error of half a round trip each.
fn clocks<const N: usize>(clocks: [(u64, u64); N]) -> Vec<ExaminedNode> {
    let examined = clocks.iter().enumerate().map(|(number, &(millis, round_trip))| {
        node(number, |_, examination| {
            let (sent, received) = (Instant::from_nanos(0), Instant::from_nanos(round_trip * 1_000_000));
            examination.clock = Some(ClockReading::new(millis * 1_000, sent, received));
        })
    });
    examined.collect()
}

fn clocks_off<const N: usize>(of: [(u64, u64); N]) -> Vec<String> {
    let mut warnings = found(&clocks(of), Severity::Warning);
    warnings.retain(|text| text.contains("clock"));
    warnings
}

#[test]
fn distant_clock_is_reported() {
    let [ahead] =
        clocks_off([(5_000, 0), (5_101, 0), (4_990, 0), (5_104, 0), (5_001, 0)]).try_into().unwrap();
    assert!(
        ahead.starts_with("n3: its clock is 103.0ms ahead of") && ahead.contains("102.0ms are allowed"),
        "{ahead}"
    );
}

#[test]
fn clock_check_allows_for_reading_errors() {
    assert_eq!(clocks_off([(5_000, 0), (5_102, 0), (5_000, 0)]), [""; 0]);
    assert_eq!(clocks_off([(5_000, 0), (5_103, 0), (5_000, 0)]).len(), 1);
    assert_eq!(clocks_off([(5_000, 0), (4_897, 0), (5_000, 0)]).len(), 1);
    // The reading is uncertain by half the round trip in each direction.
    assert_eq!(clocks_off([(5_000, 0), (5_200, 200), (5_000, 0)]), [""; 0]);
    assert_eq!(clocks_off([(5_000, 0), (5_303, 200), (5_000, 0)]).len(), 1);
}

#[test]
fn one_clock_alone_is_not_judged() {
    assert!(found(&clocks([(5_000, 0)]), Severity::Good).iter().all(|text| !text.contains("clock")));
    assert_eq!(clocks_off([(5_000, 0), (9_000, 0)]).len(), 1, "of two, one is taken for the time");
}

#[test]
fn median_round_trip_decides_slowness() {
    let with = |millis: [u64; 3]| {
        let examined = [node(0, |_, examination| {
            examination.round_trips = millis.map(Duration::from_millis).to_vec();
        })];
        found(&examined, Severity::Warning)
    };
    assert_eq!(with([100, 900, 1]), [""; 0]);
    let [slow] = with([101, 900, 1]).try_into().unwrap();
    assert!(slow.starts_with("n0: takes 101.0ms for a round trip, and nodeTimeout is 400ms"), "{slow}");
}

#[test]
fn two_nodes_with_one_instance_are_one_server() {
    let with =
        |number, instance: &str| node(number, |identity, _| identity.instance = Some(instance.to_owned()));
    let errors = found(&[with(0, "a"), with(1, "b"), with(2, "a")], Severity::Error);
    let expected = "n0 and n2 are the same server -> every node must be a separate server, and the members of one \
                    ensemble share one URL: etcd://A,B,C or zookeeper://A,B,C/PATH";
    assert_eq!(errors, [expected]);
}

#[test]
fn versions_that_differ_are_noted() {
    let with =
        |number, version: &str| node(number, |identity, _| identity.version = Some(version.to_owned()));
    assert_eq!(found(&[with(0, "7.0.15"), with(1, "7.0.15"), node(2, |_, _| {})], Severity::Note), [""; 0]);
    let [note] =
        found(&[with(0, "7.0.15"), with(1, "6.2.0"), with(2, "7.0.15")], Severity::Note).try_into().unwrap();
    assert!(note.contains("n1 has 6.2.0"), "{note}");
}

#[test]
fn nodes_on_hosts_of_their_own_are_not_mentioned() {
    let on = |number, host: &str| node(number, |_, examination| examination.host = Some(host.to_owned()));
    let examined = [on(0, "10.0.0.1"), on(1, "10.0.0.2"), on(2, "localhost")];
    assert!(found(&examined, Severity::Warning).is_empty() && found(&examined, Severity::Note).is_empty());
    let examined = [on(0, "localhost"), on(1, "127.0.0.2"), on(2, "::1")];
    assert_eq!(found(&examined, Severity::Note).len(), 1, "all names of this machine are one");
    let examined = [on(0, "redis"), on(1, "other"), on(2, "redis")];
    let [warning] = found(&examined, Severity::Warning).try_into().unwrap();
    assert!(warning.contains("n0 and n2 run on one machine (redis)"), "{warning}");
}

#[test]
fn unexamined_node_is_unknown() {
    let silent = node(0, |_, examination| examination.findings.clear());
    let [unknown] = found(&[silent], Severity::Unknown).try_into().unwrap();
    assert!(unknown.starts_with("n0: does not report its configuration"), "{unknown}");
}

#[test]
fn transient_failure_is_a_warning() {
    use NodeErrorKind::*;
    for (kind, severity) in [
        (Unreachable, Severity::Warning),
        (Timeout, Severity::Warning),
        (NotReady, Severity::Warning),
        (ReadOnly, Severity::Error),
        (Denied, Severity::Error),
        (Unsupported, Severity::Error),
        (Tls, Severity::Error),
        (Protocol, Severity::Error),
    ] {
        let error = NodeError::without_effect(&"n0".into(), kind, "its reason");
        assert_eq!(describe_failure(&error).severity(), severity, "{kind:?}");
        let examined = [examined("n0", Err(error))];
        assert!(found(&examined, severity).iter().any(|text| text.starts_with("n0: its reason")));
    }
}

#[test]
fn control_characters_from_nodes_are_escaped() {
    let evil = "\u{1b}[2J\u{9b}\r\n\t".to_owned();
    let error = NodeError::without_effect(&"n1".into(), NodeErrorKind::NotReady, evil.clone());
    let findings = vec![
        Finding::version(&evil),
        Finding::unreadable("save", &evil),
        Finding::new("other", Severity::Note, &evil),
    ];
    let examined = [
        node(0, |identity, examination| {
            examination.findings = findings;
            examination.eviction_policy = Some(evil.clone());
            identity.version = Some(evil.clone());
        }),
        examined("n1", Err(error)),
        node(2, |identity, _| identity.version = Some("7".to_owned())),
    ];

    let report = Report::new(measure(3).quorum, &examined, judge(&examined, measure(3)));
    let text = report.to_string();
    assert!(text.chars().all(|c| c == '\n' || !c.is_control()), "{text:?}");
    assert_eq!(text.matches("\\u{1b}").count(), 5, "{text}");
}

#[test]
fn too_slow_node_cannot_grant() {
    for (millis, is_ready) in [(300, true), (401, false)] {
        let examined = [node(0, |_, seen| seen.round_trips = vec![Duration::from_millis(millis)])];
        let report = Report::new(measure(1).quorum, &examined, judge(&examined, measure(1)));
        assert_eq!(report.readiness().is_ready(), is_ready);
    }
}

#[test]
fn disabled_restart_guard_is_reported() {
    let examined =
        [node(0, |_, seen| seen.findings.push(Code::IndependentMaster.good("independent master")))];
    for restart_guard in [true, false] {
        let findings = judge(&examined, Criteria { restart_guard, ..measure(1) });
        assert_eq!(findings.iter().any(|found| found.to_string().contains("guard is off")), !restart_guard);
    }
}

use super::*;
use crate::id::{Incarnation, Marker, NodeSetConfig, Stage};

const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn refuses(node: u8) -> Obstacle {
    fails(node, NodeErrorKind::Unreachable, "not connected: connection refused")
}

fn fails(node: u8, kind: NodeErrorKind, detail: &str) -> Obstacle {
    Obstacle::failed(&NodeError::without_effect(&format!("10.0.0.{node}").into(), kind, detail))
}

fn quarantined(node: u8, left: u64) -> Obstacle {
    let kind = ObstacleKind::Quarantined { left: secs(left), alone: Some(secs(left + 30)) };
    Obstacle { node: format!("10.0.0.{node}").into(), kind }
}

fn config(nodes: usize) -> NodeSetConfig {
    NodeSetConfig::new(1, 0, nodes as u32, nodes as u32 / 2 + 1, secs(30))
}

/// The nodes 1 to `nodes`, with the markers that fit their obstacles. The others are admitted.
fn snapshot(nodes: usize, obstacles: &[Obstacle]) -> FleetSnapshot {
    let node = |number| {
        let address: Arc<str> = format!("10.0.0.{number}").into();
        let marker = |until, floor| Marker::new(Incarnation::new(1), config(nodes), until, floor);
        let status = match obstacles.iter().find(|one| one.node == address).map(|one| &one.kind) {
            Some(ObstacleKind::Quarantined { left, .. }) => {
                MemoryStatus::Marked(marker(left.as_micros() as u64, None))
            }
            Some(_) => MemoryStatus::Unknown,
            None => MemoryStatus::Marked(marker(0, Some(1))),
        };
        NodeSnapshot { address, status, clock: Some(0), is_clock_trusted: true }
    };
    FleetSnapshot {
        wanted: config(nodes),
        usage: Usage::New,
        trusts_aof: false,
        nodes: (1..=nodes).map(node).collect(),
    }
}

fn of<const N: usize>(nodes: usize, obstacles: [Obstacle; N]) -> Readiness {
    changed(nodes, obstacles, |_| {})
}

fn changed<const N: usize>(
    nodes: usize,
    obstacles: [Obstacle; N],
    change: impl Fn(&mut FleetSnapshot),
) -> Readiness {
    let mut snapshot = snapshot(nodes, &obstacles);
    change(&mut snapshot);
    Readiness::new(Quorum::majority(nodes).unwrap(), obstacles).with_snapshot(Some(Arc::new(snapshot)))
}

#[test]
fn text_names_quorum_and_obstacles() {
    let shown = |readiness: Readiness| readiness.to_string();
    assert_eq!(quarantined(2, 12).to_string(), "10.0.0.2 is in quarantine for another 12 s");
    assert_eq!(
        shown(of(1, [quarantined(2, 12)])),
        "10.0.0.2 is in quarantine for another 12 s; `redlock wait` returns when the quarantine is over. In \
         development, `redlock init` skips it if no client holds a lock (in a Rust test: `.init()` instead of `.build()`)"
    );
    assert_eq!(
        shown(of(5, [refuses(3), refuses(4), refuses(5)])),
        "3 of 5 nodes are needed, 2 answer: 10.0.0.3, 10.0.0.4 and 10.0.0.5 refuse connections"
    );
    assert_eq!(
        shown(of(3, [quarantined(2, 12), refuses(3)])),
        "2 of 3 nodes are needed, 1 can grant: 10.0.0.2 is in quarantine for another 12 s; 10.0.0.3 refuses \
         connections; locks can be acquired again in 42 s"
    );
    assert_eq!(shown(of(3, [refuses(3)])), "2 of 3 nodes can grant, and 2 are needed");
}

#[test]
fn quarantines_are_grouped_by_their_remaining_seconds() {
    assert_eq!(
        of(3, [quarantined(1, 7), quarantined(2, 7)]).to_string(),
        "2 of 3 nodes are needed, 1 can grant: 10.0.0.1 and 10.0.0.2 are in quarantine for another 7 s"
    );
    assert_eq!(
        of(3, [quarantined(1, 6), quarantined(2, 7)]).to_string(),
        "2 of 3 nodes are needed, 1 can grant: 10.0.0.1 is in quarantine for another 6 s; 10.0.0.2 is in \
         quarantine for another 7 s; locks can be acquired again in 6 s"
    );
}

#[test]
fn granting_quorum_is_ready() {
    assert!(of(5, [refuses(1), quarantined(2, 12)]).is_ready());
    assert!(!of(5, [refuses(1), refuses(2), quarantined(3, 12)]).is_ready());
    // The first reason that is known of a node counts.
    let readiness = of(2, [refuses(1), quarantined(1, 12)]);
    assert_eq!((readiness.granting(), readiness.obstacles.len()), (1, 1));
}

#[test]
fn wait_ends_with_a_quorum() {
    assert_eq!(of(3, [quarantined(1, 12)]).ready_in(), Some(secs(0)));
    assert_eq!(of(3, [quarantined(1, 12), quarantined(2, 7), quarantined(3, 9)]).ready_in(), Some(secs(9)));
    assert_eq!(
        of(5, [quarantined(1, 12), refuses(2), refuses(3)]).ready_in(),
        Some(secs(42)),
        "it waits for others"
    );
    assert_eq!(of(3, [refuses(1), refuses(2), quarantined(3, 12)]).ready_in(), None);

    // The first admission makes the second wait for the silent node.
    assert_eq!(of(3, [quarantined(1, 7), quarantined(2, 12), refuses(3)]).ready_in(), Some(secs(42)));
}

#[test]
fn permanent_loss_of_quorum_needs_an_operator() {
    let denied = |node| fails(node, NodeErrorKind::Denied, "WRONGPASS");
    assert!(of(3, [denied(1), denied(2)]).needs_people());
    assert!(!of(3, [denied(1), refuses(2)]).needs_people(), "two of three are enough once it is back");
    assert!(!of(3, [quarantined(1, 12), quarantined(2, 12)]).needs_people());
}

#[test]
fn uncompared_clocks_are_not_blamed() {
    let clock = |node| fails(node, NodeErrorKind::Clock, "its clock cannot be compared yet");
    let readiness = of(3, [clock(1), refuses(2), refuses(3)]);
    assert_eq!(
        readiness.to_string(),
        "2 of 3 nodes are needed, 1 answers: 10.0.0.2 and 10.0.0.3 refuse connections"
    );
    assert!(!of(3, [clock(1), clock(2)]).is_ready());
}

#[test]
fn marker_gives_the_remaining_quarantine() {
    let config = NodeSetConfig::new(1, 0, 3, 2, secs(30));
    let marked = |floor| MemoryStatus::Marked(Marker::new(Incarnation::new(1), config, 100_000_000, floor));
    let words = |status, clock: u64| {
        let kind = ObstacleKind::of_marker(status, Some(clock * 1_000_000))?;
        Some(Obstacle { node: "n".into(), kind }.to_string())
    };
    assert_eq!(words(marked(Some(1)), 0), None);
    assert_eq!(words(marked(None), 88).unwrap(), "n is in quarantine for another 12 s");
    assert_eq!(
        words(marked(None), 105).unwrap(),
        "n will leave quarantine as soon as more nodes answer, or in 25 s"
    );
    assert_eq!(words(MemoryStatus::Unguarded, 0), None);
    assert!(words(MemoryStatus::Unmarked(Some(config)), 0).unwrap().contains("was restarted or flushed"));
    assert!(words(MemoryStatus::Unmarked(None), 0).unwrap().contains("is new or flushed"));
}

#[test]
fn init_is_advised_only_for_new_nodes() {
    for (usage, is_advised) in [(Usage::New, true), (Usage::Unknown, false), (Usage::Used, false)] {
        let text = changed(1, [quarantined(1, 12)], |snapshot| snapshot.usage = usage).to_string();
        assert_eq!(text.contains("redlock init"), is_advised, "{text}");
    }
}

#[test]
fn pending_node_counts_by_its_marker() {
    let obstacles = [quarantined(1, 7), quarantined(2, 12)];
    let third = snapshot(3, &[quarantined(3, 20)]).nodes.remove(2);
    let readiness = changed(3, obstacles, |snapshot| snapshot.nodes[2] = third.clone());
    assert_eq!(readiness.ready_in(), Some(secs(12)));
}

#[test]
fn finished_quarantine_waits_for_a_client() {
    let readiness = of(1, [quarantined(1, 0)]);
    assert_eq!(readiness.to_string(), "10.0.0.1 will leave quarantine as soon as a client admits it");
    assert_eq!((readiness.is_ready(), readiness.ready_in()), (false, Some(Duration::ZERO)));
}

#[test]
fn untrusted_clock_ends_no_quarantine() {
    let obstacles = [quarantined(1, 7), refuses(3)];
    let readiness = changed(3, obstacles, |snapshot| snapshot.nodes[0].is_clock_trusted = false);
    assert_eq!(readiness.ready_in(), None);
    assert!(readiness.to_string().ends_with("synchronise the clocks"), "{readiness}");
}

#[test]
fn late_admission_needs_an_admitted_node() {
    let obstacles = [quarantined(1, 0), refuses(3)];
    let readiness = changed(3, obstacles, |snapshot| snapshot.nodes[1].status = MemoryStatus::Unguarded);
    assert_eq!(readiness.ready_in(), None);
    let text = readiness.to_string();
    assert!(text.ends_with("start the nodes that are down") && !text.contains("or in"), "{text}");
}

#[test]
fn change_without_an_admitted_node_names_the_action() {
    let during_change = |left| {
        changed(2, [quarantined(1, left), quarantined(2, left)], |snapshot| {
            snapshot.usage = Usage::Used;
            for node in &mut snapshot.nodes {
                let MemoryStatus::Marked(marker) = &mut node.status else { panic!() };
                marker.node_set.stage = Stage::Closed;
            }
        })
    };
    for (left, is_init_safe) in [(12, false), (0, true)] {
        let (readiness, text) = (during_change(left), during_change(left).to_string());
        assert_eq!(readiness.ready_in(), None);
        assert!(text.contains("waiting will not help") && text.contains("redlock nodes status"), "{text}");
        assert_eq!(text.contains("stop all clients and then run `redlock init`"), is_init_safe, "{text}");
    }
}

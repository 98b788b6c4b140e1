use super::*;
use crate::id::{Incarnation, Marker, NodeSetConfig};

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

fn of<const N: usize>(nodes: usize, obstacles: [Obstacle; N]) -> Readiness {
    Readiness::new(Quorum::majority(nodes).unwrap(), obstacles)
}

#[test]
fn it_says_how_many_nodes_are_needed_and_which_stand_in_the_way() {
    let shown = |readiness: Readiness| readiness.to_string();
    assert_eq!(quarantined(2, 12).to_string(), "10.0.0.2 is in quarantine for another 12 s");
    assert_eq!(
        shown(of(1, [quarantined(2, 12)])),
        "10.0.0.2 is in quarantine for another 12 s; if this server is new and no client holds a lock, \
         `redlock init` ends the wait"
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
fn a_quorum_that_grants_is_ready_whatever_the_others_do() {
    assert!(of(5, [refuses(1), quarantined(2, 12)]).is_ready());
    assert!(!of(5, [refuses(1), refuses(2), quarantined(3, 12)]).is_ready());
    // The first reason that is known of a node counts.
    let readiness = of(2, [refuses(1), quarantined(1, 12)]);
    assert_eq!((readiness.granting(), readiness.obstacles.len()), (1, 1));
}

#[test]
fn it_ends_when_so_many_quarantines_have_ended_that_a_quorum_is_there() {
    assert_eq!(of(3, [quarantined(1, 12)]).ready_in(), Some(secs(0)));
    assert_eq!(of(3, [quarantined(1, 12), quarantined(2, 7), quarantined(3, 9)]).ready_in(), Some(secs(9)));
    assert_eq!(
        of(5, [quarantined(1, 12), refuses(2), refuses(3)]).ready_in(),
        Some(secs(42)),
        "it waits for others"
    );
    assert_eq!(of(3, [refuses(1), refuses(2), quarantined(3, 12)]).ready_in(), None);
}

#[test]
fn people_are_needed_where_no_wait_brings_a_quorum() {
    let denied = |node| fails(node, NodeErrorKind::Denied, "WRONGPASS");
    assert!(of(3, [denied(1), denied(2)]).needs_people());
    assert!(!of(3, [denied(1), refuses(2)]).needs_people(), "two of three are enough once it is back");
    assert!(!of(3, [quarantined(1, 12), quarantined(2, 12)]).needs_people());
}

#[test]
fn clocks_that_cannot_be_compared_are_not_what_is_missing() {
    let clock = |node| fails(node, NodeErrorKind::Clock, "its clock cannot be compared yet");
    let readiness = of(3, [clock(1), refuses(2), refuses(3)]);
    assert_eq!(
        readiness.to_string(),
        "2 of 3 nodes are needed, 1 answers: 10.0.0.2 and 10.0.0.3 refuse connections"
    );
    assert!(!of(3, [clock(1), clock(2)]).is_ready());
}

#[test]
fn a_marker_says_for_how_long_its_node_grants_nothing() {
    let charter = NodeSetConfig::new(1, 0, 3, 2, secs(30));
    let marked = |floor| MemoryStatus::Marked(Marker::new(Incarnation::new(1), charter, 100_000_000, floor));
    let words = |standing, clock: u64| {
        let kind = ObstacleKind::of_marker(standing, Some(clock * 1_000_000))?;
        Some(Obstacle { node: "n".into(), kind }.to_string())
    };
    assert_eq!(words(marked(Some(1)), 0), None);
    assert_eq!(words(marked(None), 88).unwrap(), "n is in quarantine for another 12 s");
    assert_eq!(
        words(marked(None), 105).unwrap(),
        "n is out of quarantine as soon as more nodes answer, or in 25 s"
    );
    assert_eq!(words(MemoryStatus::Unguarded, 0), None);
    assert!(words(MemoryStatus::Unmarked(Some(charter)), 0).unwrap().contains("was restarted or flushed"));
    assert!(words(MemoryStatus::Unmarked(None), 0).unwrap().contains("is new or flushed"));
}

//! The restart guard on memcached: markers that outlive their process, and concurrent changes.

use redlock::node::{Incarnation, Mark, MarkRequest, MemoryStatus, NodeErrorKind, NodeSetConfig};

use super::*;

fn guarded(server: &MemcachedServer) -> Arc<MemcachedNode> {
    probe(config(server).restart_guard(true)).unwrap()
}

pub(crate) fn mark(node: &Arc<MemcachedNode>, mark: Mark) -> MemoryStatus {
    let config = NodeSetConfig::new(7, 0, 1, 1, millis(30_000));
    block_on(Arc::clone(node).mark(MarkRequest::new(config, mark))).unwrap()
}

pub(crate) fn init(node: &Arc<MemcachedNode>, floor: u64) {
    let memory_status = mark(node, Mark::Init { incarnation: Incarnation::new(5), floor });
    assert!(
        matches!(memory_status, MemoryStatus::Marked(marker) if marker.floor == Some(floor)),
        "{memory_status:?}"
    );
}

pub(crate) fn quarantine(lasts: u64) -> Mark {
    Mark::Quarantine { incarnation: Incarnation::new(9), lasts: millis(lasts) }
}

#[test]
fn marker_from_before_a_restart_grants_nothing() {
    let server = MemcachedServer::start().unwrap();
    let node = guarded(&server);
    init(&node, 0);
    assert!(is_granted(&acquire(&node, "a", 1, 60_000)));
    let marker = server.talk("get #redlock:marker\r\n", "END\r\n").unwrap();
    server.restart().unwrap();
    eventually("it is connected again", || node.memory_status() == MemoryStatus::Unmarked(None));
    assert_eq!(acquire(&node, "a", 2, 60_000).unwrap_err().kind, NodeErrorKind::NotReady);
    // A server with -e would keep the marker. The fleet's settings are then known, but nothing is
    // granted.
    store(&server, "#redlock:marker", marker.lines().nth(1).unwrap());
    eventually("it is read", || {
        let _ = block_on(Arc::clone(&node).probe());
        matches!(node.memory_status(), MemoryStatus::Unmarked(Some(_)))
    });
    assert!(acquire(&node, "a", 2, 60_000).is_err());
    assert!(extend(&node, "a", 1, 60_000).is_err(), "what has gone with the memory is not said to be lost");
}

#[test]
fn concurrent_marker_changes_have_one_winner() {
    let server = MemcachedServer::start().unwrap();
    let (one, other) = (guarded(&server), guarded(&server));
    init(&one, 0);
    assert_eq!(other.memory_status(), MemoryStatus::Unmarked(None), "it has not seen that");
    let memory_status = mark(&other, quarantine(60_000));
    assert!(
        matches!(memory_status, MemoryStatus::Marked(marker) if marker.floor == Some(0)),
        "{memory_status:?}"
    );
    assert_eq!(one.memory_status(), other.memory_status());
    assert!(is_granted(&acquire(&other, "a", 1, 60_000)));
}

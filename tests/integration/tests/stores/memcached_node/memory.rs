//! The restart guard on memcached: concurrent changes of the marker.

use redlock::node::{Incarnation, Mark, MarkRequest, MemoryStatus, NodeSetConfig};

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

//! Tracks which server processes passed the preflight checks. A new process must be checked again,
//! because a restart can change any setting.

use crate::id::Incarnation;
use crate::protections::Protections;

/// The processes behind one address.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Processes<'a> {
    /// The process ids. A Cluster has several, and some nodes do not report any.
    pub(crate) ids: &'a [Incarnation],
    /// The node's incarnation. It is used instead when there are no process ids.
    pub(crate) incarnation: Option<Incarnation>,
}

/// Whether a reply comes from the processes that have `passed` the checks.
pub(crate) fn is_checked(
    passed: Option<Processes<'_>>,
    reply: Processes<'_>,
    protections: &Protections,
) -> bool {
    let Some(passed) = passed else { return false };
    if !protections.process_check() {
        return true;
    }

    // Without process ids, only a new incarnation reveals a restart.
    if passed.ids.is_empty() || reply.ids.is_empty() {
        return passed.incarnation == reply.incarnation;
    }

    // Accept any subset of the checked processes, because a reply from a Cluster may come from just
    // one of its masters. Ignore the incarnation, because a flush changes it without changing any
    // setting.
    reply.ids.iter().all(|id| passed.ids.contains(id))
}

#[test]
fn checks_cover_only_their_processes() {
    let ids = [1, 2, 3].map(Incarnation::new);
    let of = |ids, memory| Processes { ids, incarnation: Some(Incarnation::new(memory)) };
    let covers = |passed, reply| is_checked(passed, reply, &Protections::default());
    assert!(!covers(None, of(&[], 7)));
    assert!(covers(Some(of(&ids[..2], 7)), of(&ids[1..2], 8)), "a flush changes no setting");
    assert!(!covers(Some(of(&ids[..2], 7)), of(&ids[2..], 7)), "an AOF keeps the incarnation");
    assert!(covers(Some(of(&[], 7)), of(&ids, 7)));
    assert!(!covers(Some(of(&[], 7)), of(&[], 8)));
    assert!(!covers(Some(of(&ids, 7)), of(&[], 8)), "a reply without ids may come from any process");
    assert!(!covers(Some(of(&ids[..2], 7)), of(&ids[1..], 7)), "one master of the Cluster has restarted");
}

use std::time::Duration;

use super::*;
use crate::engine::fleet::report::{NodeReport, NodeVote};
use crate::id::{FencingToken, OwnerToken};
use crate::node::{Description, NodeErrorKind};
use crate::protocol::safety::validation::{Rejection, Validated};

fn node(answer: Result<Inspection, NodeError>) -> NodeView {
    let status = match answer {
        Ok(_) => ReplyStatus::Accepted(Validated::assumed(())),
        Err(_) => ReplyStatus::Missing,
    };
    NodeView {
        address: "n".into(),
        memory_status: MemoryStatus::Unguarded,
        answer,
        status,
        is_awaited: true,
        has_settable_clock: true,
    }
}

fn view(replies: Vec<Result<Inspection, NodeError>>) -> LockView {
    let quorum = Quorum::majority(replies.len()).unwrap();
    let nodes = replies.into_iter().map(node).collect();
    LockView {
        name: LockName::new("x").unwrap(),
        quorum,
        nodes,
        at: 10_000,
        has_queue: false,
        can_revoke: true,
        witnesses: quorum.blocking(),
    }
}

fn held(by: &[u8], left: u64, counter: u64) -> Result<Inspection, NodeError> {
    let said = Description::new("web-3 812 5800");
    let left = Some(Duration::from_millis(left));
    Ok(Inspection::new(true, left).with_counter(Some(counter)).of_owner(OwnerId::of_stored(by), Some(said)))
}

fn free() -> Result<Inspection, NodeError> {
    Ok(Inspection::new(false, None))
}

fn silent() -> Result<Inspection, NodeError> {
    Err(NodeError::without_effect(&"n".into(), NodeErrorKind::Unreachable, "gone"))
}

fn rejected(rejection: Rejection) -> ReplyStatus {
    ReplyStatus::Rejected(RejectedReply { rejection, error: silent().unwrap_err() })
}

#[test]
fn void_reply_proves_neither_a_holder_nor_its_absence() {
    for reply in [free(), held(b"a", 1, 1)] {
        let mut view = view(vec![reply.clone(), reply, silent()]);
        view.nodes[1].status = rejected(Rejection::SameServer(0));
        assert_eq!((view.occupancy(), view.is_free()), (Occupancy::Unknown, false));
    }
}

#[test]
fn reply_that_was_not_validated_proves_nothing() {
    for reply in [free(), held(b"a", 1, 1)] {
        let mut view = view(vec![reply]);
        view.nodes[0].status = ReplyStatus::Missing;
        assert_eq!((view.occupancy(), view.is_free()), (Occupancy::Unknown, false));
    }
}

#[test]
fn empty_queue_of_a_node_that_cannot_grant_does_not_hide_waiters() {
    let queued = held(b"a", 1, 1).map(|reply| Inspection { waiters: 3, ..reply });
    let mut view = LockView { has_queue: true, ..view(vec![queued, held(b"a", 1, 1), silent()]) };
    assert_eq!(view.waiters(), Some(0));

    view.nodes[1].memory_status = MemoryStatus::Unmarked(None);
    assert_eq!(view.waiters(), Some(3));
}

#[test]
fn node_that_was_not_awaited_is_not_blamed_for_an_outage() {
    let mut view = view(vec![silent()]);
    let round = NodeReport {
        node: "n".into(),
        vote: NodeVote::Pending,
        quorum: view.quorum,
        quarantine: None,
        snapshot: None,
        is_release: false,
        free_in: None,
    };
    assert!(matches!(view.nodes[0].vote_after(&round), NodeVote::Failed(_)));
    view.nodes[0].is_awaited = false;
    assert_eq!(view.nodes[0].vote_after(&round), NodeVote::Pending);
}

#[test]
fn holder_is_described_by_its_quorum() {
    let view = view(vec![
        held(b"a", 9_000, 7),
        held(b"b", 9_500, 9),
        held(b"a", 2_100, 7),
        held(b"a", 8_000, 6),
        silent(),
    ]);
    let holding = view.holder().unwrap();
    assert_eq!(holding.to_string(), "held by web-3 pid 812 for 4.2 s, 2.1 s left");
    assert_eq!((holding.votes, holding.token.map(FencingToken::get)), (3, Some(6)));
    assert!(view.is_known() && !view.is_free());
}

#[test]
fn minority_is_no_holder() {
    let split = view(vec![held(b"a", 1, 1), held(b"b", 1, 1), free()]);
    assert!(split.holder().is_none() && split.is_known() && !split.is_free());
    let unknown = view(vec![held(b"a", 1, 1), silent(), silent()]);
    assert!(unknown.holder().is_none() && !unknown.is_known() && !unknown.is_free());
    let mut open = view(vec![held(b"a", 1, 1), free(), free()]);
    assert!(open.holder().is_none() && open.is_free());
    open.nodes[2].memory_status = MemoryStatus::Unmarked(None);
    assert!(!open.is_free(), "a node without a memory grants nothing");
}

#[test]
fn inspection_ends_when_the_result_is_certain() {
    let no_reply_yet = silent;
    let settled = |replies: Vec<_>, more| view(replies).is_settled(more);
    let (a, b) = (|| held(b"a", 1, 1), || held(b"b", 1, 1));
    assert!(settled(vec![a(), b(), a(), a(), no_reply_yet()], 1), "it has a majority");
    assert!(settled(vec![free(), free(), free(), no_reply_yet(), no_reply_yet()], 2), "nobody can have one");
    assert!(!settled(vec![a(), a(), free(), free(), no_reply_yet()], 1), "the last node may be the third");
    assert!(!settled(vec![a(), b(), free(), free(), no_reply_yet()], 1), "it may be free, or not");
    assert!(settled(vec![a(), a(), b(), b(), free()], 0) && settled(vec![a(), b(), a(), b(), b()], 0));
    assert!(settled(vec![a(), b(), held(b"c", 1, 1), free(), no_reply_yet()], 1), "one each, and one free");
    let mut forgetful = view(vec![free(), free(), free(), no_reply_yet(), no_reply_yet()]);
    forgetful.nodes[0].memory_status = MemoryStatus::Unmarked(None);
    forgetful.nodes[0].status = rejected(Rejection::Forgetful);
    assert!(!forgetful.is_held_by_nobody() && !forgetful.is_settled(2), "what it forgot may be given back");
    forgetful.nodes[3] = node(free());
    assert!(forgetful.is_held_by_nobody() && forgetful.is_settled(1));
}

#[test]
fn anonymous_keys_make_no_holder() {
    let anonymous = || Ok(Inspection::new(true, None));
    assert!(view(vec![anonymous(), anonymous(), anonymous()]).holder().is_none());
}

#[test]
fn revoked_lock_names_its_revoker() {
    let tombstone = OwnerToken::from_bytes([1; 20]).tombstone().to_hex();
    let of_tombstone = || held(tombstone.as_bytes(), 2_100, 7);
    let view = view(vec![of_tombstone(), of_tombstone(), held(b"a", 9_000, 7)]);
    let holding = view.holder().unwrap();
    assert!(holding.is_revoked);
    assert_eq!(holding.to_string(), "revoked by web-3 pid 812 4.2 s ago, free in 2.1 s");
}

#[test]
fn deciding_silent_node_means_unknown() {
    assert_eq!(view(vec![silent(), held(b"a", 1, 1), free()]).occupancy(), Occupancy::Unknown);
    assert_eq!(view(vec![silent(), free(), free()]).occupancy(), Occupancy::Vacant);
}

#[test]
fn half_revoked_lock_is_not_vacant() {
    let owner = OwnerToken::from_bytes([1; 20]);
    let [key, tombstone] = [owner, owner.tombstone()].map(|token| held(token.to_hex().as_bytes(), 1, 1));
    assert_eq!(view(vec![key, tombstone, free()]).occupancy(), Occupancy::Unknown);
}

#[test]
fn no_command_is_advised_on_a_store_that_cannot_revoke() {
    let description = crate::node::Description::new("web#abandoned:3600000:10000:30000:1:0 812 1");
    let reply = Inspection::new(true, Some(Duration::from_secs(3_600)));
    let reply = reply.of_owner((&crate::OwnerToken::from_bytes([1; 20])).into(), Some(description));

    for can_revoke in [false, true] {
        let view = LockView { can_revoke, ..view(vec![Ok(reply.clone())]) };
        assert_eq!(view.holder().unwrap().why().unwrap().contains("--force"), can_revoke);
    }
}

#[test]
fn counter_of_a_lagging_node_is_not_taken_for_the_holders_token() {
    let matches = |third| {
        let holding = view(vec![held(b"a", 1, 8), held(b"a", 1, 7), third]).holder().unwrap();
        [7, 8].map(|token| holding.has_token(FencingToken::new(token).unwrap()))
    };

    assert_eq!(matches(silent()), [false, true]);
    assert_eq!(matches(held(b"a", 1, 8)), [false, true]);
    assert_eq!(matches(held(b"a", 1, 7)), [true, true]);
}

use super::*;
use crate::id::MemoryStatus;
use crate::protocol::Quorum;

const NOW: Instant = Instant::from_nanos(0);
const LEFT: Duration = Duration::from_secs(5);
const MAX_TTL: Duration = Duration::from_secs(30);
const A: OwnerToken = OwnerToken::from_bytes([1; 20]);
const B: OwnerToken = OwnerToken::from_bytes([2; 20]);

/// A letter for each node: a writer `a` or `b`, the tombstone `t` of `a`, both as readers `r`, vacant `-`, vacant
/// after a loss of data `f`, or no reply `?`.
fn view(nodes: &str) -> Snapshot {
    let key = |token: OwnerToken| Key { owner: (&token).into(), remaining: Some(LEFT) };
    let node = |letter| NodeReply {
        content: match letter {
            'a' => Content::Writer(key(A)),
            'b' => Content::Writer(key(B)),
            't' => Content::Writer(key(A.tombstone())),
            'r' => Content::Readers(vec![key(A), key(B)]),
            '?' => Content::Unknown,
            _ => Content::Vacant,
        },
        is_held: !"-f?".contains(letter),
        rejection: (letter == 'f').then_some(Rejection::Forgetful),
        status: MemoryStatus::Unguarded,
    };
    let quorum = Quorum::majority(nodes.len()).unwrap();
    Snapshot { quorum, witnesses: quorum.blocking(), nodes: nodes.chars().map(node).collect() }
}

fn states<const N: usize>(snapshots: [&str; N]) -> [RevocationState; N] {
    let mut revocation = Revocation::new(A, 3, NOW);
    snapshots.map(|nodes| revocation.observe(&view(nodes), NOW, MAX_TTL))
}

#[test]
fn every_possible_holder_is_a_target() {
    let of = |nodes| targets(&view(nodes), false);
    assert_eq!([of("ab-"), of("--?")], [Targets::Nobody, Targets::Nobody]);
    assert_eq!(of("ta-"), Targets::Writer((&A).into()));
    assert_eq!(of("r-?"), Targets::Readers(vec![(&A).into(), (&B).into()]));
    assert_eq!([of("a??"), of("rff")], [Targets::TooFewNodes, Targets::TooFewNodes]);
}

#[test]
fn end_needs_two_snapshots() {
    use RevocationState::{Ended, Open, Unconfirmed};
    assert_eq!(states(["aaa", "ttt", "---", "--?"]), [Open, Open, Unconfirmed, Ended]);
    assert_eq!(states(["---", "aa-", "---"]), [Unconfirmed, Open, Unconfirmed]);
}

#[test]
fn silent_and_forgetful_nodes_confirm_nothing() {
    assert_eq!(states(["aaa", "-??", "-ff"]), [RevocationState::Open; 3]);
}

#[test]
fn tombstone_outlasts_the_key_and_spares_others() {
    let (mut revocation, seen) = (Revocation::new(A, 5, NOW), view("atb-?"));
    revocation.observe(&seen, NOW, MAX_TTL);
    assert_eq!(revocation.missing_tombstones(&seen, NOW), (vec![0, 3, 4], LEFT));
}

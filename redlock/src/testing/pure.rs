//! Runs of the pure protocol for the benchmark `redlock/benches/core.rs`.

use std::time::Duration;

use crate::id::Instant;
use crate::protections::Protections;
use crate::protocol::safety::session::{
    Conclusion, KeyEffect, LockSession, NextRequest, ReleaseReply, RoundId, RoundRequest,
};
use crate::protocol::{Quorum, ReleaseOutcome, Vote};

const END: Instant = Instant::from_nanos(10_000_000_000);
const NOW: Instant = Instant::from_nanos(1_000_000_000);

fn acquiring(quorum: Quorum) -> (LockSession, RoundId) {
    let mut session = LockSession::new(quorum, Protections::default());
    let request = RoundRequest { deadline: END, keeps_for: Duration::from_secs(10), valid_until: END };
    let round = session.acquire(&request, true);
    (session, round)
}

/// The decisions of one acquisition: a majority grants, and stores the fencing token.
pub fn granted_round(quorum: Quorum) -> bool {
    let (mut session, round) = acquiring(quorum);
    for node in 0..quorum.size() {
        session.on_vote(round, node, Vote::Granted, Some(7));
    }

    session.conclude(round, true, NOW) == Some(Conclusion::Held { valid_until: END, token: Some(7) })
}

/// A round in which every node says that another owner has the name.
pub fn refused_round(quorum: Quorum) -> bool {
    let (mut session, round) = acquiring(quorum);
    for node in 0..quorum.nodes() {
        session.on_vote(round, node, Vote::Taken, None);
    }

    session.conclude(round, true, NOW) == Some(Conclusion::Failed)
}

/// A complete session: acquired and released on every node.
pub fn settled_claim(quorum: Quorum) -> bool {
    released(quorum).is_settled(NOW)
}

/// A release that every node confirms.
pub fn confirmed_release(quorum: Quorum) -> bool {
    released(quorum).release_outcome() == ReleaseOutcome::Released
}

fn released(quorum: Quorum) -> LockSession {
    let (mut session, _) = acquiring(quorum);
    for node in 0..quorum.nodes() {
        session.record_key_effect(node, KeyEffect::Key(None));
    }

    session.release(NOW);
    for due in session.next_requests(NOW) {
        if let NextRequest::Release { node, .. } = due {
            session.on_release(node, ReleaseReply::Done { was_held: true, settled: true });
        }
    }
    session
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn benchmarked_rounds_complete() {
        for nodes in [1, 3, 5, 9] {
            let quorum = Quorum::majority(nodes).unwrap();
            for course in [granted_round, refused_round, settled_claim, confirmed_release] {
                assert!(course(quorum), "{nodes}");
            }
        }
    }
}

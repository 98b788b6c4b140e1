use std::time::Duration;

use super::*;
use crate::id::Stage;

const PURPOSES: [Purpose; 3] = [Purpose::Vote, Purpose::Query, Purpose::Record];

fn from(server: u64, purpose: Purpose) -> Evidence {
    Evidence::new(purpose, Some(Incarnation::new(server)))
}

fn verdicts<const N: usize>(replies: [(usize, Evidence); N]) -> [Result<(), Objection>; N] {
    let mut counted = Servers::default();
    replies.map(|(node, reply)| admit(node, &reply, &mut counted, &Protections::default()))
}

fn alone(reply: Evidence) -> Result<(), Objection> {
    verdicts([(0, reply)])[0]
}

#[test]
fn server_counts_for_one_node() {
    for purpose in PURPOSES {
        let (one, other) = (from(7, purpose), from(8, purpose));
        let found = verdicts([(2, one), (0, one), (1, other), (2, one)]);
        assert_eq!(found, [Ok(()), Err(Objection::SameServer(2)), Ok(()), Ok(())]);
    }
}

#[test]
fn unidentified_servers_count_separately() {
    let reply = Evidence::new(Purpose::Vote, None);
    assert_eq!(verdicts([(0, reply), (1, reply)]), [Ok(()); 2]);
}

#[test]
fn rejected_vote_leaves_its_server_to_another_node() {
    let good = from(7, Purpose::Vote);
    let found = verdicts([(0, Evidence { is_unchecked: true, ..good }), (1, good)]);
    assert_eq!(found, [Err(Objection::Unchecked), Ok(())]);
}

#[test]
fn keys_of_a_forgetful_server_count_once() {
    let reply = Evidence { may_have_forgotten: true, ..from(7, Purpose::Query) };
    let found = verdicts([(0, reply), (1, reply)]).map(|verdict| verdict.unwrap_err().keeps_keys());
    assert_eq!(found, [true, false]);
}

#[test]
fn reply_across_a_change_of_server_is_void() {
    let reply = Evidence { earlier_server: Some(Incarnation::new(6)), ..from(7, Purpose::Query) };
    assert_eq!(alone(reply), Err(Objection::ServerChanged));
}

#[test]
fn other_configurations_count_for_no_purpose() {
    let ours = NodeSetConfig::new(1, 4, 3, 2, Duration::from_secs(30));
    let next = NodeSetConfig { epoch: 5, nodes: 4, quorum: 3, ..ours };
    let longer = NodeSetConfig { max_ttl: Duration::from_secs(60), ..ours };
    for purpose in PURPOSES {
        let under = |theirs| alone(Evidence { configs: Some((theirs, ours)), ..from(7, purpose) });
        assert_eq!(under(next.at(Stage::Open { nodes: 3, quorum: 2 })), Ok(()));
        for theirs in [next.at(Stage::Closed), next, longer, NodeSetConfig { epoch: 3, ..ours }] {
            assert!(matches!(under(theirs), Err(Objection::Foreign(_))), "{theirs:?}");
        }
        let fleet = ConfigMismatch::Fleet { theirs: 2, ours: 1 };
        let reply = Evidence { mismatch: Some(fleet), ..from(7, purpose) };
        assert_eq!(alone(reply), Err(Objection::Foreign(fleet)));
    }
}

#[test]
fn queries_doubt_only_clocks_that_are_ahead() {
    let counts = |distance| {
        PURPOSES
            .map(|purpose| alone(Evidence { clock: Trust::Unwatched(distance), ..from(7, purpose) }).is_ok())
    };
    assert_eq!(counts(Some(5)), [false, false, true]);
    assert_eq!([counts(Some(-5)), counts(None)], [[false, true, true]; 2]);
}

#[test]
fn witnesses_meet_every_neighbouring_quorum() {
    let on = Protections::default();
    for nodes in 1..Quorum::MAX_NODES {
        let size = |nodes: usize| nodes / 2 + 1;
        // The added node is not ours, and the removed one may be any of ours.
        let (own, grown, shrunk) = (size(nodes), size(nodes + 1) - 1, size(nodes - 1));
        let fewest_votes = own.min(grown).min(shrunk);
        let quorum = Quorum::majority(nodes).unwrap();
        assert_eq!(witnesses(quorum, true, &on), nodes - fewest_votes + 1, "{nodes}");
        assert_eq!(witnesses(quorum, false, &on), quorum.blocking());
    }
    assert_eq!(witnesses(Quorum::new(4, 4).unwrap(), true, &on), 1, "only a majority can change its nodes");
}

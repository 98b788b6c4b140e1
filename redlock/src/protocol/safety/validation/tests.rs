use super::*;
use crate::protocol::safety::tests::{
    AWAY, EMPTY, OURS, UNGUARDED, UNTIL, admitted, clock_move, quarantined,
};

const PURPOSES: [Purpose; 3] = [Purpose::Vote, Purpose::Query, Purpose::Record];

const MEMBER: Membership = Membership::Member { wait: Duration::ZERO, token_floor: 0 };
const GRANT: GrantFacts = GrantFacts {
    membership: MEMBER,
    is_checked: true,
    eviction: None,
    is_extension: false,
    counter: Some(5),
    clock: Trust::Trusted,
    clock_too_far: None,
};
const QUERY: QueryFacts = QueryFacts {
    membership: MEMBER,
    earlier_server: None,
    clock: Trust::Trusted,
    may_have_forgotten: false,
    eviction: None,
};

fn with(facts: Facts) -> Evidence {
    Evidence { server: Some(Incarnation::new(7)), facts }
}

fn judged(purpose: Purpose, membership: Membership, clock: Trust) -> Evidence {
    with(match purpose {
        Purpose::Vote => Facts::Grant(GrantFacts { membership, clock, ..GRANT }),
        Purpose::Query => Facts::Query(QueryFacts { membership, clock, ..QUERY }),
        Purpose::Record => Facts::Record(QueryFacts { membership, clock, ..QUERY }),
    })
}

fn from(server: u64, purpose: Purpose) -> Evidence {
    Evidence { server: Some(Incarnation::new(server)), ..judged(purpose, MEMBER, Trust::Trusted) }
}

fn results<const N: usize>(replies: [(usize, Evidence); N]) -> [Result<(), Rejection>; N] {
    let mut counted = Servers::default();
    replies.map(|(node, reply)| validate_reply(node, &reply, &mut counted, &Protections::default()).map(drop))
}

fn alone(reply: Evidence) -> Result<(), Rejection> {
    results([(0, reply)])[0]
}

#[test]
fn server_counts_for_one_node() {
    for purpose in PURPOSES {
        let (one, other) = (from(7, purpose), from(8, purpose));
        let found = results([(2, one), (0, one), (1, other), (2, one)]);
        assert_eq!(found, [Ok(()), Err(Rejection::SameServer(2)), Ok(()), Ok(())]);
    }
}

#[test]
fn unidentified_servers_count_separately() {
    let reply = Evidence { server: None, facts: Facts::Grant(GRANT) };
    assert_eq!(results([(0, reply), (1, reply)]), [Ok(()); 2]);
}

#[test]
fn rejected_vote_leaves_its_server_to_another_node() {
    let good = from(7, Purpose::Vote);
    let found = results([(0, with(Facts::Grant(GrantFacts { is_checked: false, ..GRANT }))), (1, good)]);
    assert_eq!(found, [Err(Rejection::Unchecked), Ok(())]);
}

#[test]
fn evicting_server_proves_keys_but_not_their_absence() {
    let reply = with(Facts::Query(QueryFacts { eviction: Some(EvictionRisk::Current), ..QUERY }));
    assert!(alone(reply).unwrap_err().keeps_keys());
}

#[test]
fn keys_of_a_forgetful_server_count_once() {
    let reply = with(Facts::Query(QueryFacts { may_have_forgotten: true, ..QUERY }));
    let found = results([(0, reply), (1, reply)]).map(|result| result.unwrap_err().keeps_keys());
    assert_eq!(found, [true, false]);
}

#[test]
fn reply_across_a_change_of_server_is_void() {
    let reply = with(Facts::Query(QueryFacts { earlier_server: Some(Incarnation::new(6)), ..QUERY }));
    assert_eq!(alone(reply), Err(Rejection::ServerChanged));
}

#[test]
fn only_members_vote_or_rule_out_holders() {
    let counts =
        |membership| PURPOSES.map(|purpose| alone(judged(purpose, membership, Trust::Trusted)).is_ok());
    assert_eq!(counts(Membership::Excluded(ConfigMismatch::ReturnedServer)), [false; 3]);
    assert_eq!(counts(Membership::MixedList(1)), [false; 3]);
    assert_eq!(counts(Membership::Unjudged), [false, false, true]);
    assert_eq!(counts(Membership::Member { wait: Duration::MAX, token_floor: 0 }), [false, false, true]);
    assert_eq!(counts(Membership::Member { wait: Duration::ZERO, token_floor: 6 }), [false, true, true]);
}

#[test]
fn node_with_a_short_quarantine_only_extends_and_shows_keys() {
    let mismatch = ConfigMismatch::MaxTtl { theirs: Duration::MAX, ours: Duration::ZERO };
    let membership = Membership::ShortQuarantine(mismatch);

    let found = PURPOSES.map(|purpose| alone(judged(purpose, membership, Trust::Trusted)));
    assert_eq!(found, [Err(Rejection::Foreign(mismatch)), Err(Rejection::Forgetful), Ok(())]);
    assert_eq!(alone(with(Facts::Grant(GrantFacts { membership, is_extension: true, ..GRANT }))), Ok(()));
}

#[test]
fn new_fleet_extends_without_a_wait() {
    let membership = Membership::Member { wait: Duration::MAX, token_floor: 6 };
    assert_eq!(alone(with(Facts::Grant(GrantFacts { membership, is_extension: true, ..GRANT }))), Ok(()));
}

#[test]
fn queries_distrust_only_clocks_that_are_ahead() {
    let counts =
        |distance| PURPOSES.map(|purpose| alone(judged(purpose, MEMBER, Trust::Unwatched(distance))).is_ok());
    assert_eq!(counts(Some(5)), [false, false, true]);
    assert_eq!([counts(Some(-5)), counts(None)], [[false, true, true]; 2]);
}

#[test]
fn witnesses_meet_every_neighbouring_quorum() {
    let protections = Protections::default();
    for nodes in 1..Quorum::MAX_NODES {
        let size = |nodes: usize| nodes / 2 + 1;
        // The added node is not ours, and the removed one may be any of ours.
        let (own, grown, shrunk) = (size(nodes), size(nodes + 1) - 1, size(nodes - 1));
        let fewest_votes = own.min(grown).min(shrunk);
        let quorum = Quorum::majority(nodes).unwrap();
        assert_eq!(witnesses(quorum, true, &protections), nodes - fewest_votes + 1, "{nodes}");
        assert_eq!(witnesses(quorum, false, &protections), quorum.blocking());
    }
    assert_eq!(
        witnesses(Quorum::new(4, 4).unwrap(), true, &protections),
        1,
        "only a majority can change its nodes"
    );
}

#[test]
fn unjudged_grant_names_the_first_missing_check() {
    for (is_checked, rejection) in [(false, Rejection::Unchecked), (true, Rejection::Unjudged)] {
        let grant = GrantFacts { membership: Membership::Unjudged, is_checked, ..GRANT };
        assert_eq!(alone(with(Facts::Grant(grant))), Err(rejection));
    }
}

#[test]
fn counter_must_reach_the_floor_of_the_earlier_fleet() {
    let membership = Membership::Member { wait: Duration::ZERO, token_floor: 6 };
    for (counter, result) in [(Some(5), Err(Rejection::LowToken)), (Some(6), Ok(())), (None, Ok(()))] {
        assert_eq!(alone(with(Facts::Grant(GrantFacts { membership, counter, ..GRANT }))), result);
    }
}

#[test]
fn reply_of_an_unchanged_server_counts() {
    assert_eq!(
        alone(with(Facts::Query(QueryFacts { earlier_server: Some(Incarnation::new(7)), ..QUERY }))),
        Ok(())
    );
}

#[test]
fn moved_clock_has_no_vote_and_hides_keys_only_if_it_is_ahead() {
    for (clock, expected) in [
        (Trust::Moved(clock_move(0, 5_000_000)), [false, false, true]),
        (Trust::Moved(clock_move(5_000_000, 0)), [false, true, true]),
        (Trust::Unwatched(Some(0)), [false, true, true]),
        (Trust::Settling(1), [false, false, true]),
        (Trust::Settling(0), [false, true, true]),
        (Trust::Settling(-1), [false, true, true]),
    ] {
        assert_eq!(
            PURPOSES.map(|purpose| alone(judged(purpose, MEMBER, clock)).is_ok()),
            expected,
            "{clock:?}"
        );
    }
}

#[test]
fn handled_jump_stops_only_new_locks_if_the_clock_agrees() {
    for (clock, renews) in [
        (Trust::Settling(0), true),
        (Trust::Unwatched(Some(5)), false),
        (Trust::Moved(clock_move(0, 5_000_000)), false),
    ] {
        let grant = GrantFacts { clock, ..GRANT };
        assert!(alone(with(Facts::Grant(grant))).is_err());
        assert_eq!(alone(with(Facts::Grant(GrantFacts { is_extension: true, ..grant }))).is_ok(), renews);
    }
}

#[test]
fn distant_clock_has_no_vote() {
    assert_eq!(
        alone(with(Facts::Grant(GrantFacts { clock_too_far: Some(9), ..GRANT }))),
        Err(Rejection::ClockTooFar(9))
    );
}

#[test]
fn node_may_have_forgotten_until_its_quarantine_is_certainly_over() {
    for (status, clock, expected) in [
        (EMPTY, Some(UNTIL), true),
        (AWAY, Some(UNTIL), true),
        (quarantined(1, OURS), None, true),
        (quarantined(1, OURS), Some(UNTIL - 1), true),
        (quarantined(1, OURS), Some(UNTIL), false),
        (admitted(1, OURS), None, false),
        (UNGUARDED, None, false),
    ] {
        assert_eq!(may_have_forgotten(status, clock), expected, "{status:?} at {clock:?}");
    }
}

#[test]
fn doubt_about_absent_keys_keeps_the_present_ones() {
    for (membership, clock) in [
        (Membership::Unjudged, Trust::Trusted),
        (Membership::Member { wait: Duration::MAX, token_floor: 0 }, Trust::Trusted),
        (MEMBER, Trust::Moved(clock_move(0, 5_000_000))),
        (MEMBER, Trust::Unwatched(Some(5))),
        (MEMBER, Trust::Settling(5)),
    ] {
        let rejection = alone(judged(Purpose::Query, membership, clock)).unwrap_err();
        assert!(rejection.keeps_keys(), "{rejection:?}");
    }
}

#[test]
fn eviction_stops_only_new_locks() {
    for risk in [EvictionRisk::Current, EvictionRisk::Recent(Duration::from_secs(1))] {
        let grant = GrantFacts { eviction: Some(risk), ..GRANT };

        assert_eq!(alone(with(Facts::Grant(grant))), Err(Rejection::Eviction(risk)));
        assert_eq!(alone(with(Facts::Grant(GrantFacts { is_extension: true, ..grant }))), Ok(()));
    }
}

#[test]
fn longer_quarantine_allows_only_extensions_and_proves_only_keys() {
    let membership = Membership::LongerQuarantine(Duration::MAX);
    let rejection = Rejection::LongerQuarantine(Duration::MAX);
    let grant = |is_extension| alone(with(Facts::Grant(GrantFacts { membership, is_extension, ..GRANT })));

    assert_eq!([false, true].map(grant), [Err(rejection), Ok(())]);
    assert_eq!(alone(judged(Purpose::Query, membership, Trust::Trusted)), Err(rejection));
    assert!(rejection.keeps_keys());
}

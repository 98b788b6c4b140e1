use std::error::Error;

use super::*;
use crate::node::{NodeError, NodeErrorKind, OwnerId, Refusal, RefusalReason};
use crate::{CampaignError, ExtendError, NodeVote, ProclaimError, Quorum};

const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Votes of three nodes.
fn nodes(votes: [NodeVote; 3]) -> Vec<NodeReport> {
    let report = |(index, vote)| {
        let (node, quorum) = (format!("10.0.0.{index}").into(), Quorum::majority(3).unwrap());
        NodeReport { node, vote, quorum, quarantine: None, snapshot: None, is_release: false, free_in: None }
    };
    votes.into_iter().enumerate().map(report).collect()
}

fn refused(reason: RefusalReason, left: Option<u64>) -> NodeVote {
    NodeVote::Refused(Refusal::new(reason, left.map(secs)).of_owner(OwnerId::of_stored(b"somebody")))
}

fn failed(kind: NodeErrorKind) -> NodeVote {
    NodeVote::Failed(NodeError::without_effect(&"10.0.0.9".into(), kind, "it is out"))
}

fn busy(left: [Option<u64>; 3], holder: Option<Option<u64>>) -> AcquireError {
    let holding = |left: Option<u64>| Holding {
        readers: 0,
        holder: None,
        held_for: None,
        remaining: left.map(secs),
        token: None,
        votes: 2,
        is_revoked: false,
        reason: crate::HoldReason::Live,
        is_own: false,
        stuck: None,
        tokens: 1,
        may_have_more_tokens: false,
        counters: Box::default(),
        is_on_all_nodes: false,
    };
    AcquireError::Busy {
        name: LockName::new("account:9").unwrap(),
        waited: secs(1),
        attempts: 3,
        holder: holder.map(holding).map(Box::new),
        nodes: nodes(left.map(|left| refused(RefusalReason::Held, left))),
        polled_late_by: None,
    }
}

fn unavailable(votes: [NodeVote; 3]) -> AcquireError {
    let name = LockName::new("account:9").unwrap();
    AcquireError::unavailable(name, secs(1), 3, nodes(votes))
}

fn overloaded() -> AcquireError {
    AcquireError::Overloaded { name: LockName::new("account:9").unwrap(), waited: secs(1), attempts: 0 }
}

fn all() -> Vec<AcquireError> {
    vec![
        busy([Some(3); 3], Some(Some(2))),
        unavailable([NodeVote::Granted, failed(NodeErrorKind::Timeout), failed(NodeErrorKind::Unreachable)]),
        overloaded(),
        InvalidName::Empty.into(),
        InvalidTtl { ttl: Duration::ZERO }.into(),
        AcquireError::TtlAboveMax { ttl: secs(45), max: secs(30) },
        AcquireError::DelayTooLong { node: "a:2181".into(), needed: secs(45), limit: secs(22) },
        AcquireError::NodeSetChanged { ours: 1, theirs: 2 },
        RandomError("no entropy".to_owned()).into(),
        AcquireError::ShutDown,
        AcquireError::NoDefault,
        AcquireError::DuplicateName { name: LockName::new("account:9").unwrap() },
        AcquireError::Forked,
    ]
}

#[test]
fn error_distinguishes_busy_from_unavailable() {
    let kinds = |error: AcquireError| {
        let (run, campaign) = (RunError::from(error.clone()), CampaignError::from(error.clone()));
        let kind = (error.is_busy(), error.is_unavailable());
        assert_eq!((run.is_busy(), run.is_unavailable()), kind, "{error}");
        assert_eq!((campaign.is_busy(), campaign.is_unavailable()), kind, "{error}");
        kind
    };
    let mut kinds = all().into_iter().map(kinds);
    assert_eq!(kinds.next(), Some((true, false)));
    assert_eq!(kinds.next(), Some((false, true)));
    assert_eq!(kinds.next(), Some((false, true)), "an overload counts as unavailable");
    assert!(kinds.all(|kind| kind == (false, false)));
    let lost = RunError::Lost(LostReason::Expired);
    assert!(!lost.is_busy() && !lost.is_unavailable());
}

#[test]
fn overload_names_its_lock_and_blames_no_node() {
    let error = overloaded();
    assert!(error.is_overloaded() && error.readiness().is_none());
    assert_eq!(error.name(), Some(&LockName::new("account:9").unwrap()));
    assert_eq!(error.public_text(), "locks are not available at the moment");
    assert!(error.to_string().contains("in 1.0s and 0 attempts: this client is overloaded"), "{error}");
    assert_eq!(all().iter().filter(|error| error.is_overloaded()).count(), 1);
}

#[test]
fn retry_time_follows_holder_ttl_and_quarantines() {
    let after = |error: AcquireError| {
        assert_eq!(RunError::from(error.clone()).retry_after(), error.retry_after(), "{error}");
        assert_eq!(CampaignError::from(error.clone()).retry_after(), error.retry_after(), "{error}");
        error.retry_after().map(|after| after.as_secs())
    };
    assert_eq!(after(busy([Some(9); 3], Some(Some(2)))), Some(2), "as the look behind the limit says");
    assert_eq!(after(busy([Some(9); 3], Some(None))), None, "without expiry");
    assert_eq!(after(busy([Some(9), Some(4), Some(6)], None)), Some(6), "two of three are free then");
    assert_eq!(after(busy([Some(9), None, None], None)), None);
    let quarantined = |left| refused(RefusalReason::Quarantined, Some(left));
    assert_eq!(after(unavailable([quarantined(7), quarantined(5), quarantined(8)])), Some(7));
    let down = failed(NodeErrorKind::Unreachable);
    assert_eq!(after(unavailable([down.clone(), down, quarantined(5)])), None, "nobody knows");
    let denied = failed(NodeErrorKind::Denied);
    assert_eq!(after(unavailable([denied.clone(), denied, quarantined(5)])), None, "waiting does not help");
    assert!(all().into_iter().skip(2).all(|error| after(error).is_none()));
}

#[test]
fn public_text_hides_address_holder_and_name() {
    for error in all() {
        let text = RunError::from(error.clone()).public_text();
        assert_eq!(text, error.public_text());
        assert_eq!(text, CampaignError::from(error).public_text());
        assert!(!text.contains(|c: char| c.is_ascii_digit()), "{text}");
    }
}

/// All texts of an error and its sources.
fn chain(error: &(dyn Error + 'static)) -> Vec<String> {
    std::iter::successors(Some(error), |&error| error.source()).map(ToString::to_string).collect()
}

#[test]
fn source_chain_has_the_cause_without_repetition() {
    for error in all() {
        let (run, campaign) = (RunError::from(error.clone()), CampaignError::from(error.clone()));
        for outer in [&run as &(dyn Error + 'static), &campaign] {
            assert!(outer.source().is_some_and(|source| source.is::<AcquireError>()), "{outer}");
            let texts = chain(outer);
            assert_eq!(texts[1..], [error.to_string()]);
            let whole = texts.join(": ");
            assert!(texts[0].split(": ").all(|part| !texts[1].contains(part)), "{whole}");
        }
        assert_eq!(format!("{run:#}"), format!("the work did not run: {error}"));
        assert_eq!(format!("{campaign:#}"), format!("the leadership was not won: {error}"));
    }
    let failed = ExtendError::Failed { name: LockName::new("a").unwrap(), nodes: Vec::new() };
    for why in [failed, ExtendError::Lost(LostReason::Expired), ExtendError::Released] {
        let error = ProclaimError::from(why.clone());
        assert!(error.source().is_some_and(|source| source.is::<ExtendError>()));

        let short = error.to_string();
        let (outcome, _) = short.split_once(": ").unwrap();
        assert_eq!(format!("{error:#}"), format!("{outcome}: {why}"));
    }
}

#[test]
fn message_names_lock_and_failure_without_its_source() {
    let [busy, unavailable, _, name, ..] = &all()[..] else { panic!() };
    let shown = |error: &AcquireError| RunError::from(error.clone()).to_string();
    assert_eq!(shown(busy), "the work under account:9 did not run: the lock is busy");
    assert_eq!(
        shown(unavailable),
        "the work under account:9 did not run: locks are not available at the moment"
    );
    assert_eq!(shown(name), "the work did not run: the lock's name cannot be used");
    assert_eq!(
        CampaignError::from(busy.clone()).to_string(),
        "the leadership of account:9 was not won: the lock is busy"
    );
}

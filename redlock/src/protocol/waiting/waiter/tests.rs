use super::*;
use crate::protocol::waiting::failure::votes;

const RANDOM: u64 = 0x9e37_79b9_7f4a_7c15;

fn at(millis: u64) -> Instant {
    Instant::from_nanos(millis * 1_000_000)
}

fn begin(nodes: usize, slots: usize, max_retries: Option<u32>) -> Waiter<char> {
    let mut waiter = Waiter::new(WaitPolicy {
        quorum: Quorum::majority(nodes).unwrap(),
        slots,
        attempts: Attempts::with_retries(max_retries),
        poll_interval: Duration::from_millis(20),
        node_timeout: Duration::from_millis(500),
        entry_lifetime: Some(Duration::from_millis(1_500)),
    });
    assert_eq!(waiter.begin_attempt(|slot| slot > 0, RANDOM), Action::Round);
    waiter
}

fn fail(waiter: &mut Waiter<char>, replies: &str, millis: u64) -> Action {
    let votes = votes(replies);
    let round =
        FailedRound { votes: &votes, started: at(millis), ended: at(millis + 1), is_permanent: false };
    waiter.on_failure(&round, RANDOM)
}

#[test]
fn a_try_gives_up_at_once_on_a_holder() {
    assert_eq!(fail(&mut begin(3, 1, Some(0)), "aa.", 0), Action::GiveUp);
}

#[test]
fn a_try_repeats_a_bounded_number_of_split_rounds() {
    let mut waiter = begin(3, 1, Some(0));
    let actions = ('a'..='z').map(|owner| fail(&mut waiter, &format!("+{owner}!"), u64::from(owner) * 1_000));
    assert_eq!(actions.take_while(|action| matches!(action, Action::Backoff { .. })).count(), 16);
    assert_eq!(waiter.attempts(), 1);
}

#[test]
fn an_owner_that_outlasts_the_node_timeout_is_a_holder() {
    let mut waiter = begin(3, 1, Some(0));
    for millis in [0, 500] {
        assert!(matches!(fail(&mut waiter, "+a!", millis), Action::Backoff { .. }));
    }
    assert_eq!(fail(&mut waiter, "+a!", 502), Action::GiveUp);
}

#[test]
fn a_stale_key_on_a_minority_does_not_end_a_race() {
    let mut waiter = begin(3, 1, Some(0));
    fail(&mut waiter, "+ab", 0);
    assert!(matches!(fail(&mut waiter, "+ac", 1_000), Action::Backoff { .. }));
}

#[test]
fn a_late_reply_that_shows_a_holder_saves_the_next_round() {
    let mut waiter = begin(4, 1, Some(0));
    assert!(matches!(fail(&mut waiter, "aa..", 0), Action::Backoff { .. }));
    assert_eq!(waiter.on_late_replies(&votes("aaa."), at(2), RANDOM), Action::GiveUp);
}

#[test]
fn a_try_asks_for_every_slot_without_a_known_holder() {
    let mut waiter = begin(3, 4, Some(0));
    let states = [SlotState::Held, SlotState::Unknown, SlotState::Free, SlotState::Held];
    for (action, slot) in [(Action::Round, 2), (Action::Round, 1), (Action::GiveUp, 1)] {
        assert_eq!(fail(&mut waiter, "aa.", 0), Action::InspectSlots);
        assert_eq!(waiter.on_inspection(&states, at(2), RANDOM), action);
        assert_eq!(waiter.slot(), slot);
    }
}

#[test]
fn queued_waiter_takes_the_lowest_free_slot() {
    let mut waiter = begin(3, 3, None);
    waiter.choose(2);
    waiter.choose_reserved_slot(&[SlotState::Held, SlotState::Free, SlotState::Free]);
    assert_eq!(waiter.slot(), 1);
}

#[test]
fn a_try_waits_for_connections_once() {
    let mut waiter = begin(3, 1, Some(0));
    assert_eq!([0, 1].map(|millis| fail(&mut waiter, "+!!", millis)), [Action::Reconnect, Action::GiveUp]);
}

#[test]
fn single_attempt_carries_no_ticket() {
    assert!(!begin(3, 1, Some(0)).carries_ticket());
}

#[test]
fn last_attempt_passes_the_queue_once_after_a_check() {
    let mut waiter = begin(3, 1, Some(1));
    waiter.begin_attempt(|_| false, RANDOM);
    assert!(waiter.carries_ticket());
    assert!(matches!(fail(&mut waiter, "<<.", 0), Action::CheckQueue { .. }));

    // A reader yields to a queued writer even without a ticket.
    waiter.pass_queue(0);
    assert!(!waiter.carries_ticket());
    assert_eq!(fail(&mut waiter, "<<.", 30), Action::GiveUp);
}

#[test]
fn lost_turn_costs_no_retry_and_keeps_the_pause() {
    let mut waiter = begin(3, 1, Some(1));
    let pause = fail(&mut waiter, "aa.", 0);
    assert_eq!(waiter.on_turn(Turn::Ready, 0, at(2), RANDOM), Action::Round);
    assert_eq!(fail(&mut waiter, "bb.", 2), pause);
    assert_eq!(waiter.attempts(), 1);
}

#[test]
fn waiter_refreshes_its_entry_after_a_third_of_its_lifetime() {
    assert_eq!(fail(&mut begin(3, 1, None), "<<.", 0), Action::AwaitTurn { refresh_at: at(501) });
}

#[test]
fn the_round_after_an_outage_carries_no_ticket() {
    let mut waiter = begin(3, 1, None);
    fail(&mut waiter, "a!!", 0);
    assert!(!waiter.carries_ticket());
    assert_eq!(fail(&mut waiter, "aa!", 10), Action::Attempt);
    assert!(waiter.carries_ticket());
}

/// A waiter that has left the queue, because no quorum can notify it.
fn poller(max_retries: Option<u32>) -> Waiter<char> {
    let mut waiter = begin(3, 1, max_retries);
    fail(&mut waiter, "aa.", 0);
    waiter.on_turn(Turn::Unwatchable, 0, at(1), RANDOM);
    waiter
}

#[test]
fn caller_with_retries_keeps_its_pause_when_it_rejoins() {
    let mut waiter = poller(Some(5));
    waiter.begin_attempt(|_| false, RANDOM);
    let Action::SleepOrRejoin { until } = fail(&mut waiter, "aa.", 100) else { panic!() };

    assert_eq!(waiter.rejoin(at(102), !RANDOM), Action::AwaitTurn { refresh_at: until });
    assert!(waiter.carries_ticket());
    assert_eq!(waiter.attempts(), 2);
}

#[test]
fn poller_behind_a_ticket_leaves_its_owner_time_for_a_poll() {
    assert_eq!(fail(&mut poller(None), "<<.", 100), Action::Watch { poll_at: at(122) });
}

#[test]
fn split_vote_that_has_timed_out_is_not_taken_for_load() {
    let votes = votes("+a!");
    let round = FailedRound { votes: &votes, started: at(0), ended: at(500), is_permanent: false };
    for random in (1..10).map(|factor| RANDOM.wrapping_mul(factor)) {
        let action = poller(None).on_failure(&round, random);
        assert!(matches!(action, Action::Watch { poll_at } if poll_at <= at(1_000)), "{action:?}");
    }
}

#[test]
fn poller_behind_a_long_hold_takes_a_ticket_once_it_is_passed() {
    let mut waiter = poller(None);
    for seconds in 1..10 {
        fail(&mut waiter, "aa.", seconds * 1_000);
        assert!(!waiter.carries_ticket());
    }

    for (replies, carries_ticket) in [("bb.", true), ("<<.", false), ("bb.", true), ("b!!", false)] {
        fail(&mut waiter, replies, 10_000);
        assert_eq!(waiter.carries_ticket(), carries_ticket, "{replies}");
    }
}

#[test]
fn poller_among_brief_holds_takes_a_ticket_after_a_second_except_for_its_last_attempt() {
    let mut waiter = poller(Some(1));
    for (replies, millis, carries_ticket) in [("bb.", 10, false), ("cc.", 1_009, false), ("dd.", 1_010, true)]
    {
        fail(&mut waiter, replies, millis);
        assert_eq!(waiter.carries_ticket(), carries_ticket, "{replies}");
    }

    waiter.begin_attempt(|_| false, RANDOM);
    assert!(!waiter.carries_ticket());
}

#[test]
fn waiter_overflows_once_full_queues_prevent_a_quorum() {
    use NodeTurn::{Clear, Full, Silent};
    let decide = |results: &[NodeTurn]| Turn::decide(results, Quorum::majority(3).unwrap());
    assert_eq!(decide(&[Full, Full]), None);
    assert_eq!(decide(&[Full, Clear, Clear]), Some(Turn::Ready));
    assert_eq!(decide(&[Full, Silent, Clear]), Some(Turn::Overflow));
    assert_eq!(decide(&[Silent, Silent]), Some(Turn::Unwatchable));
}

#[test]
fn a_waiter_behind_a_full_queue_backs_off_with_its_ticket() {
    let mut waiter = begin(3, 1, None);
    fail(&mut waiter, "<<.", 0);
    let Action::AwaitCapacity { poll_at } = waiter.on_turn(Turn::Overflow, 0, at(0), RANDOM) else {
        panic!()
    };
    assert!((at(2_000)..=at(4_000)).contains(&poll_at) && waiter.carries_ticket());
}

#[test]
fn waiter_for_a_permit_inspects_the_slots_after_it_has_moved_up() {
    for (replies, action) in [("<<.", Action::InspectSlots), ("+a!", Action::Round)] {
        let mut waiter = begin(3, 4, None);
        fail(&mut waiter, replies, 100);
        assert_eq!(waiter.on_turn(Turn::Ready, 0, at(102), RANDOM), Action::Attempt);
        assert_eq!(waiter.begin_attempt(|_| false, RANDOM), action);
    }
}

#[test]
fn a_loser_polls_until_it_meets_one_holder_twice() {
    let mut waiter = Waiter::new(WaitPolicy { entry_lifetime: None, ..begin(3, 1, None).policy });
    assert!(matches!(fail(&mut waiter, "aa.", 0), Action::Watch { .. }));
    assert_eq!(waiter.on_notified(0, at(1), RANDOM), Action::Attempt);
    for replies in ["bb.", "cc.", "+de", "eff"] {
        assert!(matches!(fail(&mut waiter, replies, 2), Action::Sleep { .. }), "{replies}");
    }
    assert!(matches!(fail(&mut waiter, "ff.", 3), Action::Watch { .. }));
    assert!(matches!(waiter.on_notified(0, at(4), RANDOM), Action::Sleep { .. }));
}

#[test]
fn a_waiter_that_expects_rivals_polls_first() {
    let mut waiter = Waiter::new(WaitPolicy { entry_lifetime: None, ..begin(3, 1, None).policy });
    waiter.expect_rivals();
    waiter.begin_attempt(|_| false, RANDOM);
    for (replies, has_met_rivals) in [("aa.", false), ("bb.", true)] {
        assert!(matches!(fail(&mut waiter, replies, 0), Action::Sleep { .. }));
        waiter.begin_attempt(|_| false, RANDOM);
        assert_eq!(waiter.has_met_rivals(), has_met_rivals);
    }
    assert!(matches!(fail(&mut waiter, "bb.", 1), Action::Watch { .. }) && !waiter.has_met_rivals());
}

#[test]
fn sleep_without_a_quorum_leaves_time_for_a_last_round() {
    let end = |retries, ttl, deadline: Option<u64>, now| {
        let ttl = Duration::from_millis(ttl);
        begin(3, 1, retries).sleep_without_quorum(at(now + 20), ttl, deadline.map(at), at(now))
    };
    assert_eq!([end(None, 30_000, None, 0), end(None, 100, None, 0)], [at(2_020), at(120)]);
    assert_eq!(end(None, 30_000, Some(1_500), 0), at(875));
    assert_eq!(end(None, 30_000, Some(1_500), 875), at(2_895));
    assert_eq!(end(Some(3), 30_000, None, 0), at(20));
}

#[test]
fn only_limited_attempts_guess_a_spare_slot_and_each_once() {
    assert!(!begin(3, 4, None).may_guess_spare());

    let mut waiter = begin(3, 4, Some(3));
    for _ in 0..2 {
        fail(&mut waiter, "<<.", 0);
        assert!(waiter.may_guess_spare());

        waiter.on_spare_failure(RoundFailure::Held { remaining: None });
        assert!(!waiter.may_guess_spare());
        waiter.begin_attempt(|_| false, RANDOM);
    }
}

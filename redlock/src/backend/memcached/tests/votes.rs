use super::fixture::*;
use crate::backend::memcached::ends::Write;
use crate::backend::memcached::vote;
use crate::env::lock;

/// Every kind of vote that succeeds when undisturbed, and whether the owner holds the lock
/// beforehand.
const VOTES: [(Vote, bool); 8] = [
    (Vote::Acquire, false),
    (Vote::Acquire, true),
    (Vote::Extend, true),
    (Vote::Restore, false),
    (Vote::Restore, true),
    (Vote::Raise, true),
    (Vote::Revoke, false),
    (Vote::Revoke, true),
];

/// The outcome of one vote that had an event injected before one of its commands.
struct Run {
    fixture: Fixture,
    vote: Vote,
    was_held: bool,
    reply: Result<Reply, NodeError>,
    /// The commands that the undisturbed vote sends from the point of the event onwards.
    planned: Vec<String>,
    /// The commands that were actually sent after the event.
    sent: Vec<String>,
}

impl Run {
    fn is_granted(&self) -> bool {
        matches!(self.reply, Ok(Reply::Granted(_)))
    }

    fn would_read(&self, key: &str) -> bool {
        self.planned.contains(&format!("mg {key}"))
    }

    /// Asserts that the vote has not stored or extended the lock without reporting it. The engine
    /// releases a lock only after a grant or an error with an unknown effect.
    fn assert_no_hidden_lock(&self) {
        let is_reported =
            self.is_granted() || matches!(&self.reply, Err(error) if error.effect == Effect::Unknown);
        let Some(item) = self.fixture.item(LOCK) else { return };

        let is_unchanged = self.was_held && item.end == START_SECONDS + 5;
        assert!(is_reported || is_unchanged);
    }
}

fn store_own_lock(server: &mut Server) {
    server.set(LOCK, &OWNER.to_hex(), START_SECONDS + 5);
}

fn store_rival(server: &mut Server) {
    server.set(LOCK, "rival", START_SECONDS + 5);
}

fn is_write(command: &str) -> bool {
    !command.starts_with("mg") && command.ends_with(LOCK)
}

async fn prepare(is_held: bool) -> Fixture {
    let fixture = Fixture::admitted().await;
    if is_held {
        store_own_lock(&mut fixture.server());
    }
    fixture.server().commands.clear();
    fixture
}

async fn before_each_command(event: fn(&mut Server, &str), check: fn(&Run)) {
    for (vote, was_held) in VOTES {
        let undisturbed = prepare(was_held).await;
        undisturbed.grant(vote).await;
        let commands = undisturbed.server().commands.clone();

        for place in 0..commands.len() {
            let fixture = prepare(was_held).await;
            fixture.server().hook = Some(Box::new(move |server, command| {
                if server.commands.len() == place {
                    event(server, command);
                }
            }));

            let reply = fixture.vote(vote).await;
            let sent = fixture.server().commands[place..].to_vec();
            assert!(!sent.is_empty(), "{vote:?} has ended before the event at command {place}");
            println!("{vote:?}, held: {was_held}, event before {sent:?}: {reply:?}");
            check(&Run { fixture, vote, was_held, reply, planned: commands[place..].to_vec(), sent });
        }
    }
}

#[tokio::test]
async fn changed_marker_fails_a_vote_at_any_step() {
    before_each_command(
        |server, _| server.set(MARKER, "other", MAX_END),
        |run| {
            assert_eq!(run.reply.is_err(), run.would_read(MARKER));
            run.assert_no_hidden_lock();
        },
    )
    .await;
}

#[tokio::test]
async fn lost_canary_fails_a_vote_at_any_step() {
    before_each_command(|server, _| server.remove(CANARY), |run| assert!(run.reply.is_err())).await;
}

#[tokio::test]
async fn rival_keeps_its_lock_at_any_step() {
    before_each_command(
        |server, _| store_rival(server),
        |run| {
            assert_eq!(run.is_granted(), !run.would_read(LOCK));

            let item = run.fixture.item(LOCK).unwrap();
            assert_eq!(item.value, "rival");
            assert_eq!(item.end, START_SECONDS + 5);

            // No counter is written after a read has shown the rival.
            let mut later = run.sent.iter().skip_while(|&command| *command != format!("mg {LOCK}"));
            assert!(!later.any(|command| is_write(command) && command.ends_with(COUNTER)));
        },
    )
    .await;
}

#[tokio::test]
async fn lock_that_vanishes_is_granted_only_if_it_is_stored_again() {
    before_each_command(
        |server, _| server.remove(LOCK),
        |run| {
            let is_stored = run.fixture.item(LOCK).is_some();
            assert_eq!(run.is_granted(), is_stored || !run.would_read(LOCK));
            assert!(!is_stored || !matches!(run.vote, Vote::Extend | Vote::Raise));
        },
    )
    .await;
}

#[tokio::test]
async fn broken_connection_hides_no_write() {
    before_each_command(|server, _| server.next_reply = Some(""), Run::assert_no_hidden_lock).await;
}

#[tokio::test]
async fn refused_write_grants_nothing_and_hides_no_earlier_one() {
    before_each_command(
        |server, command| {
            if !command.starts_with("mg") {
                server.next_reply = Some("SERVER_ERROR out of memory");
            }
        },
        |run| {
            let is_needless = run.was_held && run.sent[0] == format!("add {LOCK}");
            assert_eq!(run.is_granted(), is_needless || run.sent[0].starts_with("mg"));
            run.assert_no_hidden_lock();
        },
    )
    .await;
}

#[tokio::test]
async fn no_write_is_begun_after_the_deadline() {
    before_each_command(
        |server, _| server.env.advance(SECOND),
        |run| {
            // Updating the counter bound is the first step of writing the counter, so that write
            // may still follow.
            let is_writing_counter = run.sent[0].ends_with(TOP);
            assert!(is_writing_counter || !run.sent[1..].iter().any(|command| is_write(command)));
            run.assert_no_hidden_lock();
        },
    )
    .await;
}

#[tokio::test]
async fn late_request_sends_nothing() {
    for (vote, is_held) in VOTES {
        let fixture = prepare(is_held).await;
        let reply = fixture.vote_until(vote, START.saturating_sub(SECOND)).await;

        assert_eq!(reply, Ok(Reply::Refused(Refusal::new(RefusalReason::Stale, None))));
        assert!(fixture.server().commands.is_empty(), "{vote:?}");
    }
}

#[tokio::test]
async fn server_without_a_marker_gets_no_vote() {
    for (vote, _) in VOTES {
        let fixture = Fixture::connected(true).await;
        assert!(fixture.vote(vote).await.is_err());
        assert!(!fixture.server().commands.iter().any(|command| command.ends_with(LOCK)), "{vote:?}");
    }
}

#[tokio::test]
async fn restore_writes_nothing_after_a_flush() {
    let fixture = prepare(false).await;
    fixture.server().remove(MARKER);

    assert!(fixture.vote(Vote::Restore).await.is_err());
    assert!(!fixture.server().commands.iter().any(|command| is_write(command)));
}

#[tokio::test]
async fn flush_takes_back_only_the_own_lock() {
    for vote in [Vote::Acquire, Vote::Restore] {
        let fixture = prepare(false).await;
        fixture.before("add", LOCK, |server| server.remove(MARKER));
        assert_eq!(fixture.vote(vote).await.unwrap_err().effect, Effect::None);
        assert_eq!(fixture.item(LOCK), None);
    }

    let fixture = prepare(false).await;
    fixture.server().remove(MARKER);
    store_rival(&mut fixture.server());
    assert!(fixture.vote(Vote::Acquire).await.is_err());
    assert!(fixture.item(LOCK).is_some());
}

#[tokio::test]
async fn lock_that_cannot_be_taken_back_has_an_unknown_effect() {
    let fixture = prepare(false).await;
    fixture.server().remove(MARKER);
    fixture.before("md", LOCK, store_own_lock);

    assert_eq!(fixture.vote(Vote::Acquire).await.unwrap_err().effect, Effect::Unknown);
}

#[tokio::test]
async fn grant_lasts_for_its_ttl_even_if_an_earlier_request_has_stored_the_lock() {
    for vote in [Vote::Acquire, Vote::Restore, Vote::Revoke] {
        let fixture = prepare(false).await;
        fixture.before("add", LOCK, store_own_lock);
        fixture.grant(vote).await;

        assert!(fixture.item(LOCK).unwrap().end > START_SECONDS + 10, "{vote:?}");
    }
}

#[tokio::test]
async fn no_vote_shortens_a_lock_or_its_counter() {
    for (vote, _) in VOTES {
        let fixture = prepare(false).await;
        fixture.server().set(LOCK, &OWNER.to_hex(), START_SECONDS + 100);
        fixture.server().set(COUNTER, "1 other", MAX_END);
        fixture.grant(vote).await;

        assert!(fixture.item(LOCK).unwrap().end >= START_SECONDS + 100, "{vote:?}");
        assert_eq!(fixture.item(COUNTER).unwrap().end, MAX_END, "{vote:?}");
    }
}

#[tokio::test]
async fn release_spares_a_successor() {
    for command in ["mg", "md"] {
        let fixture = prepare(true).await;
        fixture.before(command, LOCK, store_rival);
        let released = fixture.shard().release(ReleaseRequest::new(name(), OWNER, None)).await.unwrap();

        assert!(!released.was_held);
        assert!(fixture.item(LOCK).is_some());
    }
}

#[tokio::test]
async fn release_is_settled_only_after_every_unanswered_request() {
    let fixture = prepare(false).await;
    for _ in 0..2 {
        fixture.server().next_reply = Some("");
        fixture.vote(Vote::Acquire).await.unwrap_err();
        eventually(|| fixture.shard().session().is_ok()).await;
        fixture.env.advance(5 * SECOND);
    }

    // The locks of the two requests would end after 12 s and 17 s.
    for is_settled in [false, false, true] {
        let released =
            fixture.shard().release(ReleaseRequest::new(name(), OWNER, Some(START))).await.unwrap();
        assert_eq!(released.settled, is_settled);
        fixture.env.advance(5 * SECOND);
    }
}

#[tokio::test]
async fn token_exceeds_a_counter_that_is_written_meanwhile() {
    let fixture = prepare(false).await;
    fixture.before("add", COUNTER, |server| server.set(COUNTER, &format!("{HIGH_TOKEN} other"), MAX_END));

    assert_eq!(fixture.grant(Vote::Acquire).await.counter, Some(HIGH_TOKEN + 1));
}

#[tokio::test]
async fn exhausted_counter_removes_only_a_lock_that_this_request_has_written() {
    for was_held in [false, true] {
        let fixture = prepare(false).await;
        fixture.server().set(COUNTER, &format!("{} other", crate::FencingToken::MAX), MAX_END);
        if was_held {
            fixture.server().set(LOCK, &OWNER.to_hex(), MAX_END);
        }

        let exhausted = Reply::Refused(Refusal::new(RefusalReason::Exhausted, None));
        assert_eq!(fixture.vote(Vote::Acquire).await, Ok(exhausted));
        assert_eq!(fixture.item(LOCK).is_some(), was_held);
    }
}

#[tokio::test]
async fn counter_bound_covers_the_time_the_floor_and_every_counter() {
    let fixture = prepare(true).await;
    assert_eq!(fixture.probe().await.unwrap().ceiling, Some(START_MICROS + 10_000_000));

    fixture.grant(Vote::Raise).await;
    assert_eq!(fixture.probe().await.unwrap().ceiling, Some(HIGH_TOKEN));

    fixture.mark(Mark::Raise { floor: HIGH_TOKEN + 1 }).await;
    assert_eq!(fixture.probe().await.unwrap().ceiling, Some(HIGH_TOKEN + 1));
}

#[tokio::test]
async fn counter_bound_never_falls() {
    let fixture = prepare(true).await;
    fixture.before("add", TOP, |server| server.set(TOP, &(HIGH_TOKEN + 1).to_string(), MAX_END));
    fixture.grant(Vote::Raise).await;

    assert_eq!(fixture.probe().await.unwrap().ceiling, Some(HIGH_TOKEN + 1));
}

#[tokio::test]
async fn unguarded_counter_starts_ahead_of_the_wall_clock_and_not_behind_the_server() {
    for (wall_lead, token_lead) in [(3_000_000, 4_000_000), (-3_000_000, 0)] {
        let fixture = Fixture::connected(false).await;
        *lock(&fixture.env.wall_lead_micros) = wall_lead;

        assert_eq!(fixture.grant(Vote::Acquire).await.counter, Some(START_MICROS + token_lead));
    }
}

#[tokio::test]
async fn missing_lock_proves_nothing_after_a_flush() {
    let fixture = prepare(false).await;
    fixture.server().remove(MARKER);
    fixture.shard().inspect(name()).await.unwrap();

    assert_eq!(
        fixture.node.memory_status(),
        MemoryStatus::Unmarked(None),
        "the engine judges the reply by this"
    );
}

/// All revokers write the same value, so the item that is read back may have been written by
/// another client, with a different expiry.
#[tokio::test]
async fn end_of_a_tombstone_is_not_remembered() {
    let fixture = prepare(false).await;
    fixture.grant(Vote::Revoke).await;

    let process = fixture.shard().session().unwrap().process;
    let write = Write { process, owner: OWNER.tombstone(), cas: fixture.item(LOCK).unwrap().cas };
    assert_eq!(fixture.shard().ends().of(&write), None);
}

#[tokio::test]
async fn unsent_command_hides_no_earlier_write() {
    let fixture = Fixture::admitted().await;
    let mut vote = vote::Vote::new(fixture.shard(), &name(), OWNER).unwrap();
    let (is_added, _) = vote.add(START_SECONDS + 5).await.unwrap();
    assert!(is_added);

    fixture.reconnect().await;

    assert_eq!(vote.free().await.unwrap_err().effect, Effect::Unknown);
}

use futures::future::{join, join_all};

use super::fixture::*;
use crate::env::Env;
use crate::id::LockName;

#[tokio::test]
async fn eviction_just_before_the_write_undoes_the_grant() {
    let fixture = Fixture::admitted().await;
    fixture.before("add", LOCK, |server| server.evictions = 1);

    let error = fixture.vote(Vote::Acquire).await.unwrap_err();

    assert_eq!((error.kind, error.effect), (NodeErrorKind::Unsupported, Effect::None), "{error}");
    assert_eq!([LOCK, COUNTER].map(|key| fixture.item(key)), [None, None]);
}

#[tokio::test]
async fn repeated_acquire_after_an_eviction_fails_and_keeps_the_lock() {
    let fixture = Fixture::admitted().await;
    fixture.grant(Vote::Acquire).await;
    fixture.server().evictions = 1;

    let error = fixture.vote(Vote::Acquire).await.unwrap_err();

    assert_eq!((error.kind, error.effect), (NodeErrorKind::Unsupported, Effect::Unknown), "{error}");
    assert!(fixture.item(LOCK).is_some());
}

#[tokio::test]
async fn only_an_acquire_reads_the_counters() {
    let fixture = Fixture::admitted().await;
    fixture.server().evictions = 1;
    fixture.server().commands.clear();

    for vote in [Vote::Restore, Vote::Extend, Vote::Raise, Vote::Revoke] {
        fixture.grant(vote).await;
    }

    assert!(!fixture.server().commands.contains(&"stats".to_owned()));
}

/// Starts an acquire for each name, before the connection writes any of them.
async fn acquire_together(fixture: &Fixture, names: &[&str]) -> Vec<Result<Reply, NodeError>> {
    let acquire = |name: &&str| {
        let request = AcquireRequest::new(LockName::new(*name).unwrap(), OWNER, TTL, fixture.env.now());
        fixture.shard().acquire(request)
    };
    in_time(join_all(names.iter().map(acquire))).await
}

#[tokio::test]
async fn concurrent_acquires_share_one_reading_behind_their_writes() {
    let fixture = Fixture::connected(false).await;
    fixture.server().commands.clear();

    let replies = acquire_together(&fixture, &["a", "b", "c"]).await;

    assert!(replies.iter().all(|reply| matches!(reply, Ok(Reply::Granted(_)))), "{replies:?}");
    assert_eq!(fixture.server().commands, ["add a", "mg a", "add b", "mg b", "add c", "mg c", "stats"]);
}

#[tokio::test]
async fn eviction_before_the_last_write_of_a_batch_undoes_all_its_grants() {
    let fixture = Fixture::admitted().await;
    fixture.before("add", "c", |server| server.evictions = 1);

    for reply in acquire_together(&fixture, &["a", "b", "c"]).await {
        let error = reply.unwrap_err();
        assert_eq!((error.kind, error.effect), (NodeErrorKind::Unsupported, Effect::None), "{error}");
    }
    assert_eq!(["a", "b", "c"].map(|key| fixture.item(key)), [None, None, None]);
}

#[tokio::test]
async fn acquire_does_not_share_a_reading_that_is_already_in_flight() {
    let fixture = Fixture::admitted().await;
    fixture.before("add", "late", |server| server.evictions = 1);

    // The connection writes the first batch while this task yields.
    let late = async {
        tokio::task::yield_now().await;
        acquire_together(&fixture, &["late"]).await
    };
    let (early, late) = join(acquire_together(&fixture, &["early"]), late).await;

    assert!(matches!(early[..], [Ok(Reply::Granted(_))]), "{early:?}");
    assert!(matches!(&late[..], [Err(error)] if error.kind == NodeErrorKind::Unsupported), "{late:?}");
}

#[tokio::test]
async fn batch_without_its_reading_grants_nothing() {
    // The server closes the connection, sends another kind of reply, or leaves out the counters.
    for (reply, effect) in [("", Effect::Unknown), ("STORED", Effect::Unknown), ("END", Effect::None)] {
        let fixture = Fixture::admitted().await;
        fixture.server().hook = Some(Box::new(move |server, command| {
            if command == "stats" {
                server.next_reply = Some(reply);
            }
        }));

        for result in acquire_together(&fixture, &["a", "b"]).await {
            assert_eq!(result.unwrap_err().effect, effect, "{reply:?}");
        }
    }
}

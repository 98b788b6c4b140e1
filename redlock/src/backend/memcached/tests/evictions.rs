use super::fixture::*;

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

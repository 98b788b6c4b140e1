use super::fixture::*;

const QUARANTINE: Mark = Mark::Quarantine { incarnation: INCARNATION, lasts: MAX_TTL };

/// Simulates a flush that deletes the canary but spares the marker, which is read constantly.
fn flush(server: &mut Server) {
    server.flushes += 1;
    server.remove(CANARY);
}

#[tokio::test]
async fn quarantine_counts_from_the_latest_time_that_the_server_may_have() {
    let fixture = Fixture::connected(true).await;
    fixture.server().lead_seconds = 3;
    let marker = fixture.mark(QUARANTINE).await.marker().unwrap();
    assert_eq!(marker.until, START_MICROS + 35_000_000);

    fixture.env.advance(31 * SECOND);
    assert!(!fixture.mark(Mark::Admit { floor: HIGH_TOKEN }).await.may_grant());
    assert!(matches!(fixture.vote(Vote::Acquire).await, Ok(Reply::Refused(_))));

    fixture.env.advance(SECOND);
    fixture.mark(Mark::Admit { floor: HIGH_TOKEN }).await;
    assert_eq!(fixture.grant(Vote::Acquire).await.counter, Some(HIGH_TOKEN + 1));
}

#[tokio::test]
async fn change_of_a_marker_hides_no_loss_of_data() {
    for loss in [flush, |server: &mut Server| server.remove(MARKER)] {
        let fixture = Fixture::admitted().await;
        loss(&mut fixture.server());

        assert_eq!(fixture.mark(Mark::Raise { floor: 2 }).await.marker(), None);
    }
}

#[tokio::test]
async fn flush_during_the_write_of_a_marker_is_noticed() {
    let fixture = Fixture::admitted().await;
    fixture.server().commands.clear();
    fixture.mark(Mark::Raise { floor: 2 }).await;
    assert!(
        !fixture.server().commands.contains(&format!("add {CANARY}")),
        "that would replace a flushed canary"
    );

    fixture.before("cas", MARKER, flush);
    assert_eq!(fixture.mark(Mark::Raise { floor: 3 }).await.marker(), None);
}

#[tokio::test]
async fn probe_after_a_loss_of_data_has_no_counter_bound() {
    for loss in [flush, |server: &mut Server| server.remove(MARKER)] {
        let fixture = Fixture::admitted().await;
        loss(&mut fixture.server());
        let session = fixture.shard().session().unwrap();

        assert_eq!(fixture.shard().read_identity(&session).await.unwrap().ceiling, None);
        eventually(|| fixture.node.memory_status().marker().is_none()).await;
    }
}

#[tokio::test]
async fn flushed_marker_stays_invalid() {
    let fixture = Fixture::admitted().await;
    flush(&mut fixture.server());

    for _ in 0..2 {
        fixture.reconnect().await;
        assert_eq!(fixture.node.memory_status().marker(), None);
    }
}

#[tokio::test]
async fn evicted_canary_is_replaced_only_without_a_flush() {
    for event in [flush, |server: &mut Server| server.next_reply = Some("SERVER_ERROR out of memory")] {
        let fixture = Fixture::admitted().await;
        fixture.server().remove(CANARY);
        fixture.before("add", CANARY, event);
        fixture.reconnect().await;

        assert_eq!(fixture.node.memory_status().marker(), None);
    }
}

#[tokio::test]
async fn marker_of_another_process_is_invalid() {
    let fixture = Fixture::admitted().await;
    fixture.server().pid += 1;
    fixture.reconnect().await;

    assert_eq!(fixture.node.memory_status(), MemoryStatus::Unmarked(Some(node_set())));
}

#[tokio::test]
async fn marker_of_a_later_version_is_refused() {
    let fixture = Fixture::start(|config| config.restart_guard(true)).await;
    fixture.server().set(MARKER, "2 later", MAX_END);

    assert_eq!(fixture.probe().await.unwrap_err().kind, NodeErrorKind::Foreign);
}

#[tokio::test]
async fn roster_changes_only_from_the_expected_text() {
    let fixture = Fixture::admitted().await;
    assert_eq!(fixture.shard().swap_roster(b"", b"first").await.unwrap(), b"first");
    assert_eq!(fixture.shard().swap_roster(b"", b"second").await.unwrap(), b"first");
    assert_eq!(fixture.probe().await.unwrap().roster.unwrap(), b"first");
}

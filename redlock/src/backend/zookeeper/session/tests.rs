//! Tests sessions against a real server, with a virtual clock on the client.
#![allow(clippy::unwrap_used, reason = "helpers of tests")]

use futures::FutureExt as _;

use super::*;
use crate::backend::connection::fixture::{SECOND, in_time, local};
use crate::testing::servers::ZooKeeperEnsemble;
use crate::testing::virtual_env::VirtualEnv;

const TIMEOUT: Duration = Duration::from_secs(300);
const TOUCH_DELAY: Duration = Duration::from_secs(2);
const TTL: Duration = Duration::from_secs(10);

/// Opens a session, and creates its marker.
async fn open(server: &ZooKeeperEnsemble, time: &VirtualEnv) -> Session {
    let address = &server.addresses()[0];
    let port = address.rsplit(':').next().unwrap().parse().unwrap();
    let client = Client::connector().with_session_timeout(TIMEOUT).connect(address).await.unwrap();

    let target = Target { member: local(port), address: None };
    let connection = Connection { client, target, opened: time.now() };
    let heartbeats = Heartbeats::new(time.now(), TIMEOUT, TOUCH_DELAY);
    let tree = Tree::new("", "locks");
    let session = Session::new(connection, 0, time.env(), &tree, Acls::anyone_all(), heartbeats);

    session.client.mkdir(&tree.sessions(), &session.options(CreateMode::Persistent)).await.unwrap();
    session.client.create(&session.marker, &[], &session.options(CreateMode::Ephemeral)).await.unwrap();
    session.registered.set(()).unwrap();
    session
}

/// Whether a grant with this TTL would go ahead now.
fn outlasts(session: &Session, ttl: Duration) -> bool {
    session.wait_until_outlasts(ttl).now_or_never().is_some()
}

/// All cases share one server, because Java is slow to start.
#[tokio::test]
async fn session_outlasts_its_locks() {
    let server = ZooKeeperEnsemble::options().longest_session(TIMEOUT).start(1).unwrap();
    let time = VirtualEnv::new(1);

    grant_waits_for_a_heartbeat_that_has_reached_the_leader(open(&server, &time).await, &time).await;
    heartbeat_without_the_marker_proves_nothing(open(&server, &time).await, &time).await;
    fenced_session_cannot_write(open(&server, &time).await).await;
    dropped_session_stays_open_for_its_longest_lock(open(&server, &time).await, &time).await;
    unanswered_heartbeat_proves_nothing(open(&server, &time).await, &time, &server).await;
}

async fn grant_waits_for_a_heartbeat_that_has_reached_the_leader(session: Session, time: &VirtualEnv) {
    time.advance(TIMEOUT - TTL);
    assert!(outlasts(&session, TTL));

    time.advance(SECOND);
    let mut wait = Box::pin(session.wait_until_outlasts(TTL));
    assert!(wait.as_mut().now_or_never().is_none(), "the session may end before the TTL");

    // The heartbeat counts from when it was sent, not from its reply.
    let sent = time.now();
    let mut heartbeat = Box::pin(session.send_heartbeat());
    assert!(heartbeat.as_mut().now_or_never().is_none());
    time.advance(TOUCH_DELAY / 2);
    heartbeat.await.unwrap();
    assert!(wait.as_mut().now_or_never().is_none(), "the leader may not know of the heartbeat");

    time.advance(TOUCH_DELAY / 2);
    assert!(wait.now_or_never().is_some());
    assert_eq!(session.lives_until(time.now()), sent + TIMEOUT);
}

async fn heartbeat_without_the_marker_proves_nothing(session: Session, time: &VirtualEnv) {
    time.advance(TIMEOUT);
    session.client.delete(&session.marker, None).await.unwrap();
    assert_eq!(session.send_heartbeat().await, Err(Error::NoNode));

    time.advance(TOUCH_DELAY);
    assert!(!outlasts(&session, TTL));
}

async fn fenced_session_cannot_write(session: Session) {
    assert!(session.begin().unwrap().commit().await.is_ok());

    session.client.set_data(&session.marker, &[], None).await.unwrap();
    assert!(session.begin().unwrap().commit().await.is_err());
}

async fn dropped_session_stays_open_for_its_longest_lock(session: Session, time: &VirtualEnv) {
    let mut state = session.client.state_watcher();
    session.keep_open_until(time.now() + TTL);
    session.keep_open_until(time.now() + SECOND);
    drop(session);

    time.advance(TTL - SECOND);
    assert_eq!(time.tasks(), 1, "a task must still keep the client");

    time.advance(SECOND);
    assert_eq!(in_time(state.changed()).await, SessionState::Closed);
}

async fn unanswered_heartbeat_proves_nothing(
    session: Session,
    time: &VirtualEnv,
    server: &ZooKeeperEnsemble,
) {
    time.advance(TIMEOUT);
    server.member(0).pause().unwrap();

    // The request must be in flight before the kill. Otherwise the client library would buffer it
    // for its next connection.
    let mut heartbeat = Box::pin(session.send_heartbeat());
    assert!(heartbeat.as_mut().now_or_never().is_none());
    tokio::task::yield_now().await;
    server.member(0).kill();
    in_time(heartbeat).await.unwrap();

    time.advance(TOUCH_DELAY);
    assert!(!outlasts(&session, TTL));
}

use tokio::sync::oneshot;

use super::*;
use crate::backend::connection::fixture::*;
use crate::node::Cause;

type Answer = io::Result<Vec<SocketAddr>>;

fn server() -> Endpoint {
    Endpoint { host: "server.test".to_owned(), port: 1 }
}

fn lookup_error(text: &str) -> io::Error {
    io::Error::other(format!("failed to lookup address information: {text}"))
}

async fn accepting() -> SocketAddr {
    socket_address(&listen(|_| async { None }).await)
}

async fn dialer_that_knows(address: SocketAddr) -> (Arc<Dialer>, Arc<ManualEnv>) {
    let env = ManualEnv::new();
    let dialer = Dialer::new(&Default::default(), Default::default(), &(env.clone() as _)).unwrap();

    env.hold_lookup().send(Ok(vec![address])).unwrap();
    dialer.resolve(&server()).await.unwrap();
    (dialer, env)
}

/// Resolves the name while its lookup hangs. Returns the sender for the late answer.
async fn fall_back(dialer: &Dialer, env: &ManualEnv, expected: SocketAddr) -> oneshot::Sender<Answer> {
    let answer = env.hold_lookup();
    let _running = dialer.start_lookup(&server());
    env.advance(HEAD_START);

    assert_eq!(in_time(dialer.resolve(&server())).await, Ok(vec![expected]));
    answer
}

#[tokio::test]
async fn temporary_failure_keeps_the_address_but_no_such_name_removes_it() {
    let address = accepting().await;
    let (dialer, env) = dialer_that_knows(address).await;

    for (error, expected) in [
        (io::ErrorKind::TimedOut.into(), Some(vec![address])),
        (io::Error::from_raw_os_error(11_002), Some(vec![address])),
        (lookup_error("Name or service not known"), None),
        (io::ErrorKind::TimedOut.into(), None),
    ] {
        env.hold_lookup().send(Err(error)).unwrap();
        assert_eq!(dialer.resolve(&server()).await.ok(), expected);
    }
}

#[tokio::test]
async fn refusal_at_a_remembered_address_does_not_show_a_stopped_server() {
    let (closed, _socket) = refusing().await;
    let (dialer, env) = dialer_that_knows(socket_address(&closed)).await;

    env.hold_lookup().send(Err(io::ErrorKind::TimedOut.into())).unwrap();
    let failure = dialer.open(&server()).await.map(drop).unwrap_err();
    assert_eq!(failure.cause, Cause::NoContact);
    assert!(
        failure.to_string().contains("DNS") && failure.to_string().contains("connection refused"),
        "{failure}"
    );
    assert_eq!(dialer.fallback_failed_at(), START);
}

/// Returns an address that ignores connection requests, because its backlog is full. Keep the
/// returned sockets alive.
#[cfg(target_os = "linux")]
async fn silent() -> (SocketAddr, tokio::net::TcpListener, tokio::net::TcpStream) {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(socket_address(&local(0))).unwrap();
    let listener = socket.listen(0).unwrap();

    let address = listener.local_addr().unwrap();
    (address, listener, tokio::net::TcpStream::connect(address).await.unwrap())
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn answer_ends_the_attempt_at_a_silent_remembered_address() {
    let (old, _listener, _backlog) = silent().await;
    let server = server();

    for answer in [Ok(vec![accepting().await]), Err(lookup_error("Name or service not known"))] {
        let (dialer, env) = dialer_that_knows(old).await;
        env.hold_lookup().send(Err(io::ErrorKind::TimedOut.into())).unwrap();
        let mut resolved = dialer.resolve(&server);
        assert!((&mut resolved).now_or_never().is_none());

        let expected = answer.as_ref().ok().cloned();
        env.hold_lookup().send(answer).unwrap();
        assert_eq!(in_time(resolved).await.ok(), expected);
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn repeated_lookup_that_hangs_delays_neither_the_fallback_nor_the_next_attempt() {
    let (old, listener, _backlog) = silent().await;
    let server = server();
    let (dialer, env) = dialer_that_knows(old).await;
    env.hold_lookup().send(Err(io::ErrorKind::TimedOut.into())).unwrap();
    let mut resolved = dialer.resolve(&server);
    assert!((&mut resolved).now_or_never().is_none());

    let _unanswered = env.hold_lookup();
    let make_room = async {
        eventually(|| lock(&env.held_lookup).is_none()).await;
        listener.accept().await.unwrap()
    };
    let (addresses, _) = in_time(futures::future::join(resolved, make_room)).await;
    assert_eq!(addresses, Ok(vec![old]));

    let new = accepting().await;
    env.hold_lookup().send(Ok(vec![new])).unwrap();
    assert_eq!(dialer.resolve(&server).now_or_never(), Some(Ok(vec![new])));
}

#[tokio::test]
async fn lookups_are_repeated_only_at_the_start_of_each_failure() {
    let address = accepting().await;
    let server = server();
    let (dialer, env) = dialer_that_knows(address).await;
    let name = dialer.names.entry(&server);

    for (duration, is_repeated) in [(REPEAT_PERIOD, false), (REPEAT_PERIOD / 2, true)] {
        for _ in 0..2 {
            env.hold_lookup().send(Err(io::ErrorKind::TimedOut.into())).unwrap();
            dialer.resolve(&server).await.unwrap();
            env.advance(duration / 2);
        }

        *lock(&env.lookups) = vec![vec![address]];
        env.hold_lookup().send(Err(io::ErrorKind::TimedOut.into())).unwrap();
        let repeated = dialer.repeat_until_answered(&server, &name, dialer.start_lookup(&server));
        assert_eq!(in_time(repeated).await.is_some(), is_repeated);

        // A successful lookup resets `failing_since` for the next case.
        dialer.resolve(&server).await.unwrap();
    }
}

#[tokio::test]
async fn lookup_is_not_repeated_while_it_hangs() {
    let server = server();
    let (dialer, env) = dialer_that_knows(accepting().await).await;
    let name = dialer.names.entry(&server);
    let answer = env.hold_lookup();
    let mut repeated = dialer.repeat_until_answered(&server, &name, dialer.start_lookup(&server)).boxed();

    let _next = env.hold_lookup();
    assert!(tokio::time::timeout(FIRST_LOOKUP_PAUSE * 2, &mut repeated).await.is_err());
    assert!(lock(&env.held_lookup).is_some(), "a second lookup has started");

    let new = accepting().await;
    answer.send(Ok(vec![new])).unwrap();
    assert_eq!(in_time(repeated).await, Some(Ok(vec![new])));
}

#[tokio::test]
async fn late_answer_replaces_the_remembered_address() {
    let old = accepting().await;
    let new = accepting().await;
    let (dialer, env) = dialer_that_knows(old).await;

    fall_back(&dialer, &env, old).await.send(Ok(vec![new])).unwrap();
    tokio::task::yield_now().await;
    fall_back(&dialer, &env, new).await;
}

#[tokio::test]
async fn name_is_checked_for_a_move_right_after_a_fallback() {
    let old = accepting().await;
    let (dialer, env) = dialer_that_knows(old).await;
    let _unanswered = fall_back(&dialer, &env, old).await;

    env.hold_lookup().send(Ok(vec![accepting().await])).unwrap();
    assert!(dialer.until_moved(&server(), vec![old], |_| async { Ok(false) }).now_or_never().is_some());
}

#[cfg(feature = "redis")]
#[tokio::test]
async fn running_lookup_decides_on_an_unknown_process() {
    let old = accepting().await;
    let server = server();

    for current in [old, accepting().await] {
        let (dialer, env) = dialer_that_knows(old).await;
        let answer = fall_back(&dialer, &env, old).await;
        let mut verified = dialer.verify_process(&server, old, Incarnation::new(1)).boxed();
        assert!((&mut verified).now_or_never().is_none());

        answer.send(Ok(vec![current])).unwrap();
        assert_eq!(in_time(verified).await.is_ok(), current == old);
        if current != old {
            let _unanswered = env.hold_lookup();
            assert_eq!(dialer.resolve(&server).now_or_never(), Some(Ok(vec![current])));
        }
    }
}

#[cfg(feature = "etcd")]
#[tokio::test]
async fn unknown_ensemble_is_distrusted_unless_an_earlier_answer_has_confirmed_its_address() {
    let old = accepting().await;

    for (answer, is_distrusted) in [
        (Err(io::ErrorKind::TimedOut.into()), true),
        (Err(lookup_error("Name or service not known")), true),
        (Ok(vec![accepting().await]), true),
        (Ok(vec![old]), false),
    ] {
        let case = format!("{answer:?}");
        let (dialer, env) = dialer_that_knows(old).await;
        fall_back(&dialer, &env, old).await.send(answer).unwrap();
        tokio::task::yield_now().await;

        dialer.distrust_fallback();
        assert_eq!(dialer.is_distrusted(&server(), old), is_distrusted, "{case}");
    }
}

#[tokio::test]
async fn every_refusal_is_transient_until_dns_answers() {
    let old = accepting().await;
    let (dialer, env) = dialer_that_knows(old).await;
    dialer.on_accepted();
    let answer = fall_back(&dialer, &env, old).await;

    let refusal = || dialer.on_failure(Fault::not_applied(NodeErrorKind::Denied, "wrong password")).kind;
    assert_eq!([refusal(), refusal()], [NodeErrorKind::Unreachable; 2]);

    answer.send(Ok(vec![accepting().await])).unwrap();
    tokio::task::yield_now().await;
    assert_eq!(refusal(), NodeErrorKind::Denied);
}

#[tokio::test]
async fn suspicion_ends_for_a_name_that_is_no_longer_used() {
    let old = accepting().await;
    let (dialer, env) = dialer_that_knows(old).await;
    dialer.on_accepted();
    env.hold_lookup().send(Err(io::ErrorKind::TimedOut.into())).unwrap();
    dialer.resolve(&server()).await.unwrap();

    let refusal = || dialer.on_failure(Fault::not_applied(NodeErrorKind::Denied, "wrong password")).kind;
    env.hold_lookup().send(Ok(vec![old])).unwrap();
    assert_eq!(refusal(), NodeErrorKind::Unreachable);

    tokio::task::yield_now().await;
    assert_eq!(refusal(), NodeErrorKind::Denied);
}

#[test]
fn slow_lookup_does_not_undo_a_later_answer() {
    let [old, new] = [1, 2].map(|port| socket_address(&local(port)));
    let mut name = Name::default();

    name.record(&Ok(vec![new]), START + HEAD_START);
    name.record(&Ok(vec![old]), START);
    assert_eq!(name.addresses, [new]);
}

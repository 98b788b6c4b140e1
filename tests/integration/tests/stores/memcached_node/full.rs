//! Servers whose memory is full.

use redlock::node::{Effect, NodeErrorKind};

use super::*;

/// Fills the memory with items of a lock's size.
pub(super) fn fill(server: &MemcachedServer) {
    let items: String =
        (0..30_000).map(|n| format!("set fill{n:05} 0 0 40 noreply\r\n{}\r\n", "x".repeat(40))).collect();
    // `noreply` does not suppress errors, so read up to the reply to `mn`.
    server.talk(&format!("{items}mn\r\n"), "MN\r\n").unwrap();
}

#[test]
fn full_server_refuses_acquires_and_keeps_held_locks() {
    let server = MemcachedServer::options().args(["-M", "-m", "2"]).start().unwrap();
    let node = probe(config(&server)).unwrap();
    assert!(is_granted(&acquire(&node, "a", 1, 600_000)));
    fill(&server);

    for _ in 0..3 {
        // A meta `ms` in mode add would have deleted it here.
        refusal(acquire(&node, "a", 2, 60_000), RefusalReason::Held);
    }

    let error = acquire(&node, "b", 2, 60_000).unwrap_err();
    assert_eq!((error.kind, error.effect), (NodeErrorKind::ReadOnly, Effect::None), "{error}");
    let error = extend(&node, "a", 1, 900_000).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::ReadOnly, "{error}");
    assert!(look(&node, "a").held);
    assert!(release(&node, "a", 1).unwrap().was_held);

    // Confirm that the server has this flaw. Once it is fixed, meta commands can store locks too.
    ask(&server, "delete fill00000");
    ask(&server, "delete fill00001");
    assert!(is_granted(&acquire(&node, "a", 1, 600_000)));
    fill(&server);
    let answer = ask(&server, &format!("ms redlock:a 40 ME T60\r\n{}", "x".repeat(40)));
    assert!(answer.starts_with("SERVER_ERROR"), "{answer}");
    assert!(!look(&node, "a").held);
}

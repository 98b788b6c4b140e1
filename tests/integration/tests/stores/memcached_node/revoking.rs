//! Revocations that are late or repeated.

use std::sync::LazyLock;

use redlock::Instant;
use redlock::node::{Effect, RevokeRequest};
use redlock_testkit::asking::{Vote, from_now, name, owner, ttl};
use redlock_testkit::network::Rewrite;

use super::posing::Relay;
use super::*;

fn revoke(node: &Arc<MemcachedNode>, lasts: u64, deadline: Instant) -> Vote {
    block_on(Arc::clone(node).revoke(RevokeRequest::new(name("a"), owner(1), ttl(lasts), deadline)))
}

#[test]
fn revocation_that_has_written_is_not_refused() {
    static ENV: LazyLock<Arc<MovedEnv>> = LazyLock::new(MovedEnv::new);
    let passes_deadline: Rewrite = |line| {
        if line != "STORED" {
            return None;
        }

        ENV.skip(millis(5_000));
        Some(line.to_owned())
    };
    let (server, holder) = server();
    let relay = Relay::with_replies(&server, passes_deadline);
    let node = moved_node(config(&server).port(relay.port()), &ENV);
    assert!(is_granted(&acquire(&holder, "a", 1, 60_000)));

    let error = revoke(&node, 60_000, from_now(5_000)).unwrap_err();
    assert_eq!(error.effect, Effect::Unknown, "{error}");
    refusal(extend(&holder, "a", 1, 60_000), RefusalReason::Held);
}

#[test]
fn repeated_revocation_extends_the_tombstone_and_never_shortens_it() {
    let (server, node) = server();
    assert!(is_granted(&revoke(&node, 60_000, from_now(20_000))));
    let first = end(&server, "redlock:a");

    assert!(is_granted(&revoke(&node, 200_000, from_now(20_000))));
    let second = end(&server, "redlock:a");
    assert!(second >= first + 140);

    assert!(is_granted(&revoke(&node, 10, from_now(20_000))));
    assert_eq!(end(&server, "redlock:a"), second);
}

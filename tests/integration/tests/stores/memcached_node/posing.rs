//! Other versions and services, imitated by a proxy that rewrites single lines.

use std::sync::atomic::{AtomicBool, Ordering};

use redlock::node::{Effect, Incarnation, Mark, MemoryStatus, NodeErrorKind};
use redlock_testkit::network::{Network, Protocol, Proxy, Rewrite};

use super::memory::{init, mark, quarantine};
use super::*;

/// A proxy to one server.
pub(super) struct Relay(Network);

impl Relay {
    fn to(server: &MemcachedServer) -> Self {
        Self(Network::start_for(Protocol::Bytes, &[server.address()], 1).unwrap())
    }

    #[track_caller]
    pub(super) fn with_replies(server: &MemcachedServer, rewrite: Rewrite) -> Self {
        let relay = Self::to(server);
        relay.proxy().rewrite_replies(rewrite);
        relay
    }

    fn proxy(&self) -> &Proxy {
        self.0.proxy(0, 0)
    }

    pub(super) fn port(&self) -> u16 {
        self.proxy().reached_at().parse::<std::net::SocketAddr>().unwrap().port()
    }
}

fn config(port: u16) -> MemcachedConfig {
    MemcachedConfig::new("127.0.0.1").port(port).connect_timeout(CONNECT_TIMEOUT)
}

fn connected(config: MemcachedConfig) -> Arc<MemcachedNode> {
    probe(config).unwrap()
}

fn says(line: &str, version: &str) -> Option<String> {
    line.starts_with("STAT version ").then(|| format!("STAT version {version}"))
}

/// From this version on `flush_all` may spare what was just read.
const NEW: Rewrite = |line| says(line, "1.6.38");
/// In this version `flush_all` removes everything, so clients check only the marker.
const OLD: Rewrite = |line| says(line, "1.6.24");

/// Flushes, and leaves the marker as it was.
fn flush_all_but_the_marker(server: &MemcachedServer) {
    let marker = server.talk("get #redlock:marker\r\n", "END\r\n").unwrap();
    let text = marker.lines().nth(1).unwrap();
    assert_eq!(ask(server, "flush_all"), "OK\r\n");
    store(server, "#redlock:marker", text);
}

#[test]
fn repeated_reply_fails_the_request_and_closes_the_connection() {
    let (server, _) = server();
    let repeats: Rewrite = |line| (line == "NOT_STORED").then(|| format!("{line}\r\n{line}"));
    let relay = Relay::with_replies(&server, repeats);
    let node = connected(config(relay.port()).restart_guard(false));
    assert!(is_granted(&acquire(&node, "a", 1, 60_000)));
    let error = acquire(&node, "a", 2, 60_000).unwrap_err();
    assert!(error.effect == Effect::Unknown && error.detail.contains("repeated or swapped"), "{error}");
    eventually("it is connected again", || is_granted(&extend(&node, "a", 1, 60_000)));
}

#[test]
fn misplaced_first_reply_costs_no_start() {
    static IS_FIRST: AtomicBool = AtomicBool::new(true);
    let (server, _) = server();
    let repeats: Rewrite =
        |line| (line == "END" && IS_FIRST.swap(false, Ordering::SeqCst)).then(|| "END\r\nEND".to_owned());
    let relay = Relay::with_replies(&server, repeats);
    connected(config(relay.port()));
    assert!(!IS_FIRST.load(Ordering::SeqCst));
}

#[test]
fn server_that_returns_no_id_with_a_miss_works() {
    let (server, _) = server();
    let strips: Rewrite = |line| line.starts_with("EN ").then(|| "EN".to_owned());
    let relay = Relay::with_replies(&server, strips);
    let node = connected(config(relay.port()).restart_guard(false));
    assert!(!look(&node, "a").held && is_granted(&acquire(&node, "a", 1, 60_000)));
    assert!(release(&node, "a", 1).unwrap().was_held && !release(&node, "a", 1).unwrap().was_held);
}

#[test]
fn a_flush_that_spares_the_marker_is_seen() {
    let (server, _) = server();
    let new_relay = Relay::with_replies(&server, NEW);
    let port = new_relay.port();
    let node = connected(config(port));
    init(&node, 0);
    assert!(is_granted(&acquire(&node, "a", 1, 60_000)));

    flush_all_but_the_marker(&server);
    let error = acquire(&node, "a", 2, 60_000).unwrap_err();
    assert_eq!((error.kind, error.effect), (NodeErrorKind::NotReady, Effect::None), "{error}");
    assert!(!look(&node, "a").held, "it was taken back");
    eventually("it is judged anew", || matches!(node.memory_status(), MemoryStatus::Unmarked(Some(_))));
    // A new client also detects the flush.
    assert!(matches!(connected(config(port)).memory_status(), MemoryStatus::Unmarked(Some(_))));

    // A new incarnation begins, also for clients that do not know the canary.
    let old_relay = Relay::with_replies(&server, OLD);
    let old = connected(config(old_relay.port()));
    assert!(matches!(old.memory_status(), MemoryStatus::Marked(_)));
    assert!(
        matches!(mark(&node, quarantine(60_000)), MemoryStatus::Marked(marker) if marker.floor.is_none())
    );
    assert!(acquire(&old, "a", 2, 60_000).is_err());
    let memory_status = mark(&node, Mark::Init { incarnation: Incarnation::new(6), floor: 1 });
    assert!(matches!(memory_status, MemoryStatus::Marked(_)), "{memory_status:?}");
    assert!(is_granted(&acquire(&node, "a", 2, 60_000)));

    // A probe sees it without a vote.
    flush_all_but_the_marker(&server);
    assert_eq!(block_on(Arc::clone(&node).probe()).unwrap().ceiling, None);
    eventually("it is judged anew", || matches!(node.memory_status(), MemoryStatus::Unmarked(Some(_))));
}

#[test]
fn a_canary_that_was_evicted_or_never_there_is_no_flush() {
    let (server, _) = server();
    // Its marker comes from a client that writes no canary.
    let old_relay = Relay::with_replies(&server, OLD);
    let old = connected(config(old_relay.port()));
    init(&old, 0);
    assert!(is_granted(&acquire(&old, "a", 1, 60_000)));
    let new_relay = Relay::with_replies(&server, NEW);
    let node = connected(config(new_relay.port()));
    assert_eq!(node.memory_status(), old.memory_status());
    assert!(is_granted(&extend(&node, "a", 1, 60_000)));

    let canary = "#redlock:canary:0000000000000005";
    assert_eq!(ask(&server, &format!("delete {canary}")), "DELETED\r\n");
    eventually("it is there again", || is_granted(&acquire(&node, "b", 1, 60_000)));
    assert!(ask(&server, &format!("mg {canary} v")).starts_with("VA 0"));
    assert!(is_granted(&extend(&old, "a", 1, 60_000)), "the marker is the same");
}

/// As versions before 1.6.13, which compare every item with the CAS value 0.
fn deletes_nothing(line: &str) -> Option<String> {
    let (command, _) = line.split_once(" C").filter(|_| line.starts_with("md "))?;
    Some(format!("{command} C0"))
}

#[test]
fn locks_are_released_on_servers_whose_md_compares_wrongly() {
    let (server, _) = server();
    let relay = Relay::with_replies(&server, |line| says(line, "1.6.12"));
    relay.proxy().rewrite_requests(deletes_nothing).may_miss("a correct client avoids `md` on this version");
    let node = connected(config(relay.port()).restart_guard(false));
    for number in 1..4 {
        assert!(is_granted(&acquire(&node, "a", number, 60_000)));
        assert!(!release(&node, "a", number + 1).unwrap().was_held);
        assert!(look(&node, "a").held);
        assert!(release(&node, "a", number).unwrap().was_held);
        assert!(!look(&node, "a").held);
    }
}

fn is_a_proxy(line: &str) -> Option<String> {
    (line == "STAT cas_enabled yes").then(|| "STAT cas_enabled yes\r\nSTAT proxy_enabled yes".to_owned())
}

#[test]
fn the_built_in_proxy_is_refused_where_restarts_must_be_seen() {
    let (server, _) = server();
    let relay = Relay::with_replies(&server, is_a_proxy);
    let port = relay.port();
    let error = probe(config(port)).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::Unsupported, "{error}");
    assert!(error.to_string().contains("built-in proxy"), "{error}");

    let node = connected(config(port).restart_guard(false));
    assert!(is_granted(&acquire(&node, "a", 1, 60_000)));
    let findings = block_on(Arc::clone(&node).examine()).unwrap().findings;
    assert!(findings.iter().any(|finding| finding.to_string().contains("built-in proxy")), "{findings:?}");
}

fn knows_no_settings(line: &str) -> Option<String> {
    (line == "stats settings").then(|| "no such command".to_owned())
}

#[test]
fn service_with_hidden_settings_gets_advice() {
    let (server, _) = server();
    let relay = Relay::to(&server);
    relay.proxy().rewrite_requests(knows_no_settings);
    let config = config(relay.port());
    let error = probe(config).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::Unsupported, "{error}");
    assert!(error.to_string().contains("ElastiCache Serverless"), "{error}");
}

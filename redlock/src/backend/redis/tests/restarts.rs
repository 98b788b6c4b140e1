use std::sync::Arc;
use std::time::Duration;

use super::server::*;
use crate::backend::redis::codec::keys;
use crate::backend::redis::codec::scripts::hash_of;
use crate::backend::redis::session::preflight;
use crate::env::lock;
use crate::node::{Detail, Incarnation, Mark, MarkRequest, Node, NodeErrorKind};

const RESTART: (&str, &str) = ("run_id", "a2");
const NEW_HISTORY: (&str, &str) = ("master_replid", "b2");

async fn keeps_marker(trusts_aof: bool, facts: &[(&str, &str)]) -> bool {
    let server = FakeRedis::marked().await;
    server.set(facts);
    connect(server.config().trust_aof(trusts_aof)).await.memory_status().may_grant()
}

#[tokio::test]
async fn restart_is_trusted_only_with_all_evidence() {
    assert!(keeps_marker(true, &[RESTART]).await);
    assert!(!keeps_marker(false, &[RESTART]).await);
    assert!(!keeps_marker(true, &[RESTART, ("maxmemory", "1"), ("maxmemory_policy", "allkeys-lru")]).await);

    for defect in [
        ("appendonly", "no"),
        ("appendfsync", "everysec"),
        ("no-appendfsync-on-rewrite", "yes"),
        ("aof-load-corrupt-tail-max-size", "1"),
        ("redis_version", "6.0.20"),
        ("master_replid2", "0b"),
        ("evicted_keys", "1"),
        ("evicted_keys", ""),
        ("unexpected_error_replies", "1"),
        ("unexpected_error_replies", ""),
        (keys::SIGNATURE, ""),
        (keys::MARKER, &marker("5 -")),
        (keys::ROSTER, "1 1\nset 0 1 other:1"),
    ] {
        assert!(!keeps_marker(true, &[RESTART, defect]).await, "{defect:?}");
    }
}

#[tokio::test]
async fn io_threads_are_trusted_only_on_measured_versions() {
    for (product, safe, not_safe) in [
        ("redis_version", ["7.0.0", "7.4.7", "8.0.2"], ["6.2.20", "8.1.240", "8.10.0", "9.0.0"]),
        ("valkey_version", ["7.2.4", "8.1.1", "9.0.3"], ["9.1.0", "9.2.0", "10.0.0", "255.255.255"]),
    ] {
        let is_trusted = async |version, threads| {
            keeps_marker(true, &[RESTART, (product, version), ("io-threads", threads)]).await
        };

        for version in safe {
            assert!(is_trusted(version, "2").await, "{product} {version}");
        }
        for version in not_safe {
            assert!(is_trusted(version, "1").await, "{product} {version}");
            assert!(!is_trusted(version, "2").await, "{product} {version}");
            assert!(!is_trusted(version, "").await, "{product} {version} hides the setting");
        }
    }
}

/// The flag only records the sync settings. Clients that disagreed on it would keep overwriting it.
#[tokio::test]
async fn io_threads_invalidate_the_signature_but_keep_the_flag() {
    let server = FakeRedis::marked().await;
    server.set(&[("valkey_version", "9.1.0")]);
    let env = ManualEnv::new();
    let node = start_node(server.config().trust_aof(true), env.clone());
    node.state.connectivity.first().await.unwrap();
    let signed_process = || server.received(keys::SIGNATURE_COMPANION).pop().unwrap().pop().unwrap();
    assert_eq!(signed_process(), "a1");

    server.set(&[("io-threads", "2")]);
    env.advance(10 * SECOND);
    Arc::clone(&node).probe().await.unwrap();

    eventually(|| signed_process() == "-").await;
    assert_eq!(server.get(keys::MARKER), marker("5 a"));
}

#[tokio::test]
async fn new_history_is_trusted_only_if_the_server_has_followed_no_master() {
    assert!(keeps_marker(false, &[NEW_HISTORY]).await);
    assert!(!keeps_marker(false, &[NEW_HISTORY, ("master_replid2", "0b")]).await);
    assert!(!keeps_marker(false, &[NEW_HISTORY, ("total_net_repl_input_bytes", "1")]).await);

    // Redis 6 only remembers a former master for `repl-backlog-ttl` seconds.
    for (seconds, is_kept) in [("", false), ("59", false), ("60", true), ("0", true)] {
        let facts = [NEW_HISTORY, ("total_net_repl_input_bytes", ""), ("repl-backlog-ttl", seconds)];
        assert_eq!(keeps_marker(false, &facts).await, is_kept, "{seconds}");
    }
}

#[tokio::test]
async fn count_of_received_bytes_proves_nothing_after_a_reset_of_the_statistics() {
    for (seconds, is_kept) in [("59", false), ("60", true), ("", true)] {
        let facts =
            [NEW_HISTORY, ("cmdstat_config|resetstat", "calls=1,usec=9"), ("repl-backlog-ttl", seconds)];
        assert_eq!(keeps_marker(false, &facts).await, is_kept, "{seconds}");
    }
}

#[tokio::test]
async fn marker_records_that_the_server_has_stopped_syncing() {
    let server = FakeRedis::marked().await;
    server.set(&[("appendfsync", "no")]);
    connect(server.config().trust_aof(true)).await;

    assert_eq!(server.get(keys::MARKER), marker("5 -"));
}

#[tokio::test]
async fn only_a_durable_server_with_a_marker_is_signed() {
    for (fact, is_signed) in
        [(("appendonly", "yes"), true), (("appendonly", "no"), false), ((keys::MARKER, ""), false)]
    {
        let server = FakeRedis::marked().await;
        server.set(&[fact]);
        connect(server.config().trust_aof(true)).await;

        assert_eq!(!server.received(keys::SIGNATURE_COMPANION).is_empty(), is_signed, "{fact:?}");
    }
}

#[tokio::test]
async fn restart_guard_needs_both_ids() {
    for id in ["run_id", "master_replid"] {
        let server = FakeRedis::start().await;
        server.set(&[(id, "")]);
        let error = start_node(server.config(), ManualEnv::new()).probe().await.unwrap_err();

        assert_eq!(error.kind, NodeErrorKind::Unsupported, "{id}");
    }
}

#[tokio::test]
async fn database_that_cannot_be_selected_is_not_replaced_by_another() {
    let server = FakeRedis::start().await;
    assert!(start_node(server.config().db(1), ManualEnv::new()).probe().await.is_err());
}

#[tokio::test]
async fn probe_notices_a_change_behind_an_open_connection() {
    for (change, is_guarded) in
        [(RESTART, false), (RESTART, true), (NEW_HISTORY, true), (("appendfsync", "no"), true)]
    {
        let server = FakeRedis::marked().await;
        let env = ManualEnv::new();
        let node = start_node(server.config().restart_guard(is_guarded).trust_aof(is_guarded), env.clone());
        let first = node.state.connectivity.first().await.unwrap();

        server.set(&[change]);
        if is_guarded {
            env.advance(10 * SECOND);
        }
        Arc::clone(&node).probe().await.unwrap();
        eventually(|| !Arc::ptr_eq(&node.session().unwrap(), &first)).await;
    }
}

#[tokio::test]
async fn counter_bound_is_read_after_the_call() {
    let server = FakeRedis::marked().await;
    let node = connect(server.config()).await;
    server.state().time += 1;

    assert_eq!(node.probe().await.unwrap().ceiling, Some(START_MICROS + 1));
}

#[tokio::test]
async fn server_gets_the_whole_quarantine_and_checks_its_end() {
    let server = FakeRedis::start().await;
    server.set(&[(keys::MARKER, &marker("- -"))]);
    let node = connect(server.config()).await;
    for mark in [Mark::Admit { floor: 9 }, Mark::Quarantine { incarnation: INCARNATION, lasts: MAX_TTL }] {
        Arc::clone(&node).mark(MarkRequest::new(node_set(), mark)).await.unwrap();
    }

    // The last four arguments are the quarantine's length, the floor, the ids and `not_before`.
    let calls = server.received("- a1 b1");
    assert_eq!(calls[0].last_chunk().unwrap(), &["0", "9", "- a1 b1", "2"]);
    assert_eq!(calls[1].last_chunk().unwrap(), &["30000000", "-", "- a1 b1", ""]);
}

#[tokio::test]
async fn examination_describes_the_present_process() {
    let server = FakeRedis::marked().await;
    let node = connect(server.config()).await;

    server.set(&[("maxmemory", ""), ("maxmemory_policy", "allkeys-lru")]);
    let examination = Arc::clone(&node).examine().await.unwrap();
    assert_eq!(examination.processes, [Incarnation::new(0xa1)]);
    assert!(
        examination
            .findings
            .iter()
            .any(|found| matches!(found.detail, Detail::Evicts { maxmemory: None, .. }))
    );
    assert!(examination.clock.is_some());

    server.set(&[("role", "slave")]);
    assert!(node.examine().await.is_err());
}

#[tokio::test]
async fn name_is_followed_unless_both_ids_prove_the_same_server() {
    let without_id = ("run_id", "");
    for (of_old, of_new) in [(&[][..], RESTART), (&[], NEW_HISTORY), (&[without_id], without_id)] {
        let old = FakeRedis::start().await;
        let new = FakeRedis::start().await;
        old.set(of_old);
        new.set(&[of_new]);

        let mut config = old.config().restart_guard(false);
        config.server.endpoints[0].host = "redis.test".to_owned();
        config.server.access.resolve_interval = Duration::from_millis(1);
        let env = ManualEnv::new();
        *lock(&env.lookups) = vec![vec![socket_address(&old.address)], vec![socket_address(&new.address)]];

        let _node = start_node(config, env);
        eventually(|| !new.received("TIME").is_empty()).await;
    }
}

#[tokio::test]
async fn readings_of_the_handshake_end_with_a_probe_or_after_two_seconds() {
    for (is_probed, age, is_read_again) in
        [(false, SECOND, false), (true, SECOND, true), (false, 2 * SECOND, true)]
    {
        let server = FakeRedis::marked().await;
        server.reply(&format!("EVALSHA {}", hash_of(preflight::SCRIPT)), &array(&[""]));
        let env = ManualEnv::new();
        let node = start_node(server.config(), env.clone());
        node.state.connectivity.first().await.unwrap();

        server.set(&[("maxmemory_policy", "allkeys-lru")]);
        env.advance(age);
        if is_probed {
            Arc::clone(&node).probe().await.unwrap();
        }

        let policy = node.examine().await.unwrap().eviction_policy.unwrap();
        assert_eq!(policy == "allkeys-lru", is_read_again, "{is_probed} {age:?}");
    }
}

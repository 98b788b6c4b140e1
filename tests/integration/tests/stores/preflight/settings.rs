//! The finding for each server setting, and its effect on a build.

use std::fs;
use std::time::Duration;

use futures::executor::block_on;
use redlock::node::NodeErrorKind;
use redlock::preflight::Severity;
use redlock::testing::servers::RedisServer;
use redlock_testkit::markdown;
use redlock_testkit::support::eventually;

use crate::preflight::{build, builder, good_fleet, look_at, none, only, refused, set, unreadable, user};

/// The settings to apply, and the severity, code and a part of the text of the finding that they
/// cause.
type Case<'a> = (&'a [(&'a str, &'a str)], Severity, &'a str, &'a str);

#[test]
fn each_setting_has_its_finding() {
    use Severity::{Good, Note, Warning};
    const FORGETS: &str = "restart-loses-locks";

    let server = RedisServer::start().unwrap();
    let locks = build([server.admin_url()]);

    // Settings carry over to later cases. The last case blocks new connections.
    let cases: [Case<'_>; 13] = [
        (&[], Good, "independent-master", "independent master"),
        (&[], Good, "version", "."),
        (&[], Warning, FORGETS, "it keeps nothing on disk"),
        (&[("save", "3600 1 300 100")], Warning, FORGETS, "it keeps only snapshots"),
        (&[("appendonly", "yes")], Warning, FORGETS, "(appendfsync everysec)"),
        (&[("appendfsync", "no")], Warning, FORGETS, "(appendfsync no)"),
        (&[("appendfsync", "always")], Good, "durable", "writes to disk"),
        (&[("no-appendfsync-on-rewrite", "yes")], Warning, FORGETS, "always, no-appendfsync-on-rewrite yes"),
        (&[("maxmemory", "100mb")], Good, "never-evicts", "evicts nothing"),
        (&[("maxmemory", "1mb")], Warning, "memory-nearly-full", "MiB of 1.0 MiB"),
        (&[("maxmemory", "0"), ("maxmemory-policy", "allkeys-lru")], Warning, "eviction", "maxmemory 0"),
        (&[("timeout", "300")], Note, "closes-idle", "after 300s"),
        (&[("maxclients", "1")], Warning, "connections-nearly-full", "of 1 connections"),
    ];

    let before = block_on(locks.preflight());
    for code in ["durable", "memory-nearly-full", "connections-nearly-full", "closes-idle"] {
        none(&before, code);
    }

    for (settings, severity, code, text) in cases {
        settings.iter().for_each(|(name, value)| set(&server, name, value));
        let finding = only(&block_on(locks.preflight()), severity, code);
        assert!(finding.text().contains(text), "{finding}");
        assert_eq!(finding.error().is_some(), code == "memory-nearly-full", "{finding}");
    }
}

#[test]
fn a_server_that_evicts_is_refused_whatever_its_policy() {
    let fleet = good_fleet(3);
    let server = fleet.server(1);
    set(server, "maxmemory", "100mb");

    for (keys, by) in
        [("volatile", ["lru", "lfu", "random", "ttl"]), ("allkeys", ["lru", "lfu", "random", "lru"])]
    {
        for policy in by.map(|by| format!("{keys}-{by}")) {
            set(server, "maxmemory-policy", &policy);
            let (findings, text) = refused(builder(fleet.admin_urls()));
            let [finding] = &findings[..] else { panic!("{text}") };
            assert_eq!(finding.node.as_deref(), Some(&*server.address()));
            assert!(
                finding.text().ends_with(&format!("(maxmemory-policy {policy}, maxmemory 100.0 MiB)")),
                "{text}"
            );
            assert!(text.contains(&server.address()) && text.contains(&policy), "{text}");
            assert!(text.contains("set maxmemory-policy to noeviction"), "{text}");
        }
    }

    // The build is also refused without a quorum.
    fleet.server(0).kill();
    fleet.server(2).kill();
    refused(builder(fleet.admin_urls()).start_without_quorum());
}

#[test]
fn strict_mode_refuses_warnings_and_reports_each_once() {
    let fleet = good_fleet(3);
    fleet.iter().for_each(|server| set(server, "appendfsync", "no"));
    block_on(builder(fleet.admin_urls()).build()).unwrap();
    block_on(builder(fleet.admin_urls()).strict(true).strict(false).build()).unwrap();
    let (findings, text) = refused(builder(fleet.admin_urls()).strict(true));
    assert_eq!((findings.len(), text.matches("appendfsync no").count()), (3, 1), "{text}");
    assert!(text.starts_with("preflight: "), "{text}");
    assert!(fleet.iter().all(|server| text.contains(&server.address())), "{text}");
}

#[test]
fn failed_snapshot_blocks_locks_and_warns() {
    let server = RedisServer::start().unwrap();
    let locks = build([server.admin_url()]);
    let reader = user(&server, "reader", "pw", &[]);
    fs::remove_dir_all(server.directory()).unwrap();
    let _ = server.command(&["BGSAVE"]);
    eventually("the snapshot has failed", || {
        let info = server.command(&["INFO", "persistence"]).unwrap();
        info.text().unwrap().contains("rdb_last_bgsave_status:err")
    });
    // The server stops writes only if snapshots are configured.
    assert!(block_on(locks.lock("a").try_acquire()).is_ok());
    none(&block_on(locks.preflight()), "disk-fails");

    set(&server, "save", "3600 1");
    let finding = only(&block_on(locks.preflight()), Severity::Warning, "disk-fails");
    assert!(finding.text().contains("its snapshot"), "{finding}");
    assert!(block_on(locks.lock("b").try_acquire()).is_err());

    set(&server, "stop-writes-on-bgsave-error", "no");
    none(&block_on(locks.preflight()), "disk-fails");
    assert!(block_on(locks.lock("b").try_acquire()).is_ok());

    // Preflight does not claim that writes stop if it cannot read that setting.
    let report = block_on(build([reader]).preflight());
    none(&report, "disk-fails");
    let unread = unreadable(&report);
    assert!(unread.iter().any(|(what, _)| what.contains("snapshot failed")), "{report}");
}

#[test]
fn server_that_is_no_independent_master_is_reported() {
    let fleet = good_fleet(3);
    let master = fleet.server(0);
    let locks = build(fleet.admin_urls());
    fleet.server(2).command(&["REPLICAOF", "127.0.0.1", &master.port().to_string()]).unwrap();
    // The next preflight detects a node that became a replica after the build.
    let finding = only(&block_on(locks.preflight()), Severity::Error, "unusable");
    assert_eq!(finding.node.as_deref(), Some(&*fleet.server(2).address()));
    // A build goes on without it, and its report names the master.
    let finding = only(&block_on(build(fleet.admin_urls()).preflight()), Severity::Error, "unusable");
    let text = finding.to_string();
    assert_eq!(finding.error().unwrap().kind, NodeErrorKind::ReadOnly);
    assert!(text.contains(&format!("replica of {}", master.address())), "{text}");

    eventually("the replica is connected", || {
        let info = master.command(&["INFO", "replication"]).unwrap();
        info.text().unwrap().contains("connected_slaves:1")
    });
    let finding = only(&look_at(master), Severity::Warning, "has-replicas");
    assert!(finding.to_string().contains("has a replica"), "{finding}");

    let member = RedisServer::options().persistent().arg("--cluster-enabled", "yes").start().unwrap();
    let (findings, text) =
        refused(builder([master.admin_url(), fleet.server(1).admin_url(), member.admin_url()]));
    assert!(matches!(&findings[..], [finding] if finding.code() == "cluster-member"), "{text}");
    assert!(text.contains("cluster-enabled no"), "{text}");
}

/// The handshake reads the settings only if another client has loaded the scripts.
#[test]
fn later_clients_find_a_changed_setting() {
    let server = RedisServer::start().unwrap();
    drop(build([server.url()]));
    let client = builder([server.url()]);
    let nodes = block_on(client.look()).unwrap();
    set(&server, "maxmemory", "100mb");
    set(&server, "maxmemory-policy", "allkeys-lru");
    let report = block_on(client.preflight(&nodes)).unwrap();
    let evicts = only(&report, Severity::Error, "eviction");
    assert!(refused(client).0.iter().any(|found| found.to_string() == evicts.to_string()));
}

#[test]
fn writable_replica_is_reported_only_without_the_restart_guard() {
    let server = RedisServer::start().unwrap();
    let unguarded = build([server.admin_url()]);
    none(&block_on(unguarded.preflight()), "writable-replica");

    set(&server, "replica-read-only", "no");
    let finding = only(&block_on(unguarded.preflight()), Severity::Warning, "writable-replica");
    let guarded = builder([server.admin_url()]).restart_guard(true).max_ttl(Duration::from_secs(60));
    none(&block_on(block_on(guarded.init()).unwrap().preflight()), "writable-replica");

    // With the advised setting, the server stops granting as soon as it is demoted.
    let advice = finding.advice().unwrap();
    let (name, value) = markdown::code(advice).next().unwrap().split_once(' ').unwrap();
    set(&server, name, value);
    let successor = RedisServer::start().unwrap();
    server.command(&["REPLICAOF", "127.0.0.1", &successor.port().to_string()]).unwrap();
    assert!(block_on(unguarded.lock("job").try_acquire()).is_err());
}

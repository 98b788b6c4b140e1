//! The finding for each server setting, and its effect on a build.

use std::fs;
use std::time::Duration;

use futures::executor::block_on;
use redlock::node::NodeErrorKind;
use redlock::preflight::{FindingKind, Persistence, Severity};
use redlock::testing::servers::RedisServer;
use redlock_testkit::markdown;
use redlock_testkit::support::eventually;

use crate::preflight::{build, builder, good_fleet, look_at, none, only, refused, set, unreadable, user};

/// The settings to apply, and the one finding of its kind that they cause.
type Case<'a> = (&'a [(&'a str, &'a str)], Severity, &'a dyn Fn(&FindingKind) -> bool);

#[test]
fn each_setting_has_its_finding() {
    use FindingKind::{
        ClientsNearlyFull, ClosesIdle, Durable, Evicts, ForgetsOnRestart, MemoryNearlyFull, NeverEvicts,
    };
    use Severity::{Good, Note, Warning};

    let forgets = |kind: &FindingKind, expected: Persistence| match kind {
        ForgetsOnRestart { persistence } => *persistence == expected,
        _ => false,
    };
    let logs = |fsync: &str| Persistence::AppendOnly { fsync: fsync.to_owned() };

    let server = RedisServer::start().unwrap();
    let locks = build([server.admin_url()]);

    // Settings carry over to later cases. The last case blocks new connections.
    let cases: [Case<'_>; 13] = [
        (&[], Good, &|kind| matches!(kind, FindingKind::IndependentMaster)),
        (&[], Good, &|kind| matches!(kind, FindingKind::Version { version } if version.contains('.'))),
        (&[], Warning, &|kind| forgets(kind, Persistence::Nothing)),
        (&[("save", "3600 1 300 100")], Warning, &|kind| forgets(kind, Persistence::Snapshots)),
        (&[("appendonly", "yes")], Warning, &|kind| forgets(kind, logs("everysec"))),
        (&[("appendfsync", "no")], Warning, &|kind| forgets(kind, logs("no"))),
        (&[("appendfsync", "always")], Good, &|kind| matches!(kind, Durable)),
        (&[("no-appendfsync-on-rewrite", "yes")], Warning, &|kind| {
            forgets(kind, logs("always, no-appendfsync-on-rewrite yes"))
        }),
        (&[("maxmemory", "100mb")], Good, &|kind| matches!(kind, NeverEvicts)),
        (
            &[("maxmemory", "1mb")],
            Warning,
            &|kind| matches!(kind, MemoryNearlyFull { used, maxmemory } if used > maxmemory),
        ),
        (&[("maxmemory", "0"), ("maxmemory-policy", "allkeys-lru")], Warning, &|kind| {
            matches!(kind, Evicts { maxmemory: 0, .. })
        }),
        (&[("timeout", "300")], Note, &|kind| matches!(kind, ClosesIdle { after } if after.as_secs() == 300)),
        (&[("maxclients", "1")], Warning, &|kind| matches!(kind, ClientsNearlyFull { .. })),
    ];

    none(&block_on(locks.preflight()), |kind| {
        matches!(kind, Durable | MemoryNearlyFull { .. } | ClientsNearlyFull { .. } | ClosesIdle { .. })
    });
    for (settings, severity, wanted) in cases {
        settings.iter().for_each(|(name, value)| set(&server, name, value));
        only(&block_on(locks.preflight()), severity, wanted);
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
                matches!(&finding.kind, FindingKind::Evicts { policy: found, maxmemory: 104_857_600 } if *found == policy),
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
    let disk_fails = |kind: &FindingKind| matches!(kind, FindingKind::DiskFails { file: "snapshot" });
    fs::remove_dir_all(server.directory()).unwrap();
    let _ = server.command(&["BGSAVE"]);
    eventually("the snapshot has failed", || {
        let info = server.command(&["INFO", "persistence"]).unwrap();
        info.text().unwrap().contains("rdb_last_bgsave_status:err")
    });
    // The server stops writes only if snapshots are configured.
    assert!(block_on(locks.lock("a").try_acquire()).is_ok());
    none(&block_on(locks.preflight()), disk_fails);

    set(&server, "save", "3600 1");
    only(&block_on(locks.preflight()), Severity::Warning, disk_fails);
    assert!(block_on(locks.lock("b").try_acquire()).is_err());

    set(&server, "stop-writes-on-bgsave-error", "no");
    none(&block_on(locks.preflight()), disk_fails);
    assert!(block_on(locks.lock("b").try_acquire()).is_ok());

    // Preflight does not claim that writes stop if it cannot read that setting.
    let report = block_on(build([reader]).preflight());
    none(&report, disk_fails);
    let unread = unreadable(&report);
    assert!(
        unread.iter().flat_map(|(what, _)| what).any(|what| what.contains("snapshot failed")),
        "{report}"
    );
}

#[test]
fn server_that_is_no_independent_master_is_reported() {
    let fleet = good_fleet(3);
    let master = fleet.server(0);
    let locks = build(fleet.admin_urls());
    fleet.server(2).command(&["REPLICAOF", "127.0.0.1", &master.port().to_string()]).unwrap();
    // The next preflight detects a node that became a replica after the build.
    let unusable = |kind: &FindingKind| matches!(kind, FindingKind::Unusable { .. });
    let finding = only(&block_on(locks.preflight()), Severity::Error, unusable);
    assert_eq!(finding.node.as_deref(), Some(&*fleet.server(2).address()));
    // A build goes on without it, and its report names the master.
    let finding = only(&block_on(build(fleet.admin_urls()).preflight()), Severity::Error, unusable);
    let text = finding.to_string();
    let FindingKind::Unusable { error } = &finding.kind else { panic!("{text}") };
    assert_eq!(error.kind, NodeErrorKind::ReadOnly);
    assert!(text.contains(&format!("replica of {}", master.address())), "{text}");

    eventually("the replica is connected", || {
        let info = master.command(&["INFO", "replication"]).unwrap();
        info.text().unwrap().contains("connected_slaves:1")
    });
    let has_replicas = |kind: &FindingKind| matches!(kind, FindingKind::HasReplicas { count: 1 });
    let finding = only(&look_at(master), Severity::Warning, has_replicas);
    assert!(finding.to_string().contains("promoted"), "{finding}");

    let member = RedisServer::options().persistent().arg("--cluster-enabled", "yes").start().unwrap();
    let (findings, text) =
        refused(builder([master.admin_url(), fleet.server(1).admin_url(), member.admin_url()]));
    assert!(
        matches!(&findings[..], [finding] if matches!(finding.kind, FindingKind::ClusterMember)),
        "{text}"
    );
    assert!(text.contains("cluster-enabled no"), "{text}");
}

/// The handshake reads the settings only if an earlier client has loaded the scripts.
#[test]
fn later_clients_find_a_changed_setting() {
    let server = RedisServer::start().unwrap();
    drop(build([server.url()]));
    let client = builder([server.url()]);
    let nodes = block_on(client.look()).unwrap();
    set(&server, "maxmemory", "100mb");
    set(&server, "maxmemory-policy", "allkeys-lru");
    let report = block_on(client.preflight(&nodes)).unwrap();
    let evicts = only(&report, Severity::Error, |kind| matches!(kind, FindingKind::Evicts { .. }));
    assert!(refused(client).0.iter().any(|found| found.to_string() == evicts.to_string()));
}

#[test]
fn writable_replica_is_reported_only_without_the_restart_guard() {
    let is_about_it = |kind: &FindingKind| kind.to_string().contains("replica-read-only");
    let server = RedisServer::start().unwrap();
    let unguarded = build([server.admin_url()]);
    none(&block_on(unguarded.preflight()), is_about_it);

    set(&server, "replica-read-only", "no");
    let finding = only(&block_on(unguarded.preflight()), Severity::Warning, is_about_it);
    let guarded = builder([server.admin_url()]).restart_guard(true).max_ttl(Duration::from_secs(60));
    none(&block_on(block_on(guarded.init()).unwrap().preflight()), is_about_it);

    // With the advised setting, the server stops granting as soon as it is demoted.
    let advice = finding.advice().unwrap();
    let (name, value) = markdown::code(&advice).next().unwrap().split_once(' ').unwrap();
    set(&server, name, value);
    let successor = RedisServer::start().unwrap();
    server.command(&["REPLICAOF", "127.0.0.1", &successor.port().to_string()]).unwrap();
    assert!(block_on(unguarded.lock("job").try_acquire()).is_err());
}

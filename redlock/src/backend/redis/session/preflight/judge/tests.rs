use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::backend::redis::codec::failure::verbatim;
use crate::backend::redis::session::preflight::aof;
use crate::backend::redis::session::preflight::default_user::must_examine_default_user;
use crate::backend::redis::session::preflight::settings::Settings;
use crate::backend::redis::session::preflight::settings::setting;
use crate::backend::redis::tests::recorded::RECORDINGS;
use crate::node::Severity;

/// The INFO of a healthy server, with these lines replaced.
fn info(changed: &[(&str, &str)]) -> String {
    let good = [
        ("redis_version", "7.0.15"),
        ("connected_clients", "3"),
        ("maxclients", "10000"),
        ("used_memory", "1000"),
        ("maxmemory", "0"),
        ("maxmemory_policy", "noeviction"),
        ("loading", "0"),
        ("rdb_last_bgsave_status", "ok"),
        ("aof_enabled", "1"),
        ("aof_last_write_status", "ok"),
        ("role", "master"),
        ("connected_slaves", "0"),
        ("total_net_repl_input_bytes", "0"),
        ("cluster_enabled", "0"),
    ];
    let line = |(name, value): &(&str, &str)| {
        let value = changed.iter().find(|(other, _)| other == name).map_or(*value, |(_, value)| value);
        format!("{name}:{value}\r\n")
    };
    good.iter().map(line).collect()
}

/// The settings of a healthy server, with these replaced.
fn settings(changed: &[(&'static str, Result<&str, Unread>)]) -> Settings {
    let good = [("appendfsync", "always"), ("save", ""), ("timeout", "0"), ("maxclients", "10000")];
    let known = changed.iter().cloned().chain(good.map(|(name, value)| (name, Ok(value))));
    let known = known.map(|(name, value)| (name, value.map(str::to_owned)));

    // The first entry of a name counts.
    Settings(known.chain(unreadable_settings().0).collect())
}

fn unreadable_settings() -> Settings {
    Settings(needed_settings().into_iter().map(|name| (name, Err(denied()))).collect())
}

fn readings(info: String) -> Readings {
    Readings {
        info,
        settings: settings(&[]),
        may_reply_early: false,
        refusal: None,
        missing: Ok(Vec::new()),
        unknown: Vec::new(),
        must_poll: false,
        open: None,
        may_replay: None,
    }
}

const HERE: Client<'_> = Client {
    user: "default",
    host: "127.0.0.1",
    has_tls: false,
    has_password: false,
    has_guard: true,
    trusts_aof: false,
    relies_on_read_only: true,
};

fn bad(readings: &Readings, client: &Client<'_>) -> Vec<Finding> {
    let mut findings = judge(readings, client).findings;
    findings.retain(|found| found.severity() > Severity::Good);
    findings
}

/// The texts of the findings that are not good.
fn problems(readings: &Readings, client: &Client<'_>) -> Vec<String> {
    bad(readings, client).iter().map(|found| found.text().to_owned()).collect()
}

fn has(findings: &[Finding], code: Code) -> bool {
    findings.iter().any(|found| found.is(code))
}

fn denied() -> Unread {
    Unread::denied("the server refused CONFIG: NOPERM")
}

#[test]
fn healthy_server_passes() {
    let findings = judge(&readings(info(&[])), &HERE).findings;
    let texts: Vec<String> = findings.iter().map(ToString::to_string).collect();
    let good = [
        "version 7.0.15",
        "independent master",
        "evicts nothing",
        "writes to disk before it answers",
        "all commands allowed",
    ];
    assert_eq!(texts, good);
}

#[test]
fn every_version_gets_the_same_findings() {
    let codes = |info| -> Vec<String> {
        let found = bad(&readings(info), &HERE);
        assert!(found.iter().all(|finding| finding.severity() != Severity::Unknown), "{found:?}");
        assert!(has(&found, Code::Eviction) && has(&found, Code::MemoryNearlyFull), "{found:?}");
        found.iter().map(|finding| finding.code().to_owned()).collect()
    };

    let expected = codes(RECORDINGS[0].section("cache"));
    for recording in RECORDINGS {
        assert_eq!(codes(recording.section("cache")), expected, "{}", recording.name);
    }
}

#[test]
fn every_aof_defect_gets_its_remedy() {
    let settings = settings(&[(REPAIR_LIMIT, Ok("4096"))]);
    let readings = Readings { settings, may_reply_early: true, ..readings(info(&[])) };

    for (trusts_aof, severity) in [(true, Severity::Warning), (false, Severity::Note)] {
        let found = bad(&readings, &Client { trusts_aof, ..HERE });
        let [threads, repair] = &found[..] else { panic!("{found:?}") };

        assert!(threads.advice().unwrap().contains("`io-threads 1`"));
        assert!(repair.advice().unwrap().contains("`aof-load-corrupt-tail-max-size 0`"));
        assert_eq!([threads.severity(), repair.severity()], [severity; 2]);
    }
}

#[test]
fn unreadable_io_threads_are_left_to_the_operator() {
    let settings = unreadable_settings();
    let setup = aof::setup(&Readings { settings, may_reply_early: true, ..readings(info(&[])) }, "locker");

    assert_eq!(setup.defects, []);
    assert!(setup.missing_settings.contains(&"io-threads 1"), "{setup:?}");
}

#[test]
fn empty_info_is_only_unknown() {
    let readings = Readings {
        settings: unreadable_settings(),
        missing: Err(Unread::new("ERR unknown subcommand")),
        ..readings(String::new())
    };

    let findings = judge(&readings, &HERE).findings;
    assert!(findings.iter().all(|found| found.severity() == Severity::Unknown), "{findings:?}");

    let texts = findings.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n");
    for name in [
        "cluster_enabled",
        "connected_slaves",
        "maxmemory_policy",
        "aof_enabled",
        "maxclients",
        "timeout",
        "the permissions of user default",
    ] {
        assert!(texts.contains(name), "{name} in {texts}");
    }
}

#[test]
fn info_fields_produce_findings() {
    for (line, expected) in [
        (("connected_slaves", "2"), "has 2 replicas"),
        (("cluster_enabled", "1"), "is part of a Cluster"),
        (("loading", "1"), "is still loading"),
        (("aof_last_write_status", "err"), "could not write its append only file"),
        (("connected_clients", "9000"), "has 9000 of 10000 connections"),
        (("maxmemory_policy", "volatile-lru"), "would evict locks if it had a memory limit"),
        (("maxmemory_policy", "one-of-the-future"), "would evict locks"),
    ] {
        let findings = bad(&readings(info(&[line])), &HERE);
        assert!(
            matches!(&findings[..], [found] if found.to_string().contains(expected)),
            "{line:?}: {findings:?}"
        );
    }
}

#[test]
fn memory_is_nearly_full_at_90_percent() {
    let used = |used: &str| bad(&readings(info(&[("used_memory", used), ("maxmemory", "10000")])), &HERE);
    assert!(used("8999").is_empty());
    assert!(matches!(&used("9000")[..], [found] if found.text().starts_with("uses 8.8 KiB of 9.8 KiB")));
    let huge = info(&[("used_memory", "18446744073709551615"), ("maxmemory", "18446744073709551615")]);
    assert_eq!(bad(&readings(huge), &HERE).len(), 1);
}

#[test]
fn full_cache_is_not_heading_for_an_outage() {
    for (policy, warns) in [("noeviction", true), ("allkeys-lru", false)] {
        let full = info(&[("used_memory", "9900"), ("maxmemory", "10000"), ("maxmemory_policy", policy)]);
        let forecasts = judge(&readings(full), &HERE).forecasts;
        assert_eq!(forecasts.iter().any(|forecast| forecast.level.is_above()), warns);
    }
}

#[test]
fn connection_limit_falls_back_to_config() {
    let old = |clients| info(&[("connected_clients", clients)]).replace("maxclients:10000\r\n", "");
    assert!(bad(&readings(old("3")), &HERE).is_empty());
    assert!(
        matches!(&bad(&readings(old("9500")), &HERE)[..], [found] if found.is(Code::ConnectionsNearlyFull))
    );
    let mut unread = readings(old("9500"));
    unread.settings = settings(&[("maxclients", Err(denied()))]);
    assert_eq!(problems(&unread, &HERE), ["maxclients could not be read: the server refused CONFIG: NOPERM"]);
}

#[test]
fn aof_with_unreadable_settings_is_not_durable() {
    let mut unread = readings(info(&[]));
    unread.settings = settings(&[("appendfsync", Err(denied()))]);
    let findings = judge(&unread, &HERE).findings;
    assert!(!has(&findings, Code::Durable));
    assert_eq!(
        problems(&unread, &HERE),
        ["appendfsync could not be read: the server refused CONFIG: NOPERM"]
    );
    // INFO shows that there is no AOF, even if the settings cannot be read.
    let mut unread = readings(info(&[("aof_enabled", "0")]));
    unread.settings = settings(&[("save", Err(denied()))]);
    assert_eq!(
        problems(&unread, &HERE),
        ["loses locks when it restarts: it has no append only file (appendonly no)"]
    );
}

#[test]
fn unreadable_backlog_ttl_is_reported_where_it_matters() {
    let unread = |info: String, client: &Client<'_>| {
        let mut readings = readings(info);
        readings.settings = settings(&[("appendfsync", Err(denied()))]);
        bad(&readings, client).iter().any(|found| found.to_string().contains("repl-backlog-ttl"))
    };
    let old = info(&[]).replace("total_net_repl_input_bytes:0\r\n", "");
    assert!(unread(old.clone(), &HERE));
    assert!(!unread(old, &Client { has_guard: false, ..HERE }));
    assert!(!unread(info(&[]), &HERE));
}

#[test]
fn only_this_machine_needs_neither_tls_nor_a_password() {
    for (host, is_exposed) in [
        ("localhost", false),
        ("127.0.0.1", false),
        ("127.9.9.9", false),
        ("::1", false),
        ("10.0.0.1", true),
        ("redis", true),
        ("::2", true),
    ] {
        let findings = bad(&readings(info(&[])), &Client { host, ..HERE });
        assert_eq!(has(&findings, Code::PlainText), is_exposed, "{host}");
        assert_eq!(has(&findings, Code::NoLogin), is_exposed, "{host}");

        for default in [None, Some("default")] {
            assert!(!must_examine_default_user(host, default, false));
            assert!(must_examine_default_user(host, default, true), "it may have no password, and take any");
        }
        assert_eq!(must_examine_default_user(host, Some("locker"), true), is_exposed, "{host}");
    }

    let safe = Client { host: "redis", has_tls: true, has_password: true, ..HERE };
    assert!(bad(&readings(info(&[])), &safe).is_empty());
}

#[test]
fn config_reply_must_name_the_setting() {
    assert_eq!(setting(Some(&["save", ""]), "save"), Ok(String::new()));
    for reply in [None, Some(&[][..]), Some(&["timeout", "0"][..]), Some(&["save"][..])] {
        assert!(setting(reply, "save").is_err(), "{reply:?}");
    }
}

#[test]
fn write_refusal_names_the_setting() {
    let refuses = |text: &str| {
        let mut readings = readings(info(&[]));
        readings.refusal = Some(verbatim(text));
        let findings = bad(&readings, &HERE);
        findings.first().map(|found| (found.severity(), found.to_string()))
    };
    let (severity, text) = refuses("NOREPLICAS Not enough good replicas to write.").unwrap();
    assert!(severity == Severity::Error && text.contains("set min-replicas-to-write to 0"), "{text}");
    let (severity, text) = refuses("@user_script: 1: -OOM command not allowed when used memory").unwrap();
    assert!(severity == Severity::Error && text.contains("OOM"), "{text}");
    // A missing permission has its own finding.
    assert_eq!(refuses("ERR ACL failure in script: No permissions to access a key"), None);
}

#[test]
fn missing_good_replicas_are_a_warning() {
    let lacks = |good: &str| {
        let info = info(&[]) + &format!("min_slaves_good_slaves:{good}\r\n");
        bad(&readings(info), &HERE).iter().map(Finding::severity).collect::<Vec<_>>()
    };
    assert_eq!((lacks("0"), lacks("1")), (vec![Severity::Warning], vec![]));
}

#[test]
fn unneeded_password_is_a_warning() {
    let mut readings = readings(info(&[]));
    readings.open = Some(Ok(true));
    let client = Client { has_password: true, ..HERE };
    assert!(matches!(&bad(&readings, &client)[..], [found] if found.is(Code::UnusedPassword)));
}

proptest! {
    /// Arbitrary server output must never produce a positive finding without evidence.
    #[test]
    fn durable_and_permitted_need_evidence(
        lines in vec(("[a-z_]{1,5}|aof_enabled|maxmemory|used_memory|maxmemory_policy|maxclients", "[01]|-?[0-9]{1,22}|noeviction|[ -~]{0,9}"), 0..12),
        values in vec(prop_oneof![Just(None), Just(Some("always".to_owned())), "[ -~]{0,9}".prop_map(Some)], needed_settings().len()),
        missing in prop_oneof![Just(None), vec("[A-Z]{3}", 0..2).prop_map(Some)],
    ) {
        let info = lines.iter().map(|(name, value)| format!("{name}:{value}\r\n")).collect();
        let values = values.into_iter().map(|value| value.ok_or_else(denied));
        let settings = Settings(needed_settings().into_iter().zip(values).collect());
        let may = missing.clone().ok_or_else(denied);
        let readings = Readings { settings, missing: may, ..readings(info) };
        let findings = judge(&readings, &HERE).findings;
        let is_always = readings.settings.is("appendfsync", "always");
        prop_assert!(!has(&findings, Code::Durable) || is_always);
        prop_assert_eq!(has(&findings, Code::Permitted), missing.is_some_and(|list| list.is_empty()));
        let policy = eviction_policy(&readings.info) == Some("noeviction");
        prop_assert_eq!(has(&findings, Code::NeverEvicts), policy);
    }
}

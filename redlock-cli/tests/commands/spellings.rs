//! Variables, options and TLS files as people provide them.

use std::fs;
use std::path::Path;
use std::process::Command;

use redlock::config::Config;
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock_testkit::support::Certificates;

use crate::support::{Sandbox, at, client, config, configured, finish, fleet, listed, mutual_tls, redlock};

/// A job with the nodes in the variable, and one with the nodes in the option.
fn jobs(list: &str) -> [Command; 2] {
    let mut by_variable = redlock(["run", "-w", "20 Sec", "a", "true"]);
    by_variable.env("REDLOCK_NODES", list);
    [by_variable, redlock(["run", "-w", "20", "--nodes", list, "a", "true"])]
}

#[test]
fn variables_suffice_for_tls_and_login() {
    let (certificates, sandbox) = (Certificates::new(), Sandbox::new());
    let server =
        RedisServer::options().tls(certificates.server(false)).arg("--requirepass", "other").start().unwrap();
    server.command(&["ACL", "SETUSER", "App", "on", "> Open Sesame ", "~*", "+@all"]).unwrap();
    let list = format!("rediss://{},\r\n", server.tls_url().unwrap().rsplit('@').next().unwrap());
    let password = format!("{}\r", sandbox.write("password", " Open Sesame \r\n").display());
    let builder = client(&[]).nodes(list.split(',')).username("App\n").password_file(&password);
    drop(builder.tls(certificates.trusting()).init_blocking().unwrap());

    for mut job in jobs(&list) {
        job.env("REDLOCK_CA_FILE", certificates.text("ca.crt") + " ").env("REDLOCK_TRUST_AOF", "No\r");
        job.env("REDLOCK_USER", "App").env("REDLOCK_PASSWORD_FILE", &password);
        finish(&mut job).exits(78).reports("rename it to REDLOCK_USERNAME");

        job.env_remove("REDLOCK_USER").env("REDLOCK_USERNAME", "App\r");
        assert_eq!(finish(&mut job).exits(0).stderr, "");

        job.env("REDLOCK_PASSWORD", "other").env_remove("REDLOCK_USERNAME");
        finish(&mut job).exits(0).reports("REDLOCK_PASSWORD_FILE is set, but has no effect");

        job.env_remove("REDLOCK_PASSWORD").env("REDLOCK_PASSWORD_FILE", sandbox.write("default", "other"));
        finish(job).exits(0);
    }
}

#[test]
fn urls_override_access_variables() {
    let fleet = fleet(1);
    let mut job = listed(&fleet, &["run", "-w", "20", "a", "true"]);
    job.envs(["REDLOCK_USERNAME", "REDLOCK_PASSWORD_FILE"].map(|name| (name, "sesame")));

    let ran = finish(job).exits(0).reports("REDLOCK_USERNAME is set, but");
    assert!(!ran.stderr.contains("sesame"), "{ran}");
}

#[test]
fn pem_files_are_read_as_editors_save_them() {
    let certificates = Certificates::new();
    let server = RedisServer::options().tls(certificates.server(true)).start().unwrap();
    let files = ["ca.crt", "client.crt", "client.key"].map(|name| certificates.path(name));
    let texts = files.each_ref().map(|file| fs::read_to_string(file).unwrap());
    let editors: [fn(&str) -> Vec<u8>; 4] = [
        |text| format!("\u{feff}{}", text.replace('\n', "\r\n")).into(),
        |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |text| format!("  {}", text.replace('\n', " \n  ")).into(),
        |text| [&b"# Z\xFCrich\n\xEF\xBB\xBF"[..], text.as_bytes()].concat(),
    ];
    for save in editors {
        files.iter().zip(&texts).for_each(|(file, text)| fs::write(file, save(text)).unwrap());
        let locks = client(&[server.tls_url().unwrap()]).tls(certificates.mutual()).init_blocking().unwrap();
        locks.lock("a").acquire().unwrap().release().unwrap();
    }
}

#[test]
fn unusable_client_identity_names_file_and_cause() {
    let server = RedisServer::start().unwrap();
    let key = |kind: &str, headers: &str| {
        format!("-----BEGIN {kind} PRIVATE KEY-----\n{headers}AAAA\n-----END {kind} PRIVATE KEY-----\n")
    };
    let foreign_key = fs::read_to_string(Certificates::new().path("client.key")).unwrap();

    for (file, content, cause) in [
        ("client.key", key("ENCRYPTED", ""), "the key is encrypted"),
        ("client.key", key("RSA", "Proc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n"), "is encrypted"),
        ("client.key", foreign_key, "does not belong to"),
        ("client.crt", include_str!("version-1.crt").to_owned(), "X.509 version 1"),
        ("client.crt", "\x30\x03\x02\x01\x00".to_owned(), "DER"),
    ] {
        let certificates = Certificates::new();
        fs::write(certificates.path(file), content).unwrap();

        let job = configured(&[server.address()], &mutual_tls(&certificates), &["run", "a", "true"]);
        finish(job).exits(78).reports(cause).reports(file);
    }
}

#[test]
fn name_or_program_may_look_like_the_value_of_a_switch() {
    let sandbox = Sandbox::new();
    for line in [
        "--trust-aof -- true echo",
        "--trust-aof true -- echo",
        "a --trust-aof true",
        "a echo --trust-aof true b",
    ] {
        assert_eq!(finish(sandbox.run(&[]).args(line.split(' '))).exits(0).stderr, "", "{line}");
    }
}

#[test]
fn long_ttl_warns_before_the_quarantine() {
    let fleet = RedisFleet::start(1).unwrap();
    let job = ["run", "--log", "TEXT", "-n", "a", "true"];
    let ran =
        finish(configured(&fleet.urls(), "expiration = '10m'", &job)).exits(69).reports("a long TTL raises");
    let [warning, quarantine] =
        ["cannot grant locks for 600s", "in quarantine"].map(|text| ran.stderr.find(text).unwrap());
    assert!(warning < quarantine, "{ran}");

    finish(listed(&fleet, &["init", "--yes", "--max-ttl=30s"])).exits(0);
    finish(listed(&fleet, &["run", "--ttl", "10m", "a", "true"])).exits(78).reports("--max-time");
    finish(listed(&fleet, &["run", "--max-time", "10m", "a", "true"])).exits(0);
}

#[test]
fn port_in_place_of_a_host_gets_a_warning() {
    let sandbox = Sandbox::new();
    let addrs = "addrs = ['127.0.0.1:7001', '7002']";
    let cluster = sandbox.write("cluster.toml", &format!("[lock.redis]\nprefix = 'redlock'\n{addrs}"));
    let sentinels = sandbox
        .write("sentinels.toml", &format!("[lock.redis]\nprefix = 'redlock'\n{addrs}\nmasterName = 'm'"));

    for source in [
        ["--nodes", "127.0.0.1:7001,7002"],
        ["--nodes", "zookeeper://127.0.0.1:7001,7002/app"],
        ["--config", cluster.to_str().unwrap()],
        ["--config", sentinels.to_str().unwrap()],
    ] {
        // The invalid TTL ends the command before it connects to such a host.
        let ran = finish(redlock(["run", "--ttl", "1ms"]).args(source).args(["a", "true"]));

        ran.reports("7002 is used as a host name").reports("repeat the host").reports("out of range");
    }
}

#[test]
fn unset_value_or_file_in_place_of_a_host_gets_a_warning() {
    for (list, warning) in [
        ("null", "null is used as a host name, but looks like a value that was not set"),
        ("redis://undefined:7001", "undefined is used as a host name"),
        ("127.0.0.1:7001,None", "none is used as a host name"),
        ("lock.toml", "name such a file with --config"),
    ] {
        // The invalid TTL ends the command before it connects to such a host.
        finish(redlock(["run", "--ttl", "1ms", "--nodes", list, "a", "true"]))
            .reports(warning)
            .reports("out of range");
    }
}

/// Checks that a job runs with one warning, and that `doctor` and a strict client still pass.
#[track_caller]
fn assert_only_warned(nodes: &[String], settings: &str, warning: &str) {
    let run = |arguments: &[&str]| finish(configured(nodes, settings, arguments));

    for ran in [run(&["run", "a", "true"]), run(&["doctor"]).prints("[suspicious-location]")] {
        let ran = ran.exits(0);
        assert_eq!(format!("{}{}", ran.stdout, ran.stderr).matches(warning).count(), 1, "{ran}");
    }

    // Without a text report, `doctor` warns on stderr.
    run(&["doctor", "--json"]).exits(0).reports(warning);
    run(&["doctor", "--max-ttl", "30", "--ttl", "1h"]).reports("above maxExpiration").reports(warning);

    let config = Config::from_toml_str(&config(nodes, settings), Path::new("lock.toml")).unwrap();
    config.into_builder().unwrap().strict(true).build_blocking().unwrap();
}

#[test]
fn tilde_within_a_directory_gets_a_warning_and_keeps_its_meaning() {
    let sandbox = Sandbox::new();

    assert_only_warned(&[format!("{}/~", sandbox.nodes())], "", "has a folder named \"~\"");
    assert!(sandbox.path("locks/~").is_dir());

    // A last separator is harmless in a directory.
    let job = configured(&[sandbox.nodes()], "prefix = 'app-'", &["run", "a", "true"]);
    assert_eq!(finish(job).exits(0).stderr, "");
}

#[test]
fn prefix_with_a_last_separator_gets_a_warning() {
    let fleet = RedisFleet::start_with(3, &RedisServer::options().persistent()).unwrap();
    drop(client(&fleet.urls()).init_blocking().unwrap());

    assert_only_warned(&fleet.admin_urls(), "prefix = 'app:lock:'", "gives the keys \"app:lock::NAME\"");
    assert_only_warned(&fleet.admin_urls(), "prefix = 'lock_'", "set an empty prefix");
}

#[test]
fn advice_on_a_prefix_shares_the_other_librarys_key() {
    let fleet = fleet(1);
    let job = |prefix: &str, name: &str| {
        let settings = format!("prefix = '{prefix}'");
        finish(configured(&fleet.admin_urls(), &settings, &["run", "-w", "2", name, "true"]))
    };
    for key in ["app:lock:job", "lock_job"] {
        fleet.server(0).command(&["SET", key, "another-library", "PX", "600000"]).unwrap();
    }

    job("app:lock:", "job").exits(0).reports("remove the last colon");
    job("app:lock", "job").exits(1);
    job("lock_", "job").exits(0).reports("set an empty prefix, and begin each name with this one");
    job("", "lock_job").exits(1);
}

#[test]
fn refused_password_gets_its_likely_mistake_and_is_not_shown() {
    let server = RedisServer::options().arg("--requirepass", "hunter2").start().unwrap();

    for arguments in [&["run", "a", "true"][..], &["init", "--yes"], &["doctor"]] {
        let ran =
            finish(at(&[server.address()], arguments).env("REDLOCK_PASSWORD", "PASSWORD=hunter2")).exits(78);
        let text = ran.stdout + &ran.stderr;
        assert!(
            text.contains("WRONGPASS") && text.contains("only the value") && !text.contains("hunter2"),
            "{text}"
        );
    }
}

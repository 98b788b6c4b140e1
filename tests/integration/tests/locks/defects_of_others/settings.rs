//! Implausible settings are errors. The library never guesses their meaning.

use std::path::Path;
use std::{fs, thread};

use redlock::config::{Config, ConfigErrorKind};
use redlock::testing::servers::RedisServer;
use redlock_testkit::config_keys;
use redlock_testkit::support::{Certificates, with_timeouts};

#[test]
fn invalid_duration_is_refused_in_every_key() {
    let wrong = ["''", "'3 parsecs'", "'3'", "'s'", "'-3s'", "'3s!'", "'1e3s'", "'three seconds'", "'٣s'"];
    let too_short = ["0", "'0s'", "'999us'"];
    let load = |text: &str| Config::from_toml_str(text, Path::new("etc.toml"));

    for (table, keys) in config_keys::by_table(|text| load(text).unwrap_err().to_string()) {
        let required = match table.as_str() {
            "[lock.redlock]" => "nodes = ['a']",
            "[lock.file]" => "directory = '/run/lock/a'\nprefix = 'a'",
            _ => "prefix = 'a'",
        };
        let set = |key: &str, value: &str| load(&format!("{table}\n{key} = {value}\n{required}"));

        // A key is a duration if the length of time matters, and its unit does not.
        let is_duration = |key: &&String| {
            let [one, same, longer] = ["'20s'", "'20000ms'", "'21s'"].map(|value| set(key, value).ok());
            one == same && one != longer
        };
        let durations: Vec<_> = keys.iter().filter(is_duration).collect();
        assert!(durations.len() >= 8, "{table} has only {durations:?}");

        for key in durations {
            for value in wrong.iter().chain(&too_short) {
                let error = set(key, value).expect_err(&format!("{table} {key} = {value}"));
                assert_eq!(error.kind(), ConfigErrorKind::InvalidValue, "{key} = {value}: {error}");
                assert!(error.to_string().contains(&format!("etc.toml:2: {table} {key}")), "{error}");
            }
        }
    }
}

#[test]
fn unusable_tls_files_fail_without_a_plain_text_fallback() {
    let server = RedisServer::start().unwrap();
    let files = Certificates::new();
    fs::write(files.path("torn.crt"), "-----BEGIN CERTIFICATE-----\nAAAA").unwrap();
    fs::write(files.path("empty.crt"), "").unwrap();

    let cases = [
        ("caFile = 'missing.crt'", "missing.crt"),
        ("caFile = 'empty.crt'", "empty.crt"),
        ("caFile = 'torn.crt'", "torn.crt"),
        ("caFile = 'client.key'", "client.key"),
        ("caFile = 'ca.crt'\ncertFile = 'empty.crt'\nkeyFile = 'client.key'", "empty.crt"),
        ("caFile = 'ca.crt'\ncertFile = 'client.crt'\nkeyFile = 'empty.crt'", "empty.crt"),
        ("certFile = 'client.crt'", "keyFile is not"),
        ("caFile = 'ca.crt'\nkeyFile = 'client.key'", "certFile is not"),
        // These settings are valid, but the server has no TLS and must be refused.
        ("caFile = 'ca.crt'", "TLS"),
        ("certFile = 'client.crt'\nkeyFile = 'client.key'", "TLS"),
    ];
    let build = |lines: &str| {
        let text = format!("[lock.redis]\nprefix = 'a'\naddrs = ['{}']\n{lines}", server.address());
        let config = Config::from_toml_str(&text, &files.path("etc.toml"))?;
        with_timeouts(config.into_builder()?).build_blocking()
    };

    // The valid cases wait for a timeout, so all run at once.
    thread::scope(|scope| {
        for (lines, said) in cases {
            scope.spawn(move || {
                let error = build(lines).unwrap_err();
                assert!(error.to_string().contains(said), "{lines}: {error}");
            });
        }
    });

    let stats = server.command(&["INFO", "commandstats"]).unwrap();
    let asked = stats.text().unwrap().lines().filter(|line| line.starts_with("cmdstat_"));
    let asked: Vec<_> = asked.filter(|line| !line.starts_with("cmdstat_info")).collect();
    assert!(asked.is_empty(), "something was said in plain text: {asked:?}");
}

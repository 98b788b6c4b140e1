//! No text causes a panic or reveals a password.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

const SECRET: &str = "hunter2";

/// Everything that can be printed about a result.
fn printed(outcome: &Result<Config, ConfigError>) -> String {
    match outcome {
        Ok(config) => format!("{config:?}"),
        Err(error) => format!("{error} {error:?}"),
    }
}

#[test]
fn a_password_appears_in_no_error_and_in_no_debug_output() {
    for text in [
        "[lock.redis]\npassword = 'hunter2'",
        "[lock.redis]\npassword = hunter2",
        "[lock.redis]\n'password hunter2' = 1",
        "[lock.redis]\ncaFile = '-----BEGIN hunter2'",
        "[lock.redis]\ncaFile = 'hunter2'",
        "[lock.redis]\ncaFile = 'https://deploy:hunter2@vault.example.com/ca.pem'",
        "[lock.redis]\ncaFile = 'pkcs11:token=a?pin-value=hunter2&module-path=/usr/lib/softhsm2.so'",
        "[lock.redis]\ncaFile = '/etc/client.p12:hunter2'",
        "[lock.redis]\ncaFile = '/hunter2/MIGHAgEAMBMGByqGSM49+AgEGCCqGSM49AwEHBG0w=='",
        "[lock.redis]\ncaFile = 'eyJhbGciOiJIUzI1NiJ9.hunter2.dBjftJeZ4CVP'",
        "[lock.redis]\npassword = 'hunter2",
        "[lock.redis]\npassword = 'hunter2' x",
        "[lock.redis]\npassword = ['hunter2']",
        "[lock.redis]\npassword = 'a'\npassword = 'hunter2'",
        "[lock.redis]\npasword = 'hunter2'",
        "[lock.redis]\npassword = { value = 'hunter2' }",
        "[lock.redis]\nmasterName = 'm'\naddrs = ['a:1']\nsentinelPassword = 'hunter2'",
        "[lock.redis]\nsentinelPassword = 'hunter2'",
        "[lock.redis]\nsentinelPassword = ['hunter2']",
        "[lock.redis]\naddrs = ['a:1', 'app:hunter2@b:1']",
        "[lock]\npassword = 'hunter2'",
        "[lock.redis]\naddrs = ['redis://:hunter2@a:1']",
        "[lock.redis]\naddrs = ['a:hunter2']",
        "[lock.redlock]\nnodes = 'redis://:hunter2@a:1'",
        "[lock.redlock]\nnodes = ['redis://:hunter2@a:1']",
        "[lock.redlock]\nnodes = ['redis://:hunter2@a:1', 'redis://:hunter2@a:1']",
        "[lock.redlock]\nnodes = ['redis://:hunter2']",
        "[lock.redlock]\nnodes = ['redis://app:hunter2']",
        "[lock.redlock]\nnodes = ['app:hunter2@a:1']",
        "[lock.redlock]\nnodes = ['hunter2:x@h']",
        "[lock.redlock]\nnodes = ['redis://u:hunter2@h/db']",
        "[lock.redlock]\nnodes = ['redis://app:12/hunter2@a:1']",
        "[lock.redlock]\nnodes = ['redis://a:1/0?password=hunter2']",
        "[lock.redlock]\nnodes = ['http://:hunter2@a:1']",
        "[lock.redlock]\nnodes = [['redis://:hunter2@a:1']]",
        "[lock]\ndefault = 'redis://app:hunter2@a:1'",
        "[lock.redlock]\nnodes = ['a:1']\nexpiration = 'redis://app:hunter2@a:1'",
    ] {
        // A table for one store loads only with a prefix.
        let printed = printed(&load(text)) + &printed(&load_with_prefix(text));
        assert!(!printed.contains(SECRET), "{text}\n{printed}");
    }
}

#[test]
fn a_password_in_the_environment_appears_in_no_error() {
    for nodes in
        ["redis://app:1,hunter2@a:1", "redis://:hunter2@a:1 redis://:hunter2@a:1", "redis://:hunter2"]
    {
        let outcome = from_variables(&[("NODES", nodes)]);
        assert!(outcome.is_err() && !printed(&outcome).contains(SECRET), "{outcome:?}");
    }
}

/// A line of a configuration, valid or not. Only passwords contain the secret.
fn line() -> impl Strategy<Value = String> {
    let key = prop::sample::select(
        [
            &["db", "addrs", "nodes", "username", "caFile", "certFile", "keyFile", "default"],
            &timing::KEYS[..],
        ]
        .concat(),
    );
    let value = prop_oneof![
        Just("true".to_owned()),
        any::<i64>().prop_map(|n| n.to_string()),
        any::<f64>().prop_map(|n| format!("{n:?}")),
        "'[ -&(-~]{0,12}'",
        "[0-9]{1,4}(ms|s|m|parsecs)".prop_map(|text| format!("'{text}'")),
        "'(redis|rediss|x)://[a-z0-9:@/?#\\[\\]]{0,12}hunter2@[a-z0-9:/\\[\\]]{0,8}'"
            .prop_map(|url| format!("[{url}, 'a:1']")),
        Just("[".to_owned()),
        Just("1979-05-27".to_owned()),
    ];
    prop_oneof![
        "\\[(lock(\\.(redlock|redis|memory|x))?|log)\\]",
        Just("[[lock.redis]]".to_owned()),
        Just("password = 'hunter2'".to_owned()),
        Just("password = hunter2".to_owned()),
        (key, value).prop_map(|(key, value)| format!("{key} = {value}")),
        "[ -~]{0,10}",
    ]
}

proptest! {
    #[test]
    fn no_environment_makes_it_panic_or_leak(
        parts in prop::collection::vec(
            prop_oneof![
                Just(format!("redis://u:{SECRET}@h")),
                prop::sample::select(vec![",", " ", ":", "@", "/1", ":0", ":6379", "rediss://", "h2", "?", "[", "\u{1}"]).prop_map(str::to_owned),
                any::<String>(),
            ],
            0..8,
        ),
    ) {
        let nodes = parts.concat();
        let loaded = from_variables(&[("NODES", &nodes)]);
        if let Err(error) = &loaded {
            prop_assert!(error.to_string().starts_with("REDLOCK_NODES"), "{}", error);
        }

        let printed = printed(&loaded);
        prop_assert!(!printed.contains(SECRET), "{}\n{}", nodes, printed);
    }

    #[test]
    fn generated_files_never_panic_or_leak(
        lines in prop::collection::vec(line(), 0..8),
        end in prop::sample::select(vec!["\n", "\r\n", " "]),
    ) {
        let text = format!("[lock.redlock]{end}{}", lines.join(end));
        let printed = printed(&load(&text));
        prop_assert!(!printed.contains(SECRET), "{}\n{}", text, printed);
    }

    #[test]
    fn damaged_files_never_panic(
        cut in 0..=include_str!("../due-etc.toml").chars().count(),
        put in "\\PC?",
    ) {
        let due = include_str!("../due-etc.toml");
        let head: String = due.chars().take(cut).collect();
        let tail: String = due.chars().skip(cut + 1).collect();
        let _ = printed(&load(&head));
        let _ = printed(&load(&format!("{head}{put}{tail}")));
    }
}

/// A password as `openssl rand -base64` or a password manager writes it. Most begin with the
/// characters that let a URL be misread. Letters come in runs that no message has by chance.
fn password() -> impl Strategy<Value = String> {
    let base64 = "([0-9]{0,5}/)?([A-Z]{2}[0-9][a-z]{3}[+/]{0,2}){4}={0,2}";
    let punctuated = "[0-9]{0,4}([!-/:-@\\[-`{-~]{1,2}[A-Z]{2}[0-9][a-z]{3}){1,4}[!-/:-@\\[-`{-~]?";
    let misread = "[0-9]{0,4}([/@,:][A-Z]{2}[0-9][a-z]{3}){1,4}";
    prop_oneof![base64, punctuated, misread]
}

/// The URL of each store, with `LOGIN` in the place of its user and password.
const URLS: [&str; 14] = [
    "redis://LOGIN@h",
    "redis://LOGIN@h:7/2",
    "rediss://LOGIN@h:7",
    "unix://LOGIN@/run/redis.sock",
    "memcached://LOGIN@h:7",
    "memcached://LOGIN@h:7,i:7",
    "etcd://LOGIN@h:7",
    "etcds://LOGIN@h:7,i:7",
    "zookeeper://LOGIN@h",
    "zookeeper://LOGIN@h:7/app",
    "zookeeper://LOGIN@h:7,i:7/app",
    "zookeepers://LOGIN@h:7/app",
    "file://LOGIN@/locks",
    "LOGIN@h:7",
];

/// Everything that the builder, the environment and a file can print about a URL.
fn printed_of_url(url: &str) -> String {
    let parsed = match NodeConfig::from_url(url) {
        Ok(node) => format!("{} {node:?}", node.address()),
        Err(error) => format!("{error} {error:?}"),
    };
    let builder = crate::Locks::builder().nodes([url]);
    let variable = from_variables(&[("NODES", url)]);
    let twice = load(&format!("[lock.redlock]\nnodes = [{url:?}, {url:?}]"));

    format!("{parsed}\n{builder:?}\n{}\n{}", printed(&variable), printed(&twice))
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default()
    })]

    #[test]
    fn no_url_shows_a_password_that_was_not_encoded(password in password(), user in "(locker)?") {
        let lowercase = password.to_ascii_lowercase();
        let parts: Vec<_> =
            lowercase.split(|c: char| !c.is_ascii_alphanumeric()).filter(|part| part.len() >= 6).collect();

        for url in URLS {
            let url = url.replace("LOGIN", &format!("{user}:{password}"));
            let printed = printed_of_url(&url).to_ascii_lowercase();
            prop_assert!(!parts.iter().any(|part| printed.contains(part)), "{}\n{}", url, printed);
        }
    }
}

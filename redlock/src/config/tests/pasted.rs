//! Text that was copied from a web page or from a provider's console.

use super::*;

#[test]
fn a_no_break_space_is_named_wherever_it_causes_an_error() {
    for line in [
        "prefix =~'a'",
        "prefix~= 'a'",
        "~~prefix = 'a'",
        "prefix = 'a'~",
        "prefix = \"#\\\"\"~# comment",
        "db =~1",
        "'db~' = 1",
        "addrs = ['a:1',~'b:1']",
        "addrs = ['a:1~']",
        "expiration = '3s~'",
        "masterName = 'm~'\naddrs = ['a:1']",
        "caFile = 'ca.pem~'",
    ] {
        let error = load(&format!("[lock.redis]\n{}", line.replace('~', "\u{a0}"))).unwrap_err();
        assert_eq!(error.to_string().matches("U+00A0 only looks like a space").count(), 1, "{line}: {error}");
        assert_eq!(error.line(), Some(2), "{line}");
    }
}

#[test]
fn look_alike_in_a_string_or_comment_is_not_blamed() {
    for line in ["password = 'a\u{a0}' x", "db = # \u{2013}"] {
        let error = load(&format!("[lock.redis]\n{line}")).unwrap_err().to_string();
        assert!(!error.contains("U+"), "{error}");
    }
}

#[test]
fn other_address_formats_get_the_url_to_write() {
    for (text, url) in [
        (
            "cache.example:6380,password=hunter2=,ssl=True,abortConnect=False",
            "rediss://:PASSWORD@cache.example:6380",
        ),
        ("h, ssl=true, user=app, Password=hunter2, defaultDatabase=2", "rediss://app:PASSWORD@h:6380/2"),
        ("h:7,ssl=False", "redis://h:7"),
        ("password=x,hunter2", "redis://:PASSWORD@HOST:6379"),
        ("redis-cli -h h -p 7 -a hunter2", "redis://:PASSWORD@h:7"),
        ("/data # redis-cli -a #hunter2 -h h", "redis://:PASSWORD@h:6379"),
        ("redis-cli -p 7", "redis://127.0.0.1:7"),
        (
            "$ src/valkey-cli --tls -h ::1 --user app --pass hunter2 -n 2",
            "rediss://app:PASSWORD@[::1]:6379/2",
        ),
        ("REDISCLI_AUTH=hunter2 redis-cli -h h", "redis://:PASSWORD@h:6379"),
        ("redis-cli -h h -a 'x -h hunter2'", "redis://:PASSWORD@h:6379"),
        ("redis-cli --tls -u redis://default:hunter2@h:7/1", "rediss://default:PASSWORD@h:7/1"),
        ("redis-cli -u 'rediss://hunter2@h'", "rediss://:PASSWORD@h:6379"),
        ("redis-cli -u redis://hunter2/x@h", "redis://HOST:6379"),
        ("redis-cli -s /run/redis.sock", "unix:///run/redis.sock"),
    ] {
        for error in [
            NodeConfig::from_url(text).unwrap_err().to_string(),
            Config::from_nodes(text, "--nodes").unwrap_err().to_string(),
            load(&format!("[lock.redlock]\nnodes = [{text:?}]")).unwrap_err().to_string(),
            load(&format!("[lock.redis]\naddrs = [{text:?}]")).unwrap_err().to_string(),
        ] {
            assert!(error.split(' ').any(|word| word == url), "{text}: {error}");
            assert!(!error.contains("hunter2"), "{error}");
            assert_eq!(error.contains("--password-file"), url.contains("PASSWORD"), "{error}");
        }
    }
}

#[test]
fn the_builder_and_the_command_accept_the_same_addresses() {
    for (text, url) in [
        ("localhost:7", "redis://localhost:7"),
        (" 10.0.0.1:7", "redis://10.0.0.1:7"),
        ("redis:7", "redis://redis:7"),
        ("redis-cli", "redis://redis-cli"),
        ("[::1]:7", "redis://[::1]:7"),
        ("valkey://u:p@h:7/2", "redis://u:p@h:7/2"),
        ("Valkeys://h", "rediss://h"),
    ] {
        let expected = NodeConfig::from_url(url).unwrap();
        assert_eq!(NodeConfig::from_url(text).unwrap(), expected);
        assert_eq!(Config::from_nodes(text, "--nodes").unwrap().nodes, [expected]);
    }
}

#[test]
fn an_option_to_skip_tls_verification_gets_advice_on_certificates() {
    for url in ["rediss://:p@h?ssl_cert_reqs=none", "rediss://h/#insecure"] {
        let error = Config::from_nodes(url, "--nodes").unwrap_err().to_string();
        assert!(error.contains("caFile") && !error.contains("password"), "{error}");
    }
}

#[test]
fn text_that_is_no_list_of_nodes_gets_advice() {
    for (list, advice) in [
        ("https://a:2379,https://b:2379", "etcds:// in place of https://"),
        ("/run/lock/orders", "file:///PATH"),
        ("./locks", "file:///PATH"),
        ("/run/redis.sock", "unix:///PATH"),
        ("etc/lock.toml", "--config or REDLOCK_CONFIG"),
        ("a:2181/app", "zookeeper://A,B,C/PATH"),
        ("a:2181,b:2181/app", "zookeeper://A,B,C/PATH"),
        ("a:1,redis://:hunter2@b:1 # production", "followed by a comment"),
        (r#"["a:1", "b:1"] #production"#, "followed by a comment"),
        ("- a:1\n- redis://:hunter2@b:1\n", "remove the dashes"),
        ("- a:1", "remove the dashes"),
        (r#"["a:1,b:1"]"#, r#"["A", "B"]"#),
    ] {
        let error = Config::from_nodes(list, "--nodes").unwrap_err().to_string();
        assert!(error.contains(advice) && !error.contains("hunter2"), "{list}: {error}");
    }
}

#[test]
fn addresses_in_one_string_get_the_array_to_write() {
    for table in [
        "[lock.redlock]\nnodes = ['a:1,b:1']",
        "[lock.redlock]\nnodes = ['redis://:hunter2@a:1,b:1']",
        "[lock.redis]\naddrs = ['a:1, b:1']",
        #[cfg(feature = "etcd")]
        "[lock.etcd]\naddrs = ['a:1,b:1']",
        #[cfg(feature = "memcached")]
        "[lock.memcache]\naddrs = ['a:1,b:1']",
    ] {
        let error = load(table).unwrap_err().to_string();
        assert!(error.contains(r#"["A", "B"]"#) && !error.contains("hunter2"), "{table}: {error}");
    }
}

#[test]
fn names_of_methods_are_translated_in_one_error() {
    let mut text = "[lock.redlock]\nnodes = ['a']\nttl = '5s'\nmax_ttl = '9s'\nwait_at_most = '1s'\nretries = 3\nrenew_at_most = '1h'".to_owned();
    let error = load(&text).unwrap_err();
    assert_eq!(error.kind(), ConfigErrorKind::UnknownKey);

    for (method, key) in crate::config::unknown::METHODS {
        assert!(error.to_string().contains(&format!("{key} for {method}")), "{error}");
        text = text.replace(&format!("\n{method} ="), &format!("\n{key} ="));
    }
    load(&text).unwrap();
}

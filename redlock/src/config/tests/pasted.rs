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

//! The tables for memcached, etcd and ZooKeeper, which have most keys in common.

use std::time::Duration;

use super::ConfigErrorKind::{File, Incomplete, InvalidValue, UnknownKey};
use super::*;
use crate::backend::etcd::EtcdConfig;
use crate::backend::memcached::MemcachedConfig;
use crate::backend::zookeeper::ZooKeeperConfig;

/// Each table, with the words for its servers and their default port.
const TABLES: [(&str, &str, u16); 3] = [
    ("memcache", "memcached servers", 11_211),
    ("etcd", "etcd members", 2_379),
    ("zookeeper", "ZooKeeper members", 2_181),
];

/// The example from the manual of due.
const DUE: &str = r#"[lock.memcache]
    # 客户端连接地址
    addrs = ["127.0.0.1:11211"]
    # key前缀
    prefix = "due:lock"
    # 锁过期时间（自动续约），支持单位：纳秒（ns）、微秒（us | µs）、毫秒（ms）、秒（s）、分（m）、小时（h）、天（d）。默认为3s
    expiration = "3s"
    # 循环获取锁的频率间隔时间，支持单位：纳秒（ns）、微秒（us | µs）、毫秒（ms）、秒（s）、分（m）、小时（h）、天（d）。默认为20ms
    acquireInterval = "20ms"
    # 循环获取锁的最大重试次数，默认为0，<=0则为无限次
    acquireMaxRetries = 0
"#;

#[test]
fn sample_of_the_due_manual_loads_unchanged() {
    let config = load(DUE).unwrap();
    let node = MemcachedConfig::new("127.0.0.1").port(11_211).prefix("due:lock");

    assert_eq!(config.nodes, [NodeConfig::Memcached(Box::new(node))]);
    assert_eq!(config.settings.ttl.get(), Duration::from_secs(3));
}

#[test]
fn missing_or_empty_keys_mean_a_plain_server_on_this_machine() {
    for (table, _, port) in TABLES {
        let with = |keys: &str| load_with_prefix(&format!("[lock.{table}]\n{keys}")).unwrap();
        let expected = with(&format!("addrs = ['127.0.0.1:{port}']"));

        assert_eq!(with(""), expected);
        assert_eq!(with("username = ''\npassword = ''\ncaFile = ''"), expected);
    }

    assert_eq!(load_with_prefix("[lock.memcache]"), load(DUE), "its defaults are those of due");
}

#[test]
#[cfg(feature = "_tls")]
fn every_key_reaches_its_setting() {
    let folder = folder_with(&["ca", "cert", "key"]);
    let [ca, cert, key] = ["ca", "cert", "key"].map(|name| folder.path().join(name));
    let files = crate::backend::redis::TlsFiles::platform().ca(&ca).cert(&cert).key(&key);
    let common = "addrs = ['a', '[::1]:7']\nusername = 'u'\npassword = 'hunter2'\n\
                  caFile = 'ca'\ncertFile = 'cert'\nkeyFile = 'key'";

    let memcached = MemcachedConfig::sharded(["a:11211", "[::1]:7"]).unwrap().prefix("");
    let memcached = memcached.login("u", "hunter2").tls(files.clone());
    let etcd = EtcdConfig::new(["a:2379", "[::1]:7"]).unwrap().prefix("p");
    let etcd = etcd.username("u").password("hunter2").tls(files);
    let zookeeper = ZooKeeperConfig::new(["a:2181", "[::1]:7"]).unwrap().prefix("a/b");
    let zookeeper = zookeeper.login("u", "hunter2").ca_file(ca).client_certificate(cert, key);
    let zookeeper = zookeeper.session_timeout(Duration::from_secs(20)).touch_delay(Duration::from_secs(3));

    for (table, node) in [
        ("[lock.memcache]\nprefix = ''", NodeConfig::Memcached(Box::new(memcached))),
        ("[lock.etcd]\nprefix = 'p'", NodeConfig::Etcd(Box::new(etcd))),
        (
            "[lock.zookeeper]\nprefix = 'a/b'\nsessionTimeout = '20s'\ntouchDelay = '3s'",
            NodeConfig::ZooKeeper(Box::new(zookeeper)),
        ),
    ] {
        let config = load_in(&folder, &format!("{table}\n{common}")).unwrap();
        assert_eq!(config.nodes, [node]);
        assert!(!format!("{config:?}").contains("hunter2"), "{table}");
    }

    let only_ca = load_in(&folder, "[lock.etcd]\nprefix = 'p'\ncaFile = 'ca'").unwrap();
    assert!(only_ca.nodes[0].server().unwrap().access.tls.is_some());

    let error = load_in(&folder, "[lock.zookeeper]\ncertFile = 'cert'\nkeyFile = 'key'").unwrap_err();
    assert!(error.to_string().contains("TLS needs a file with the certificates"), "{error}");
}

#[test]
fn eviction_is_allowed_only_by_its_key() {
    let with = |line: &str| load_with_prefix(&format!("[lock.memcache]\n{line}")).unwrap().settings;

    assert!(!with("").allow_eviction);
    assert!(with("allowEviction = true").allow_eviction);
}

/// Checks that the error points to the last line of `keys`, and shows no secret.
#[track_caller]
fn assert_refused(table: &str, keys: &str, kind: ConfigErrorKind, start: &str) {
    let error = load(&format!("[lock.{table}]\n{keys}")).expect_err(keys);
    let line = 1 + keys.lines().count();
    let shown = error.to_string();

    assert_eq!(error.kind(), kind, "{shown}");
    assert!(shown.starts_with(&format!("etc.toml:{line}: [lock.{table}] {start}")), "{shown}");
    assert!(!shown.contains("hunter2"), "{shown}");
}

#[test]
fn wrong_address_is_named_by_its_position() {
    for (table, servers, port) in TABLES {
        let none = format!("addrs: there are no addresses of {servers}; expected at least one host:port");
        assert_refused(table, "addrs = []", InvalidValue, &none);

        let form =
            "the port is not a number; expected host, host:port or [IPv6]:port, without user and password";
        for (address, problem) in [
            ("u:hunter2@b", form),
            ("http://b", "the port"),
            (&format!("A:{port}"), &format!("a:{port} appears twice")),
        ] {
            let start = format!("addrs: address 2 of the {servers}: {problem}");
            assert_refused(table, &format!("addrs = ['a',\n'{address}']"), InvalidValue, &start);
        }
    }
}

#[test]
fn every_table_refuses_the_same_mistakes() {
    for (table, ..) in TABLES {
        for (keys, kind, start) in [
            ("certFile = 'a.pem'", Incomplete, "certFile: certFile is set but keyFile is not"),
            ("caFile = 'none.pem'", File, "caFile: cannot read the file \"none.pem\""),
            ("caFile = '-----BEGIN hunter2'", File, "caFile: expected the path of a file, found PEM text"),
            ("db = 1", UnknownKey, "db: there is no such key"),
        ] {
            assert_refused(table, keys, kind, start);
        }

        for (given, missing) in [("username", "password"), ("password", "username")] {
            let start = match table {
                "zookeeper" => format!("{given}: username and password are needed together"),
                _ => format!("{given}: {given} is set but {missing} is not"),
            };
            assert_refused(table, &format!("{given} = 'hunter2'"), Incomplete, &start);
        }
    }
}

#[test]
fn value_that_its_store_cannot_use_is_refused() {
    for (table, keys, start) in [
        ("memcache", "username = 'app'\npassword = 'hunter2 x'", "password: the password is empty, or has a"),
        ("zookeeper", "password = 'hunter2'\nusername = 'a:b'", "username: digest authentication needs a"),
        ("zookeeper", "sessionTimeout = '1ms'", "sessionTimeout: the session timeout is out of range"),
        ("zookeeper", "prefix = 'a//b'", "prefix: the prefix has an empty segment"),
    ] {
        assert_refused(table, keys, InvalidValue, start);
    }
}

//! The meaning of valid configurations.

use std::time::Duration;

use super::*;
use crate::DriftFactor;
use crate::backend::redis::TlsFiles;
use crate::id::Ttl;

const DUE: &str = include_str!("../due-etc.toml");

fn settings(seconds: u64) -> Settings {
    Settings::new(Ttl::new(Duration::from_secs(seconds)).unwrap())
}

#[test]
fn sample_of_the_due_manual_loads_unchanged() {
    let config = load(DUE).unwrap();
    let node = RedisConfig::new("127.0.0.1").port(6379).db(0).prefix("due:lock");
    assert_eq!(config.nodes, [NodeConfig::Redis(Box::new(node))]);
    assert_eq!(config.settings, settings(3));
    assert_eq!(config.settings.acquire_interval, Duration::from_millis(20));
    assert_eq!(config.settings.max_retries, None);
    assert_eq!(config.settings.max_ttl.get(), Duration::from_secs(30));
}

#[test]
fn other_ways_to_write_the_sample_mean_the_same() {
    for text in [
        "[lock.redis]",
        // A bare integer is nanoseconds.
        "[lock.redis]\nexpiration = 3_000_000_000",
        // A limit below one means no limit.
        "[lock.redis]\nacquireMaxRetries = 0",
        "[lock.redis]\nacquireMaxRetries = -1",
        "[lock.redis]\nacquireMaxRetries = -9223372036854775808",
        // Only the selected table needs a prefix.
        "[lock]\ndefault = 'redis'\n[lock.memcache]\n[lock.redis]",
        // The other tables belong to the application.
        "debug = true\n[log]\nfile = 'x'\n[cache.redis]\naddrs = [1]\n[lock.redis]",
    ] {
        assert_eq!(load_with_prefix(&format!("{text}\ndb = 0")).unwrap(), load(DUE).unwrap(), "{text}");
    }

    let from_windows = format!("\u{feff}{}", DUE.replace('\n', "\r\n"));
    assert_eq!(load(&from_windows).unwrap(), load(DUE).unwrap());
}

#[test]
fn every_table_has_the_restart_guard() {
    for backend in Backend::ALL {
        let place = match backend {
            Backend::Redlock => "nodes = ['a']",
            Backend::File => "directory = '/a'",
            _ => "",
        };

        for (keys, is_on) in [("", true), ("expiration = '5s'", true), ("restartGuard = false", false)] {
            let text = format!("[lock.{}]\n{place}\n{keys}", backend.name());
            assert_eq!(load_with_prefix(&text).unwrap().settings.restart_guard, is_on, "{text}");
        }
    }
}

#[test]
fn empty_prefix_counts_as_stated() {
    assert_eq!(redlock("[lock.redis]\nprefix = ''"), [RedisConfig::new("127.0.0.1").prefix("")]);
}

#[test]
fn a_quorum_has_defaults_of_its_own() {
    let config = load("[lock.redlock]\nnodes = ['10.0.0.1:6379']").unwrap();
    assert_eq!(config.settings, settings(10));
    let nodes = redlock("[lock.redlock]\nnodes = ['10.0.0.1:6379']");
    assert_eq!(nodes, [RedisConfig::new("10.0.0.1").prefix("redlock")]);
}

#[test]
fn every_key_reaches_its_setting() {
    let nodes = redlock(
        r##"[lock.redlock]
        nodes = ["redis://a", "rediss://u:p@b:7000/2", "c:6380"]
        db = 1
        username = "app"
        password = "hunter2"
        prefix = ""
        "##,
    );
    let of_table = |host| RedisConfig::new(host).db(1).username("app").password("hunter2").prefix("");
    let of_url = RedisConfig::new("b").port(7000).db(2).username("u").password("p").prefix("");
    let of_url = of_url.tls(TlsFiles::platform());
    assert_eq!(nodes, [of_table("a"), of_url, of_table("c").port(6380)]);

    let timing = load(
        r#"[lock.memory]
        expiration = "1m30s"
        maxExpiration = "2m"
        nodeTimeout = 70_000_000
        driftFactor = 0.05
        acquireInterval = "1.5ms"
        acquireMaxRetries = 7
        acquireTimeout = "5s"
        renewLimit = "1d"
        handoff = 7
        waitQueue = false
        fencing = true
        fencingRetention = "2m"
        restartGuard = false
        "#,
    );
    let expected = Settings {
        max_ttl: Ttl::new(Duration::from_secs(120)).unwrap(),
        max_ttl_source: crate::protocol::safety::restart::MaxTtlSource::Client,
        node_timeout: Some(Duration::from_millis(70)),
        drift_factor: DriftFactor::new(0.05).unwrap(),
        acquire_interval: Duration::from_micros(1500),
        handoff: 7,
        wait_queue: false,
        max_retries: Some(7),
        wait_limit: Some(Duration::from_secs(5)),
        renew_limit: Some(Duration::from_secs(86_400)),
        fencing: Some(Duration::from_secs(120)),
        restart_guard: false,
        ..settings(90)
    };
    assert_eq!(timing.unwrap().settings, expected);
    let trusting = load("[lock.redlock]\nnodes = ['a']\ntrustAof = true").unwrap();
    assert!(trusting.settings.trust_aof);
}

/// The node of a `[lock.redis]` table with this text.
fn redis(text: &str) -> RedisConfig {
    redlock(&with_prefix(&format!("[lock.redis]\n{text}"))).remove(0)
}

#[test]
fn several_addresses_mean_a_cluster_without_a_database() {
    let cluster = RedisConfig::cluster(["a:7000", "b"]).unwrap();
    let of_due = |node: RedisConfig| node.db(0).prefix("due:lock").username("app").password("hunter2");
    let text = "addrs = ['a:7000', 'b']\ndb = 3\nusername = 'app'\npassword = 'hunter2'";
    assert_eq!(redis(text), of_due(cluster));
}

#[test]
fn master_name_turns_addresses_into_sentinels() {
    let text = "masterName = 'm'\ndb = 2\npassword = 'a'\nsentinelUsername = 'u'\nsentinelPassword = 'b'";
    for addresses in [&["s1"][..], &["s1", "s2:7000"]] {
        let node = RedisConfig::sentinel("m", addresses).unwrap().prefix("due:lock");
        let expected = node.db(2).password("a").sentinel_username("u").sentinel_password("b");
        assert_eq!(redis(&format!("addrs = {addresses:?}\n{text}")), expected);
    }
    let unset = "addrs = ['a']\nmasterName = ''\nsentinelUsername = ''\nsentinelPassword = ''";
    assert_eq!(redis(unset), RedisConfig::new("a").prefix("due:lock"));
}

#[test]
fn credentials_of_url_and_table_are_never_mixed() {
    let nodes = redlock(
        "[lock.redlock]\nnodes = ['redis://u@a', 'redis://:p@b', 'redis://:@c']\n\
         username = 'app'\npassword = 'hunter2'",
    );
    let expected = [
        RedisConfig::new("a").username("u"),
        RedisConfig::new("b").password("p"),
        RedisConfig::new("c").username("app").password("hunter2"),
    ];
    assert_eq!(nodes, expected);
}

#[test]
fn database_in_the_url_overrides_the_table() {
    let nodes = redlock("[lock.redlock]\nnodes = ['redis://a/0', 'redis://a/', 'redis://a/300']\ndb = 299");
    assert_eq!(
        nodes.iter().map(RedisConfig::address).collect::<Vec<_>>(),
        ["a:6379", "a:6379/299", "a:6379/300"]
    );
}

#[test]
fn fencing_is_on_unless_it_is_switched_off() {
    let fencing = |text| load_with_prefix(text).unwrap().settings.fencing;
    assert_eq!(fencing("[lock.redis]"), Some(Duration::from_secs(600)));
    assert_eq!(fencing("[lock.redis]\nfencing = true"), Some(Duration::from_secs(600)));
    assert_eq!(fencing("[lock.redis]\nfencing = false\nfencingRetention = '1h'"), None);
}

#[test]
fn a_drift_factor_may_be_written_as_an_integer() {
    let config = load_with_prefix("[lock.redis]\ndriftFactor = 0").unwrap();
    assert_eq!(config.settings.drift_factor, DriftFactor::new(0.0).unwrap());
}

#[test]
fn the_longest_ttl_follows_an_expiration_above_its_default() {
    let config = load_with_prefix("[lock.redis]\nexpiration = '5m'").unwrap();
    assert_eq!(config.settings.max_ttl.get(), Duration::from_secs(300));
}

#[test]
fn default_selects_one_table_and_ignores_the_others() {
    let text =
        "[lock]\ndefault = 'memory'\n[lock.memory]\n[lock.redis]\naddrs = ['a:1', 'b:2']\ncaFile = 'no'";
    let config = load(text).unwrap();
    assert_eq!((config.nodes, config.settings), (vec![NodeConfig::Memory], settings(3)));
}

#[test]
fn tls_paths_are_relative_to_the_file() {
    let folder = folder_with(&["ca.pem", "cert.pem", "key.pem"]);
    let at = |name| folder.path().join(name);
    let text =
        format!("[lock.redis]\ncaFile = {:?}\ncertFile = 'cert.pem'\nkeyFile = './key.pem'", at("ca.pem"));
    std::fs::write(at("etc.toml"), with_prefix(&text)).unwrap();

    let files = TlsFiles::platform().ca(at("ca.pem")).cert(at("cert.pem")).key(at("./key.pem"));
    let node = RedisConfig::new("127.0.0.1").prefix("due:lock").tls(files);
    assert_eq!(Config::from_file(at("etc.toml")).unwrap().nodes, [NodeConfig::Redis(Box::new(node))]);
}

#[test]
fn missing_file_names_the_rule_for_relative_paths() {
    const RULE: &str = "a relative path starts in the folder of the configuration file";
    let root = folder_with(&["a.pem"]);
    let load = |key: &str, path: &Path| {
        let text = with_prefix(&format!("[lock.redis]\n{key} = {path:?}"));
        Config::from_toml_str(&text, &root.path().join("etc/etc.toml")).map_err(|error| error.to_string())
    };

    for key in ["caFile", "passwordFile"] {
        assert!(load(key, Path::new("./a.pem")).unwrap_err().contains(RULE), "{key}");
        load(key, &root.path().join("a.pem")).unwrap();
        assert!(!load(key, &root.path().join("b.pem")).unwrap_err().contains(RULE), "{key}");
    }
}

#[test]
fn empty_host_is_this_machine_only_in_the_tables_of_due() {
    for table in [
        "[lock.redis]\naddrs = ['HOST:7']",
        "[lock.redis]\naddrs = ['HOST:7', 'b:7']",
        "[lock.redis]\nmasterName = 'm'\naddrs = ['HOST:7', 'HOST:8', 'HOST:9']",
        #[cfg(feature = "memcached")]
        "[lock.memcache]\naddrs = ['HOST:7']",
    ] {
        let with_host = |host| load_with_prefix(&table.replace("HOST", host)).unwrap();
        assert_eq!(with_host(""), with_host("127.0.0.1"), "{table}");
    }

    assert!(load("[lock.redlock]\nnodes = [':7']").is_err());
    assert!(Config::from_nodes(":7", "--nodes").is_err());
}

#[test]
fn tls_files_of_the_table_make_bare_addresses_speak_tls() {
    let folder = folder_with(&["ca.pem"]);
    let ca = folder.path().join("ca.pem");
    let nodes = redlock(&format!("[lock.redlock]\nnodes = ['a:1', 'rediss://b']\ncaFile = {ca:?}"));
    let files = TlsFiles::platform().ca(ca);
    assert_eq!(nodes, [RedisConfig::new("a").port(1).tls(files.clone()), RedisConfig::new("b").tls(files)]);
}

#[test]
fn the_environment_names_nodes_or_a_file_or_nothing() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, DUE).unwrap();

    assert_eq!(environment::load(lookup(&[]), &Reader::new()), Ok(None));
    assert_eq!(from_variables(&[("CONFIG", file.path().to_str().unwrap())]), load(DUE));
    assert_eq!(
        from_variables(&[("NODES", " redis://a:1,redis://b:1/2 , c\n"), ("NODE_SET", "7")]),
        load("[lock.redlock]\nnodes = ['redis://a:1', 'redis://b:1/2', 'c']\nnodeSet = 7")
    );

    let error = from_variables(&[("NODES", "a,b"), ("NODE_SET", "-1")]).unwrap_err().to_string();
    assert!(error.contains("REDLOCK_NODE_SET"), "{error}");
}

#[test]
fn variable_replaces_trust_aof() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let trusts = |text: &str, value: Option<&str>| {
        std::fs::write(&file, text).unwrap();
        let mut variables = vec![("CONFIG", file.path().to_str().unwrap())];
        variables.extend(value.map(|value| ("TRUST_AOF", value)));
        from_variables(&variables).map(|config| config.settings.trust_aof).map_err(|error| error.to_string())
    };

    let (off, on) = ("[lock.redlock]\nnodes = ['a']", "[lock.redlock]\nnodes = ['a']\ntrustAof = true");
    assert_eq!([trusts(off, None), trusts(on, None)], [Ok(false), Ok(true)]);
    assert_eq!([trusts(off, Some("true")), trusts(off, Some("1"))], [Ok(true), Ok(true)]);
    assert_eq!([trusts(on, Some("false")), trusts(on, Some("0"))], [Ok(false), Ok(false)]);

    for value in ["", "yes please", "-1"] {
        assert_eq!(trusts(off, Some(value)).unwrap_err(), "REDLOCK_TRUST_AOF: expected true, false, 1 or 0");
    }

    let unguarded = with_prefix("[lock.redis]\nrestartGuard = false");
    assert!(trusts(&unguarded, Some("true")).unwrap_err().contains("it needs restartGuard = true"));
    assert!(trusts("[lock.memory]", Some("true")).is_ok());
}

#[test]
fn option_and_variable_take_the_same_list() {
    let list = "redis://u:s3cret@a,zookeeper://b,c:1";
    assert_eq!(Config::from_nodes(list, "--nodes").unwrap(), from_variables(&[("NODES", list)]).unwrap());
}

#[test]
fn external_password_applies_to_nodes_without_one() {
    let reader = Reader::new().password("s3:cr@t");
    let list =
        "redis://a,redis://u@b,redis://u:own@c,d:1,memcached://u@e,memcached://f,zookeeper://u@g,etcd://u@h";
    let config = reader.nodes(list, "--nodes").unwrap();
    let explicit = "redis://:s3%3Acr%40t@a,redis://u:s3%3Acr%40t@b,redis://u:own@c,redis://:s3%3Acr%40t@d:1,\
                    memcached://u:s3%3Acr%40t@e,memcached://f,zookeeper://u:s3%3Acr%40t@g,etcd://u:s3%3Acr%40t@h";
    assert_eq!(config, Config::from_nodes(explicit, "--nodes").unwrap());

    for (apart, whole) in [
        ("[lock.redis]", "[lock.redis]\npassword = 's3:cr@t'"),
        ("[lock.redis]\nusername = 'u'", "[lock.redis]\nusername = 'u'\npassword = 's3:cr@t'"),
        ("[lock.redis]\npassword = 'own'", "[lock.redis]\npassword = 'own'"),
        ("[lock.memcache]\nusername = 'u'", "[lock.memcache]\nusername = 'u'\npassword = 's3:cr@t'"),
        ("[lock.memcache]", "[lock.memcache]"),
        ("[lock.etcd]\nusername = 'u'", "[lock.etcd]\nusername = 'u'\npassword = 's3:cr@t'"),
        ("[lock.zookeeper]\nusername = 'u'", "[lock.zookeeper]\nusername = 'u'\npassword = 's3:cr@t'"),
        (
            "[lock.redlock]\nnodes = ['redis://u@a']",
            "[lock.redlock]\nnodes = ['redis://u:s3%3Acr%40t@a']\npassword = 's3:cr@t'",
        ),
    ] {
        let config = reader.toml_str(&with_prefix(apart), Path::new("etc.toml")).unwrap();
        assert_eq!(config, load_with_prefix(whole).unwrap(), "{apart}");
    }

    let variables = [("NODES", "redis://a"), ("PASSWORD", "s3:cr@t")];
    assert_eq!(from_variables(&variables), reader.nodes("redis://a", "--nodes"));

    let own = Reader::new().password("own");
    assert_eq!(environment::load(lookup(&variables), &own), own.nodes("redis://a", "--nodes").map(Some));
    assert!(!format!("{reader:?}").contains("s3"));
}

#[test]
fn look_alike_characters_are_named_with_their_line() {
    for (text, cause) in [
        (
            "[lock.redis]\nprefix = \u{201c}a\u{201d}",
            "etc.toml:2: not valid TOML: U+201C only looks like the quotation mark \"",
        ),
        ("[lock.redis]\n\nprefix\u{a0}= 'a'", "etc.toml:3: not valid TOML: U+00A0 only looks like a space"),
        ("[lock.redis]\ndb = \u{2212}1", "etc.toml:2: not valid TOML: U+2212 only looks like the hyphen -"),
    ] {
        let error = load(text).unwrap_err();
        assert!(error.to_string().starts_with(cause), "{error}");
    }
}

#[test]
fn a_windows_path_in_double_quotes_gets_a_hint() {
    let error = load("[lock.redis]\nprefix = \"C:\\Users\\me\"").unwrap_err().to_string();
    assert!(error.ends_with("; write a Windows path in single quotes"), "{error}");
    load("[lock.redis]\nprefix = 'C:\\Users\\me'").unwrap();
}

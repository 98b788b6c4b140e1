//! Invalid configurations, and the exact error messages.

use super::ConfigErrorKind::*;
use super::*;

/// The error for a file `etc.toml` with this text.
fn refused(text: &str) -> (ConfigErrorKind, String) {
    let error = load(text).expect_err(text);
    (error.kind(), error.to_string())
}

#[track_caller]
fn check(text: &str, kind: ConfigErrorKind, message: &str) {
    assert_eq!(refused(text), (kind, message.to_owned()), "\n{text}");
}

#[test]
fn invalid_duration_names_file_line_and_key() {
    let expected = "expected a duration such as \"3s\" or \"500ms\" (units ns, us, ms, s, m, h, d)";
    for (value, kind, shown) in [
        ("'3 parsecs'", InvalidValue, " = \"3 parsecs\": "),
        ("'-3s'", InvalidValue, " = \"-3s\": "),
        ("''", InvalidValue, " = \"\": "),
        ("'3'", InvalidValue, " = \"3\": "),
        ("3.5", WrongType, ": found a float, "),
        ("true", WrongType, ": found a boolean, "),
    ] {
        let text = format!("# comment\n[lock.redis]\n\nexpiration = {value}");
        check(&text, kind, &format!("etc.toml:4: [lock.redis] expiration{shown}{expected}"));
    }

    check(
        "[lock.redis]\nexpiration = -1",
        InvalidValue,
        &format!("etc.toml:2: [lock.redis] expiration = -1: {expected}; a bare integer is nanoseconds"),
    );
}

#[test]
fn a_setting_out_of_range_is_refused() {
    for (setting, message) in [
        ("expiration = '9ms'", "a TTL of 9ms is out of range; it must be between 10ms and 365 days"),
        ("expiration = 0", "a TTL of 0ns is out of range; it must be between 10ms and 365 days"),
        ("expiration = '366d'", "a TTL of 31622400s is out of range; it must be between 10ms and 365 days"),
        ("maxExpiration = '0s'", "a TTL of 0ns is out of range; it must be between 10ms and 365 days"),
        ("maxExpiration = '2s'", "it is shorter than expiration, which is 3s; set expiration to at most 2s"),
        ("nodeTimeout = 0", "it must be at least 1ms"),
        ("nodeTimeout = '999us'", "it must be at least 1ms"),
        ("acquireInterval = '0s'", "it must be at least 1ms"),
        ("acquireTimeout = '0s'", "it must be at least 1ms; omit the key for no limit"),
        ("renewLimit = '0s'", "it must be at least 1ms; omit the key for no limit"),
        ("fencingRetention = 0", "it must be at least 1ms"),
        ("driftFactor = 0.51", "a drift factor of 0.51 is out of range; it must be between 0 and 0.5"),
        ("driftFactor = -1", "a drift factor of -1 is out of range; it must be between 0 and 0.5"),
        ("driftFactor = nan", "a drift factor of NaN is out of range; it must be between 0 and 0.5"),
        ("acquireMaxRetries = 4294967296", "expected at most 4294967295, or 0 for no limit"),
        ("acquireMaxRetries = 99999999999999999999", "expected a 64-bit integer"),
        ("handoff = -1", "expected 0 to 256, where 0 turns handoffs off"),
        ("handoff = 257", "expected 0 to 256, where 0 turns handoffs off"),
        ("handoff = 4294967297", "expected 0 to 256, where 0 turns handoffs off"),
        ("db = 4294967296", "expected the number of a database, 0 to 4294967295"),
        ("db = -1", "expected the number of a database, 0 to 4294967295"),
    ] {
        let (key, value) = setting.split_once(" = ").unwrap();
        let value = value.replace('\'', "\"");
        let shown = format!("etc.toml:2: [lock.redis] {key} = {value}: {message}");
        check(&format!("[lock.redis]\n{setting}"), InvalidValue, &shown);
    }
}

#[test]
fn prefix_that_is_too_long_for_its_store_is_refused() {
    for (table, limit) in [
        ("[lock.redis]", 64),
        #[cfg(feature = "etcd")]
        ("[lock.etcd]", 64),
        #[cfg(feature = "memcached")]
        ("[lock.memcache]", 128),
        #[cfg(feature = "file")]
        ("[lock.file]\ndirectory = '/a'", 400),
    ] {
        let with = |length| load(&format!("{table}\nprefix = '{}'", "p".repeat(length)));
        with(limit).unwrap();

        let error = with(limit + 1).unwrap_err();
        assert_eq!((error.kind(), error.key()), (InvalidValue, Some("prefix")), "{error}");
        assert_eq!(error.line(), Some(table.lines().count() + 1), "{error}");

        let reason = format!("the prefix has {} bytes; at most {limit} are allowed", limit + 1);
        assert!(error.to_string().ends_with(&reason), "{error}");
    }

    let (_, message) = refused(&format!("[lock.redis]\nprefix = '{}'", "p".repeat(65)));
    assert!(message.starts_with("etc.toml:2: [lock.redis] prefix = \"ppp"), "{message}");
}

#[test]
fn a_table_for_one_store_needs_a_prefix() {
    for text in [
        "[lock.redis]",
        "[lock.memcache]",
        "[lock.etcd]",
        "[lock.zookeeper]",
        "[lock.file]\ndirectory = '/a'",
    ] {
        let error = load(text).unwrap_err();

        assert_eq!((error.kind(), error.key()), (Incomplete, Some("prefix")), "{text}");
        assert!(error.to_string().contains("Write prefix = \"due:lock\""), "{error}");
    }
}

#[test]
fn a_value_of_the_wrong_type_is_named_with_both_types() {
    for (setting, message) in [
        ("prefix = 3", "prefix: found an integer, expected a string"),
        ("username = true", "username: found a boolean, expected a string"),
        ("password = 1234", "password: found an integer, expected a string"),
        ("caFile = []", "caFile: found an array, expected a string"),
        ("db = '0'", "db: found a string, expected an integer"),
        ("maxRetries = '3'", "maxRetries: found a string, expected an integer"),
        ("acquireMaxRetries = 1.0", "acquireMaxRetries: found a float, expected an integer"),
        ("driftFactor = '1%'", "driftFactor: found a string, expected a number such as 0.01"),
        ("addrs = 'a:1'", "addrs: found a string, expected an array of strings"),
        ("addrs = [1]", "addrs: found an integer in the array, expected strings only"),
    ] {
        let shown = format!("etc.toml:2: [lock.redis] {message}");
        check(&format!("[lock.redis]\n{setting}"), WrongType, &shown);
    }

    check("lock = 3", WrongType, "etc.toml:1: lock: found an integer, expected a table");
    check("[[lock.redis]]", WrongType, "etc.toml:1: [lock] redis: found an array, expected a table");
}

#[test]
fn trust_aof_needs_the_restart_guard() {
    check(
        "[lock.redis]\ntrustAof = true\nrestartGuard = false",
        InvalidValue,
        "etc.toml:2: [lock.redis] trustAof: it needs restartGuard = true",
    );
}

#[test]
fn unknown_key_gets_a_suggestion() {
    for (table, key, hint) in [
        ("lock.redis", "acquire_intervall", "did you mean acquireInterval?"),
        ("lock.redis", "expirationn", "did you mean expiration?"),
        ("lock.redis", "addr", "did you mean addrs?"),
        ("lock.redis", "pasword", "did you mean password?"),
        ("lock", "defualt", "did you mean default?"),
        ("lock", "expiration", "expected one of default"),
        (
            "lock.memory",
            "db",
            "expected one of prefix, expiration, maxExpiration, nodeTimeout, driftFactor, acquireInterval, \
             acquireMaxRetries, acquireTimeout, renewLimit, handoff, fencing, fencingRetention, restartGuard, \
             takeoverDelay, startWithoutQuorum, waitQueue",
        ),
    ] {
        let shown = format!("etc.toml:2: [{table}] {key}: there is no such key; {hint}");
        check(&format!("[{table}]\n{key} = 1"), UnknownKey, &shown);
    }
}

#[test]
fn a_key_belongs_to_its_own_table_alone() {
    for text in [
        "[lock.redis]\nnodes = ['a:1']",
        "[lock.redlock]\naddrs = ['a:1']",
        "[lock.redlock]\nmaxRetries = 3",
        "[lock.redis.tls]\nca = 'x'",
        "[lock]\ndefault = 'memory'\n[lock.memory]\n[lock.redis]\nfencin = true",
    ] {
        assert_eq!(refused(text).0, UnknownKey, "{text}");
    }
}

#[test]
fn control_characters_in_a_key_are_escaped() {
    let (_, message) = refused("[lock.redis]\n\"a\\u001b[2Jb\" = 1");
    assert!(message.contains("\"a\\u{1b}[2Jb\"") && !message.contains('\u{1b}'), "{message:?}");
}

#[test]
fn unknown_backend_lists_the_known_ones() {
    let known = unknown::tables();
    for (name, hint) in [
        ("paper", format!("expected one of {known}")),
        ("reddis", format!("did you mean [lock.redis]? Expected one of {known}")),
    ] {
        let shown = format!("etc.toml:3: [lock] {name}: there is no such table; {hint}");
        check(&format!("[lock.redis]\n\n[lock.{name}]"), UnknownBackend, &shown);
    }
}

#[test]
fn without_a_table_nothing_is_configured() {
    for text in ["", "[log]\nlevel = 1", "[lock]"] {
        assert_eq!(refused(text).0, NoBackend, "{text}");
    }
}

#[test]
fn several_tables_need_a_default_that_exists() {
    let two = "[lock.redis]\n[lock.memory]\n";
    check(
        two,
        SeveralBackends,
        "etc.toml: [lock]: there are [lock.memory] and [lock.redis]; pick one with default = \"redis\"",
    );

    check(
        &format!("lock.default = 'redlock'\n{two}"),
        InvalidValue,
        "etc.toml:1: [lock] default = \"redlock\": there is no table [lock.redlock], only [lock.memory], [lock.redis]",
    );

    check(
        "[lock]\ndefault = 'redis'",
        InvalidValue,
        "etc.toml:2: [lock] default = \"redis\": there is no table [lock.redis]",
    );

    check(
        &format!("lock.default = 'paper'\n{two}"),
        InvalidValue,
        "etc.toml:1: [lock] default = \"paper\": there is no such table; expected one of [lock.redlock], [lock.redis], \
         [lock.memcache], [lock.etcd], [lock.zookeeper], [lock.file], [lock.memory]",
    );
}

#[test]
fn the_keys_of_sentinels_need_each_other() {
    check(
        "[lock.redis]\nsentinelPassword = 'hunter2'",
        Incomplete,
        "etc.toml:2: [lock.redis] sentinelPassword: sentinelPassword is set but masterName is not; \
         set masterName if addrs are sentinels",
    );

    check(
        "[lock.redis]\nmasterName = 'm'",
        Incomplete,
        "etc.toml:2: [lock.redis] masterName: there are no addrs; with masterName they are the sentinels, \
         such as [\"10.0.0.1:26379\", ...]",
    );

    check(
        "[lock.redis]\naddrs = ['a:1']\nmasterName = \"my\\tmaster\"",
        InvalidValue,
        "etc.toml:3: [lock.redis] masterName = \"my\\tmaster\": the name of the master is empty, is a URL, or has an \
         invisible character; expected the name in the sentinels' own configuration (`sentinel monitor NAME ...`)",
    );
}

#[test]
fn duplicate_member_or_sentinel_is_refused() {
    for (master, of) in [("", "Cluster members"), ("masterName = 'm'\n", "sentinels")] {
        let (kind, message) = refused(&format!("[lock.redis]\n{master}addrs = ['a:1', 'b:1', 'A:1']"));
        assert_eq!(kind, InvalidValue);
        assert!(message.contains(&format!("address 3 of the {of}: a:1 appears twice")), "{message}");
    }
}

#[test]
fn an_address_that_does_not_parse_is_refused() {
    const ADDRESS: &str = "expected host:port, where an IPv6 address is in brackets as in \"[::1]:6379\"";

    for (addrs, problem) in [
        ("[]", "there are no addresses; expected one, such as [\"127.0.0.1:6379\"]"),
        ("['']", ADDRESS),
        ("[':']", ADDRESS),
        ("['::1']", ADDRESS),
        ("['a:x']", ADDRESS),
        ("['a:0']", ADDRESS),
        ("['a b:1']", ADDRESS),
        ("['a\\t:1']", ADDRESS),
        ("['a:1/2']", ADDRESS),
        ("['a:1?x']", ADDRESS),
        ("['user:pw@a:1']", ADDRESS),
        ("['redis://a:1']", "expected host:port; a URL belongs in [lock.redlock]: nodes = [\"redis://...\"]"),
    ] {
        let shown = format!("etc.toml:2: [lock.redis] addrs: {problem}");
        check(&format!("[lock.redis]\naddrs = {addrs}"), InvalidValue, &shown);
    }
}

#[test]
fn the_same_node_twice_is_refused_with_both_positions() {
    check(
        "[lock.redlock]\nnodes = [\n'redis://u:p@Redis-1:6379/0',\n'redis://b',\n'redis-1']",
        DuplicateNodes,
        "etc.toml:5: [lock.redlock] nodes: nodes 1 and 3 are both redis-1:6379; list each server only once",
    );
    check(
        "[lock.redlock]\ndb = 2\nnodes = ['a', 'redis://a/2']",
        DuplicateNodes,
        "etc.toml:3: [lock.redlock] nodes: nodes 1 and 2 are both a:6379/2; list each server only once",
    );
}

#[test]
fn a_quorum_without_nodes_or_with_too_many_is_refused() {
    let (kind, message) = refused("[lock.redlock]");
    assert_eq!(kind, Incomplete);
    assert!(message.starts_with("etc.toml: [lock.redlock] nodes: there are no nodes"), "{message}");

    let (_, message) = refused("[lock.redlock]\nnodes = []");
    assert!(message.starts_with("etc.toml:2: [lock.redlock] nodes: no nodes are given"), "{message}");

    let nodes: Vec<_> = (0..64).map(|n| format!("'h{n}'")).collect();
    let (_, message) = refused(&format!("[lock.redlock]\nnodes = [{}]", nodes.join(",")));
    assert!(message.contains("64 nodes are given; at most 63 are allowed"), "{message}");
}

#[test]
fn a_bad_node_is_named_by_its_position_and_line() {
    for (node, problem) in [
        (
            "redis://b/x",
            "what follows the host in a Redis URL must be the number of a database, as in redis://host:6379/2",
        ),
        (
            "u:p@b:1",
            "expected host:port, where an IPv6 address is in brackets as in \"[::1]:6379\", \
             or a URL: redis://user:password@host:port/db, rediss:// for TLS",
        ),
    ] {
        check(
            &format!("[lock.redlock]\nnodes = [\n'a:1',\n'{node}']"),
            InvalidValue,
            &format!("etc.toml:4: [lock.redlock] nodes: node 2: {problem}"),
        );
    }
}

#[test]
fn a_certificate_needs_its_key_and_the_other_way_round() {
    for (set, missing) in [("certFile", "keyFile"), ("keyFile", "certFile")] {
        check(
            &format!("[lock.redis]\n{set} = 'x.pem'\n{missing} = ''"),
            Incomplete,
            &format!(
                "etc.toml:2: [lock.redis] {set}: {set} is set but {missing} is not; \
                 a client certificate needs both"
            ),
        );
    }
}

#[test]
fn a_tls_file_that_is_missing_or_no_file_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let not_found = std::fs::metadata(folder.path().join("no.pem")).unwrap_err().to_string();
    for (path, problem) in [("no.pem", not_found.as_str()), (".", "it is not a regular file")] {
        for table in ["[lock.redis]", "[lock.redlock]\nnodes = ['a:1']"] {
            let error = load_in(&folder, &format!("{table}\ncaFile = '{path}'")).expect_err(path);
            assert_eq!((error.kind(), error.key()), (File, Some("caFile")));
            let message = error.to_string();
            let shown = format!("{:?}", folder.path().join(path).display().to_string());
            assert!(message.contains(problem) && message.contains(&shown), "{message}");
        }
    }
}

#[test]
fn a_missing_tls_file_is_named_with_its_whole_path() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("secrets")).unwrap();
    let long = "kubernetes.io/serviceaccount/reports-scheduler-production/redis-client";

    for name in [format!("missing/{long}/ca.crt"), format!("secrets/{long}/ca")] {
        let error = load_in(&folder, &format!("[lock.redis]\ncaFile = '{name}'")).unwrap_err();

        assert!(error.to_string().contains(&name), "{error}");
    }
}

#[test]
fn plain_text_is_refused_where_tls_files_are_given() {
    let folder = folder_with(&["ca.pem"]);
    let ca = folder.path().join("ca.pem");
    check(
        &format!("[lock.redlock]\ncaFile = {ca:?}\nnodes = ['rediss://a', 'redis://:p@b:1/3']"),
        InvalidValue,
        "etc.toml:3: [lock.redlock] nodes: node 2: redis://b:1/3 asks for plain text, \
         but caFile or certFile is set; write rediss:// or host:port",
    );
}

#[test]
fn a_username_without_a_password_is_refused() {
    let (kind, message) = refused("[lock.redis]\nusername = 'app'\npassword = ''");
    assert_eq!(kind, Incomplete);
    assert!(message.starts_with("etc.toml:2: [lock.redis] username: there is a username but no password"));
}

#[test]
fn a_file_that_cannot_be_read_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("none.toml");
    let error = Config::from_file(&file).unwrap_err();
    assert_eq!(error.kind(), Unreadable);
    assert!(error.to_string().starts_with(&format!("{}: cannot read the file: ", file.display())));

    std::fs::write(&file, b"[lock.redis]\nprefix = '\xff'").unwrap();
    let error = Config::from_file(&file).unwrap_err();
    assert_eq!(error.kind(), Unreadable);
    assert!(error.to_string().contains("UTF-8"), "{error}");
}

#[test]
fn a_syntax_error_is_named_with_its_line() {
    let error = load("[lock.redis]\n\nprefix = due").unwrap_err();
    assert_eq!((error.kind(), error.line()), (Syntax, Some(3)));
    assert!(error.to_string().starts_with("etc.toml:3: not valid TOML: "), "{error}");
}

#[test]
fn an_environment_that_contradicts_itself_or_is_empty_is_refused() {
    for (variables, kind) in [
        (&[("CONFIG", "a.toml"), ("NODES", "redis://a")][..], Environment),
        (&[("CONFIG", "")], Environment),
        (&[("NODES", " ")], InvalidValue),
        (&[("NODES", "redis://u:p@a redis://A:6379")], DuplicateNodes),
    ] {
        assert_eq!(from_variables(variables).unwrap_err().kind(), kind, "{variables:?}");
    }
}

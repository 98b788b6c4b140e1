//! Keys, durations and lists as deployments write them.

use super::*;

#[test]
fn keys_and_tables_ignore_case_and_separators() {
    let expected = load("[lock.redlock]\nnodes = ['a']\ntrustAof = true\nmaxExpiration = '1m'").unwrap();

    for text in [
        "[lock.redlock]\nnodes = ['a']\ntrust_aof = true\nmaxexpiration = '1m'",
        "[lock.Redlock]\nNODES = ['a']\nTRUST_AOF = true\nmax-expiration = '1m'",
        "[lock]\nDefault = 'REDLOCK'\n[lock.ZooKeeper]\ntouch_delay = '1s'\n\
         [lock.redlock]\nNodes = ['a']\nTrustAOF = true\nMaxExpiration = '1m'",
    ] {
        assert_eq!(load(text).unwrap(), expected, "{text}");
    }
}

#[test]
fn no_two_keys_have_the_same_normal_form() {
    for backend in Backend::ALL {
        let keys = [&backend.own_keys()[..], &timing::KEYS].concat();
        let forms: std::collections::HashSet<_> = keys.iter().map(|key| document::normalized(key)).collect();

        assert_eq!(forms.len(), keys.len(), "{backend:?}");
    }
}

#[test]
fn two_spellings_of_one_key_are_refused() {
    for (text, spellings) in [
        ("[lock.redis]\nwaitQueue = true\nwait_queue = true", ["waitQueue", "wait_queue"]),
        ("[lock.redis]\npassword = 'hunter2'\nPASSWORD = 'hunter2'", ["password", "PASSWORD"]),
        ("[lock]\ndefault = 'redis'\n[lock.redis]\n[lock.Redis]", ["redis", "Redis"]),
    ] {
        let error = load(text).unwrap_err().to_string();

        assert!(error.contains("it is the same key as") && !error.contains("hunter2"), "{error}");
        assert!(spellings.iter().all(|spelling| error.contains(spelling)), "{error}");
    }
}

#[test]
fn integer_that_is_too_short_gets_advice_on_its_unit() {
    let redis = [
        "expiration",
        "maxExpiration",
        "nodeTimeout",
        "acquireInterval",
        "acquireTimeout",
        "renewLimit",
        "takeoverDelay",
        "fencingRetention",
        "connectTimeout",
    ];
    let mut keys = redis.map(|key| ("redis", key)).to_vec();
    if cfg!(feature = "zookeeper") {
        keys.extend([("zookeeper", "touchDelay"), ("zookeeper", "sessionTimeout")]);
    }

    for (table, key) in keys {
        let error = load(&format!("[lock.{table}]\n{key} = 25000")).unwrap_err().to_string();

        assert!(error.contains("means nanoseconds, so add a unit, as in \"25000ms\""), "{error}");
        load_with_prefix(&format!("[lock.{table}]\n{key} = \"25000ms\"")).unwrap();
    }
}

#[test]
fn quorum_must_suit_the_nodes() {
    let with = |size| load(&format!("[lock.redlock]\nnodes = ['a', 'b', 'c', 'd', 'e']\nquorum = {size}"));

    assert_eq!(with(4).unwrap().quorum, Some(4));
    for (size, cause) in [(2, "below a majority"), (6, "exceeds the number"), (-1, "a number of nodes")] {
        let error = with(size).unwrap_err().to_string();
        assert!(
            error.starts_with("etc.toml:3: [lock.redlock] quorum = ") && error.contains(cause),
            "{error}"
        );
    }
}

#[test]
fn list_may_have_quotes_or_brackets() {
    for (plain, lists) in [
        (
            "redis://:p&w@a:1,b:2",
            &[
                "\"redis://:p&w@a:1,b:2\"\r\n",
                "'redis://:p&w@a:1 b:2'",
                "[redis://:p&w@a:1 b:2]",
                "[ redis://:p&w@a:1, b:2 ]",
                r#"["redis://:p\u0026w@a:1","b:2"]"#,
                "'[\n  \"redis://:p&w@a:1\",\n  \"b:2\"\n]'",
                "['redis://:p&w@a:1', 'b:2']",
            ][..],
        ),
        ("a:1", &["[a:1]", "\"[a:1]\""]),
        ("redis://[::1]:6379", &["[::1]:6379", "[::1]", "[[::1]:6379]", "'[::1]'", "[\"[::1]\"]"]),
        ("redis://[::1],redis://[::2]", &["[::1],[::2]", "[::1]:6379 [::2]", "[[::1] [::2]]"]),
        ("etcd://a,b", &["\"etcd://a,b\"", "[etcd://a,b]", "[\"etcd://a,b\"]"]),
    ] {
        let expected = Config::from_nodes(plain, "--nodes").unwrap();
        for list in lists {
            assert_eq!(Config::from_nodes(list, "--nodes").unwrap(), expected, "{list}");
        }
    }
}

#[test]
fn damaged_list_names_the_cause() {
    for (list, cause) in [
        ("\"redis://:hunter2@a,b", "quotation mark"),
        ("\"redis://:hunter2@a\",\"b\"", "quotation mark"),
        ("[\"redis://:hunter2@a\" \"b\"]", "array of strings"),
        ("[\"redis://:hunter2@a\", 7002]", "array of strings"),
        ("[\"redis://:hunter2@a\", \"\", \"c\"]", "node 2: it is empty"),
        ("[redis://u:a hunter2@h]", "write %20"),
        ("\"redis-cli -h h -a hunter2\"", "redis-cli command"),
        ("[redis-cli -h h -a hunter2]", "redis-cli command"),
        ("[]", "no nodes are given"),
        ("\"\"", "no nodes are given"),
    ] {
        let error = Config::from_nodes(list, "--nodes").unwrap_err().to_string();

        assert!(error.contains(cause) && !error.contains("hunter2"), "{list}: {error}");
    }
}

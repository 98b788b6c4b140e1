//! Values as people type them, and the variables for login and TLS.

use super::*;
use crate::Locks;

#[test]
fn variables_accept_usual_spellings() {
    for (name, plain, typed) in [
        ("TRUST_AOF", "true", &["true ", "True\r", "yes", " ON\n"][..]),
        ("TRUST_AOF", "false", &["No", "off\r\n", " 0"]),
        ("MAX_EXPIRATION", "90s", &["90S", " 90\r", "90 s", "1 Min 30 SEC\n", "1.5 minutes", "90000MS"]),
        ("NODE_SET", "7", &[" 7\r\n"]),
        ("NODES", "a,b", &["\u{feff}REDIS://A,\r\n\tb,\r\n"]),
    ] {
        let read = |value| from_variables(&[(name, value), ("NODES", "a")]).unwrap();
        typed.iter().for_each(|value| assert_eq!(read(*value), read(plain), "{value:?}"));
    }
}

#[test]
fn unclear_durations_name_the_cause() {
    for (text, cause) in [("1M", "minutes or months"), ("\"3s\"", "quotation mark")] {
        assert!(parse_duration(text).unwrap_err().to_string().contains(cause), "{text}");
    }
}

#[test]
fn addresses_ignore_surrounding_white_space() {
    for url in
        ["h:1", "redis://u:p@h/2", "unix:///a?db=1", "memcached://h", "etcd://a,b", "zookeeper://a,b/c"]
    {
        assert_eq!(
            NodeConfig::from_url(&format!("\n\t{url} \r\n")).unwrap(),
            NodeConfig::from_url(url).unwrap()
        );
    }
    assert_eq!(RedisConfig::new("h\n"), RedisConfig::new("h"));
    assert_eq!(
        RedisConfig::sentinel("m\r", "a, b,\n".split(',')).unwrap(),
        RedisConfig::sentinel("m", ["a", "b"]).unwrap()
    );
}

#[test]
fn mistyped_list_names_the_cause() {
    for (list, cause) in [
        ("127.0.0.1:7OO1", "node 1: the port is not a number"),
        ("127.0.0.1:1;127.0.0.1:2", "several addresses"),
        ("127.0.0.1:1\n127.0.0.1:2", "several addresses"),
        ("redis://:hunter2@127.0.0.1:1 redis://127.0.0.1:2", "several addresses"),
        ("redis//127.0.0.1:1", "followed by ://"),
        ("u:hunter2@127.0.0.1:1", "needs a scheme"),
        (",,127.0.0.1:1", "node 1: it is empty"),
    ] {
        let error = Locks::builder().nodes(list.split(',')).build_blocking().unwrap_err().to_string();
        assert!(error.contains(cause) && !error.contains("hunter2"), "{list}: {error}");
    }
}

#[test]
fn passwords_keep_case_and_white_space() {
    let config = from_variables(&[("NODES", "a"), ("USERNAME", "App\r"), ("PASSWORD", " Pw\r")]).unwrap();
    assert_eq!(config.nodes, [NodeConfig::Redis(Box::new(RedisConfig::new("a").login("App", " Pw\r")))]);
}

#[test]
fn access_variables_equal_their_keys() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "pw\n").unwrap();
    let path = file.path();
    let typed = format!("{} \r", path.display());
    let keys = format!(
        "[lock.redlock]\nnodes = ['rediss://a', 'b']\nusername = 'u'\npasswordFile = {path:?}\ncaFile = {path:?}"
    );
    let config = from_variables(&[
        ("NODES", "rediss://a,b"),
        ("USERNAME", "u"),
        ("PASSWORD_FILE", &typed),
        ("CA_FILE", &typed),
    ]);
    assert_eq!(config.unwrap(), load(&keys).unwrap());
}

#[test]
fn other_settings_override_access_variables() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "[lock.redis]\nprefix = 'a'\npassword = 'pw'").unwrap();
    let path = format!("{}\r", file.path().display());
    let all = [("PASSWORD_FILE", "missing"), ("USERNAME", "u"), ("CA_FILE", "missing")];
    for (given, added) in [
        (&[("CONFIG", &*path)][..], &all[..]),
        (&[("NODES", "redis://:pw@a")], &all[..2]),
        (&[("NODES", "a"), ("PASSWORD", "pw")], &all[..1]),
        (&[("NODES", "rediss://a")], &all.map(|(name, _)| (name, ""))),
    ] {
        assert_eq!(from_variables(&[given, added].concat()).unwrap(), from_variables(given).unwrap());
    }
}

#[test]
fn missing_file_names_its_variable() {
    for name in ["PASSWORD_FILE", "CA_FILE"] {
        let error = from_variables(&[("NODES", "rediss://a"), (name, "hunter2")]).unwrap_err().to_string();
        assert!(error.contains(name) && !error.contains("hunter2"), "{error}");
    }
}

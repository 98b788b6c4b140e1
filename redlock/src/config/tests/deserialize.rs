//! The configuration as a field of an application's settings.

use super::*;

#[derive(serde::Deserialize)]
struct AppSettings {
    lock: Config,
}

fn json(text: &str) -> Result<Config, String> {
    serde_json::from_str::<AppSettings>(text).map(|settings| settings.lock).map_err(|error| error.to_string())
}

fn yaml(text: &str) -> Result<Config, String> {
    yaml_serde::from_str::<AppSettings>(text).map(|settings| settings.lock).map_err(|error| error.to_string())
}

#[test]
fn every_format_gives_the_configuration_of_the_file() {
    let text = "[lock.redlock]\nnodes = ['a:1', 'redis://b']\npassword = 'p'\nexpiration = '5s'\ndb = 2\n\
                driftFactor = 0.02\nfencing = false";
    let expected = load(text).unwrap();
    assert_eq!(toml::from_str::<AppSettings>(text).unwrap().lock, expected);

    let text = r#"{"port": 80, "lock": {"redlock": {"nodes": ["a:1", "redis://b"], "password": "p",
                   "expiration": "5s", "db": 2, "driftFactor": 0.02, "fencing": false}}}"#;
    assert_eq!(json(text).unwrap(), expected);

    let text = "
        lock:
          redlock:
            nodes:
              - a:1
              - redis://b
            password: p
            expiration: 5s
            db: 2
            driftFactor: 0.02
            fencing: false";
    assert_eq!(yaml(text).unwrap(), expected);
}

#[test]
fn the_sample_of_the_manual_loads() {
    let page = include_str!(concat!(env!("OUT_DIR"), "/configuration.md"));
    let (_, sample) = page.split_once("```yaml\n").unwrap();
    assert_eq!(yaml(sample.split("```").next().unwrap()).unwrap().nodes.len(), 3);
}

#[test]
fn null_means_not_set() {
    let text = r#"{"lock": {"default": null, "etcd": null, "redis": {"prefix": "a", "password": null}}}"#;
    assert_eq!(json(text).unwrap(), load("[lock.redis]\nprefix = 'a'").unwrap());

    let error = json(r#"{"lock": {"redis": {"prefix": null}}}"#).unwrap_err();
    assert!(error.contains("this table needs a prefix"), "{error}");
}

#[test]
fn errors_are_those_of_the_file() {
    for (key, value) in [
        ("expiration", "\"3 parsecs\""),
        ("expiration", "10"),
        ("max_expirations", "\"1m\""),
        ("driftFactor", "0.9"),
        ("fencing", "\"never\""),
        ("addrs", "[1]"),
        ("caFile", "\"missing.pem\""),
    ] {
        let expected = load(&format!("[lock.redis]\n{key} = {value}")).unwrap_err().to_string();
        let expected = expected.replace("etc.toml:2", "settings");
        let text = format!(r#"{{"lock": {{"redis": {{"{key}": {value}}}}}}}"#);
        for error in [json(&text).unwrap_err(), yaml(&text).unwrap_err()] {
            assert!(error.contains(&expected), "{error}\n{expected}");
        }
    }
}

#[test]
fn a_repeated_key_is_refused() {
    let error = json(r#"{"lock": {"redis": {"prefix": "a", "prefix": "b"}}}"#).unwrap_err();
    assert!(error.starts_with("the key prefix is given twice"), "{error}");
}

#[test]
fn strings_from_variables_stand_for_other_types() {
    for (file, variables) in [
        (
            "[lock.redlock]\nnodes = ['a:1', 'b:1']\ntrustAof = true\nfencing = false\nwaitQueue = false\n\
             quorum = 2\ndriftFactor = 0.02\npassword = '007'",
            "redlock: {nodes: 'a:1,b:1', trust_aof: 'True', fencing: 'no', wait_queue: 0, quorum: ' 2', \
             drift_factor: '0.02', password: '007'}",
        ),
        ("[lock.redis]\naddrs = ['a:1', 'b:1']\nprefix = 'p'", "redis: {prefix: p, addrs: '[a:1 b:1]'}"),
        ("[lock.etcd]\naddrs = ['a:1', 'b:1']\nprefix = 'p'", "etcd: {prefix: p, addrs: 'a:1, b:1'}"),
    ] {
        assert_eq!(yaml(&format!("lock: {{{variables}}}")).unwrap(), load(file).unwrap(), "{variables}");
    }
}

#[test]
fn ambiguous_values_from_variables_name_the_cause() {
    for (keys, cause) in [
        ("password: 7", "put it in quotes"),
        ("fencing: 2", "expected true or false"),
        ("db: one", "expected an integer"),
        ("waitQueue: true, wait_queue: 'false'", "spell the file's key like the variable"),
    ] {
        let error = yaml(&format!("lock: {{redis: {{{keys}}}}}")).unwrap_err();

        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn list_with_an_unset_variable_is_refused() {
    for list in ["a:1,,", ",b:1,c:1", "a:1, ,c:1", "[,b:1]", "\",b:1\""] {
        let error = yaml(&format!("lock: {{redlock: {{nodes: '{list}'}}}}")).unwrap_err();

        assert!(error.contains("an unset variable"), "{list}: {error}");
    }

    let with_last_comma = yaml("lock: {redlock: {nodes: 'a:1,b:1,'}}").unwrap();
    assert_eq!(with_last_comma, load("[lock.redlock]\nnodes = ['a:1', 'b:1']").unwrap());
}

#[test]
fn no_error_shows_a_password() {
    for text in [
        "lock: redis://:7654321@a",
        "lock: {redlock: 'redis://:7654321@a'}",
        "lock: {redlock: {nodes: 'redis://u:1 7654321@a'}}",
        "lock: {redlock: {nodes: 'redis-cli -h a -a 7654321'}}",
        "lock: {redis: {addrs: 'a:6380,password=7654321'}}",
        "lock: {redis: {PASSWORD 7654321}}",
        "lock: {redlock: {'redis://:7654321@a'}}",
        "lock: {redis: {password: 7654321}}",
        "lock: {redis: {password: 7654321.5}}",
        "lock: {redis: {password: 765432100000000000000000000}}",
        "lock: {redis: {password: !7654321 x}}",
        "lock: {redis: {password:7654321}}",
        "lock: {redis: {pasword: '7654321'}}",
        "lock: {default: 'a:6380,password=7654321'}",
    ] {
        let error = yaml(text).unwrap_err();
        assert!(!error.contains("7654321"), "{text}: {error}");
    }
}

#[test]
fn a_reader_adds_its_password() {
    let config = Reader::new().password("p").deserialize(serde_json::json!({"redis": {"prefix": "a"}}));
    assert_eq!(config.unwrap(), load("[lock.redis]\nprefix = 'a'\npassword = 'p'").unwrap());
}

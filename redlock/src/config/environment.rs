//! Reads a configuration from environment variables.

mod access;

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::path::Path;

#[cfg(feature = "redis")]
use super::redis;
use super::store::Backend;
use super::{Config, Reader, duration, timing};
use super::{ConfigError, ConfigErrorKind};
use crate::api::builder::NodeConfig;
#[cfg(feature = "redis")]
use crate::api::builder::backend_of;
use crate::backend::common::login::Password;
use crate::backend::common::typos;
#[cfg(feature = "redis")]
use crate::backend::redis::RedisConfig;
use crate::telemetry::events;
pub(super) use access::expects_tls;

const CA_FILE: &str = "REDLOCK_CA_FILE";
const CONFIG: &str = "REDLOCK_CONFIG";
const MAX_EXPIRATION: &str = "REDLOCK_MAX_EXPIRATION";
const NODES: &str = "REDLOCK_NODES";
const NODE_SET: &str = "REDLOCK_NODE_SET";
const PASSWORD: &str = "REDLOCK_PASSWORD";
const PASSWORD_FILE: &str = "REDLOCK_PASSWORD_FILE";
const TRUST_AOF: &str = "REDLOCK_TRUST_AOF";
const USERNAME: &str = "REDLOCK_USERNAME";

/// Reads the variables. `lookup` returns the value of a variable.
pub(super) fn load(
    lookup: impl Fn(&str) -> Option<OsString>,
    reader: &Reader,
) -> Result<Option<Config>, ConfigError> {
    let (reader, file) = access::with_password(&lookup, reader)?;
    let Some(mut config) = load_nodes(&lookup, &reader)? else { return Ok(None) };
    if let Some(file) = file {
        access::validate_if_used(&file, &mut config)?;
    }

    // These two variables also override a file.
    if let Some(value) = lookup(TRUST_AOF) {
        config = with_trust_aof(config, &value)?;
    }
    if let Some(value) = lookup(MAX_EXPIRATION) {
        config = with_max_ttl(config, &value)?;
    }

    Ok(Some(config))
}

fn with_trust_aof(config: Config, value: &OsStr) -> Result<Config, ConfigError> {
    match trimmed(value).to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => config.with_trust_aof(true, TRUST_AOF),
        "false" | "no" | "off" | "0" => config.with_trust_aof(false, TRUST_AOF),
        _ => Err(error(TRUST_AOF, "expected true, false, 1 or 0")),
    }
}

fn with_max_ttl(config: Config, value: &OsStr) -> Result<Config, ConfigError> {
    let text = trimmed(value);

    // A plain number is seconds, as on the command line.
    let unit = if text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') { "s" } else { "" };
    let max = duration::parse_duration(&format!("{text}{unit}"))
        .map_err(|problem| error(MAX_EXPIRATION, problem.to_string()))?;

    config.with_max_ttl(max).map_err(|problem| error(MAX_EXPIRATION, problem.to_string()))
}

/// Warns of variables that spell a setting, but are not read. Reading them would move upgraded
/// clients to other keys.
pub(super) fn warn_of_ignored(lookup: impl Fn(&str) -> Option<OsString>) {
    let keys = Backend::ALL.into_iter().flat_map(Backend::own_keys).chain(timing::KEYS);
    let names: BTreeSet<_> =
        keys.chain(["ttl", "maxTtl", "quorum", "tls", "user"]).map(variable_of).collect();
    for name in names.iter().filter(|name| lookup(name).is_some()) {
        match name.as_str() {
            NODES | PASSWORD | MAX_EXPIRATION | TRUST_AOF | PASSWORD_FILE => {}
            NODE_SET | USERNAME | CA_FILE if lookup(NODES).is_some() => {}
            _ => events::setting_ignored(
                name,
                "this variable is not read",
                "unset it, and use the configuration file",
            ),
        }
    }
}

/// Turns `caFile` into `REDLOCK_CA_FILE`.
fn variable_of(key: &str) -> String {
    let mut name = String::from("REDLOCK_");
    for letter in key.chars() {
        if letter.is_uppercase() {
            name.push('_');
        }
        name.push(letter);
    }

    name.to_uppercase()
}

fn load_nodes(
    lookup: impl Fn(&str) -> Option<OsString>,
    reader: &Reader,
) -> Result<Option<Config>, ConfigError> {
    match (lookup(CONFIG), lookup(NODES)) {
        (None, None) => Ok(None),
        (Some(_), Some(_)) => Err(error(CONFIG, format!("{NODES} is set too; set only one of them"))),
        // An empty value is a mistake in the caller's script. It must not mean "no configuration".
        (Some(path), None) if trimmed(&path).is_empty() => {
            Err(error(CONFIG, "it is set but empty; expected the path of a file"))
        }
        (Some(path), None) => reader.file(Path::new(&path)).map(Some),
        (None, Some(urls)) => load_node_list(lookup, &urls, reader).map(Some),
    }
}

/// Reads `REDLOCK_NODES`, and the variables that apply only together with it.
fn load_node_list(
    lookup: impl Fn(&str) -> Option<OsString>,
    urls: &OsStr,
    reader: &Reader,
) -> Result<Config, ConfigError> {
    // Do not repeat the text, because it may contain passwords.
    let text = urls.to_str().ok_or_else(|| error(NODES, "it is not UTF-8"))?;
    let mut config = reader.nodes(text, NODES)?;

    if let Some(number) = lookup(NODE_SET) {
        let number = trimmed(&number).parse().ok();
        config.settings.node_set =
            number.ok_or_else(|| error(NODE_SET, "expected a number, 0 or greater"))?;
    }

    access::set_username(&lookup, &mut config, text, reader);
    access::set_ca_file(&lookup, &mut config, text)?;
    Ok(config)
}

/// Reads a list of nodes. `origin` names its source in error messages.
pub(super) fn from_nodes(
    text: &str,
    origin: &str,
    password: Option<&Password>,
) -> Result<Config, ConfigError> {
    Ok(Config {
        nodes: nodes(text, origin, password)?,
        settings: timing::defaults(Backend::Redlock),
        start_without_quorum: false,
    })
}

#[cfg(feature = "redis")]
fn nodes(text: &str, origin: &str, password: Option<&Password>) -> Result<Vec<NodeConfig>, ConfigError> {
    let urls =
        urls(text).map_err(|problem| ConfigError::new(ConfigErrorKind::InvalidValue, origin, problem))?;
    // Only a URL has a login, so a later piece with an `@` is the rest of one.
    let mut after_url = urls.iter().skip_while(|url| !url.contains("://"));
    let is_torn = after_url.any(|piece| piece.contains('@') && !piece.contains("://"));
    let urls = urls.iter().map(String::as_str);
    // A template for the settings that all nodes share. Its address is not used.
    let mut defaults = RedisConfig::new("localhost");
    defaults.access.login.password = password.cloned();
    redis::nodes::parse(urls, &defaults, password).map_err(|refused| {
        let torn = "a user or password has a space or a comma, which separate nodes: write %20 or %2C for \
                    it, or give the password separately";
        ConfigError::new(refused.kind, origin, if is_torn { torn.to_owned() } else { refused.problem })
    })
}

/// Splits a list of URLs at commas and spaces. Commas also separate the members of an ensemble,
/// which have no scheme.
#[cfg(feature = "redis")]
fn urls(text: &str) -> Result<Vec<String>, String> {
    let mut urls: Vec<String> = Vec::new();
    let mut follows_comma = false;

    for word in text.split_whitespace() {
        follows_comma |= word.starts_with(',');
        for (index, piece) in word.split(',').filter(|piece| !piece.is_empty()).enumerate() {
            if let Some(url) = urls.last_mut()
                && matches!(backend_of(url), Some("etcd" | "zookeeper"))
                && !piece.contains("://")
                && (index > 0 || (follows_comma && typos::is_next_member(url, piece)?))
            {
                url.push(',');
                url.push_str(piece);
                continue;
            }

            urls.push(piece.to_owned());
        }
        follows_comma = word.ends_with(',');
    }

    Ok(urls)
}

#[cfg(not(feature = "redis"))]
fn nodes(_: &str, _: &str, _: Option<&Password>) -> Result<Vec<NodeConfig>, ConfigError> {
    Ok(vec![NodeConfig::NotBuilt("redis")])
}

fn trimmed(value: &OsStr) -> String {
    typos::trim(&value.to_string_lossy()).to_owned()
}

fn error(variable: &str, problem: impl Into<String>) -> ConfigError {
    ConfigError::new(ConfigErrorKind::Environment, variable, problem)
}

#[cfg(all(test, feature = "redis"))]
mod tests {
    use super::urls;

    #[test]
    fn commas_separate_nodes_and_the_members_of_an_ensemble() {
        assert_eq!(urls("a:1,redis://b, c\td,,").unwrap(), ["a:1", "redis://b", "c", "d"]);
        assert_eq!(
            urls("redis://a,etcd://b:1,c:2,zookeeper://d,e f,redis://g").unwrap(),
            ["redis://a", "etcd://b:1,c:2", "zookeeper://d,e", "f", "redis://g"]
        );
    }

    #[test]
    fn member_may_follow_a_space_if_its_port_shows_the_store() {
        for list in ["etcd://u:p@a:1, b:1 , c:1", "etcd://a, b:2379", "zookeeper://a:1,\n[::1]:2181/app"] {
            assert_eq!(urls(list).unwrap(), [list.replace([' ', '\n'], "")]);
        }
        assert_eq!(urls("etcd://a, b:6379, c").unwrap(), ["etcd://a", "b:6379", "c"]);
        assert_eq!(urls("etcd://a, redis://b").unwrap(), ["etcd://a", "redis://b"]);
    }

    #[test]
    fn address_that_may_be_a_member_or_a_redis_is_refused() {
        for list in ["etcd://a, b", "etcd://a:1, b:2"] {
            let problem = urls(list).unwrap_err();
            assert!(problem.contains("etcd://A,B,C") && problem.contains("redis://"), "{problem}");
        }
    }
}

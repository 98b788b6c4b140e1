//! Reads a configuration from environment variables.

mod access;
pub(super) mod unread;

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::time::Duration;

use super::store::Backend;
use super::value::parse_boolean;
use super::{Config, Reader, duration, timing, unknown};
use super::{ConfigError, ConfigErrorKind};
#[cfg(feature = "redis")]
use super::{node_list, redis};
use crate::api::builder::NodeConfig;
use crate::backend::access::login::Password;
#[cfg(feature = "redis")]
use crate::backend::redis::RedisConfig;
use crate::backend::settings::typos;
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
    let on = parse_boolean(&value.to_string_lossy())
        .ok_or_else(|| error(TRUST_AOF, "expected true, false, 1 or 0"))?;
    config.with_trust_aof(on, TRUST_AOF)
}

fn with_max_ttl(config: Config, value: &OsStr) -> Result<Config, ConfigError> {
    let max = parse_time(value).map_err(|problem| error(MAX_EXPIRATION, problem.to_string()))?;
    config.with_max_ttl(max).map_err(|problem| error(MAX_EXPIRATION, problem.to_string()))
}

/// Reads a duration. A plain number is seconds, as on the command line.
fn parse_time(value: &OsStr) -> Result<Duration, duration::InvalidDuration> {
    let text = trimmed(value);
    let unit = if text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') { "s" } else { "" };
    duration::parse_duration(&format!("{text}{unit}"))
}

/// Warns of the other variables that spell a setting, but are not read.
pub(super) fn warn_of_ignored(lookup: impl Fn(&str) -> Option<OsString>) {
    let keys = Backend::ALL.into_iter().flat_map(Backend::own_keys).chain(timing::KEYS);
    let methods = unknown::METHODS.map(|(method, _)| method);
    let names: BTreeSet<_> = keys.chain(methods).chain(["user"]).map(variable_of).collect();
    for name in names.iter().filter(|name| lookup(name).is_some()) {
        match name.as_str() {
            NODES | PASSWORD | MAX_EXPIRATION | TRUST_AOF | PASSWORD_FILE => {}
            name if unread::COMPARED.contains(&name) => {}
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
        (Some(path), None) => reader.read_file(Path::new(&path)).map(Some),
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
    let mut config = from_nodes(text, NODES, reader.password.as_ref())?;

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
        quorum: None,
        start_without_quorum: false,
        variables: Vec::new(),
    })
}

#[cfg(feature = "redis")]
fn nodes(text: &str, origin: &str, password: Option<&Password>) -> Result<Vec<NodeConfig>, ConfigError> {
    let urls = node_list::split(text)
        .map_err(|problem| ConfigError::new(ConfigErrorKind::InvalidValue, origin, problem))?;

    // A template for the settings that all nodes share. Its address is not used.
    let mut defaults = RedisConfig::new("localhost");
    defaults.server.access.login.password = password.cloned();
    redis::nodes::parse(urls.iter().map(String::as_str), &defaults, password)
        .map_err(|refused| ConfigError::new(refused.kind, origin, refused.problem))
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

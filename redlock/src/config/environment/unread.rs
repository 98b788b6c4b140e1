//! The variables that are not read, although a client without their setting would use other locks,
//! or protect them less. Each must agree with the setting that is in effect.

use std::ffi::{OsStr, OsString};

use super::{parse_boolean, parse_time, trimmed};
use crate::api::builder::NodeConfig;
use crate::api::variables::{Place, Stated, Variable, unread_variable};
use crate::config::ConfigError;

const ADDRS: &str = "REDLOCK_ADDRS";
const DB: &str = "REDLOCK_DB";
const DIRECTORY: &str = "REDLOCK_DIRECTORY";
const MASTER_NAME: &str = "REDLOCK_MASTER_NAME";
const MAX_TTL: &str = "REDLOCK_MAX_TTL";
const PREFIX: &str = "REDLOCK_PREFIX";
const TAKEOVER_DELAY: &str = "REDLOCK_TAKEOVER_DELAY";
const TLS: &str = "REDLOCK_TLS";

pub(super) const COMPARED: [&str; 8] =
    [ADDRS, DB, DIRECTORY, MASTER_NAME, MAX_TTL, PREFIX, TAKEOVER_DELAY, TLS];

/// Fails if a variable puts the locks elsewhere than these nodes do. Returns the variables that can
/// be compared only when the client starts.
pub(in crate::config) fn compare(
    lookup: impl Fn(&str) -> Option<OsString>,
    nodes: &[NodeConfig],
) -> Result<Vec<Variable>, ConfigError> {
    let mut later = Vec::new();
    for (name, value) in stated_values(lookup) {
        let text = trimmed(&value);
        let agrees = match name {
            ADDRS => Place::Addresses(&text).is_used_by(nodes),
            DB => Place::Database(&text).is_used_by(nodes),
            DIRECTORY => Place::Directory(&text).is_used_by(nodes),
            MASTER_NAME => Place::MasterName(&text).is_used_by(nodes),
            PREFIX => Place::Prefix(&value.to_string_lossy()).is_used_by(nodes),
            // TLS that nobody has asked for does no harm.
            TLS if parse_boolean(&text) == Some(false) => true,
            _ => {
                later.push((name, parse_setting(name, &value).ok_or_else(|| unread_variable(name))?));
                true
            }
        };
        if !agrees {
            return Err(unread_variable(name));
        }
    }

    Ok(later)
}

/// Fails if one of the variables is set, for an environment that names no nodes. The program would
/// otherwise fall back on nodes that cannot be compared.
pub(in crate::config) fn refuse_any(lookup: impl Fn(&str) -> Option<OsString>) -> Result<(), ConfigError> {
    match stated_values(lookup).next() {
        Some((name, _)) => Err(unread_variable(name)),
        None => Ok(()),
    }
}

/// The variables that name the files of a client certificate, if they are set.
pub(in crate::config) fn certificate_variables() -> impl Iterator<Item = Variable> {
    let is_set = |name: &&str| std::env::var_os(name).is_some_and(|path| !trimmed(&path).is_empty());
    let names = ["REDLOCK_CERT_FILE", "REDLOCK_KEY_FILE"].into_iter().filter(is_set);
    names.map(|name| (name, Stated::ClientCertificate))
}

fn stated_values(
    lookup: impl Fn(&str) -> Option<OsString>,
) -> impl Iterator<Item = (&'static str, OsString)> {
    let values = COMPARED.into_iter().filter_map(move |name| Some((name, lookup(name)?)));

    // Templates pass an unset variable on as an empty one. Only a prefix can really be empty.
    values.filter(|(name, value)| *name == PREFIX || !trimmed(value).is_empty())
}

fn parse_setting(name: &str, value: &OsStr) -> Option<Stated> {
    match name {
        MAX_TTL => parse_time(value).ok().map(Stated::MaxTtl),
        TAKEOVER_DELAY => parse_time(value).ok().map(Stated::TakeoverDelay),
        _ => parse_boolean(&value.to_string_lossy()).map(|_| Stated::Tls),
    }
}

//! Code that several backends use: connections, addresses, TLS, markers, files and URLs.
#![cfg_attr(
    not(all(
        unix,
        feature = "config",
        feature = "etcd",
        feature = "file",
        feature = "memcached",
        feature = "redis",
        feature = "testing",
        feature = "zookeeper",
        feature = "_tls"
    )),
    allow(dead_code, unused_imports, unused_macros, unreachable_pub, reason = "no backend needs all of it")
)]

pub(crate) mod access;
#[cfg(feature = "_server")]
pub(crate) mod addresses;
pub(crate) mod config_error;
pub(crate) mod credentials;
#[cfg(feature = "_tls")]
pub(crate) mod crypto;
#[cfg(feature = "_server")]
pub(crate) mod diagnosis;
#[cfg(feature = "_server")]
pub(crate) mod dial;
pub(crate) mod dispatch;
pub(crate) mod endpoint;
pub(crate) mod fault;
pub(crate) mod findings;
#[cfg(test)]
#[cfg(feature = "_server")]
pub(crate) mod fixture;
pub(crate) mod forming;
pub(crate) mod handshake;
pub(crate) mod helper_threads;
pub(crate) mod login;
pub(crate) mod main_key;
pub(crate) mod marker_change;
pub(crate) mod marker_text;
#[cfg(test)]
pub(crate) mod misorder;
pub(crate) mod period;
pub(crate) mod quarantine;
#[cfg(feature = "_server")]
pub(crate) mod reconnect;
#[cfg(any(feature = "memory", feature = "file"))]
pub(crate) mod rules;
pub(crate) mod server_config;
#[cfg(feature = "_server")]
pub(crate) mod silence;
pub(crate) mod small_file;
pub(crate) mod task;
#[cfg(feature = "_tls")]
pub(crate) mod tls;
pub(crate) mod tls_files;
pub(crate) mod typos;
pub(crate) mod url;
pub(crate) mod watchers;

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

use crate::node::{Incarnation, Refusal, RefusalReason, Reply};

/// A refusal that has a reason but no further details.
pub(crate) fn refused(reason: RefusalReason) -> Reply {
    Reply::Refused(Refusal::new(reason, None))
}

/// The first two numbers of a version such as `7.0.15` or `3.6.0-rc.1`.
pub(crate) fn version_numbers(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.split(['.', '-']).map(|number| number.parse().ok());
    Some((numbers.next()??, numbers.next()??))
}

/// Derives an incarnation for a store without a marker by hashing the values that identify the
/// store. The result is only meaningful within this process.
pub(crate) fn incarnation_of(identity: impl Hash) -> Incarnation {
    Incarnation::new(BuildHasherDefault::<DefaultHasher>::default().hash_one(identity))
}

//! The settings that a variable can state, although it is not read.
//!
//! Reading such a variable would move the locks of running clients. A script or a program may still
//! apply it itself, so a value that agrees with the client is accepted.

use std::time::Duration;

use super::error::config::{ConfigError, ConfigErrorKind};

/// The value of a variable that says where the locks are stored.
pub(crate) enum Place<'a> {
    Addresses(&'a str),
    Database(&'a str),
    Directory(&'a str),
    MasterName(&'a str),
    Prefix(&'a str),
}

/// A setting that a variable states, and that the builder's methods can still apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stated {
    Tls,
    ClientCertificate,
    MaxTtl(Duration),
    TakeoverDelay(Duration),
}

/// The name of a variable, and what it states.
pub(crate) type Variable = (&'static str, Stated);

/// The error for a variable that differs from the setting in effect. It omits the value, which may
/// be a secret.
pub(crate) fn unread_variable(name: &str) -> ConfigError {
    let problem = "this variable is not read, and differs from the setting in effect; unset or rename it, which \
                   keeps the locks where they are. To apply the setting in another way, stop every client that has \
                   this setting first";
    ConfigError::new(ConfigErrorKind::Environment, name, problem)
}

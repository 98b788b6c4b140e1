//! Applies the variables for login and TLS to the nodes of an option, as the library does to those of the environment.

use std::env;
use std::ffi::OsString;
use std::path::PathBuf;

use redlock::config::Reader;
use redlock::{LocksBuilder, TlsFiles};

use super::Source;
use super::variables::Ignored;
use crate::environment::PASSWORD;
use crate::exit::CliError;
use crate::log;
use crate::parse;

const CA_FILE: &str = "REDLOCK_CA_FILE";
const PASSWORD_FILE: &str = "REDLOCK_PASSWORD_FILE";
const USERNAME: &str = "REDLOCK_USERNAME";

impl Source {
    /// A reader with the password, unless the library reads that itself, or the builder gets it with the user.
    pub(super) fn reader(&self) -> Result<Reader, CliError> {
        if self.has_node_option()
            && self.password_file.is_none()
            && matches!(env::var(PASSWORD), Err(env::VarError::NotUnicode(_)))
        {
            return Err(CliError::Misconfigured(format!("{PASSWORD}: it is not UTF-8")));
        }
        let reader = Reader::new();
        match (&self.password_file, password(), non_blank_variable(PASSWORD_FILE)) {
            _ if self.username().is_some() => Ok(reader),
            (Some(path), ..) => reader
                .password_file(path)
                .map_err(|error| CliError::Misconfigured(format!("--password-file: {error}"))),
            _ if !self.has_node_option() => Ok(reader),
            (_, Some(password), _) => Ok(reader.password(password)),
            // This is no error yet, because each node may have its own password.
            (_, _, Some(path)) => Ok(reader.password_file(path).unwrap_or_else(|error| {
                // The path may be a password in the wrong variable.
                log::warn(error.to_string().replacen(error.origin(), PASSWORD_FILE, 1));
                Reader::new()
            })),
            _ => Ok(reader),
        }
    }

    /// Adds the user and the CA file to the nodes of `--nodes`.
    pub(super) fn with_access(&self, mut builder: LocksBuilder) -> LocksBuilder {
        if let Some(path) =
            non_blank_variable(CA_FILE).filter(|_| self.nodes.as_deref().is_some_and(has_only_tls))
        {
            builder = builder.tls(TlsFiles::platform().ca(path));
        }
        let Some(username) = self.username() else { return builder };
        match (self.password_file.clone(), password(), non_blank_variable(PASSWORD_FILE).map(PathBuf::from)) {
            (Some(path), ..) | (None, None, Some(path)) => builder.username(username).password_file(path),
            (None, Some(password), _) => builder.login(username, password),
            (None, None, None) => builder,
        }
    }

    fn username(&self) -> Option<String> {
        let name =
            non_blank_variable(USERNAME).filter(|_| self.nodes.as_deref().is_some_and(has_no_login))?;
        Some(parse::trim(&name.to_string_lossy()).to_owned())
    }

    /// A sentence for each of these variables that has no effect. `is_local` means that there are no servers.
    pub(super) fn unused_variables(&self, is_local: bool) -> Vec<Ignored> {
        let list = self
            .nodes
            .clone()
            .or_else(|| env::var("REDLOCK_NODES").ok())
            .filter(|_| !is_local && !self.is_file());
        let has_other_password = self.password_file.is_some() || password().is_some();
        let has_password = has_other_password || non_blank_variable(PASSWORD_FILE).is_some();
        [
            (PASSWORD_FILE, !has_other_password, "beside another password", "unset one of them"),
            (
                USERNAME,
                has_password && list.as_deref().is_some_and(has_no_login),
                "without a password and a list of URLs that have no login",
                "correct them, or unset it",
            ),
            (
                CA_FILE,
                list.as_deref().is_some_and(has_only_tls),
                "without a list of URLs that all have TLS",
                "write rediss:// for each node, or unset it",
            ),
        ]
        .into_iter()
        .filter(|(name, is_used, ..)| !is_used && non_blank_variable(name).is_some())
        .map(|(name, _, condition, advice)| (format!("{name} is set, but has no effect {condition}"), advice))
        .collect()
    }
}

fn password() -> Option<String> {
    env::var(PASSWORD).ok().filter(|password| !password.is_empty())
}

fn non_blank_variable(name: &str) -> Option<OsString> {
    env::var_os(name).filter(|value| !parse::trim(&value.to_string_lossy()).is_empty())
}

fn has_no_login(list: &str) -> bool {
    !list.contains('@')
}

/// Whether the list has schemes, and all of them mean TLS. Such a scheme ends with an added `s`.
fn has_only_tls(list: &str) -> bool {
    let list = list.to_ascii_lowercase();
    list.contains("://")
        && !list.contains("redis://")
        && list.matches("s://").count() == list.matches("://").count()
}

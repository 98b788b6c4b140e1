//! Applies the variables for login and TLS to the nodes of an option, as the library does to those
//! of the environment.

use std::env;
use std::ffi::OsString;

use redlock::config::Reader;
use redlock::{LocksBuilder, TlsFiles};

use super::Source;
use super::variables::Ignored;
use crate::environment::PASSWORD;
use crate::exit::CliError;
use crate::log;
use crate::parse;

/// The variable that names a file of certificate authorities.
const CA_FILE: &str = "REDLOCK_CA_FILE";
/// The variable that stands for `--password-file`.
const PASSWORD_FILE: &str = "REDLOCK_PASSWORD_FILE";
/// The variable with the user that the password belongs to.
const USERNAME: &str = "REDLOCK_USERNAME";

impl Source {
    /// A reader with the password, unless the library reads that itself, or the builder gets it
    /// with the user.
    pub(super) fn reader(&self) -> Result<Reader, CliError> {
        let reads_variable = self.has_node_option() && self.password_file.is_none();
        if reads_variable && matches!(env::var(PASSWORD), Err(env::VarError::NotUnicode(_))) {
            return Err(CliError::Misconfigured(format!("{PASSWORD}: it is not UTF-8")));
        }

        let reader = Reader::new();
        if self.username().is_some() {
            // `with_access` sets the password together with the user.
            return Ok(reader);
        }
        if let Some(path) = &self.password_file {
            return reader
                .password_file(path)
                .map_err(|error| CliError::Misconfigured(format!("--password-file: {error}")));
        }
        if !self.has_node_option() {
            // The library reads the variables together with the nodes.
            return Ok(reader);
        }
        if let Some(password) = password() {
            return Ok(reader.password(password));
        }

        let Some(path) = non_blank_variable(PASSWORD_FILE) else { return Ok(reader) };
        match reader.password_file(path) {
            Ok(reader) => Ok(reader),
            // This is no error yet, because each node may have its own password.
            Err(error) => {
                // The path may be a password in the wrong variable. So the message is shown only
                // without it.
                let message = error.to_string();
                let problem = message.strip_prefix(error.origin()).unwrap_or(": the file cannot be used");
                log::warn(format!("{PASSWORD_FILE}{problem}"));
                Ok(Reader::new())
            }
        }
    }

    /// Adds the user and the CA file to the nodes of `--nodes`.
    pub(super) fn with_access(&self, mut builder: LocksBuilder) -> LocksBuilder {
        if let Some(path) = non_blank_variable(CA_FILE)
            && self.nodes.as_deref().is_some_and(has_only_tls)
        {
            builder = builder.tls(TlsFiles::platform().ca(path));
        }

        let Some(username) = self.username() else { return builder };
        if !self.has_password() {
            return builder;
        }
        self.with_password(builder.username(username))
    }

    fn with_password(&self, builder: LocksBuilder) -> LocksBuilder {
        if let Some(path) = &self.password_file {
            return builder.password_file(path);
        }
        if let Some(password) = password() {
            return builder.password(password);
        }
        if let Some(path) = non_blank_variable(PASSWORD_FILE) {
            return builder.password_file(path);
        }
        builder
    }

    fn has_password(&self) -> bool {
        self.password_file.is_some() || password().is_some() || non_blank_variable(PASSWORD_FILE).is_some()
    }

    /// The user of the variable. It applies only to `--nodes` with URLs that have no login.
    fn username(&self) -> Option<String> {
        let list = self.nodes.as_deref()?;
        if !has_no_login(list) {
            return None;
        }

        let name = non_blank_variable(USERNAME)?;
        Some(parse::trim(&name.to_string_lossy()).to_owned())
    }

    /// A sentence for each of these variables that has no effect. `is_local` means that there are
    /// no servers.
    pub(super) fn unused_variables(&self, is_local: bool) -> Vec<Ignored> {
        let list = if is_local || self.is_file() {
            None
        } else {
            self.nodes.clone().or_else(|| env::var("REDLOCK_NODES").ok())
        };
        let has_other_password = self.password_file.is_some() || password().is_some();

        let mut unused = Vec::new();
        if has_other_password {
            unused.extend(ignored_if_set(
                PASSWORD_FILE,
                "when another password is given",
                "unset one of them",
            ));
        }
        if !self.has_password() || !list.as_deref().is_some_and(has_no_login) {
            let condition = "unless a password is set and the node URLs have no login of their own";
            unused.extend(ignored_if_set(
                USERNAME,
                condition,
                "correct those settings, or unset the variable",
            ));
        }
        if list.is_none() {
            unused.extend(ignored_if_set(
                CA_FILE,
                "unless the nodes are given as a list of URLs",
                "unset it",
            ));
        }
        unused
    }
}

/// Fails if one of the URLs of `--nodes` has a password.
pub(super) fn refuse_password(urls: &str) -> Result<(), CliError> {
    if !urls.split("://").skip(1).any(begins_with_password) {
        return Ok(());
    }

    Err(CliError::Misconfigured(
        "--nodes: a URL has a password, which other users can read in the process list; give it with \
         --password-file or REDLOCK_PASSWORD instead, or put the list into REDLOCK_NODES"
            .to_owned(),
    ))
}

/// Whether the text after a scheme begins with `[user]:password@`.
fn begins_with_password(text: &str) -> bool {
    let authority = text.split('/').next().unwrap_or_default();
    let Some((login, _)) = authority.rsplit_once('@') else { return false };
    login.split_once(':').is_some_and(|(_, password)| !password.is_empty())
}

fn password() -> Option<String> {
    env::var(PASSWORD).ok().filter(|password| !password.is_empty())
}

fn ignored_if_set(name: &str, condition: &str, advice: &'static str) -> Option<Ignored> {
    non_blank_variable(name)?;
    let what = format!("{name} is set, but has no effect {condition}");
    Some(Ignored { what, advice })
}

fn non_blank_variable(name: &str) -> Option<OsString> {
    env::var_os(name).filter(|value| !parse::trim(&value.to_string_lossy()).is_empty())
}

fn has_no_login(list: &str) -> bool {
    !list.contains('@')
}

/// Whether the list has schemes for servers on a network, and all of them mean TLS. Such a scheme ends with an
/// added `s`.
fn has_only_tls(list: &str) -> bool {
    let list =
        list.to_ascii_lowercase().replace("file://", "").replace("unix://", "").replace("socket://", "");
    list.contains("://")
        && !list.contains("redis://")
        && list.matches("s://").count() == list.matches("://").count()
}

//! Reads the variables for login and TLS. They only fill gaps: URLs and files take precedence.
//!
//! The command applies the same rules to `--nodes`, in its `source/access.rs`.

use std::ffi::OsString;
use std::path::Path;

use super::{CA_FILE, PASSWORD, PASSWORD_FILE, USERNAME, error, trimmed};
use crate::api::builder::NodeConfig;
use crate::backend::access::login::{Login, Password, PasswordFile};
use crate::backend::access::small_file;
use crate::backend::access::tls_files::TlsFiles;
use crate::config::{Config, ConfigError, Reader};
use crate::telemetry::events;

/// Gives the reader a password if it has none. Also returns the file of that password, which was
/// not read yet.
pub(super) fn with_password(
    lookup: impl Fn(&str) -> Option<OsString>,
    reader: &Reader,
) -> Result<(Reader, Option<PasswordFile>), ConfigError> {
    let file = non_empty(lookup(PASSWORD_FILE)).map(PasswordFile::new);
    let reader = match lookup(PASSWORD).map(OsString::into_string) {
        _ if reader.password.is_some() => reader.clone(),
        None => return Ok((Reader { password: file.clone().map(Password::File) }, file)),
        Some(Ok(password)) if !password.is_empty() => Reader::new().password(password),
        Some(Ok(_)) => return Err(error(PASSWORD, "it is set but empty; expected a password")),
        Some(Err(_)) => return Err(error(PASSWORD, "it is not UTF-8")),
    };
    if file.is_some() {
        events::setting_ignored(PASSWORD_FILE, "another password is given", "unset one of them");
    }
    Ok((reader, None))
}

/// Fails if a server uses this password file, and the file cannot be read.
pub(super) fn validate_if_used(file: &PasswordFile, config: &mut Config) -> Result<(), ConfigError> {
    let mut servers = config.nodes.iter_mut().filter_map(NodeConfig::access_mut);
    if servers.any(|server| matches!(&server.login.password, Some(Password::File(own)) if own == file)) {
        file.read().map_err(|unusable| file_error(PASSWORD_FILE, &unusable.reason))?;
    }
    Ok(())
}

pub(super) fn set_username(
    lookup: impl Fn(&str) -> Option<OsString>,
    config: &mut Config,
    list: &str,
    reader: &Reader,
) {
    let Some(username) = non_empty(lookup(USERNAME)) else { return };
    if list.contains('@') || reader.password.is_none() {
        return events::setting_ignored(
            USERNAME,
            "it applies only if a password is set and no node URL contains a login",
            "correct those settings, or unset the variable",
        );
    }
    for server in config.nodes.iter_mut().filter_map(NodeConfig::access_mut) {
        server.login = Login { username: Some(trimmed(&username)), password: reader.password.clone() };
    }
}

/// Whether the variable shows that the user expects TLS, even if it has no effect on the given
/// nodes.
pub(in crate::config) fn expects_tls() -> bool {
    non_empty(std::env::var_os(CA_FILE)).is_some()
}

pub(super) fn set_ca_file(
    lookup: impl Fn(&str) -> Option<OsString>,
    config: &mut Config,
    list: &str,
) -> Result<(), ConfigError> {
    let Some(path) = non_empty(lookup(CA_FILE)) else { return Ok(()) };
    let nodes = config.nodes.len();
    let remote = config.nodes.iter_mut().filter(|node| node.is_remote());
    let servers: Vec<_> = remote.filter_map(NodeConfig::access_mut).collect();
    let with_tls = servers.iter().filter(|server| server.tls.is_some()).count();
    let local = nodes - servers.len();

    // The builder refuses the servers that stay without TLS.
    if with_tls == 0 || with_tls + local != list.matches("://").count() {
        return Ok(());
    }

    let path = small_file::absolute(Path::new(&path));
    path.metadata().map_err(|error| file_error(CA_FILE, &error.to_string()))?;

    for server in servers {
        server.tls = Some(TlsFiles::platform().ca(&path));
    }

    Ok(())
}

/// An empty value means "not set", as for these keys in a file.
fn non_empty(value: Option<OsString>) -> Option<OsString> {
    value.filter(|value| !trimmed(value).is_empty())
}

/// Omits the path, which may be a secret in the wrong variable.
fn file_error(variable: &str, reason: &str) -> ConfigError {
    error(variable, format!("cannot use the file that it names: {reason}"))
}

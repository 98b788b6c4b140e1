//! The configuration of the file backend.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::machine::Machine;
use crate::backend::settings::config_error::StoreConfigError;
use crate::backend::settings::server_config::DEFAULT_PREFIX;
use crate::backend::settings::url::decode_strictly;
use crate::protocol::safety::replacement::QuarantineTimer;

/// The lock directory, and how its locks are named.
#[derive(Debug, Clone, PartialEq)]
pub struct FileConfig {
    pub(crate) directory: PathBuf,
    prefix: String,
    /// Overrides the detected boot id and time namespace, for tests.
    machine: Option<Machine>,
    /// Whether a missing directory is an error. Otherwise it is created.
    must_exist: bool,
    /// The longest node timeout of the client.
    pub(crate) node_timeout: Duration,
    /// `None` without the restart guard.
    pub(crate) quarantine: Option<QuarantineTimer>,
}

impl FileConfig {
    /// The default prefix.
    pub const DEFAULT_PREFIX: &'static str = DEFAULT_PREFIX;
    /// The maximum length of the prefix, in bytes. It ensures that a record fits into one page with
    /// any prefix and name.
    pub const MAX_PREFIX: usize = 400;

    /// Keeps locks in this directory. If the directory is missing, the node creates it with access
    /// for the current user only. A relative path is resolved against the working directory when
    /// the node starts.
    ///
    /// Choose one on a disk of this machine, or below `/run/lock`: network file systems are
    /// refused. With the restart guard, so are places that a logout clears, and `PrivateTmp`.
    pub fn new(directory: impl Into<PathBuf>) -> Self {
        Self {
            directory: directory.into(),
            prefix: Self::DEFAULT_PREFIX.to_owned(),
            machine: None,
            must_exist: false,
            node_timeout: Duration::ZERO,
            quarantine: None,
        }
    }

    pub(crate) fn must_exist(self, must_exist: bool) -> Self {
        Self { must_exist, ..self }
    }

    pub(super) fn may_be_created(&self) -> bool {
        !self.must_exist
    }

    /// Parses a URL: `file:///directory`. Characters that are not allowed in a URL path must be
    /// percent-encoded (`%20` for a space).
    ///
    /// # Errors
    /// [`StoreConfigError::Url`].
    pub fn from_url(url: &str) -> Result<Self, StoreConfigError> {
        let refused = |reason: &str| StoreConfigError::Url {
            store: "a directory",
            reason: reason.to_owned(),
            expected: "file:///directory, such as file:///run/lock/orders",
        };
        let rest = match url.trim_start().split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("file") => rest,
            _ => return Err(refused("it does not begin with file://")),
        };
        let path = rest.strip_prefix("localhost").unwrap_or(rest);
        if !path.starts_with('/') {
            return Err(refused("it names another machine, or its path is not absolute"));
        }
        if path.contains(['?', '#']) {
            return Err(refused("it has a query or a fragment (write %3F for ?, %23 for #)"));
        }

        // Reject a list of URLs. Its other items would become part of the path, so we would use the
        // wrong directory.
        if is_like_list(path) {
            return Err(refused(
                "it looks like a list; give each directory as a node of its own (in a path, %2C is a comma, %3B a \
                 semicolon and %20 a space)",
            ));
        }

        let directory = decode(path).ok_or_else(|| refused("it has a % without two hexadecimal digits"))?;
        Ok(Self::new(directory))
    }

    /// Sets the prefix, which is `redlock` by default and may have at most
    /// [`MAX_PREFIX`](Self::MAX_PREFIX) bytes.
    ///
    /// Locks are stored as `prefix:name`, or as `name` if the prefix is empty, so all clients of a
    /// lock must use the same prefix. Prefix `a` with name `b:c` is the same lock as prefix `a:b`
    /// with name `c`.
    #[must_use]
    pub fn prefix(self, prefix: impl Into<String>) -> Self {
        Self { prefix: prefix.into(), ..self }
    }

    /// Overrides the boot id and the time namespace, so that a test can simulate a reboot.
    #[cfg(feature = "testing")]
    #[must_use]
    pub fn machine(self, boot_id: impl Into<String>, time_namespace: u64) -> Self {
        Self { machine: Some(Machine::new(boot_id.into(), time_namespace)), ..self }
    }

    /// The node's address, in the form `file:///directory`.
    pub fn address(&self) -> String {
        // Leave the path alone on Windows, where this backend is rejected anyway, and where
        // `absolute` would put another drive letter before `/C:/locks`.
        let path = match std::path::absolute(&self.directory) {
            Ok(absolute) if cfg!(unix) => absolute,
            _ => self.directory.clone(),
        };

        // Characters that would confuse a terminal or a reader are escaped.
        let path = path.display().to_string().escape_debug().to_string();
        format!("file://{path}")
    }

    /// Validates the complete configuration.
    pub(crate) fn validate(&self) -> Result<(), StoreConfigError> {
        StoreConfigError::check_length("prefix", &self.prefix, Self::MAX_PREFIX)
    }

    /// The absolute path of the directory.
    pub(super) fn directory(&self) -> Result<PathBuf, StoreConfigError> {
        if self.directory.as_os_str().is_empty() {
            return Err(bad_directory(&self.directory, "it is empty"));
        }
        std::path::absolute(&self.directory).map_err(|error| bad_directory(&self.directory, error))
    }

    pub(crate) fn key_prefix(&self) -> &str {
        &self.prefix
    }

    pub(super) fn given_machine(&self) -> Option<&Machine> {
        self.machine.as_ref()
    }
}

pub(super) fn bad_directory(directory: &Path, problem: impl Display) -> StoreConfigError {
    let problem = format!(
        "{directory:?} cannot be the lock directory: {problem}; expected an absolute path, such as /run/lock/orders"
    );
    StoreConfigError::setting("directory", problem)
}

/// Whether a path looks like a list: it ends with a comma or semicolon, or has another path or URL
/// after a list separator.
fn is_like_list(path: &str) -> bool {
    if path.ends_with([',', ';']) {
        return true;
    }

    let mut further_items = path.split([',', ';', ' ', '\n']).skip(1);
    further_items.any(|item| item.starts_with('/') || item.contains("://"))
}

/// Decodes a percent-encoded path. Returns `None` if the encoding is invalid, or the result has a
/// character that paths cannot contain.
fn decode(text: &str) -> Option<PathBuf> {
    let bytes = decode_strictly(text)?;
    if bytes.contains(&0) {
        return None;
    }

    #[cfg(unix)]
    let path: std::ffi::OsString = std::os::unix::ffi::OsStringExt::from_vec(bytes);
    #[cfg(windows)]
    let path = String::from_utf8(bytes).ok()?;
    Some(path.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_a_directory_of_this_machine() {
        for (url, path) in [
            ("file:///var/lib/locks", "/var/lib/locks"),
            ("FILE://localhost/run/a", "/run/a"),
            ("file:///a%20b%2Fc%c3%a9", "/a b/cé"),
        ] {
            assert_eq!(FileConfig::from_url(url), Ok(FileConfig::new(path)), "{url}");
        }
    }

    #[test]
    fn a_url_that_names_no_directory_of_this_machine_is_refused() {
        for url in
            ["", "/tmp", "file:/tmp", "file://", "file://host/tmp", "file://tmp", "redis:///a", "file:///a%2"]
        {
            let refused = FileConfig::from_url(url).unwrap_err().to_string();
            assert!(refused.contains("expected file:///directory"), "{refused}");
        }
        for url in ["file:///a?b", "file:///a#b", "file:///a%00", "file:///%zz"] {
            assert!(FileConfig::from_url(url).is_err(), "{url}");
        }
    }

    #[test]
    #[cfg(unix)]
    fn an_address_is_an_absolute_url_on_one_line() {
        assert_eq!(FileConfig::new("/run/a").address(), "file:///run/a");
        assert_eq!(FileConfig::new("/run/a\nb").address(), "file:///run/a\\nb");
        assert!(FileConfig::new("a").address().starts_with("file:///"));
    }

    #[test]
    fn an_empty_path_is_refused() {
        assert!(matches!(
            FileConfig::new("").directory(),
            Err(StoreConfigError::Setting { key: "directory", .. })
        ));
    }
}

//! Reads configurations with a password that is stored elsewhere.

use std::fmt;
use std::path::Path;

use super::document::Document;
use super::{Config, environment, from_document};
use super::{ConfigError, ConfigErrorKind};
use crate::backend::access::login::{Password, PasswordFile};
use crate::backend::access::small_file;

/// Reads a [`Config`] whose password is stored elsewhere, for example in a file of its own or a
/// secret store.
///
/// The password applies to every Redis node that has none in its URL or table. For other stores it
/// applies only if a user is given.
///
/// A reader suits programs that take part of their settings from the environment. So, unlike the
/// functions of [`Config`], its [`file`](Self::file) and [`nodes`](Self::nodes) also refuse a
/// [variable that contradicts the configuration](super#variables-that-are-not-read).
///
/// ```
/// # #[cfg(feature = "redis")]
/// # fn main() -> Result<(), redlock::config::ConfigError> {
/// let nodes = "redis://locker@10.0.0.1,redis://locker@10.0.0.2,redis://locker@10.0.0.3";
/// let config = redlock::config::Reader::new().password("s3cret").nodes(nodes, "NODES")?;
/// # Ok(())
/// # }
/// # #[cfg(not(feature = "redis"))]
/// # fn main() {}
/// ```
#[derive(Clone, Default)]
pub struct Reader {
    pub(super) password: Option<Password>,
}

impl Reader {
    /// A reader without a password. [`Config`] uses this one.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the password.
    #[must_use]
    pub fn password(self, password: impl Into<String>) -> Self {
        Self { password: Some(Password::Text(password.into())) }
    }

    /// Takes the password from a file, as
    /// [`LocksBuilder::password_file`](crate::LocksBuilder::password_file) does. Blocks the thread
    /// while it validates the file.
    ///
    /// # Errors
    /// [`ConfigError`] if the file cannot be read, or does not have exactly one line.
    pub fn password_file(self, path: impl AsRef<Path>) -> Result<Self, ConfigError> {
        let file = PasswordFile::new(path.as_ref());
        let origin = path.as_ref().display().to_string();
        file.read().map_err(|unusable| ConfigError::new(ConfigErrorKind::File, &origin, unusable.reason))?;
        Ok(Self { password: Some(Password::File(file)) })
    }

    /// As [`Config::from_file`].
    ///
    /// # Errors
    /// As [`Config::from_file`], and if a variable contradicts the file.
    pub fn file(&self, path: impl AsRef<Path>) -> Result<Config, ConfigError> {
        compare_variables(self.read_file(path.as_ref())?)
    }

    pub(super) fn read_file(&self, path: &Path) -> Result<Config, ConfigError> {
        let path = small_file::trimmed(path);
        let text = small_file::read_text(path).map_err(|error| {
            let origin = path.display().to_string();
            ConfigError::new(ConfigErrorKind::Unreadable, &origin, format!("cannot read the file: {error}"))
        })?;
        self.toml_str(&text, path)
    }

    /// As [`Config::from_toml_str`].
    ///
    /// # Errors
    /// As [`Config::from_toml_str`].
    pub fn toml_str(&self, text: &str, origin: &Path) -> Result<Config, ConfigError> {
        let folder = origin.parent().unwrap_or(Path::new(""));
        let origin = origin.display().to_string();
        let document = self.document(&origin);
        from_document(&document, document.parse_toml(text)?, folder)
    }

    /// As `Config::deserialize`. Call it in a function for `#[serde(deserialize_with = "...")]`.
    ///
    /// # Errors
    /// The deserializer's error, which contains the text of a [`ConfigError`] if a setting is
    /// invalid.
    #[cfg(feature = "serde")]
    pub fn deserialize<'de, D: serde::Deserializer<'de>>(&self, deserializer: D) -> Result<Config, D::Error> {
        let lock = serde::Deserialize::deserialize(deserializer)?;
        let document = Document { is_loosely_typed: true, ..self.document("settings") };
        from_document(&document, Some(lock), Path::new("")).map_err(serde::de::Error::custom)
    }

    fn document<'a>(&'a self, origin: &'a str) -> Document<'a> {
        Document { origin, password: self.password.as_ref(), is_loosely_typed: false }
    }

    /// As [`Config::from_nodes`].
    ///
    /// # Errors
    /// As [`Config::from_nodes`], and if a variable contradicts the list.
    pub fn nodes(&self, list: &str, origin: &str) -> Result<Config, ConfigError> {
        compare_variables(environment::from_nodes(list, origin, self.password.as_ref())?)
    }

    /// As [`Config::from_env`]. The password of this reader takes precedence over the variables.
    ///
    /// # Errors
    /// As [`Config::from_env`].
    pub fn env(&self) -> Result<Option<Config>, ConfigError> {
        environment::warn_of_ignored(|name| std::env::var_os(name));
        let Some(config) = environment::load(|name| std::env::var_os(name), self)? else {
            environment::unread::refuse_any(|name| std::env::var_os(name))?;
            return Ok(None);
        };

        compare_variables(config).map(Some)
    }
}

fn compare_variables(config: Config) -> Result<Config, ConfigError> {
    let variables = environment::unread::compare(|name| std::env::var_os(name), &config.nodes)?;
    Ok(Config { variables, ..config })
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").finish_non_exhaustive()
    }
}

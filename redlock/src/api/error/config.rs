//! Errors in a configuration, with their position.

use std::fmt;

use crate::id::debug_as_message;

/// A configuration cannot be used.
///
/// The text names the file and line, the table, the key, the value that was found (never a secret)
/// and what was expected:
///
/// ```text
/// etc.toml:14: [lock.redis] expiration = "3 parsecs": expected a duration such as "3s" or "500ms" (units ...)
/// ```
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConfigError(Box<Details>);

debug_as_message!(ConfigError);

/// Boxed, to keep a `Result` with this error small.
#[derive(Clone, PartialEq, Eq)]
struct Details {
    kind: ConfigErrorKind,
    origin: String,
    line: Option<usize>,
    table: Option<String>,
    key: Option<String>,
    found: Option<String>,
    problem: String,
}

/// The kinds of [`ConfigError`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConfigErrorKind {
    /// The file cannot be read, or is not UTF-8.
    Unreadable,
    /// The file is not TOML.
    Syntax,
    /// There is no `[lock]` table, or it does not contain a backend table.
    NoBackend,
    /// There are several backend tables, and no `default` that selects one.
    SeveralBackends,
    /// The table names a backend that does not exist.
    UnknownBackend,
    /// The key does not exist in this table.
    UnknownKey,
    /// The value has the wrong TOML type for its key.
    WrongType,
    /// The value cannot be parsed, or is out of range.
    InvalidValue,
    /// A key that another key depends on is missing.
    Incomplete,
    /// Two nodes are the same.
    DuplicateNodes,
    /// A file that a key refers to is missing or cannot be read.
    File,
    /// An environment variable cannot be used, or contradicts another one.
    Environment,
}

impl ConfigError {
    /// Creates an error. `origin` is the file or the environment variable. `problem` says what was
    /// expected, and must not contain a secret.
    pub(crate) fn new(kind: ConfigErrorKind, origin: &str, problem: impl Into<String>) -> Self {
        Self(Box::new(Details {
            kind,
            origin: origin.to_owned(),
            line: None,
            table: None,
            key: None,
            found: None,
            problem: problem.into(),
        }))
    }

    pub(crate) fn on_line(mut self, line: Option<usize>) -> Self {
        self.0.line = line;
        self
    }

    pub(crate) fn in_table(mut self, table: &str) -> Self {
        self.0.table = Some(table.to_owned());
        self
    }

    pub(crate) fn at_key(mut self, key: &str) -> Self {
        self.0.key = Some(key.to_owned());
        self
    }

    /// Adds the value that was found. It is printed, so it must never be a password or a URL.
    pub(crate) fn with_found(mut self, found: String) -> Self {
        self.0.found = Some(found);
        self
    }

    /// The kind of error.
    pub fn kind(&self) -> ConfigErrorKind {
        self.0.kind
    }

    /// The file or the environment variable that contains the error.
    pub fn origin(&self) -> &str {
        &self.0.origin
    }

    /// The line in the file, counted from 1, if it is known.
    pub fn line(&self) -> Option<usize> {
        self.0.line
    }

    /// The key, if the error concerns one.
    pub fn key(&self) -> Option<&str> {
        self.0.key.as_deref()
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.origin)?;
        if let Some(line) = self.0.line {
            write!(f, ":{line}")?;
        }
        f.write_str(":")?;
        if let Some(table) = &self.0.table {
            write!(f, " [{table}]")?;
        }
        if let Some(key) = &self.0.key {
            write!(f, " {key}")?;
        }
        if let Some(found) = &self.0.found {
            write!(f, " = {found}")?;
        }
        if self.0.table.is_some() || self.0.key.is_some() {
            f.write_str(":")?;
        }
        write!(f, " {}", self.0.problem)
    }
}

impl std::error::Error for ConfigError {}

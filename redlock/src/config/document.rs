//! Tables and values of a configuration, with the details for error messages: file, line, table and
//! key.
//!
//! The messages of the `toml` crate are not used, because they quote whole lines, which may contain
//! a password.

use std::time::Duration;

use toml::de::DeTable;

use super::duration;
use super::value::{Integer, Item, Lines, Value};
use super::{ConfigError, ConfigErrorKind};
use crate::backend::common::login::Password;
use crate::backend::common::typos;

/// The source of a configuration.
pub(super) struct Document<'a> {
    pub(super) origin: &'a str,
    /// The password for nodes that have none in the file.
    #[cfg_attr(
        not(any(feature = "redis", feature = "zookeeper", feature = "memcached", feature = "etcd")),
        allow(dead_code, reason = "a build without servers logs in nowhere")
    )]
    pub(super) password: Option<&'a Password>,
}

impl Document<'_> {
    /// Parses the text of a file, and returns the value of `[lock]` if there is one.
    pub(super) fn parse_toml(&self, text: &str) -> Result<Option<Item>, ConfigError> {
        let lines = Lines::of(text);
        let entries = DeTable::parse(text).map_err(|error| {
            let line = error.span().map(|span| lines.at(span.start));
            let source = line.and_then(|line| text.lines().nth(line - 1)).unwrap_or_default();
            let cause = describe_syntax_error(source, error.message());
            self.error(ConfigErrorKind::Syntax, format!("not valid TOML: {cause}")).on_line(line)
        })?;

        Ok(entries.get_ref().get_key_value("lock").map(|(key, value)| Item {
            value: Value::from_toml(value.get_ref(), &lines),
            line: Some(lines.at(key.span().start)),
        }))
    }

    pub(super) fn error(&self, kind: ConfigErrorKind, problem: impl Into<String>) -> ConfigError {
        ConfigError::new(kind, self.origin, problem)
    }
}

/// The likely cause of a syntax error in this line. `message` is that of the parser.
fn describe_syntax_error(line: &str, message: &str) -> String {
    if let Some(cause) = typos::look_alike(&without_strings_and_comment(line)) {
        return cause;
    }

    // In double quotes, a backslash begins an escape.
    if line.contains('"') && line.contains(":\\") {
        return format!("{message}; write a Windows path in single quotes");
    }

    message.to_owned()
}

/// Removes the parts of a TOML line in which any character is allowed.
fn without_strings_and_comment(line: &str) -> String {
    let mut syntax = String::new();
    let mut quote = None;
    let mut characters = line.chars();
    while let Some(c) = characters.next() {
        match (quote, c) {
            (None, '#') => break,
            (None, '"' | '\'') => quote = Some(c),
            (None, _) => syntax.push(c),
            (Some('"'), '\\') => _ = characters.next(),
            (Some(open), _) if c == open => quote = None,
            (Some(_), _) => {}
        }
    }

    // A string that is not closed may end with a typographic quotation mark.
    if quote.is_some() {
        syntax.extend(line.trim_end_matches([' ', ',', ']']).chars().last());
    }

    syntax
}

/// A table of the file.
pub(super) struct Table<'a> {
    document: &'a Document<'a>,
    /// The full name, for example `lock.redis`.
    name: String,
    entries: &'a [(String, Item)],
}

impl<'a> Table<'a> {
    /// The table `[lock]`.
    pub(super) fn lock(document: &'a Document<'a>, item: &'a Item) -> Result<Self, ConfigError> {
        Entry::new(document, "", "lock", item).table()
    }

    pub(super) fn get(&self, key: &str) -> Option<Entry<'_>> {
        self.entries().find(|entry| entry.key == key && entry.is_set())
    }

    pub(super) fn boolean(&self, key: &str) -> Result<Option<bool>, ConfigError> {
        self.get(key).map(|entry| entry.boolean()).transpose()
    }

    /// The password from [`Reader::password`](super::Reader::password).
    #[cfg(any(feature = "redis", feature = "zookeeper", feature = "memcached", feature = "etcd"))]
    pub(super) fn reader_password(&self) -> Option<&Password> {
        self.document.password
    }

    /// The string, if it exists and is not empty. In files of due, `""` means "not set".
    #[cfg(any(
        feature = "redis",
        feature = "zookeeper",
        feature = "memcached",
        feature = "etcd",
        feature = "file"
    ))]
    pub(super) fn non_empty(&self, key: &str) -> Result<Option<(Entry<'_>, &str)>, ConfigError> {
        let Some(entry) = self.get(key) else { return Ok(None) };
        let text = entry.text()?;
        Ok((!text.is_empty()).then_some((entry, text)))
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        self.entries.iter().map(|(key, value)| Entry::new(self.document, &self.name, key, value))
    }

    /// An error that concerns the whole table.
    pub(super) fn error(&self, kind: ConfigErrorKind, problem: impl Into<String>) -> ConfigError {
        self.document.error(kind, problem).in_table(&self.name)
    }
}

/// A key of a table, with its value.
pub(super) struct Entry<'a> {
    document: &'a Document<'a>,
    table: &'a str,
    pub(super) key: &'a str,
    line: Option<usize>,
    value: &'a Value,
}

impl<'a> Entry<'a> {
    fn new(document: &'a Document<'a>, table: &'a str, key: &'a str, item: &'a Item) -> Self {
        Self { document, table, key, line: item.line, value: &item.value }
    }

    pub(super) fn is_set(&self) -> bool {
        !matches!(self.value, Value::Null)
    }

    pub(super) fn is_table(&self) -> bool {
        matches!(self.value, Value::Table(_))
    }

    pub(super) fn table(&self) -> Result<Table<'a>, ConfigError> {
        let Value::Table(entries) = self.value else { return Err(self.wrong_type("a table")) };
        let name = match self.table {
            "" => self.key.to_owned(),
            parent => format!("{parent}.{}", self.key),
        };
        Ok(Table { document: self.document, name, entries })
    }

    pub(super) fn text(&self) -> Result<&'a str, ConfigError> {
        let Value::Text(text) = self.value else { return Err(self.wrong_type("a string")) };
        Ok(text)
    }

    /// The strings of an array, each with its line.
    #[cfg(any(feature = "redis", feature = "zookeeper", feature = "memcached", feature = "etcd"))]
    pub(super) fn texts(&self) -> Result<Vec<(&'a str, Option<usize>)>, ConfigError> {
        let Value::Array(array) = self.value else { return Err(self.wrong_type("an array of strings")) };

        let mut texts = Vec::new();
        for item in array {
            let Value::Text(text) = &item.value else {
                let problem = format!("found {} in the array, expected strings only", item.value.type_name());
                return Err(self.error(ConfigErrorKind::WrongType, problem).on_line(item.line));
            };
            texts.push((text.as_str(), item.line));
        }

        Ok(texts)
    }

    pub(super) fn integer(&self) -> Result<i64, ConfigError> {
        let Value::Integer(integer) = self.value else { return Err(self.wrong_type("an integer")) };
        integer.value.ok_or_else(|| self.invalid("expected a 64-bit integer"))
    }

    /// A number, written as a float or an integer.
    pub(super) fn number(&self) -> Result<f64, ConfigError> {
        let text = match self.value {
            Value::Float(written) | Value::Integer(Integer { written, .. }) => written,
            _ => return Err(self.wrong_type("a number such as 0.01")),
        };
        text.parse().map_err(|_| self.invalid("expected a number such as 0.01"))
    }

    pub(super) fn boolean(&self) -> Result<bool, ConfigError> {
        match self.value {
            Value::Boolean(value) => Ok(*value),
            _ => Err(self.wrong_type("true or false")),
        }
    }

    /// A duration, written as a string with units or as an integer in nanoseconds.
    pub(super) fn duration(&self) -> Result<Duration, ConfigError> {
        match self.value {
            Value::Text(text) => match duration::parse_duration(text) {
                Ok(duration) if duration <= Duration::from_nanos(u64::MAX) => Ok(duration),
                Ok(_) => Err(self.invalid("expected at most 584 years")),
                Err(error) => Err(self.invalid(error.to_string())),
            },
            Value::Integer(_) => {
                let nanos = u64::try_from(self.integer()?).map_err(|_| {
                    self.invalid(format!("expected {}; a bare integer is nanoseconds", duration::EXPECTED))
                })?;
                Ok(Duration::from_nanos(nanos))
            }
            _ => Err(self.wrong_type(duration::EXPECTED)),
        }
    }

    pub(super) fn wrong_type(&self, expected: &str) -> ConfigError {
        let found = self.value.type_name();
        self.error(ConfigErrorKind::WrongType, format!("found {found}, expected {expected}"))
    }

    /// An error that shows the value, so it must not be used for passwords. A string with `@` or
    /// `=` is hidden, because it may be a URL or a connection string under the wrong key.
    pub(super) fn invalid(&self, problem: impl Into<String>) -> ConfigError {
        let error = self.error(ConfigErrorKind::InvalidValue, problem);
        match self.value {
            Value::Text(text) if may_contain_secret(text) => error,
            Value::Text(text) => error.with_found(quoted(text)),
            Value::Float(written) | Value::Integer(Integer { written, .. }) => {
                error.with_found(written.clone())
            }
            _ => error,
        }
    }

    /// An error that does not show the value.
    pub(super) fn error(&self, kind: ConfigErrorKind, problem: impl Into<String>) -> ConfigError {
        let mut problem = problem.into();
        if let Some(cause) = self.look_alike(kind).filter(|cause| !problem.contains(cause)) {
            problem = format!("{cause}; {problem}");
        }
        let error = self.document.error(kind, problem).on_line(self.line).at_key(&shown_key(self.key));
        if self.table.is_empty() { error } else { error.in_table(self.table) }
    }

    /// Names a character that looks right but may have caused an error of this kind. Skips secrets.
    fn look_alike(&self, kind: ConfigErrorKind) -> Option<String> {
        if matches!(kind, ConfigErrorKind::UnknownKey | ConfigErrorKind::UnknownBackend) {
            return typos::look_alike(self.key);
        }
        if self.key.to_lowercase().ends_with("password") {
            return None;
        }

        match (kind, self.value) {
            (ConfigErrorKind::InvalidValue, Value::Array(items)) => {
                items.iter().find_map(|item| look_alike_in(&item.value))
            }
            (ConfigErrorKind::InvalidValue | ConfigErrorKind::File, value) => look_alike_in(value),
            _ => None,
        }
    }
}

fn look_alike_in(value: &Value) -> Option<String> {
    match value {
        Value::Text(text) if !may_contain_secret(text) => typos::look_alike(text),
        _ => None,
    }
}

/// Whether the text may be a URL with a login, or a connection string.
fn may_contain_secret(text: &str) -> bool {
    text.contains(['@', '='])
}

/// Formats a key as in TOML: without quotes if possible.
pub(super) fn shown_key(key: &str) -> String {
    // In YAML, `password:secret` without a space is one key, and so is `password secret`.
    let mut separator = key.find([':', '=']);
    if separator.is_none() && key.contains("assword") {
        separator = key.find(' ');
    }
    if let Some(separator) = separator {
        return format!("{}...", quoted(&key[..=separator]));
    }

    let bare = (1..=MAX_SHOWN_CHARS).contains(&key.len())
        && key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-');
    if bare { key.to_owned() } else { quoted(key) }
}

/// The maximum number of characters of a text that are printed.
const MAX_SHOWN_CHARS: usize = 60;

/// Formats a text for an error message: quoted, escaped and cut if it is long.
pub(super) fn quoted(text: &str) -> String {
    match text.char_indices().nth(MAX_SHOWN_CHARS) {
        None => format!("{text:?}"),
        Some((cut, _)) => format!("{:?}...", &text[..cut]),
    }
}

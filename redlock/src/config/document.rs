//! Tables and values of a configuration, with the details for error messages: file, line, table and
//! key.
//!
//! The messages of the `toml` crate are not used, because they quote whole lines, which may contain
//! a password.

use std::collections::HashMap;
use std::fmt::Display;
use std::time::Duration;

use toml::de::DeTable;

use super::duration;
#[cfg(feature = "_server")]
use super::node_list;
use super::value::{Integer, Item, Lines, Value, parse_boolean};
use super::{ConfigError, ConfigErrorKind};
use crate::backend::access::login::Password;
use crate::backend::settings::typos;

/// The source of a configuration.
pub(super) struct Document<'a> {
    pub(super) origin: &'a str,
    /// The password for nodes that have none in the file.
    #[cfg_attr(
        not(feature = "_server"),
        allow(dead_code, reason = "a build without servers logs in nowhere")
    )]
    pub(super) password: Option<&'a Password>,
    /// Whether a string may stand for a Boolean, a number or a list. An application's loader can
    /// take values from environment variables, which have no types.
    pub(super) is_loosely_typed: bool,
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
        self.entries().find(|entry| is_same_name(entry.key, key) && entry.is_set())
    }

    pub(super) fn boolean(&self, key: &str) -> Result<Option<bool>, ConfigError> {
        self.get(key).map(|entry| entry.boolean()).transpose()
    }

    /// The password from [`Reader::password`](super::Reader::password).
    #[cfg(feature = "_server")]
    pub(super) fn reader_password(&self) -> Option<&Password> {
        self.document.password
    }

    /// The string, if it exists and is not empty. In files of due, `""` means "not set".
    #[cfg(any(feature = "_server", feature = "file"))]
    pub(super) fn non_empty(&self, key: &str) -> Result<Option<(Entry<'_>, &str)>, ConfigError> {
        let Some(entry) = self.get(key) else { return Ok(None) };
        let text = entry.text()?;
        Ok((!text.is_empty()).then_some((entry, text)))
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        self.entries.iter().map(|(key, value)| Entry::new(self.document, &self.name, key, value))
    }

    /// Fails if two spellings of one key have a value. Their order is not a precedence, because
    /// loaders merge their sources into an unordered map.
    pub(super) fn refuse_repeated_keys(&self) -> Result<(), ConfigError> {
        let mut spellings = HashMap::new();
        for entry in self.entries().filter(Entry::is_set) {
            let Some(other) = spellings.insert(normalized(entry.key), entry.key) else { continue };

            let mut problem = format!("it is the same key as {}; use only one spelling", shown_key(other));
            if self.document.is_loosely_typed {
                problem += ". To let a variable override a file, spell the file's key like the variable, in \
                            lower case";
            }
            return Err(entry.error(ConfigErrorKind::InvalidValue, problem));
        }

        Ok(())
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
        match self.value {
            Value::Text(text) => Ok(text),
            // The original text is lost: a loader reads both `7` and `007` as the number 7.
            Value::Integer(_) | Value::Float(_) | Value::Boolean(_) if self.document.is_loosely_typed => {
                Err(self.wrong_type("a string; put it in quotes, or stop the loader from guessing types"))
            }
            _ => Err(self.wrong_type("a string")),
        }
    }

    /// The trimmed string, if it may stand for a value of another type.
    fn untyped_text(&self) -> Option<&'a str> {
        match self.value {
            Value::Text(text) if self.document.is_loosely_typed => Some(typos::trim(text)),
            _ => None,
        }
    }

    /// The items of a list of nodes or addresses, each with its line.
    #[cfg(feature = "_server")]
    pub(super) fn list(&self) -> Result<Vec<(String, Option<usize>)>, ConfigError> {
        if let Some(text) = self.untyped_text() {
            let items = node_list::split(text)
                .map_err(|problem| self.error(ConfigErrorKind::InvalidValue, problem))?;
            return Ok(items.into_iter().map(|item| (item, self.line)).collect());
        }

        let Value::Array(array) = self.value else { return Err(self.wrong_type("an array of strings")) };

        let mut texts = Vec::new();
        for item in array {
            let Value::Text(text) = &item.value else {
                let problem = format!("found {} in the array, expected strings only", item.value.type_name());
                return Err(self.error(ConfigErrorKind::WrongType, problem).on_line(item.line));
            };
            texts.push((text.clone(), item.line));
        }

        Ok(texts)
    }

    pub(super) fn integer(&self) -> Result<i64, ConfigError> {
        if let Some(Ok(number)) = self.untyped_text().map(str::parse) {
            return Ok(number);
        }

        let Value::Integer(integer) = self.value else { return Err(self.wrong_type("an integer")) };
        integer.value.ok_or_else(|| self.invalid("expected a 64-bit integer"))
    }

    /// A number, written as a float or an integer.
    pub(super) fn number(&self) -> Result<f64, ConfigError> {
        if let Some(Ok(number)) = self.untyped_text().map(str::parse) {
            return Ok(number);
        }

        let text = match self.value {
            Value::Float(written) | Value::Integer(Integer { written, .. }) => written,
            _ => return Err(self.wrong_type("a number such as 0.01")),
        };
        text.parse().map_err(|_| self.invalid("expected a number such as 0.01"))
    }

    pub(super) fn boolean(&self) -> Result<bool, ConfigError> {
        let value = match self.value {
            Value::Boolean(value) => Some(*value),
            Value::Text(text) | Value::Integer(Integer { written: text, .. })
                if self.document.is_loosely_typed =>
            {
                parse_boolean(text)
            }
            _ => None,
        };
        value.ok_or_else(|| self.wrong_type("true or false"))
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

    /// An error for a duration that is out of range.
    pub(super) fn invalid_duration(&self, problem: impl Display) -> ConfigError {
        self.invalid(self.with_unit_advice(problem))
    }

    /// Explains the unit if the duration is a plain integer, which other libraries read as seconds
    /// or milliseconds.
    pub(super) fn with_unit_advice(&self, problem: impl Display) -> String {
        let Value::Integer(Integer { value: Some(number @ 1..), .. }) = self.value else {
            return problem.to_string();
        };

        format!(
            "a plain integer means nanoseconds, so add a unit, as in \"{number}ms\" or \"{number}s\"; {problem}"
        )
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
        if normalized(self.key).ends_with("password") {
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

/// Whether two spellings name the same key or table, as `trustAof` and `TRUST_AOF` do.
pub(super) fn is_same_name(one: &str, other: &str) -> bool {
    normalized(one) == normalized(other)
}

/// The name in lower case, and without separators.
pub(super) fn normalized(name: &str) -> String {
    name.replace(['_', '-'], "").to_ascii_lowercase()
}

/// Formats a key as in TOML: without quotes if possible.
pub(super) fn shown_key(key: &str) -> String {
    // In YAML, `password:secret` without a space is one key, and so is `password secret`.
    let mut separator = key.find([':', '=']);
    if separator.is_none() && key.to_ascii_lowercase().contains("assword") {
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

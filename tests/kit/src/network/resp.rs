//! Excerpts of RESP commands and replies. Their size is bounded, and they contain no passwords.
//!
//! Their text comes from clients and servers, so it needs escaping wherever it is shown.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

/// The most words of a command, or values of a reply, in an excerpt.
pub(super) const MAX_ITEMS: usize = 12;
/// The most bytes of one word or value in an excerpt.
const MAX_TEXT: usize = 96;
/// Stands for omitted text.
const ELLIPSIS: &str = "…";
/// The start of an error that goes on to quote the command and its arguments.
const UNKNOWN_COMMAND: &str = "ERR unknown command";

/// Commands whose arguments or replies can contain a password, and the number of their harmless
/// arguments.
///
/// The reply to `EXEC` contains those of the other commands.
const SENSITIVE: [(&str, usize); 9] = [
    ("AUTH", 0),
    ("HELLO", 0),
    ("MIGRATE", 0),
    ("ACL", 1),
    ("CONFIG", 1),
    ("SENTINEL", 1),
    ("SLOWLOG", 1),
    ("MONITOR", 0),
    ("EXEC", 0),
];

/// An excerpt of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    /// The name in upper case.
    pub name: String,
    /// The first arguments. `…` stands for omitted text.
    pub arguments: Vec<String>,
    /// A hash that identifies the script or function of `EVAL`, `EVALSHA` or `FCALL`.
    pub script: Option<u64>,
}

impl Command {
    pub(super) fn new(name: &str, arguments: &[String]) -> Self {
        // A client can send a whole line, such as `AUTH password`, as the name.
        let (name, shown) = match name.trim_start().split_once(char::is_whitespace) {
            Some((first, _)) => (format!("{first} {ELLIPSIS}"), Some(0)),
            None => (name.trim_start().to_owned(), None),
        };
        let name = excerpt(&name).to_ascii_uppercase();
        let shown = shown.or_else(|| harmless_arguments(&name)).unwrap_or(MAX_ITEMS);
        let omitted = (arguments.len() > shown).then(|| ELLIPSIS.to_owned());
        let runs_script = name.starts_with("EVAL") || name.starts_with("FCALL");
        let script = arguments.first().filter(|_| runs_script).map(|script| {
            let mut hasher = DefaultHasher::new();
            script.hash(&mut hasher);
            hasher.finish()
        });
        let arguments = arguments.iter().take(shown).map(|word| excerpt(word)).chain(omitted).collect();
        Self { name, arguments, script }
    }
}

/// Returns the Lua source that `EVAL` or `SCRIPT LOAD` carries.
pub(super) fn script_source<'a>(name: &str, arguments: &'a [String]) -> Option<&'a str> {
    match (name, arguments) {
        ("EVAL" | "EVAL_RO", [source, ..]) => Some(source),
        ("SCRIPT", [action, source]) if action.eq_ignore_ascii_case("LOAD") => Some(source),
        _ => None,
    }
}

/// An excerpt of a reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reply {
    /// Whether the reply is an array, a set or a map.
    pub is_aggregate: bool,
    /// The only value, or the first values of an aggregate without their nesting.
    pub values: Vec<Value>,
}

impl Reply {
    pub(super) fn new(command: &Command, is_aggregate: bool, values: &[Value]) -> Self {
        let is_sensitive = harmless_arguments(&command.name).is_some();
        let hide = |value: &Value| match value {
            Value::Text(_) if is_sensitive => Value::Text(ELLIPSIS.to_owned()),
            // An error can quote the arguments after its code.
            Value::Error(text) if is_sensitive => {
                Value::Error(text.split(' ').next().unwrap_or_default().to_owned())
            }
            Value::Error(text) if text.starts_with(UNKNOWN_COMMAND) => {
                Value::Error(UNKNOWN_COMMAND.to_owned())
            }
            value => value.clone(),
        };
        Self { is_aggregate, values: values.iter().map(hide).collect() }
    }

    /// Whether the server does not know the command. Its arguments may then be anything, even a
    /// password.
    pub fn is_unknown_command(&self) -> bool {
        matches!(&self.values[..], [Value::Error(text)] if text == UNKNOWN_COMMAND)
    }
}

/// A value of a reply, in RESP2 or RESP3.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    Nil,
    /// An integer, or a boolean as 0 or 1.
    Integer(i64),
    /// A simple string, such as `OK`.
    Status(String),
    Error(String),
    /// A bulk string, or a number that is no integer of 64 bits.
    Text(String),
}

impl Value {
    /// Parses the content of a value whose first byte is `kind`.
    pub(super) fn parse(kind: u8, content: &[u8]) -> Self {
        let text = excerpt(&String::from_utf8_lossy(&content[..content.len().min(2 * MAX_TEXT)]));
        match kind {
            b'_' => Self::Nil,
            b'#' => Self::Integer((text == "t").into()),
            b':' => text.parse().map_or(Self::Text(text), Self::Integer),
            b'+' => Self::Status(text),
            b'-' | b'!' => Self::Error(text),
            _ => Self::Text(text),
        }
    }
}

/// Splits an inline command into words. Quotes group words, and a backslash in quotes protects one
/// character.
pub(super) fn split_inline(line: &str) -> impl Iterator<Item = String> {
    let mut characters = line.chars().peekable();
    std::iter::from_fn(move || {
        while characters.next_if(char::is_ascii_whitespace).is_some() {}
        characters.peek()?;
        let (mut word, mut quote) = (String::new(), None);
        while let Some(character) = characters.next() {
            match (character, quote) {
                ('"' | '\'', None) => quote = Some(character),
                (_, None) if character.is_ascii_whitespace() => break,
                (_, Some(open)) if character == open => quote = None,
                ('\\', Some(_)) => word.extend(characters.next()),
                _ => word.push(character),
            }
        }
        Some(word)
    })
}

fn harmless_arguments(name: &str) -> Option<usize> {
    SENSITIVE.iter().find(|(sensitive, _)| *sensitive == name).map(|&(_, count)| count)
}

fn excerpt(text: &str) -> String {
    match (0..=MAX_TEXT).rfind(|&end| text.is_char_boundary(end)) {
        Some(end) if end < text.len() => format!("{}{ELLIPSIS}", &text[..end]),
        _ => text.to_owned(),
    }
}

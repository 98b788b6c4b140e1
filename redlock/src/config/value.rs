//! The values of a configuration, independent of the format that they were read from.

use toml::de::DeValue;

use crate::backend::settings::typos;

/// Has no `Debug`, because it may contain a password.
pub(super) enum Value {
    Text(String),
    Integer(Integer),
    /// The number as it was written.
    Float(String),
    Boolean(bool),
    Array(Vec<Item>),
    Table(Vec<(String, Item)>),
    /// A key with this value is not set.
    #[cfg_attr(not(feature = "serde"), allow(dead_code, reason = "TOML has no null"))]
    Null,
    /// A type that no key accepts, with its name for error messages.
    Other(&'static str),
}

pub(super) struct Integer {
    pub(super) written: String,
    /// `None` if the number does not fit.
    pub(super) value: Option<i64>,
}

/// A value, and its line if the format reports lines.
pub(super) struct Item {
    pub(super) value: Value,
    pub(super) line: Option<usize>,
}

impl Value {
    pub(super) fn from_toml(value: &DeValue<'_>, lines: &Lines) -> Self {
        let item =
            |value, offset| Item { value: Self::from_toml(value, lines), line: Some(lines.at(offset)) };
        match value {
            DeValue::String(text) => Self::Text(text.to_string()),
            DeValue::Integer(integer) => Self::Integer(Integer {
                written: integer.to_string(),
                value: i64::from_str_radix(integer.as_str(), integer.radix()).ok(),
            }),
            DeValue::Float(float) => Self::Float(float.to_string()),
            DeValue::Boolean(value) => Self::Boolean(*value),
            DeValue::Datetime(_) => Self::Other("a datetime"),
            DeValue::Array(array) => {
                Self::Array(array.iter().map(|value| item(value.get_ref(), value.span().start)).collect())
            }
            DeValue::Table(table) => Self::Table(
                table
                    .iter()
                    .map(|(key, value)| (key.get_ref().to_string(), item(value.get_ref(), key.span().start)))
                    .collect(),
            ),
        }
    }

    /// The name of the type with its article, for error messages.
    pub(super) fn type_name(&self) -> &'static str {
        match self {
            Self::Text(_) => "a string",
            Self::Integer(_) => "an integer",
            Self::Float(_) => "a float",
            Self::Boolean(_) => "a boolean",
            Self::Array(_) => "an array",
            Self::Table(_) => "a table",
            Self::Null => "null",
            Self::Other(name) => name,
        }
    }
}

/// Reads a Boolean as it is written in an environment variable.
pub(super) fn parse_boolean(text: &str) -> Option<bool> {
    match typos::trim(text).to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// The offsets of the line breaks in a text.
pub(super) struct Lines(Vec<usize>);

impl Lines {
    pub(super) fn of(text: &str) -> Self {
        Self(text.match_indices('\n').map(|(offset, _)| offset).collect())
    }

    /// The line of a byte offset, counted from 1.
    pub(super) fn at(&self, offset: usize) -> usize {
        1 + self.0.partition_point(|&line_break| line_break < offset)
    }
}

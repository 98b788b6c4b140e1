//! Implements serde for names and tokens. Deserializing validates them.

use std::fmt;

use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{FencingToken, InvalidToken, LockName};

/// A number. Every token is exact as a double, and so in JavaScript too.
impl Serialize for FencingToken {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(self.get())
    }
}

impl<'de> Deserialize<'de> for FencingToken {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::new(u64::deserialize(deserializer)?).ok_or_else(|| D::Error::custom(InvalidToken))
    }
}

/// In text formats a string, or an array of numbers if the name is not UTF-8. In binary formats
/// always bytes.
impl Serialize for LockName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if !serializer.is_human_readable() {
            return serializer.serialize_bytes(self.as_bytes());
        }
        match std::str::from_utf8(self.as_bytes()) {
            Ok(text) => serializer.serialize_str(text),
            Err(_) => serializer.collect_seq(self.as_bytes()),
        }
    }
}

impl<'de> Deserialize<'de> for LockName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            deserializer.deserialize_any(NameVisitor)
        } else {
            deserializer.deserialize_bytes(NameVisitor)
        }
    }
}

struct NameVisitor;

impl<'de> Visitor<'de> for NameVisitor {
    type Value = LockName;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a lock name, as a string or as bytes")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<LockName, E> {
        self.visit_bytes(name.as_bytes())
    }

    fn visit_bytes<E: Error>(self, name: &[u8]) -> Result<LockName, E> {
        LockName::new(name).map_err(E::custom)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<LockName, A::Error> {
        let mut name = Vec::new();
        while let Some(byte) = sequence.next_element()? {
            name.push(byte);
        }
        self.visit_bytes(&name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_survive_a_round_trip() {
        for (name, json) in [(&b"a\n:1"[..], r#""a\n:1""#), (b"42", r#""42""#), (b"a\xff", "[97,255]")] {
            let name = LockName::new(name).unwrap();
            assert_eq!(serde_json::to_string(&name).unwrap(), json);
            assert_eq!(serde_json::from_str::<LockName>(json).unwrap(), name);
            assert_eq!(
                yaml_serde::from_str::<LockName>(&yaml_serde::to_string(&name).unwrap()).unwrap(),
                name
            );
        }
    }

    #[test]
    fn the_largest_token_survives_a_round_trip() {
        let token = FencingToken::new(FencingToken::MAX).unwrap();
        let json = serde_json::to_string(&token).unwrap();
        assert_eq!(json, "9007199254740991");
        assert_eq!(serde_json::from_str::<FencingToken>(&json).unwrap(), token);
        assert_eq!(token.to_string().parse(), Ok(token));
    }

    #[test]
    fn invalid_values_are_refused() {
        for text in ["0", "-1", "9007199254740992", "1.7981772492319e+15", ""] {
            assert!(serde_json::from_str::<FencingToken>(text).is_err(), "{text}");
            assert_eq!(text.parse::<FencingToken>(), Err(InvalidToken), "{text}");
        }
        for json in ["\"\"", "[]", "[256]", &format!("{:?}", "a".repeat(LockName::MAX_BYTES + 1))] {
            assert!(serde_json::from_str::<LockName>(json).is_err(), "{json}");
        }
    }
}

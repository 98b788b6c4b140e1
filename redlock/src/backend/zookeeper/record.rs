//! The formats of the znodes' data, which is short text that an operator can read.

use std::time::Duration;

use crate::id::OwnerToken;
use crate::node::Description;

/// A name's fencing counter: `VALUE KEEP_UNTIL`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Counter {
    /// The counter's value, or 0 if the name has no counter.
    pub(super) value: u64,
    /// The time until which the counter must be kept, in milliseconds on the leader's clock.
    pub(super) keep_until: u64,
}

impl Counter {
    pub(super) fn parse(data: &[u8]) -> Option<Self> {
        let (value, keep_until) = std::str::from_utf8(data).ok()?.split_once(' ')?;
        Some(Self { value: value.parse().ok()?, keep_until: keep_until.parse().ok()? })
    }

    pub(super) fn text(self) -> String {
        format!("{} {}", self.value, self.keep_until)
    }
}

/// The holder of a name: `OWNER TTL_MILLIS SESSION`, with its description on the following lines.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Holder {
    /// The owner token in hex. This is a secret.
    pub(super) owner: String,
    /// The lock's TTL, counted from the last write to its znode.
    pub(super) ttl: Duration,
    /// The id of the session that owns the znode.
    pub(super) session: String,
    /// The owner's description.
    pub(super) description: Option<Description>,
}

impl Holder {
    pub(super) fn new(
        owner: &OwnerToken,
        ttl: Duration,
        session: &str,
        description: Option<Description>,
    ) -> Self {
        Self { owner: owner.to_hex(), ttl, session: session.to_owned(), description }
    }

    pub(super) fn parse(data: &[u8]) -> Option<Self> {
        let mut parts = data.splitn(2, |&byte| byte == b'\n');
        let first_line = std::str::from_utf8(parts.next()?).ok()?;
        let description = parts.next().and_then(Description::from_stored);

        let mut fields = first_line.split(' ');
        let owner = fields.next()?;
        let ttl = Duration::from_millis(fields.next()?.parse().ok()?);
        let session = fields.next()?;
        if fields.next().is_some() {
            return None;
        }

        // Validate the session id, because it is used to build a path.
        if session.is_empty() || !session.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return None;
        }

        Some(Self { owner: owner.to_owned(), ttl, session: session.to_owned(), description })
    }

    pub(super) fn text(&self) -> String {
        // Round up, so that other clients never underestimate the TTL.
        let millis = self.ttl.as_nanos().div_ceil(1_000_000);
        let line = format!("{} {millis} {}", self.owner, self.session);
        match &self.description {
            Some(description) => format!("{line}\n{}", description.as_str()),
            None => line,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_survive_a_round_trip() {
        let counter = Counter { value: u64::MAX, keep_until: 1_700_000_000_000 };
        assert_eq!(Counter::parse(counter.text().as_bytes()), Some(counter));
        let owner = OwnerToken::from_bytes([7; 20]);
        let description = Description::new("web-3 1 2\nand more\n");
        let holder = Holder::new(&owner, Duration::from_micros(1_500), "1f", Some(description.clone()));
        let read = Holder::parse(holder.text().as_bytes()).unwrap();
        assert_eq!((read.ttl, read.session.as_str()), (Duration::from_millis(2), "1f"));
        assert_eq!(read.owner, owner.to_hex());
        assert_eq!(read.description, Some(description));
        let silent = Holder { description: None, ..holder };
        assert_eq!(Holder::parse(silent.text().as_bytes()).unwrap().description, None);
        assert!(Holder::parse(b"owner 1 1f\n\xff").unwrap().description.is_some());
    }

    #[test]
    fn malformed_records_are_rejected() {
        for data in [&b""[..], b"1", b"1 x", b"-1 0", b"1 2 3", b"\xff 1"] {
            assert_eq!(Counter::parse(data), None);
        }
        for data in
            [&b""[..], b"owner", b"owner 1", b"owner x 1f", b"owner 1 ", b"owner 1 1f x", b"owner 1 ../x"]
        {
            assert!(Holder::parse(data).is_none());
        }
    }
}

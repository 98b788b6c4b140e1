//! The content of the znodes: short texts, which an operator can read.

use std::time::Duration;

use crate::id::OwnerToken;
use crate::node::Description;

/// A name's fencing counter: `VALUE KEEP_UNTIL`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Counter {
    /// 0: there is none.
    pub(super) value: u64,
    /// In milliseconds of the leader's clock.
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
    /// The token's text. A secret.
    pub(super) owner: String,
    /// Counts from the last write.
    pub(super) ttl: Duration,
    /// The marker of the session that the znode belongs to.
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

        // The session becomes part of a path.
        if session.is_empty() || !session.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return None;
        }

        Some(Self { owner: owner.to_owned(), ttl, session: session.to_owned(), description })
    }

    pub(super) fn text(&self) -> String {
        // Rounded up, so that nobody takes the TTL for shorter than it is.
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

//! Fencing counters. A counter is stored as `<counter> <owner>`, where `<owner>` is the owner for
//! which it was last raised. That owner's description may follow after a space.
//!
//! The owner is stored because the lock and its counter are written in two steps. An owner that
//! finds its own token in the lock must know whether the counter was raised for it too. Otherwise
//! it might reuse the previous holder's fencing token.

use std::time::Duration;

use super::clock::MAX_END;
use super::codec::{Item, Pipeline, Response};
use super::keys;
use super::shard::{Session, Shard};
use crate::id::FencingToken;
use crate::node::fence::{keep_for, next_counter};
use crate::node::{Description, Effect, Fence, NodeError, NodeErrorKind, Raise};
use crate::protections::Protections;

/// How far a counter may be ahead of the server's last reported time, in microseconds, before it
/// must be recorded in [`keys::TOP`]. This covers the one second by which counters may normally
/// lead, and the staleness of the reported time.
const UNNOTED_LEAD: u64 = 10_000_000;
/// The maximum number of attempts to write [`keys::TOP`] when other clients keep changing it.
const MAX_ATTEMPTS: usize = 16;

/// A counter as it was read.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Counter {
    /// The counter's value, or 0 if there is no counter.
    pub(super) value: u64,
    pub(super) owner: String,
    pub(super) description: Option<Description>,
}

impl Counter {
    /// Parses a counter's item. A missing item gives the default, and an item that is not a valid
    /// counter gives `Err`.
    pub(super) fn read(item: Option<&Item>) -> Result<Self, ()> {
        let Some(item) = item else { return Ok(Self::default()) };
        item.value.as_deref().and_then(Self::parse).ok_or(())
    }

    fn parse(stored: &[u8]) -> Option<Self> {
        let mut parts = stored.splitn(3, |&byte| byte == b' ');
        let number = std::str::from_utf8(parts.next()?).ok()?;
        let owner = std::str::from_utf8(parts.next()?).ok()?;
        let description = parts.next().and_then(Description::from_stored);

        // `str::parse` alone would accept a plus sign.
        if !number.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let value = number.parse().ok()?;
        if value > FencingToken::MAX {
            return None;
        }

        Some(Self { value, owner: owner.to_owned(), description })
    }

    /// The description of `owner`, if the counter was raised for it.
    pub(super) fn description_of(&self, owner: &[u8]) -> Option<&Description> {
        if self.owner.as_bytes() != owner {
            return None;
        }

        self.description.as_ref()
    }
}

/// Formats a counter for storage.
pub(super) fn text(value: u64, owner: &str, description: Option<&Description>) -> String {
    match description {
        Some(description) => format!("{value} {owner} {}", description.as_str()),
        None => format!("{value} {owner}"),
    }
}

/// The requested change of a counter, and the TTL of the lock.
#[derive(Debug, Clone, Copy)]
pub(super) enum CounterChange {
    /// Advances the counter for an acquire.
    Up(Fence, Duration),
    /// Raises the counter to a minimum.
    To(Raise, Duration),
}

/// The next value of a counter.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Next {
    pub(super) value: u64,
    /// The stored counter already meets the request, so its value needs no write.
    pub(super) is_stored: bool,
}

impl CounterChange {
    /// Computes the counter's next value for this owner. `now` is the server's time in
    /// microseconds, and `left` is the remaining TTL of the stored counter. Returns `None` if the
    /// counter is exhausted.
    pub(super) fn next(
        &self,
        counter: &Counter,
        left: Duration,
        owner: &str,
        now: u64,
        floor: u64,
        protections: &Protections,
    ) -> Option<Next> {
        match self {
            // A repeated acquire gets the same token.
            Self::Up(..) if counter.owner == owner && counter.value > 0 && protections.fence_once() => {
                Some(Next { value: counter.value, is_stored: true })
            }
            Self::Up(fence, _) => {
                let value = next_counter(counter.value.max(floor), fence, now, protections)?;
                Some(Next { value, is_stored: false })
            }
            Self::To(raise, _) => {
                let value = counter.value.max(raise.to.min(FencingToken::MAX));
                let is_stored = counter.value == value && left >= self.keep_for(value, now);
                Some(Next { value, is_stored })
            }
        }
    }

    /// How long a counter with this value must be kept.
    fn keep_for(&self, value: u64, now: u64) -> Duration {
        let (Self::Up(Fence { retention, .. }, ttl) | Self::To(Raise { retention, .. }, ttl)) = *self;
        keep_for(value, now, ttl, retention)
    }

    /// The TTL to store the counter with. It is longer than necessary, so that most renewals do not
    /// have to rewrite the counter.
    pub(super) fn stored_for(&self, value: u64, now: u64) -> Duration {
        let (Self::Up(Fence { retention, .. }, _) | Self::To(Raise { retention, .. }, _)) = self;
        self.keep_for(value, now).saturating_add(*retention / 4)
    }
}

/// An upper bound on all counters. `shown` is the server's time in seconds, and `noted` is the
/// value of [`keys::TOP`].
pub(super) fn counter_bound(shown: u64, noted: u64, floor: u64) -> u64 {
    let unnoted = shown.saturating_mul(1_000_000).saturating_add(UNNOTED_LEAD);
    unnoted.max(noted).max(floor).min(FencingToken::MAX)
}

/// Records `value` in [`keys::TOP`] if it is unusually far ahead of the server's time. Call this
/// before storing the counter.
pub(super) async fn note_top(shard: &Shard, session: &Session, value: u64) -> Result<(), NodeError> {
    let shown = shard.clock().min_seconds().saturating_mul(1_000_000);
    let is_guarded = session.marker.stored().is_some();
    if !is_guarded || value <= shown.saturating_add(UNNOTED_LEAD) {
        return Ok(());
    }

    // The caller has already stored its lock, so every failure here must report a possible effect.
    let unknown = |error: NodeError| NodeError { effect: Effect::Unknown, ..error };
    for _ in 0..MAX_ATTEMPTS {
        let exchange = shard.run(session, Pipeline::default().get(keys::TOP)).await.map_err(unknown)?;
        let [top] = exchange.replies.as_slice() else { return Err(shard.unexpected(session)) };
        if noted(top) >= value {
            return Ok(());
        }

        let pipeline = Pipeline::default().replace(top.item(), keys::TOP, &value.to_string(), MAX_END);
        match shard.run(session, pipeline).await.map_err(unknown)?.replies.as_slice() {
            [Response::Stored] => return Ok(()),
            [Response::NotStored | Response::Changed | Response::Missing] => {}
            [Response::Refused(_)] => return Err(shard.full(Effect::Unknown)),
            _ => return Err(shard.unexpected(session)),
        }
    }

    let detail = "gave up after repeated write conflicts on #redlock:top; try again";
    Err(NodeError::maybe_applied(&shard.node, NodeErrorKind::NotReady, detail))
}

/// Parses the value of [`keys::TOP`]. Returns 0 if the item is missing or invalid.
pub(super) fn noted(reply: &Response) -> u64 {
    reply.stored().and_then(|text| String::from_utf8(text).ok()?.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_700_000_000_000_000;

    fn item(text: &str) -> Item {
        Item { value: Some(text.as_bytes().to_vec()), cas: 1, left: Some(1) }
    }

    #[test]
    fn only_well_formed_counters_parse() {
        let read = |text: &str| Counter::read(Some(&item(text)));
        let counter = |description: Option<&str>| Counter {
            value: 7,
            owner: "me".to_owned(),
            description: description.map(Description::new),
        };

        assert_eq!(read(&text(7, "me", None)), Ok(counter(None)));
        let description = counter(Some("web-3 1 2 a\nb"));
        assert_eq!(
            read(&text(7, "me", description.description.as_ref())),
            Ok(counter(Some("web-3 1 2 a\nb")))
        );
        assert!(description.description_of(b"me").is_some() && description.description_of(b"you").is_none());

        assert_eq!(Counter::read(None), Ok(Counter::default()));
        for bad in ["", "7", "x me", "-1 me", "+1 me", "1e3 me", " me", "9007199254740992 me"] {
            assert_eq!(read(bad), Err(()), "{bad}");
        }
        assert_eq!(Counter::read(Some(&Item { value: None, ..item("") })), Err(()));
    }

    #[test]
    fn token_is_reused_only_for_the_same_owner() {
        let count = CounterChange::Up(Fence::new(NOW, 1, Duration::ZERO), Duration::from_secs(1));
        let of = |owner: &str| Counter { value: NOW + 5, owner: owner.to_owned(), description: None };
        let next = |owner| count.next(&of(owner), Duration::ZERO, "me", NOW, 0, &Default::default());
        assert_eq!(next("me"), Some(Next { value: NOW + 5, is_stored: true }));
        assert_eq!(next("other"), Some(Next { value: NOW + 6, is_stored: false }));
    }

    #[test]
    fn raise_rewrites_only_a_low_or_expiring_counter() {
        let (ttl, retention) = (Duration::from_secs(10), Duration::from_secs(600));
        let count = CounterChange::To(Raise::new(NOW, retention), ttl);
        let next = |value, left| {
            let counter = Counter { value, owner: "other".to_owned(), description: None };
            count.next(&counter, Duration::from_secs(left), "me", NOW, 0, &Default::default()).unwrap()
        };
        assert_eq!(next(NOW - 1, 10_000), Next { value: NOW, is_stored: false });
        assert_eq!(next(NOW + 1, 600), Next { value: NOW + 1, is_stored: false });
        assert_eq!(next(NOW + 1, 612), Next { value: NOW + 1, is_stored: true });
        assert_eq!(count.stored_for(NOW, NOW), Duration::from_secs(761));
    }

    #[test]
    fn counters_start_above_the_floor_and_are_bounded() {
        let count = CounterChange::Up(Fence::new(NOW, 1, Duration::ZERO), Duration::from_secs(1));
        let next =
            |floor| count.next(&Counter::default(), Duration::ZERO, "me", NOW, floor, &Default::default());
        assert_eq!(next(NOW + 9).unwrap().value, NOW + 10);
        assert_eq!(next(FencingToken::MAX), None);
    }
}

//! Small value types, each validated when it is created.

mod mark;
mod marker;
pub(crate) mod owner;
mod period;
mod readable;
mod roster;
#[cfg(feature = "serde")]
mod serialization;
pub(crate) mod slot;

use std::fmt;
use std::ops::Add;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

pub use mark::{Mark, MarkRequest};
pub use marker::{Incarnation, Marker, MemoryStatus, NodeSetConfig, Stage};
pub use owner::OwnerId;
pub use period::PeriodRecord;
pub use readable::Readable;
pub(crate) use readable::shortened;
pub(crate) use roster::{Members, Roster};

/// The name of a lock: 1 to [`LockName::MAX_BYTES`] arbitrary bytes.
///
/// Names are compared byte by byte, without Unicode normalisation. Backends escape bytes that their keys
/// cannot contain. Cheap to clone.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct LockName(Arc<[u8]>);

impl LockName {
    /// The longest name, in bytes.
    pub const MAX_BYTES: usize = 512;

    /// Checks and wraps a name.
    ///
    /// # Errors
    /// [`InvalidName`] if it is empty or longer than [`LockName::MAX_BYTES`].
    pub fn new(name: impl AsRef<[u8]>) -> Result<Self, InvalidName> {
        let bytes = name.as_ref();
        match bytes.len() {
            0 => Err(InvalidName::Empty),
            len if len > Self::MAX_BYTES => Err(InvalidName::TooLong { len }),
            _ => Ok(Self(bytes.into())),
        }
    }

    /// Wraps `prefix:name`, which may exceed the limit of a name by `max_prefix` bytes and the colon.
    #[cfg(feature = "redis")]
    pub(crate) fn with_prefix(key: &[u8], max_prefix: usize) -> Option<Self> {
        (1..=max_prefix + 1 + Self::MAX_BYTES).contains(&key.len()).then(|| Self(key.into()))
    }

    /// The name's bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The name of a semaphore's permit with this slot, for [`Locks::look`](crate::Locks::look) and
    /// [`Locks::revoke`](crate::Locks::revoke).
    ///
    /// # Errors
    /// [`InvalidName::LongSemaphore`] if this name is too long for a semaphore.
    pub fn with_slot(&self, slot: u32) -> Result<Self, InvalidName> {
        slot::name(self, slot)
    }

    /// The semaphore and the slot, if this is the name of a permit. No other lock can have such a name.
    pub fn permit(&self) -> Option<(Self, u32)> {
        slot::parse(self)
    }
}

impl AsRef<[u8]> for LockName {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl FromStr for LockName {
    type Err = InvalidName;

    /// As [`LockName::new`].
    fn from_str(name: &str) -> Result<Self, InvalidName> {
        Self::new(name)
    }
}

impl PartialEq<str> for LockName {
    fn eq(&self, other: &str) -> bool {
        *self.0 == *other.as_bytes()
    }
}

impl PartialEq<&str> for LockName {
    fn eq(&self, other: &&str) -> bool {
        self == *other
    }
}

impl fmt::Display for LockName {
    /// Escapes control characters and invalid UTF-8, so that any name is safe to print in a terminal.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for chunk in self.0.utf8_chunks() {
            Readable(chunk.valid()).fmt(f)?;
            for byte in chunk.invalid() {
                write!(f, "\\x{byte:02x}")?;
            }
        }
        Ok(())
    }
}

impl fmt::Debug for LockName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{self}\"")
    }
}

/// The name cannot be used for a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidName {
    /// The name is empty.
    #[error("the lock's name is empty; give it 1 to {} bytes", LockName::MAX_BYTES)]
    Empty,
    /// The name is longer than [`LockName::MAX_BYTES`].
    #[error(
        "the lock's name has {len} bytes; at most {} are allowed (shorten or hash it)",
        LockName::MAX_BYTES
    )]
    TooLong {
        /// Its length in bytes.
        len: usize,
    },
    /// The name of a semaphore is longer than [`Semaphore::MAX_NAME_BYTES`](crate::Semaphore::MAX_NAME_BYTES).
    #[error(
        "the semaphore's name has {len} bytes; at most {} are allowed (shorten or hash it)",
        slot::LONGEST
    )]
    LongSemaphore {
        /// Its length in bytes.
        len: usize,
    },
    /// The name begins like those of permits.
    #[error("names that begin with {} belong to the permits of semaphores; choose another one", slot::LEAD)]
    Reserved,
}

/// The prefix of every tombstone. A random token begins so once in 2^48 times.
const REVOKED: &[u8] = b"revoke";

/// 160 random bits that prove to a node who owns a lock. Every round uses a new token. It is never printed.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct OwnerToken([u8; Self::BYTES]);

impl OwnerToken {
    /// The length of a token in bytes.
    pub const BYTES: usize = 20;

    /// Wraps bytes, which must come from the operating system's random source.
    pub const fn from_bytes(bytes: [u8; Self::BYTES]) -> Self {
        Self(bytes)
    }

    /// The raw bytes. They are a secret: anybody who knows them can release the lock.
    pub const fn as_bytes(&self) -> &[u8; Self::BYTES] {
        &self.0
    }

    /// The form that is stored on a node: 40 lower-case hexadecimal characters. Also a secret.
    pub fn to_hex(&self) -> String {
        self.hex().map(char::from).iter().collect()
    }

    /// Reads the form that is stored on a node. `None` if it is something else.
    pub(crate) fn from_hex(hex: &[u8]) -> Option<Self> {
        let digit = |digit: u8| match digit {
            b'0'..=b'9' => Some(digit - b'0'),
            b'a'..=b'f' => Some(digit - b'a' + 10),
            _ => None,
        };
        let hex: &[u8; 2 * Self::BYTES] = hex.try_into().ok()?;
        let mut bytes = [0; Self::BYTES];
        for (byte, &[high, low]) in bytes.iter_mut().zip(hex.as_chunks().0) {
            *byte = digit(high)? << 4 | digit(low)?;
        }
        Some(Self(bytes))
    }

    /// The token that replaces this owner on a node when it is revoked. It names the owner by the owner's first
    /// bytes. The tombstone of a tombstone is itself.
    #[must_use]
    pub fn tombstone(&self) -> Self {
        if self.is_tombstone() {
            return *self;
        }
        let mut bytes = [0; Self::BYTES];
        let named = REVOKED.iter().chain(&self.0);
        bytes.iter_mut().zip(named).for_each(|(byte, of)| *byte = *of);
        Self(bytes)
    }

    /// Whether this is no owner, but what is left of one that was revoked.
    pub fn is_tombstone(&self) -> bool {
        self.0.starts_with(REVOKED)
    }

    /// The characters of [`OwnerToken::to_hex`].
    pub(crate) fn hex(&self) -> [u8; 2 * Self::BYTES] {
        static HEX_PAIRS: [[u8; 2]; 256] = {
            let digits = b"0123456789abcdef";
            let mut pairs = [[0; 2]; 256];
            let mut byte = 0;
            while byte < pairs.len() {
                pairs[byte] = [digits[byte >> 4], digits[byte & 15]];
                byte += 1;
            }
            pairs
        };
        let mut hex = [0; 2 * Self::BYTES];
        for (pair, &byte) in hex.as_chunks_mut().0.iter_mut().zip(&self.0) {
            *pair = HEX_PAIRS[usize::from(byte)];
        }
        hex
    }
}

impl fmt::Debug for OwnerToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OwnerToken(secret)")
    }
}

/// A number that is strictly greater for every later holder of the same name. It protects data from holders
/// that have lost the lock without noticing.
///
/// Send it to the protected resource with **every read and every write**. The resource must refuse the
/// request if it has seen a greater token, and otherwise store the token, in one atomic step. If only writes
/// do that, a late write can arrive between the next holder's read and write, and is lost. `docs/fencing.md`
/// in the package has recipes for PostgreSQL and Redis.
///
/// Tokens are between 1 and [`FencingToken::MAX`], and not consecutive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FencingToken(u64);

impl FencingToken {
    /// The largest token. Redis scripts count in doubles, which are exact up to this number.
    pub const MAX: u64 = (1 << 53) - 1;

    /// A token from the value of a counter. `None` outside 1..=[`FencingToken::MAX`].
    pub const fn new(counter: u64) -> Option<Self> {
        if counter >= 1 && counter <= Self::MAX { Some(Self(counter)) } else { None }
    }

    /// The token as a number.
    pub const fn get(self) -> u64 {
        self.0
    }
}

impl FromStr for FencingToken {
    type Err = InvalidToken;

    /// Parses a decimal number, such as the value of `REDLOCK_FENCING_TOKEN`.
    fn from_str(text: &str) -> Result<Self, InvalidToken> {
        text.parse().ok().and_then(Self::new).ok_or(InvalidToken)
    }
}

/// A value is not a [`FencingToken`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected a fencing token: an integer from 1 to {}", FencingToken::MAX)]
#[non_exhaustive]
pub struct InvalidToken;

impl From<FencingToken> for u64 {
    fn from(token: FencingToken) -> Self {
        token.0
    }
}

impl From<FencingToken> for i64 {
    /// For database columns, which often have no unsigned numbers.
    fn from(token: FencingToken) -> Self {
        // Tokens are far below the largest i64.
        token.0.cast_signed()
    }
}

impl fmt::Display for FencingToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// How long a node keeps a lock that is not renewed: [`Ttl::MIN`] to [`Ttl::MAX`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Ttl(Duration);

impl Ttl {
    /// The shortest TTL: 10 ms. With a shorter one, the drift allowance and a round trip would leave no
    /// validity.
    pub const MIN: Duration = Duration::from_millis(10);
    /// The longest TTL: 365 days.
    pub const MAX: Duration = Duration::from_secs(365 * 24 * 3600);

    /// Checks and wraps a TTL.
    ///
    /// # Errors
    /// [`InvalidTtl`] outside [`Ttl::MIN`]..=[`Ttl::MAX`]. Zero does not mean "for ever".
    pub fn new(ttl: Duration) -> Result<Self, InvalidTtl> {
        if (Self::MIN..=Self::MAX).contains(&ttl) { Ok(Self(ttl)) } else { Err(InvalidTtl { ttl }) }
    }

    /// A constant TTL. A value out of range does not compile.
    pub(crate) const fn from_const(ttl: Duration) -> Self {
        assert!(ttl.as_nanos() >= Self::MIN.as_nanos() && ttl.as_nanos() <= Self::MAX.as_nanos());
        Self(ttl)
    }

    /// The TTL as a duration.
    pub const fn get(self) -> Duration {
        self.0
    }

    /// The TTL in whole milliseconds. It is rounded up, because a node must keep the lock *at least* this
    /// long.
    pub fn as_millis_up(self) -> u64 {
        millis_up(self.0)
    }
}

/// A TTL outside [`Ttl::MIN`]..=[`Ttl::MAX`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a TTL of {ttl:?} is out of range; it must be between {:?} and 365 days", Ttl::MIN)]
pub struct InvalidTtl {
    /// The value that was given.
    pub ttl: Duration,
}

/// A point in time on this machine's clock that also counts suspend time, in nanoseconds since boot.
///
/// The clock is `CLOCK_BOOTTIME` on Linux, the continuous clock on macOS, and the performance counter on Windows.
/// All continue while the machine sleeps. Otherwise a laptop could believe after its sleep that it still holds a
/// lock. All arithmetic saturates, so no reply or setting can make a time wrap around.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
pub struct Instant(u64);

impl Instant {
    /// A point this many nanoseconds after the origin of the clock.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Nanoseconds since the origin of the clock.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// This point plus `duration`, limited to the largest value.
    #[must_use]
    pub fn saturating_add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(nanos(duration)))
    }

    /// This point minus `duration`, limited to the origin of the clock.
    #[must_use]
    pub fn saturating_sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(nanos(duration)))
    }

    /// The first multiple of `period` after this point. Timers that wait for it fire together.
    pub(crate) fn next_tick(self, period: Duration) -> Self {
        let period = nanos(period).max(1);
        Self((self.0 - self.0 % period).saturating_add(period))
    }

    /// The time from `earlier` until this point. Zero if `earlier` is later.
    pub fn saturating_since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    /// As [`Instant::saturating_add`].
    fn add(self, duration: Duration) -> Self {
        self.saturating_add(duration)
    }
}

impl fmt::Debug for Instant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", Duration::from_nanos(self.0))
    }
}

/// Whole milliseconds, rounded up.
pub(crate) fn millis_up(duration: Duration) -> u64 {
    duration
        .as_secs()
        .saturating_mul(1_000)
        .saturating_add(duration.subsec_nanos().div_ceil(1_000_000).into())
}

fn nanos(duration: Duration) -> u64 {
    duration.as_secs().saturating_mul(1_000_000_000).saturating_add(duration.subsec_nanos().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_may_have_any_bytes_but_not_none_and_not_too_many() {
        assert_eq!(LockName::new(""), Err(InvalidName::Empty));
        assert_eq!(LockName::new([7; 513]), Err(InvalidName::TooLong { len: 513 }));
        assert!(LockName::new([0; 512]).is_ok());
        let odd = LockName::new(b"a\n\xff\xc3\xa9").unwrap();
        assert_eq!(odd.to_string(), "a\\n\\xffé");
    }

    #[test]
    fn a_name_is_compared_with_text_byte_by_byte_and_made_of_it() {
        let name: LockName = "Zürich".parse().unwrap();
        assert_eq!(name, "Zürich");
        assert_eq!(&name, "Zürich");
        assert_ne!(name, "Zu\u{308}rich");
        assert_eq!("".parse::<LockName>(), Err(InvalidName::Empty));
        assert_eq!(LockName::new(&name), Ok(name));
    }

    #[test]
    fn a_token_becomes_the_same_number_signed_and_unsigned() {
        for counter in [1, FencingToken::MAX] {
            let token = FencingToken::new(counter).unwrap();
            assert_eq!(u64::from(token), counter);
            assert_eq!(u64::try_from(i64::from(token)), Ok(counter));
        }
    }

    #[test]
    fn a_ttl_is_bounded_on_both_sides_and_rounded_up() {
        for bad in [Duration::ZERO, Duration::from_micros(9_999), Duration::MAX] {
            assert_eq!(Ttl::new(bad), Err(InvalidTtl { ttl: bad }));
        }
        assert_eq!(Ttl::new(Duration::from_micros(10_001)).unwrap().as_millis_up(), 11);
    }

    #[test]
    fn an_owner_token_does_not_appear_in_debug_output() {
        let token = OwnerToken::from_bytes([0xab; 20]);
        assert_eq!(token.to_hex(), "ab".repeat(20));
        assert_eq!(format!("{token:?}"), "OwnerToken(secret)");
    }

    #[test]
    fn an_owner_token_is_read_as_it_is_stored_and_in_no_other_form() {
        let token = OwnerToken::from_bytes(std::array::from_fn(|at| at as u8 * 13));
        let hex = token.to_hex();
        assert_eq!(OwnerToken::from_hex(hex.as_bytes()), Some(token));
        let odd = [&hex[1..], &hex.to_uppercase(), &format!("{hex}0"), &hex.replace('a', "g"), ""];
        assert!(odd.into_iter().all(|odd| OwnerToken::from_hex(odd.as_bytes()).is_none()));
    }

    #[test]
    fn a_tombstone_names_its_owner_and_is_its_own() {
        let [one, other] = [1, 2].map(|byte| OwnerToken::from_bytes([byte; 20]));
        assert!(!one.is_tombstone() && one.tombstone().is_tombstone());
        assert_ne!(one.tombstone(), other.tombstone());
        assert_eq!(one.tombstone().tombstone(), one.tombstone());
        assert_eq!(one.tombstone().to_hex()[12..], one.to_hex()[..28]);
    }

    #[test]
    fn arithmetic_on_instants_saturates() {
        let end = Instant::from_nanos(u64::MAX);
        assert_eq!(end.saturating_add(Duration::MAX), end);
        assert_eq!(end + Duration::MAX, end);
        assert_eq!(Instant::from_nanos(5).saturating_sub(Duration::MAX), Instant::from_nanos(0));
        assert_eq!(Instant::from_nanos(5).saturating_since(end), Duration::ZERO);
    }
}

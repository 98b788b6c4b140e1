//! The wait queue of a node: tickets, and what a waiter watches.
//!
//! The queue can only make a node refuse. So exclusion never depends on it.

use std::fmt;
use std::time::Duration;

use super::LockMode;
use crate::id::{LockName, Ttl};

/// A waiter's rank in a wait queue. Smaller tickets go first.
///
/// The client draws it, so that all nodes agree on the order, and restore it after a restart.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket([u8; Self::BYTES]);

impl Ticket {
    /// The length of its text: 16 digits of time, 7 random digits, and `w` (writer) or `r`
    /// (reader). A candidate with a [priority](crate::Election::priority) has other characters in
    /// place of the digits.
    pub const BYTES: usize = 24;

    /// The ticket of a writer that arrives at `micros` on the nodes' clocks. `random` breaks ties.
    pub fn new(micros: u64, random: u64) -> Self {
        let mut text = [b'w'; Self::BYTES];
        write_digits::<16>(&mut text, micros);
        write_digits::<7>(&mut text[16..], random);
        Self(text)
    }

    /// As [`new`](Self::new), but before every ticket of a lower priority. `new` has priority 0.
    ///
    /// The text is `0` and 22 digits of base 64: the inverted priority (64 bits), the time (52
    /// bits, enough until the year 2112) and 12 random bits. The first of these digits has two
    /// bits, so it sorts before a decimal digit.
    pub(crate) fn with_priority(priority: u64, micros: u64, random: u64) -> Self {
        const DIGITS: &[u8; 64] = b"+,-.0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwx";
        const RANDOM_BITS: u32 = 12;

        if priority == 0 {
            return Self::new(micros, random);
        }

        let time = micros.min(u64::MAX >> RANDOM_BITS);
        let tie_breaker = random % (1 << RANDOM_BITS);
        let arrival = (time << RANDOM_BITS) | tie_breaker;
        let mut rank = (u128::from(!priority) << u64::BITS) | u128::from(arrival);

        let mut text = [b'w'; Self::BYTES];
        text[0] = b'0';
        for digit in text[1..Self::BYTES - 1].iter_mut().rev() {
            *digit = DIGITS[(rank % 64) as usize];
            rank /= 64;
        }
        Self(text)
    }

    /// The same rank for a waiter in this mode.
    #[must_use]
    pub fn with_mode(mut self, mode: LockMode) -> Self {
        self.0[Self::BYTES - 1] = if mode == LockMode::Shared { b'r' } else { b'w' };
        self
    }

    /// Whether the waiter is a writer or a reader.
    pub fn mode(&self) -> LockMode {
        if self.0.ends_with(b"r") { LockMode::Shared } else { LockMode::Exclusive }
    }

    /// Reads a stored ticket. `None` if it has the wrong length.
    pub fn from_bytes(text: &[u8]) -> Option<Self> {
        text.try_into().ok().map(Self)
    }

    /// The text to store. Texts sort as their tickets do, byte by byte.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

/// Writes the last `N` decimal digits of a number.
fn write_digits<const N: usize>(text: &mut [u8], number: u64) {
    // The leading 1 keeps the zeros.
    let limit = 10_u64.pow(N as u32);
    let mut buffer = itoa::Buffer::new();
    let digits = buffer.format(limit + number % limit);
    text[..N].copy_from_slice(&digits.as_bytes()[1..]);
}

impl fmt::Debug for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Ticket({})", self.0.escape_ascii())
    }
}

/// A ticket in one wait queue: see [`Abilities::has_queue`](super::Abilities::has_queue).
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct QueuePlace {
    /// The name of the lock. A semaphore has one queue, under the name of its highest slot.
    pub queue: LockName,
    /// The waiter's ticket.
    pub ticket: Ticket,
}

impl QueuePlace {
    /// The number of entries that a node stores for one queue. Later waiters move up as entries
    /// leave.
    pub const MAX_ENTRIES: usize = 64;
    /// The longest time that an entry lasts without a refresh, and how long a node remembers that
    /// it has left.
    pub const MAX_LIFETIME: Duration = Duration::from_secs(2);

    /// A waiter behind a full queue is notified when the ticket leaves that is this many places
    /// ahead of it.
    #[cfg(any(feature = "redis", feature = "memory"))]
    pub(crate) const LEAD: usize = Self::MAX_ENTRIES / 2;
    /// The most tickets that a node lists behind a full queue. Later waiters are notified together.
    #[cfg(any(feature = "redis", feature = "memory"))]
    pub(crate) const MAX_OVERFLOW: usize = 1_024;

    /// Creates a place from its fields.
    pub fn new(queue: LockName, ticket: Ticket) -> Self {
        Self { queue, ticket }
    }

    /// How long an entry lasts after an acquire with this TTL.
    pub fn lifetime(ttl: Ttl) -> Duration {
        ttl.get().min(Self::MAX_LIFETIME)
    }
}

/// The cause of a refusal, which a queued waiter watches: see
/// [`Node::watch_blocker`](super::Node::watch_blocker).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Blocker {
    /// The holder of this name. Only the first waiter watches it, so a node may notify it of any
    /// change.
    Holder(LockName),
    /// The exclusive holder of this name, for a reader. The watch also completes if the name is
    /// shared.
    Writer(LockName),
    /// An earlier waiter, until it leaves the queue. The caller handles the expiry of its entry.
    Waiter(QueuePlace),
    /// The waiters that fill the queue ahead of this place, until it can get an entry. The node may
    /// note the ticket until it leaves, to notify such waiters one by one. That note never causes a
    /// refusal.
    FullQueue(QueuePlace),
}

impl Blocker {
    /// The name of the lock or of the queue.
    pub fn name(&self) -> &LockName {
        match self {
            Self::Holder(name) | Self::Writer(name) => name,
            Self::Waiter(place) | Self::FullQueue(place) => &place.queue,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tickets_sort_by_time_first() {
        assert_eq!(Ticket::new(1_798_177_249_231_918, 123_456_789).as_bytes(), b"17981772492319183456789w");
        assert!(Ticket::new(9, 9_999_999) < Ticket::new(10, 0));
    }

    #[test]
    fn priority_sorts_before_time() {
        let priorities = [u64::MAX, 1 << 63, 20_261_226_101_500, 64, 63, 10, 9, 2, 1, 0];
        let arrivals = [(0, 0), (0, 4_095), (1, 0), (63, u64::MAX), (64, 0), (1_798_177_249_231_918, 0)];
        let tickets = priorities
            .map(|priority| arrivals.map(|(at, random)| Ticket::with_priority(priority, at, random)));
        assert!(tickets.as_flattened().is_sorted_by(|one, next| one < next), "{tickets:?}");
        assert_eq!(Ticket::with_priority(1, 1, 2).as_bytes(), b"0.xxxxxxxxxxS+++++++,+-w");
    }
}

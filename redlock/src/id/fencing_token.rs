//! The number that orders the holders of a lock.

use std::fmt;
use std::str::FromStr;

use super::debug_as_message;

/// A number that is strictly greater for every later holder of the same name. It protects data from
/// holders that have lost the lock without noticing.
///
/// Send it to the protected resource with **every read and every write**. The resource must reject
/// the request if it has seen a greater token, and otherwise store the token, in one atomic step.
/// If only writes do that, a late write can arrive between the next holder's read and write, and be
/// lost. `docs/fencing.md` in the package has recipes for PostgreSQL and Redis.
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
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected a fencing token: an integer from 1 to {}", FencingToken::MAX)]
#[non_exhaustive]
pub struct InvalidToken;

debug_as_message!(InvalidToken);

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_becomes_the_same_number_signed_and_unsigned() {
        for counter in [1, FencingToken::MAX] {
            let token = FencingToken::new(counter).unwrap();
            assert_eq!(u64::from(token), counter);
            assert_eq!(u64::try_from(i64::from(token)), Ok(counter));
        }
    }
}

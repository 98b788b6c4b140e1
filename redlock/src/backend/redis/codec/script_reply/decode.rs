//! Gives the values that a script has returned their meaning. Each script has one decoder, which
//! rejects any values that this script cannot return.

use std::time::Duration;

use super::{ProtocolError, Returned, UNEXPECTED};
use crate::backend::redis::codec::scripts::code;
use crate::id::FencingToken;
use crate::node::{Grant, Inspection, Refusal, RefusalReason, Reply, Ticket};

impl Returned {
    /// Returns the reply code and the number that follows it. Fails if there is a second number,
    /// which only an inspection may have.
    fn code_and_number(&self) -> Result<(i64, Option<i64>), ProtocolError> {
        if self.counter.is_some() {
            return Err(UNEXPECTED);
        }
        Ok((self.code, self.number))
    }

    /// Whether the server's marker differs from the one that the script expects.
    pub(crate) fn is_unmarked(&self) -> bool {
        self.code == code::UNMARKED
    }

    /// Decodes the reply to a probe: an upper bound on all fencing counters, if the server keeps a
    /// marker.
    pub(crate) fn counter_bound(self) -> Result<Option<u64>, ProtocolError> {
        match self.code_and_number()? {
            (code::DONE, None) => Ok(None),
            (code::DONE, Some(counter_bound)) => Ok(Some(token(counter_bound)?.get())),
            _ => Err(UNEXPECTED),
        }
    }

    /// Decodes the reply to `mark.lua`: whether the marker was changed. The server refuses a change
    /// that arrives before its `not_before` time.
    pub(crate) fn marked(self) -> Result<bool, ProtocolError> {
        match self.code_and_number()? {
            (code::DONE, None) => Ok(true),
            (code::QUARANTINED, None) => Ok(false),
            _ => Err(UNEXPECTED),
        }
    }

    /// Decodes the reply to an acquire or an extension without a fence.
    pub(crate) fn vote(self) -> Result<Reply, ProtocolError> {
        match self.fenced_vote()? {
            Reply::Granted(Grant { counter: Some(_), .. }) => Err(UNEXPECTED),
            reply => Ok(reply),
        }
    }

    /// Decodes the reply to an acquire, extension or raise with a fence. A grant without a counter
    /// means that the requested counter was stored.
    pub(crate) fn fenced_vote(self) -> Result<Reply, ProtocolError> {
        // Every vote's script reads the clock to check the deadline, so a reply without one is
        // invalid.
        if self.clock.is_none() {
            return Err(UNEXPECTED);
        }

        let refusal = match self.code_and_number()? {
            (code::DONE, None) => return Ok(Reply::Granted(Grant::default())),
            (code::DONE, Some(counter)) => {
                return Ok(Reply::Granted(Grant::with_counter(token(counter)?.get())));
            }
            (code::AFTER_WRITER, Some(counter)) => {
                let grant = Grant::with_counter(token(counter)?.get());
                return Ok(Reply::Granted(Grant { is_writers_counter: true, ..grant }));
            }
            (code::HELD, Some(pttl)) => Refusal::new(RefusalReason::Held, remaining(pttl)?),
            (code::QUEUED, Some(left)) => Refusal::new(RefusalReason::Queued, remaining(left)?),
            (code::MISSING, None) => Refusal::new(RefusalReason::Missing, None),
            (code::STALE, None) => Refusal::new(RefusalReason::Stale, None),
            (code::EXHAUSTED, None) => Refusal::new(RefusalReason::Exhausted, None),
            (code::QUARANTINED, Some(left)) => Refusal::new(RefusalReason::Quarantined, remaining(left)?),
            _ => return Err(UNEXPECTED),
        };

        let details = self.details.unwrap_or_default();
        let owner = details.holder.map(|holder| holder.owner);
        Ok(Reply::Refused(Refusal { owner, ahead: details.ahead, ..refusal }))
    }

    /// Decodes the reply to `overflow.lua`: the ticket that the waiter must watch, or `None` if the
    /// wait queue has room.
    pub(crate) fn ahead(self) -> Result<Option<Ticket>, ProtocolError> {
        match (self.code, self.number, self.details) {
            (code::DONE, None, None) => Ok(None),
            (code::QUEUED, Some(_), Some(details)) => Ok(details.ahead),
            _ => Err(UNEXPECTED),
        }
    }

    /// Decodes the reply to a release: whether the owner held the lock.
    pub(crate) fn was_held(self) -> Result<bool, ProtocolError> {
        match self.code_and_number()? {
            (code::DONE, None) => Ok(true),
            (code::MISSING, None) => Ok(false),
            _ => Err(UNEXPECTED),
        }
    }

    /// Decodes the reply to an inspection. A counter of 0 means that none is stored.
    pub(crate) fn inspection(self) -> Result<Inspection, ProtocolError> {
        let counter = match self.counter {
            Some(0) => None,
            Some(counter) => Some(token(counter)?.get()),
            None => return Err(UNEXPECTED),
        };
        let pttl = self.number.ok_or(UNEXPECTED)?;

        let details = self.details.unwrap_or_default();
        let inspection = match (self.code, details.holder) {
            (code::HELD, Some(holder)) => {
                Inspection::new(true, remaining(pttl)?).of_owner(holder.owner, holder.description)
            }
            (code::MISSING, None) => Inspection::new(false, None),
            _ => return Err(UNEXPECTED),
        };

        let readers = details.readers.unwrap_or_default().into();
        Ok(Inspection { counter, waiters: details.waiters.into(), readers, ..inspection })
    }
}

fn token(counter: i64) -> Result<FencingToken, ProtocolError> {
    let token = u64::try_from(counter).ok().and_then(FencingToken::new);
    token.ok_or(ProtocolError("a fencing counter out of range"))
}

/// Converts a `PTTL` result. -1 means that the key never expires. -2 means that it is missing,
/// which is invalid for a held lock.
fn remaining(pttl: i64) -> Result<Option<Duration>, ProtocolError> {
    match u64::try_from(pttl) {
        Ok(millis) => Ok(Some(Duration::from_millis(millis))),
        Err(_) if pttl == -1 => Ok(None),
        Err(_) => Err(ProtocolError("a negative TTL")),
    }
}

//! Parses the scripts' replies, after their call id has been removed. A server may send anything,
//! so only a reply of exactly the expected form counts as a grant.
//!
//! This file reads the form that all scripts share. [`decode`] gives it the meaning that it has for
//! one script, and [`batch`] splits the reply to a batch.

pub(crate) mod batch;
mod decode;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use fred::interfaces::Resp3Frame;

use super::counter_value::StoredHolder;
use super::readers;
use super::reply::{CLOCK_LIMIT, error};
use super::scripts::code;
use crate::node::{ReaderEntry, Ticket};

/// The earliest plausible clock, in microseconds (the year 2001). A smaller integer reply is
/// rejected.
const MIN_CLOCK: i64 = 1_000_000_000_000_000;

/// No script returns this number of values.
const WRONG_LENGTH: ProtocolError = ProtocolError("an array of unexpected length");
/// The code, or the values after it, do not match the script that was called.
const UNEXPECTED: ProtocolError = ProtocolError("an unknown result code");

/// The values that a script has returned, in the form that all scripts share.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Returned {
    code: i64,
    /// The server's clock when the script ran, in microseconds, if the script has read it.
    pub(crate) clock: Option<u64>,
    /// A grant's fencing counter, or the holder's PTTL, if the script has returned one.
    number: Option<i64>,
    /// The fencing counter of an inspection.
    counter: Option<i64>,
    /// Boxed to keep this struct small. It is moved often, and a success has no details.
    details: Option<Box<Details>>,
}

/// The extra fields of a refusal or an inspection.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Details {
    /// The lock's holder, in an inspection or a refusal.
    holder: Option<StoredHolder>,
    /// The closest earlier ticket, if the request was refused because of the wait queue.
    ahead: Option<Ticket>,
    /// The length of the wait queue, in an inspection.
    waiters: u8,
    /// The entries of a shared key, in an inspection.
    readers: Option<Box<[ReaderEntry]>>,
}

/// A reply that none of our scripts could have returned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProtocolError(pub(crate) &'static str);

/// The reply to one operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ScriptReply {
    /// The script has run. Its result may be a refusal of the lock.
    Returned(Returned),
    /// An error reply.
    Refused(Arc<str>),
    /// A malformed reply, which leaves the effect unknown.
    ProtocolError(ProtocolError),
}

impl ScriptReply {
    /// The server's clock, if the script has run and read it.
    pub(crate) fn clock(&self) -> Option<u64> {
        match self {
            Self::Returned(returned) => returned.clock,
            Self::Refused(_) | Self::ProtocolError(_) => None,
        }
    }

    /// Reads the reply to an operation that was sent alone.
    pub(crate) fn of_one(frame: &Resp3Frame) -> Self {
        match error(frame) {
            Some(text) => Self::Refused(text.into()),
            None => Returned::read(frame).map_or_else(Self::ProtocolError, Self::Returned),
        }
    }
}

/// Parses the server's time in a reply. Returns `None` if the script has not read the clock.
fn clock(number: i64) -> Result<Option<u64>, ProtocolError> {
    const NOT_READ: i64 = -1;
    if number == NOT_READ {
        return Ok(None);
    }

    match u64::try_from(number) {
        Ok(clock @ 1..CLOCK_LIMIT) => Ok(Some(clock)),
        _ => Err(ProtocolError("a clock out of range")),
    }
}

impl Returned {
    /// Parses a script's reply: either a bare integer, which means success, or an array that starts
    /// with a code and the clock.
    pub(crate) fn read(frame: &Resp3Frame) -> Result<Self, ProtocolError> {
        match frame {
            // Many other commands reply with a small integer, which must never be mistaken for a
            // grant.
            Resp3Frame::Number { data: 0..MIN_CLOCK, .. } => Err(ProtocolError("an invalid timestamp")),
            Resp3Frame::Number { data, .. } => {
                Ok(Self { code: code::DONE, clock: clock(*data)?, ..Self::default() })
            }
            Resp3Frame::Array { data, .. } => match data.as_slice() {
                [code, time, rest @ ..] => Self::from_values(number(code)?, clock(number(time)?)?, rest),
                _ => Err(WRONG_LENGTH),
            },
            _ => Err(ProtocolError("neither a number nor an array")),
        }
    }

    /// Parses the values that follow the code and the clock. The kind of reply is recognised by how
    /// many values there are, and by their types.
    fn from_values(code: i64, clock: Option<u64>, rest: &[Resp3Frame]) -> Result<Self, ProtocolError> {
        let mut returned = Self { code, clock, ..Self::default() };
        match (code, rest) {
            // A refusal by the wait queue.
            (code::QUEUED, [left, ticket]) => {
                returned.details.get_or_insert_default().ahead = Ticket::from_bytes(bytes(ticket)?);
                returned.number = Some(number(left)?);
            }
            // An inspection ends with the number of waiters, if there are any.
            (code::MISSING, [_, _, waiters]) | (code::HELD, [_, _, _, _, waiters]) => {
                let waiters = u8::try_from(number(waiters)?)
                    .map_err(|_| ProtocolError("a number of waiters out of range"))?;
                returned = Self::from_values(code, clock, &rest[..rest.len() - 1])?;
                returned.details.get_or_insert_default().waiters = waiters;
            }
            (_, []) => {}
            (_, [value]) => returned.number = Some(number(value)?),
            // A refusal that includes the holder.
            (_, [ttl, Resp3Frame::BlobString { data: main, .. }]) => {
                returned.number = Some(number(ttl)?);
                returned.details.get_or_insert_default().holder = Some(StoredHolder::of(main, b""));
            }
            // An inspection of a free lock.
            (_, [ttl, counter]) => {
                returned.number = Some(number(ttl)?);
                returned.counter = Some(number(counter)?);
            }
            // An inspection of a held lock.
            (_, [ttl, counter, main, auxiliary]) => {
                let main = bytes(main)?;
                let holder = Some(StoredHolder::of(main, bytes(auxiliary)?));
                let ttl = number(ttl)?;
                let readers = clock.map(|clock| readers::parse(main, ttl, clock).into());

                returned.number = Some(ttl);
                returned.counter = Some(number(counter)?);
                returned.details = Some(Box::new(Details { holder, readers, ..Details::default() }));
            }
            _ => return Err(WRONG_LENGTH),
        }
        Ok(returned)
    }
}

/// Returns the bytes of a bulk string, which need not be UTF-8.
fn bytes(frame: &Resp3Frame) -> Result<&[u8], ProtocolError> {
    match frame {
        Resp3Frame::BlobString { data, .. } => Ok(data),
        _ => Err(ProtocolError("an element that is not a string")),
    }
}

fn number(frame: &Resp3Frame) -> Result<i64, ProtocolError> {
    match frame {
        Resp3Frame::Number { data, .. } => Ok(*data),
        _ => Err(ProtocolError("an element that is not an integer")),
    }
}

//! Splits the reply to a batch into one reply for each operation.

use fred::interfaces::Resp3Frame;

use super::{MIN_CLOCK, ProtocolError, Returned, ScriptReply, UNEXPECTED, clock, number};
use crate::backend::redis::codec::reply::error;
use crate::backend::redis::codec::scripts::code;

/// The reply to a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Batch {
    /// The server's time, if the reply has one.
    pub(crate) clock: Option<u64>,
    /// The reply to each operation, in order.
    pub(crate) each: Vec<ScriptReply>,
}

/// Parses the reply to a batch of `count` operations. If any value is malformed, or there are too
/// many or too few, every operation gets a protocol error, because the values can no longer be
/// matched to their operations.
pub(crate) fn of_batch(frame: &Resp3Frame, count: usize) -> Batch {
    if let Some(text) = error(frame) {
        return Batch { clock: None, each: vec![ScriptReply::Refused(text.into()); count] };
    }

    match split_batch(frame, count) {
        Ok(each) => Batch { clock: each.iter().find_map(ScriptReply::clock), each },
        Err(error) => Batch { clock: None, each: vec![ScriptReply::ProtocolError(error); count] },
    }
}

/// Returns exactly one reply for each of the `count` operations.
pub(super) fn split_batch(frame: &Resp3Frame, count: usize) -> Result<Vec<ScriptReply>, ProtocolError> {
    let Resp3Frame::Array { data, .. } = frame else { return Err(ProtocolError("not an array")) };
    if let [Resp3Frame::Number { data: code::ALL_DONE, .. }, time, done] = &data[..] {
        return expand_summary(time, done, count);
    }

    let [Resp3Frame::Number { data: code::DONE, .. }, Resp3Frame::Array { data, .. }] = &data[..] else {
        return Err(UNEXPECTED);
    };
    if data.len() != count {
        return Err(ProtocolError("an array whose length does not match the batch"));
    }

    let mut each = Vec::with_capacity(count);
    for frame in data {
        each.push(in_batch(frame)?);
    }
    Ok(each)
}

/// Expands the short reply of a batch in which every operation has succeeded.
fn expand_summary(
    time: &Resp3Frame,
    done: &Resp3Frame,
    count: usize,
) -> Result<Vec<ScriptReply>, ProtocolError> {
    let clock = clock(number(time)?)?;
    let has_plausible_clock = clock.is_some_and(|clock| clock >= MIN_CLOCK as u64);
    if !has_plausible_clock || usize::try_from(number(done)?) != Ok(count) {
        return Err(ProtocolError("a summary that does not fit the batch"));
    }

    let successes = (0..count).map(|_| Returned { code: code::DONE, clock, ..Returned::default() });
    Ok(successes.map(ScriptReply::Returned).collect())
}

/// Parses one operation's reply within a batch. An operation that failed returns its error as a
/// string.
fn in_batch(frame: &Resp3Frame) -> Result<ScriptReply, ProtocolError> {
    match frame {
        Resp3Frame::BlobString { data, .. } => Ok(ScriptReply::Refused(String::from_utf8_lossy(data).into())),
        _ => Returned::read(frame).map(ScriptReply::Returned),
    }
}

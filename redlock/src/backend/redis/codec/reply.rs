//! Parses the scripts' replies, after their call id has been removed. A server may send anything,
//! so only a reply of exactly the expected form counts as a grant.

use std::sync::Arc;
use std::time::Duration;

use fred::interfaces::Resp3Frame;

use super::counter_value::StoredHolder;
use super::readers;
use super::scripts::code;
use crate::id::FencingToken;
use crate::node::{Grant, Inspection, ReaderEntry, Refusal, RefusalReason, Reply, Ticket};

/// The upper limit for a server's clock, in microseconds (the year 2255). Lua represents integers
/// exactly up to this value.
const CLOCK_LIMIT: u64 = 1 << 53;
/// The earliest plausible clock, in microseconds (the year 2001). A smaller integer reply is
/// rejected.
const MIN_CLOCK: i64 = 1_000_000_000_000_000;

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
fn split_batch(frame: &Resp3Frame, count: usize) -> Result<Vec<ScriptReply>, ProtocolError> {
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

/// No script returns this number of values.
const WRONG_LENGTH: ProtocolError = ProtocolError("an array of unexpected length");
/// The code, or the values after it, do not match the script that was called.
const UNEXPECTED: ProtocolError = ProtocolError("an unknown result code");

/// Parses the reply to TIME into microseconds. Returns `None` if it is malformed or out of range.
pub(crate) fn time(frame: &Resp3Frame) -> Option<u64> {
    let Resp3Frame::Array { data, .. } = frame else { return None };
    let [seconds, micros] = data.as_slice() else { return None };

    let micros = time_part(micros)?;
    if micros >= 1_000_000 {
        return None;
    }

    let total = time_part(seconds)?.checked_mul(1_000_000)?.checked_add(micros)?;
    (1..CLOCK_LIMIT).contains(&total).then_some(total)
}

/// Parses one element of a `TIME` reply. Redis sends strings, whereas Dragonfly sends integers.
fn time_part(part: &Resp3Frame) -> Option<u64> {
    match part {
        Resp3Frame::Number { data, .. } => u64::try_from(*data).ok(),
        _ => text(part)?.parse().ok(),
    }
}

/// The text of a string reply. An error reply gives `None`.
pub(crate) fn text(frame: &Resp3Frame) -> Option<&str> {
    match frame {
        Resp3Frame::SimpleString { data, .. }
        | Resp3Frame::BlobString { data, .. }
        | Resp3Frame::VerbatimString { data, .. } => std::str::from_utf8(data).ok(),
        _ => None,
    }
}

/// Returns the bytes of a bulk string, which need not be UTF-8.
fn bytes(frame: &Resp3Frame) -> Result<&[u8], ProtocolError> {
    match frame {
        Resp3Frame::BlobString { data, .. } => Ok(data),
        _ => Err(ProtocolError("an element that is not a string")),
    }
}

/// The value in a reply to CONFIG GET.
pub(crate) fn config_value(frame: &Resp3Frame) -> Option<&str> {
    match frame {
        Resp3Frame::Array { data, .. } => data.get(1).and_then(text),
        _ => None,
    }
}

/// Parses an array of strings. Elements of any other type become empty strings.
pub(crate) fn texts(frame: &Resp3Frame) -> Option<Vec<&str>> {
    let Resp3Frame::Array { data, .. } = frame else { return None };
    Some(data.iter().map(|item| text(item).unwrap_or_default()).collect())
}

/// Looks up `name` in a flat list of alternating names and values.
pub(crate) fn value_of<'a>(fields: &[&'a str], name: &str) -> Option<&'a str> {
    let (pairs, _) = fields.as_chunks();
    pairs.iter().find(|[key, _]| *key == name).map(|&[_, value]| value)
}

/// Returns the text of an error reply, or `None` for any other reply.
#[inline]
pub(crate) fn error(frame: &Resp3Frame) -> Option<String> {
    match frame {
        Resp3Frame::SimpleError { data, .. } => Some(data.to_string()),
        Resp3Frame::BlobError { data, .. } => Some(String::from_utf8_lossy(data).into_owned()),
        _ => None,
    }
}

fn number(frame: &Resp3Frame) -> Result<i64, ProtocolError> {
    match frame {
        Resp3Frame::Number { data, .. } => Ok(*data),
        _ => Err(ProtocolError("an element that is not an integer")),
    }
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

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::node::OwnerId;

    fn int(data: i64) -> Resp3Frame {
        Resp3Frame::Number { data, attributes: None }
    }

    fn array(data: Vec<Resp3Frame>) -> Resp3Frame {
        Resp3Frame::Array { data, attributes: None }
    }

    fn ints(numbers: &[i64]) -> Resp3Frame {
        array(numbers.iter().copied().map(int).collect())
    }

    fn string(data: &str) -> Resp3Frame {
        Resp3Frame::BlobString { data: data.to_owned().into(), attributes: None }
    }

    const NOW: i64 = 1_700_000_000_000_000;

    #[test]
    fn script_replies_are_decoded() {
        let vote = |numbers: &[i64]| Returned::read(&ints(numbers)).unwrap().vote().unwrap();
        let refused = |reason, remaining| Reply::Refused(Refusal::new(reason, remaining));
        assert_eq!(vote(&[0, NOW]), Reply::Granted(Grant::default()));
        assert_eq!(Returned::read(&int(NOW)), Returned::read(&ints(&[0, NOW])));

        let fenced = |numbers: &[i64]| Returned::read(&ints(numbers)).unwrap().fenced_vote();
        assert_eq!(fenced(&[0, NOW, 7]), Ok(Reply::Granted(Grant::with_counter(7))));
        assert!(Returned::read(&ints(&[0, NOW, 7])).unwrap().vote().is_err(), "nobody asked for a counter");
        for counter in [0, -1, 1 << 53, i64::MAX] {
            assert!(fenced(&[0, NOW, counter]).is_err(), "{counter}");
        }

        assert_eq!(vote(&[4, NOW]), refused(RefusalReason::Exhausted, None));
        assert_eq!(vote(&[1, NOW, 7]), refused(RefusalReason::Held, Some(Duration::from_millis(7))));
        assert_eq!(vote(&[1, NOW, -1]), refused(RefusalReason::Held, None));
        let named = array(vec![int(1), int(NOW), int(7), string("0a")]);
        let Ok(Reply::Refused(named)) = Returned::read(&named).unwrap().vote() else { panic!("a refusal") };
        assert_eq!(
            (named.remaining, named.owner),
            (Some(Duration::from_millis(7)), Some(OwnerId::of_stored(b"0a")))
        );
        assert_eq!(vote(&[2, NOW]), refused(RefusalReason::Missing, None));
        assert_eq!(vote(&[3, NOW]), refused(RefusalReason::Stale, None));

        let numbers = [1, NOW, i64::MAX, 9].map(int);
        let returned = |texts: [&[u8]; 2]| {
            let texts =
                texts.map(|text| Resp3Frame::BlobString { data: text.to_vec().into(), attributes: None });
            Returned::read(&array(numbers.iter().cloned().chain(texts).collect())).unwrap()
        };
        let described = returned([b"0123456789", b"01234567 web-3 1 2"]).inspection().unwrap();
        assert_eq!(described.description.unwrap().as_str(), "web-3 1 2");
        let returned = returned([b"\xff", b""]);
        assert_eq!(returned.clock, Some(1_700_000_000_000_000));
        let inspection = returned.inspection().unwrap();
        assert!(inspection.held && inspection.counter == Some(9));
    }

    #[test]
    fn only_a_release_may_leave_the_clock_unread() {
        for (frame, was_held) in [(int(-1), true), (ints(&[2, -1]), false)] {
            let returned = Returned::read(&frame).unwrap();
            assert_eq!((returned.clock, returned.clone().was_held()), (None, Ok(was_held)));
            assert!(returned.clone().vote().is_err() && returned.fenced_vote().is_err());
        }
    }

    #[test]
    fn small_number_is_no_grant() {
        for number in [0, 1, 12_345, 1_700_000_000, 1 << 53, i64::MAX, -2, i64::MIN] {
            assert!(Returned::read(&int(number)).is_err(), "{number}");
        }
    }

    #[test]
    fn server_time_is_parsed_exactly_or_rejected() {
        assert_eq!(time(&array(vec![string("1700000000"), string("5")])), Some(1_700_000_000_000_005));
        for (seconds, micros) in
            [("-1", "0"), ("1", "1000000"), ("18446744073709551615", "0"), ("", "0"), ("0", "0")]
        {
            assert_eq!(time(&array(vec![string(seconds), string(micros)])), None, "{seconds} {micros}");
        }
        assert_eq!(time(&ints(&[1, 2])), Some(1_000_002));
        assert_eq!(time(&string("1")), None);
    }

    #[test]
    fn batch_reply_is_all_or_nothing() {
        let read = |frames: Vec<Resp3Frame>, count| of_batch(&array(vec![int(0), array(frames)]), count);
        let parsed = read(vec![int(NOW), ints(&[0, NOW, 7]), ints(&[1, NOW, 5]), string("WRONGTYPE x")], 4);
        assert_eq!(parsed.clock, u64::try_from(NOW).ok());
        let returned = |numbers: &[i64]| ScriptReply::Returned(Returned::read(&ints(numbers)).unwrap());
        let refused = ScriptReply::Refused("WRONGTYPE x".into());
        assert_eq!(
            parsed.each,
            [returned(&[0, NOW]), returned(&[0, NOW, 7]), returned(&[1, NOW, 5]), refused]
        );

        assert_eq!(of_batch(&ints(&[8, NOW, 2]), 2), read(vec![int(NOW), int(NOW)], 2));

        let summaries = [([8, NOW, 2], 3), ([8, -1, 2], 2), ([8, 1, 2], 2), ([0, NOW, 2], 2)];
        let summaries = summaries.map(|(summary, count)| (of_batch(&ints(&summary), count), count));
        let lists = [
            (vec![], 1),
            (vec![int(NOW), int(NOW)], 1),
            (vec![int(0)], 1),
            (vec![int(NOW), int(-2)], 2),
            (vec![int(NOW), Resp3Frame::Null], 2),
            (vec![int(NOW), array(vec![])], 2),
            (vec![int(NOW), ints(&[1, NOW, 2, 3, 4, 5])], 2),
            (vec![int(NOW), array(vec![string("1"), int(NOW)])], 2),
        ];
        for (parsed, count) in
            lists.map(|(odd, count)| (read(odd, count), count)).into_iter().chain(summaries)
        {
            assert!(parsed.clock.is_none() && parsed.each.len() == count);
            assert!(
                parsed.each.iter().all(|parsed| matches!(parsed, ScriptReply::ProtocolError(_))),
                "{parsed:?}"
            );
        }

        let error = Resp3Frame::SimpleError { data: "NOSCRIPT x".into(), attributes: None };
        assert_eq!(of_batch(&error, 2).each, vec![ScriptReply::Refused("NOSCRIPT x".into()); 2]);
    }

    fn frame() -> impl Strategy<Value = Resp3Frame> {
        let number = prop_oneof![0..5_i64, Just(NOW), Just(-1), Just(i64::MIN), Just(i64::MAX), any::<i64>()];
        let leaf = prop_oneof![
            8 => number.prop_map(int),
            1 => "[0-9a-z-]{0,6}".prop_map(|text| string(&text)),
            1 => Just(Resp3Frame::Null),
            1 => "[A-Z ]{0,9}".prop_map(|text| Resp3Frame::SimpleError { data: text.into(), attributes: None }),
        ];
        leaf.prop_recursive(2, 16, 4, |inner| vec(inner, 0..5).prop_map(array))
    }

    proptest! {
        #[test]
        fn only_exact_reply_grants(frame in frame()) {
            let reply = Returned::read(&frame).and_then(Returned::vote);
            let _ = Returned::read(&frame).and_then(Returned::fenced_vote);
            let exact = match &frame {
                Resp3Frame::Number { data, .. } => (MIN_CLOCK..1 << 53).contains(data),
                Resp3Frame::Array { data, .. } => matches!(data.as_slice(),
                    [Resp3Frame::Number { data: 0, .. }, Resp3Frame::Number { data: 1..0x20_0000_0000_0000, .. }]),
                _ => false,
            };
            prop_assert_eq!(matches!(reply, Ok(Reply::Granted(_))), exact);
            let _ = Returned::read(&frame).and_then(Returned::was_held);
            let _ = Returned::read(&frame).and_then(Returned::inspection);
            let _ = time(&frame);
        }
    }

    fn integers(values: &[i64]) -> Resp3Frame {
        let data = values.iter().map(|&data| Resp3Frame::Number { data, attributes: None }).collect();
        Resp3Frame::Array { data, attributes: None }
    }

    #[test]
    fn summary_needs_a_plausible_clock_and_the_size_of_its_batch() {
        assert!(split_batch(&integers(&[code::ALL_DONE, MIN_CLOCK, 2]), 2).is_ok());

        for [clock, size] in [[-1, 2], [MIN_CLOCK - 1, 2], [MIN_CLOCK, 1]] {
            assert!(split_batch(&integers(&[code::ALL_DONE, clock, size]), 2).is_err(), "{clock} {size}");
        }
    }

    #[test]
    fn inspection_is_no_grant() {
        assert!(Returned::read(&integers(&[code::DONE, MIN_CLOCK, 1, 1])).unwrap().fenced_vote().is_err());
    }

    #[test]
    fn reader_learns_that_its_counter_is_a_writers() {
        let reply = Returned::read(&integers(&[code::AFTER_WRITER, MIN_CLOCK, 1])).unwrap().fenced_vote();
        assert!(matches!(reply, Ok(Reply::Granted(Grant { is_writers_counter: true, .. }))));
    }
}

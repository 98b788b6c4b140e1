//! Reads the replies of ordinary commands: times, strings, lists and errors.

use fred::interfaces::Resp3Frame;

/// The upper limit for a server's clock, in microseconds (the year 2255). Lua represents integers
/// exactly up to this value.
pub(super) const CLOCK_LIMIT: u64 = 1 << 53;

/// Parses the reply to TIME into microseconds. Returns `None` if it is malformed or out of range.
pub(crate) fn time(frame: &Resp3Frame) -> Option<u64> {
    let [seconds, micros] = items(frame) else { return None };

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

/// The elements of an array. Any other reply has none.
pub(crate) fn items(frame: &Resp3Frame) -> &[Resp3Frame] {
    match frame {
        Resp3Frame::Array { data, .. } => data,
        _ => &[],
    }
}

/// The value in a reply to CONFIG GET.
pub(crate) fn config_value(frame: &Resp3Frame) -> Option<&str> {
    items(frame).get(1).and_then(text)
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

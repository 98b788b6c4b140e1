//! Encodes and decodes RESP2, the Redis wire protocol. Replies are limited in size and nesting
//! depth.

use fred::interfaces::Resp3Frame;
use fred::types::Value;

/// The maximum size of a reply, in bytes. Even a full batch of inspections with descriptions is far
/// smaller.
pub(super) const MAX_REPLY_BYTES: usize = 4 * 1_024 * 1_024;
/// Error replies are truncated to this many bytes, because their text is searched repeatedly on the
/// I/O thread, and is logged.
const MAX_ERROR_BYTES: usize = 8 * 1_024;
/// The deepest nesting of arrays.
const MAX_DEPTH: usize = 8;

/// Appends a command.
pub(super) fn encode(out: &mut Vec<u8>, command: &str, arguments: &[Value]) {
    length_line(out, b'*', arguments.len() + 1);
    bulk(out, command.as_bytes());
    for argument in arguments {
        match argument {
            Value::Integer(number) => bulk(out, itoa::Buffer::new().format(*number).as_bytes()),
            argument => match argument.as_bytes() {
                Some(bytes) => bulk(out, bytes),
                None => bulk(out, argument.as_string().unwrap_or_default().as_bytes()),
            },
        }
    }
}

/// The arguments of a command, encoded as they are added.
#[derive(Default)]
#[cfg_attr(test, derive(Debug, PartialEq))]
pub(super) struct Arguments {
    encoded: Vec<u8>,
    count: usize,
}

impl Arguments {
    pub(super) fn clear(&mut self) {
        self.encoded.clear();
        self.count = 0;
    }

    pub(super) fn extend(&mut self, others: &Self) {
        self.encoded.extend_from_slice(&others.encoded);
        self.count += others.count;
    }

    /// Appends one argument that consists of these parts.
    #[inline]
    pub(super) fn push(&mut self, parts: &[&[u8]]) {
        length_line(&mut self.encoded, b'$', parts.iter().map(|part| part.len()).sum());
        parts.iter().for_each(|part| self.encoded.extend_from_slice(part));
        self.encoded.extend_from_slice(b"\r\n");
        self.count += 1;
    }
}

/// The keys and the other arguments of one script call.
#[derive(Default)]
pub(super) struct Call {
    pub(super) keys: Arguments,
    pub(super) values: Arguments,
}

impl Call {
    /// Appends the command to `out`, and empties the buffers.
    pub(super) fn finish(&mut self, hash: &str, guard_keys: &[&str], out: &mut Vec<u8>) {
        guard_keys.iter().for_each(|key| self.keys.push(&[key.as_bytes()]));
        encode_script(out, hash, &self.keys, &self.values);
        self.keys.clear();
        self.values.clear();
    }
}

fn encode_script(out: &mut Vec<u8>, hash: &str, keys: &Arguments, others: &Arguments) {
    length_line(out, b'*', 3 + keys.count + others.count);
    out.extend_from_slice(b"$7\r\nEVALSHA\r\n");
    bulk(out, hash.as_bytes());
    bulk(out, itoa::Buffer::new().format(keys.count).as_bytes());
    out.extend_from_slice(&keys.encoded);
    out.extend_from_slice(&others.encoded);
}

#[inline]
fn length_line(out: &mut Vec<u8>, kind: u8, length: usize) {
    // Fast paths for short lengths. Most keys and owner tokens have a two-digit length, and most
    // batch entries a three-digit one.
    if let Ok(length @ 10..100) = u8::try_from(length) {
        return out.extend_from_slice(&[kind, b'0' + length / 10, b'0' + length % 10, b'\r', b'\n']);
    }
    if let 100..1_000 = length {
        let [hundreds, tens, ones] =
            [length / 100, length / 10 % 10, length % 10].map(|digit| b'0' + digit as u8);
        return out.extend_from_slice(&[kind, hundreds, tens, ones, b'\r', b'\n']);
    }
    if length < 10 {
        return out.extend_from_slice(&[kind, b'0' + length as u8, b'\r', b'\n']);
    }
    out.push(kind);
    out.extend_from_slice(itoa::Buffer::new().format(length).as_bytes());
    out.extend_from_slice(b"\r\n");
}

fn bulk(out: &mut Vec<u8>, bytes: &[u8]) {
    length_line(out, b'$', bytes.len());
    out.extend_from_slice(bytes);
    out.extend_from_slice(b"\r\n");
}

/// Decodes the reply at the start of `input`, and returns it with its length in bytes. Returns
/// `None` if the reply is still incomplete.
pub(super) fn decode(input: &[u8]) -> Result<Option<(Resp3Frame, usize)>, &'static str> {
    let mut reader = Reader { input, at: 0 };
    match reader.frame(MAX_DEPTH) {
        Ok(frame) => Ok(Some((frame, reader.at))),
        Err(Stop::Incomplete) if input.len() < MAX_REPLY_BYTES => Ok(None),
        Err(Stop::Incomplete) => Err("its reply exceeds the size limit"),
        Err(Stop::Invalid(why)) => Err(why),
    }
}

struct Reader<'a> {
    input: &'a [u8],
    at: usize,
}

/// The reason why no reply was decoded.
enum Stop {
    /// The rest of the reply has not arrived.
    Incomplete,
    /// The input is not valid RESP, for this reason.
    Invalid(&'static str),
}

impl<'a> Reader<'a> {
    /// Reads one value, in which arrays may be nested `depth` deep.
    fn frame(&mut self, depth: usize) -> Result<Resp3Frame, Stop> {
        let (&kind, line) = self.line()?.split_first().ok_or(Stop::Invalid("an empty line"))?;
        match kind {
            b'+' => Ok(Resp3Frame::SimpleString { data: line.to_vec().into(), attributes: None }),
            b'-' => {
                let kept = line.get(..MAX_ERROR_BYTES).unwrap_or(line);
                let text = String::from_utf8_lossy(kept).into_owned();
                Ok(Resp3Frame::SimpleError { data: text.into(), attributes: None })
            }
            b':' => Ok(Resp3Frame::Number { data: number(line)?, attributes: None }),
            b'$' => self.string(line),
            b'*' => self.array(line, depth),
            _ => Err(Stop::Invalid("an unknown reply type")),
        }
    }

    fn string(&mut self, header: &[u8]) -> Result<Resp3Frame, Stop> {
        let Some(length) = length(header)? else { return Ok(Resp3Frame::Null) };

        let data = self.take(length)?.to_vec().into();
        let terminator = self.take(2)?;
        if terminator != b"\r\n" {
            return Err(Stop::Invalid("a string that differs from its declared length"));
        }
        Ok(Resp3Frame::BlobString { data, attributes: None })
    }

    fn array(&mut self, header: &[u8], depth: usize) -> Result<Resp3Frame, Stop> {
        let Some(length) = length(header)? else { return Ok(Resp3Frame::Null) };
        if depth == 0 {
            return Err(Stop::Invalid("a reply that is nested too deeply"));
        }

        Ok(Resp3Frame::Array { data: self.elements(length, depth - 1)?, attributes: None })
    }

    fn elements(&mut self, count: usize, depth: usize) -> Result<Vec<Resp3Frame>, Stop> {
        // Do not trust `count` for the allocation. Each element takes at least three bytes of the
        // input.
        let mut elements = Vec::with_capacity(count.min((self.input.len() - self.at) / 3));
        while elements.len() < count {
            let start = self.at;
            elements.push(self.frame(depth)?);
            // All successes in a batch are the same number, so copy identical lines instead of
            // parsing them again.
            if let Some(&Resp3Frame::Number { data, .. }) = elements.last() {
                let line = &self.input[start..self.at];
                while elements.len() < count && self.input[self.at..].starts_with(line) {
                    self.at += line.len();
                    elements.push(Resp3Frame::Number { data, attributes: None });
                }
            }
        }
        Ok(elements)
    }

    /// Reads a line, without its CRLF terminator.
    fn line(&mut self) -> Result<&'a [u8], Stop> {
        let rest = &self.input[self.at..];
        let end = rest.iter().position(|&byte| byte == b'\r').ok_or(Stop::Incomplete)?;
        match rest.get(end + 1) {
            None => Err(Stop::Incomplete),
            Some(b'\n') => {
                self.at += end + 2;
                Ok(&rest[..end])
            }
            Some(_) => Err(Stop::Invalid("an unterminated line")),
        }
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], Stop> {
        let taken = self.input[self.at..].get(..length).ok_or(Stop::Incomplete)?;
        self.at += length;
        Ok(taken)
    }
}

fn number(digits: &[u8]) -> Result<i64, Stop> {
    // Fast path for the 16-digit call id in each reply. Up to 18 digits cannot overflow, and
    // skipping the overflow checks halves the work.
    if let 1..=18 = digits.len()
        && let Some(number) = digits.iter().try_fold(0, append_digit)
    {
        return Ok(number);
    }

    let number = std::str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok());
    number.ok_or(Stop::Invalid("an invalid number"))
}

#[inline]
fn append_digit(number: i64, digit: &u8) -> Option<i64> {
    digit.is_ascii_digit().then(|| number * 10 + i64::from(digit - b'0'))
}

/// Parses a length. Returns `None` for a null value.
fn length(digits: &[u8]) -> Result<Option<usize>, Stop> {
    let length = number(digits)?;
    if length == -1 {
        return Ok(None);
    }

    match usize::try_from(length) {
        Ok(length) if length <= MAX_REPLY_BYTES => Ok(Some(length)),
        _ => Err(Stop::Invalid("a length out of range")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(input: &[u8]) -> Option<Resp3Frame> {
        decode(input).unwrap().map(|(frame, length)| {
            assert_eq!(length, input.len());
            frame
        })
    }

    #[test]
    fn a_command_is_an_array_of_texts() {
        let mut out = Vec::new();
        encode(&mut out, "SET", &["a\r\n".into(), 7.into(), Value::Bytes(vec![0xff].into())]);
        assert_eq!(out, b"*4\r\n$3\r\nSET\r\n$3\r\na\r\n\r\n$1\r\n7\r\n$1\r\n\xff\r\n");
    }

    #[test]
    fn long_error_is_truncated() {
        let text = format!("ERR {}", "x".repeat(MAX_ERROR_BYTES));
        let frame = read(format!("-{text}\r\n").as_bytes());
        assert!(
            matches!(frame, Some(Resp3Frame::SimpleError { data, .. }) if data[..] == text[..MAX_ERROR_BYTES])
        );
    }

    #[test]
    fn reply_is_decoded_only_when_complete() {
        let whole = b"*5\r\n:-12\r\n$5\r\na\r\nbc\r\n+OK\r\n*-1\r\n*1\r\n-ERR no\r\n";
        assert!((0..whole.len()).all(|part| read(&whole[..part]).is_none()));
        let Some(Resp3Frame::Array { data, .. }) = read(whole) else { panic!() };
        assert!(matches!(&data[..], [
            Resp3Frame::Number { data: -12, .. },
            Resp3Frame::BlobString { data: text, .. },
            Resp3Frame::SimpleString { .. },
            Resp3Frame::Null,
            Resp3Frame::Array { data: inner, .. },
        ] if &text[..] == b"a\r\nbc" && matches!(&inner[..], [Resp3Frame::SimpleError { data, .. }] if &data[..] == "ERR no")));
        assert_eq!(decode(b":1\r\n:2\r\n").unwrap().unwrap().1, 4);
    }

    #[test]
    fn repeated_numbers_end_with_their_array() {
        let data = [7, 7, 71, 71].map(|data| Resp3Frame::Number { data, attributes: None }).into();
        let input = b"*4\r\n:7\r\n:7\r\n:71\r\n:71\r\n:71\r\n";
        assert_eq!(decode(input), Ok(Some((Resp3Frame::Array { data, attributes: None }, input.len() - 5))));
    }

    #[test]
    fn malformed_or_unbounded_reply_is_refused() {
        let nested = b"*1\r\n".repeat(MAX_DEPTH + 1);
        for input in [
            &b"HTTP/1.1 400\r\n"[..],
            b"\r\n",
            b":x\r\n",
            b":9223372036854775808\r\n",
            b"$-2\r\n",
            b"$9999999999\r\n",
            b"$1\r\nabc",
            b"+a\rb",
            &nested,
        ] {
            assert!(decode(input).is_err(), "{}", String::from_utf8_lossy(input));
        }
        assert!(decode(&vec![b'+'; MAX_REPLY_BYTES]).is_err());
    }
}

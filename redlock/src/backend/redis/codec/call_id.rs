//! Call ids, which tie each reply to its request.
//!
//! Redis replies carry no request id, and a server or proxy can drop, repeat or reorder them. So
//! each call sends an id, which its script returns. The script adds the id to an integer reply, or
//! to the first element of an array reply.

use fred::interfaces::Resp3Frame;

/// The lowest id. Ids are greater than any other number in a reply, but below 2^53, so that Lua
/// represents them exactly.
const FIRST: i64 = 1 << 52;
/// The gap between consecutive ids. It leaves room to add a reply code, or a time offset of up to
/// 268 s in microseconds.
pub(crate) const STEP: i64 = 1 << 28;
/// The prefix of a command name that no server knows.
const UNKNOWN_COMMAND: &str = "redlock-echo-";

/// Identifies a call on its connection. Ids repeat after about 16 million calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CallId(i64);

impl CallId {
    /// The id for the `call`-th call on a connection.
    pub(crate) fn nth(call: u64) -> Self {
        Self(FIRST + (call % (FIRST / STEP) as u64) as i64 * STEP)
    }

    pub(crate) fn get(self) -> i64 {
        self.0
    }

    /// Returns a made-up command name that contains this id. The server quotes it in its error
    /// reply, so this echoes the id without needing a permission or a script.
    pub(crate) fn unknown_command(self) -> String {
        format!("{UNKNOWN_COMMAND}{}", self.0)
    }

    /// Extracts the call id from a reply, if it has one.
    #[inline]
    pub(crate) fn of(frame: &Resp3Frame) -> Option<Self> {
        let number = match frame {
            Resp3Frame::Number { data, .. } => *data,
            Resp3Frame::Array { data, .. } => match data.first()? {
                Resp3Frame::Number { data, .. } => *data,
                _ => return None,
            },
            Resp3Frame::SimpleError { data, .. } => quoted(data)?,
            _ => return None,
        };
        if !(FIRST..2 * FIRST).contains(&number) {
            return None;
        }

        // The remainder is the reply's code or clock.
        Some(Self(number - number % STEP))
    }

    /// Subtracts this id from its reply. An integer reply becomes the server's clock, or -1 if the
    /// script did not read the clock. The script encodes the clock as an offset from `base`, the
    /// time that was sent with the call.
    #[inline]
    pub(crate) fn remove(self, frame: &mut Resp3Frame, base: u64) {
        match frame {
            Resp3Frame::Number { data, .. } if *data == self.0 => *data = -1,
            Resp3Frame::Number { data, .. } => *data = (*data - self.0).saturating_add_unsigned(base),
            Resp3Frame::Array { data, .. } => {
                if let Some(Resp3Frame::Number { data, .. }) = data.first_mut() {
                    *data -= self.0;
                }
            }
            _ => {}
        }
    }
}

/// Extracts the id from an "unknown command" error. Some servers quote the command in upper case.
#[cold]
fn quoted(error: &str) -> Option<i64> {
    let error = error.to_ascii_lowercase();
    let (_, rest) = error.split_once(UNKNOWN_COMMAND)?;
    rest.split(|character: char| !character.is_ascii_digit()).next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn int(data: i64) -> Resp3Frame {
        Resp3Frame::Number { data, attributes: None }
    }

    fn ints(numbers: &[i64]) -> Resp3Frame {
        Resp3Frame::Array { data: numbers.iter().copied().map(int).collect(), attributes: None }
    }

    #[test]
    fn id_is_found_and_removed() {
        const BASE: i64 = 1_700_000_000_000_000;
        for id in [0, 1, (1 << 24) - 1, u64::MAX].map(CallId::nth) {
            for (mut reply, expected) in [
                (int(id.get()), int(-1)),
                (int(id.get() + 1), int(BASE + 1)),
                (int(id.get() + STEP - 1), int(BASE + STEP - 1)),
                (ints(&[id.get() + 2, BASE]), ints(&[2, BASE])),
            ] {
                assert_eq!(CallId::of(&reply), Some(id));
                id.remove(&mut reply, BASE as u64);
                assert_eq!(reply, expected);
            }
        }
    }

    #[test]
    fn clocks_and_small_numbers_are_no_ids() {
        for number in [i64::MIN, -1, 0, 1_700_000_000, 1_700_000_000_000_000, 1 << 53, i64::MAX] {
            assert_eq!((CallId::of(&int(number)), CallId::of(&ints(&[number, FIRST]))), (None, None));
        }
    }

    #[test]
    fn refusal_of_the_unknown_command_names_its_id() {
        let id = CallId::nth(7);
        let named =
            |text: String| CallId::of(&Resp3Frame::SimpleError { data: text.into(), attributes: None });
        let command = id.unknown_command();
        assert_eq!(named(format!("ERR unknown command '{command}', with args beginning with: ")), Some(id));
        assert_eq!(named(format!("ERR unknown command `{}`", command.to_uppercase())), Some(id));
        assert_eq!(named("ERR unknown command".to_owned()), None);
    }
}

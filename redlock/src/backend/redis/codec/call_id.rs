//! Call ids: the numbers by which replies name their requests.
//!
//! Redis marks no reply, and a server or proxy can omit, repeat or swap one. So each script returns the id that its
//! call has sent. The id is added to the reply's number, or to the first number of its array.

use fred::interfaces::Resp3Frame;

/// Ids lie above every other number in a reply, and below 2^53, up to which Lua counts exactly.
const FIRST: i64 = 1 << 52;
/// The distance between two ids. It leaves space for a reply code, or for 268 s in microseconds.
pub(crate) const STEP: i64 = 1 << 28;
/// Begins the name of a command that no server knows.
const UNKNOWN_COMMAND: &str = "redlock-echo-";

/// Identifies a call among 16 million consecutive ones of its connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CallId(i64);

impl CallId {
    /// The id of a connection's call with this number.
    pub(crate) fn nth(call: u64) -> Self {
        Self(FIRST + (call % (FIRST / STEP) as u64) as i64 * STEP)
    }

    pub(crate) fn get(self) -> i64 {
        self.0
    }

    /// A command that the server refuses with an error that quotes this id. It needs no permission and no script.
    pub(crate) fn unknown_command(self) -> String {
        format!("{UNKNOWN_COMMAND}{}", self.0)
    }

    /// The id that a reply names.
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

    /// Takes this id out of its reply. A bare number then is the server's clock, or -1 if the script has not read it.
    /// `base` is the time that the call has sent, and from which that number counts.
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

/// The number in a quoted unknown command. Some servers quote it in capitals.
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

//! Parses the lines that a program reports.

use std::time::Duration;

use crate::text::is_control;

/// The longest line in bytes, with its line break.
pub(super) const MAX_LINE: usize = 1024;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Line {
    Enter { name: String, token: Option<u64>, is_shared: bool },
    Valid(Duration),
    Alive,
    Leave,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ProtocolError {
    #[error("expected `enter NAME [TOKEN]`, `enter-shared NAME [TOKEN]`, `valid MS`, `alive` or `leave`")]
    Syntax,
    #[error("expected UTF-8 without control characters")]
    Encoding,
    #[error("expected a NAME without spaces, and a TOKEN that is an unsigned 64-bit integer")]
    Token,
    #[error("expected a number of milliseconds")]
    Millis,
    #[error("expected a line break within {MAX_LINE} bytes")]
    TooLong,
    #[error("expected a line break; end each line with \\n and flush it")]
    Unfinished,
    #[error("expected the program to wait for `ok` before its next line")]
    Pipelined,
    #[error("expected `leave` first; use one connection for each concurrent hold")]
    AlreadyInside,
    #[error("expected `enter` first, on the same connection")]
    NotInside,
    #[error("the program cannot do its work")]
    Aborted,
}

pub(super) fn parse(line: &[u8]) -> Result<Line, ProtocolError> {
    let text = str::from_utf8(line).map_err(|_| ProtocolError::Encoding)?;
    let words: Vec<_> = text.split_ascii_whitespace().collect();
    if words.iter().any(|word| word.contains(is_control)) {
        return Err(ProtocolError::Encoding);
    }

    match words[..] {
        [verb @ ("enter" | "enter-shared"), name, ref token @ ..] if token.len() <= 1 => {
            let token =
                token.first().map(|token| token.parse()).transpose().map_err(|_| ProtocolError::Token)?;
            Ok(Line::Enter { name: name.to_owned(), token, is_shared: verb == "enter-shared" })
        }
        ["valid", millis] => {
            let millis = millis.parse::<f64>().ok().filter(|millis| millis.is_finite());
            // The cast rounds down, and turns the negative rest of an expired lock into zero.
            Ok(Line::Valid(Duration::from_millis(millis.ok_or(ProtocolError::Millis)? as u64)))
        }
        ["alive"] => Ok(Line::Alive),
        ["error", ..] => Err(ProtocolError::Aborted),
        ["leave"] => Ok(Line::Leave),
        _ => Err(ProtocolError::Syntax),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_validity_may_be_fractional_negative_or_huge() {
        for (line, millis) in [("valid 12.9\r\n", 12), ("valid -3", 0), ("valid 1e30", u64::MAX)] {
            assert_eq!(parse(line.as_bytes()), Ok(Line::Valid(Duration::from_millis(millis))));
        }
    }

    #[test]
    fn each_malformed_line_has_its_error() {
        for (line, error) in [
            (&b"\n"[..], ProtocolError::Syntax),
            (b"enter", ProtocolError::Syntax),
            (b"leave job", ProtocolError::Syntax),
            (b"enter my job", ProtocolError::Token),
            (b"enter job -1", ProtocolError::Token),
            (b"enter \xff", ProtocolError::Encoding),
            (b"enter \x1b[2J", ProtocolError::Encoding),
            ("enter a\u{202e}b".as_bytes(), ProtocolError::Encoding),
            (b"enter-shared job 1 2", ProtocolError::Syntax),
            (b"valid NaN", ProtocolError::Millis),
            (b"valid 2s", ProtocolError::Millis),
        ] {
            assert_eq!(parse(line), Err(error));
        }
    }
}

//! Makes texts from others safe to print.

use std::fmt;

/// Formats a text from an untrusted source for a terminal or a log. Escapes control characters, and
/// characters that reverse or hide the text around them.
///
/// ```
/// let title = "web\u{1b}]0;gone\u{7}";
/// assert_eq!(redlock::Readable(title).to_string(), r"web\u{1b}]0;gone\u{7}");
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Readable<'a>(pub &'a str);

impl fmt::Display for Readable<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for c in self.0.chars() {
            if needs_escape(c) { write!(f, "{}", c.escape_default())? } else { write!(f, "{c}")? }
        }
        Ok(())
    }
}

/// Whether a character controls the terminal, is invisible, breaks the line or changes the
/// direction of text.
fn needs_escape(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{ad}' | '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}')
        || matches!(c, '\u{2060}'..='\u{206f}' | '\u{feff}' | '\u{e0000}'..='\u{e007f}')
}

/// The start of a text, up to `max_bytes` bytes.
pub(crate) fn shortened(text: &str, max_bytes: usize) -> &str {
    let mut end = max_bytes.min(text.len());
    while !text.is_char_boundary(end) {
        end -= 1;
    }

    &text[..end]
}

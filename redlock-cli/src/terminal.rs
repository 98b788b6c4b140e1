//! Text on a terminal: colours, width, and control characters.

use std::env;
use std::fmt;
use std::io::IsTerminal;
use std::os::fd::AsFd;

use redlock::Readable;
use rustix::termios::tcgetwinsize;
use textwrap::{Options, WordSplitter};

/// The meaning of a piece of text, which determines its colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tone {
    Heading,
    Good,
    Bad,
    Warning,
    Faint,
}

/// Whether text is coloured. It is on a terminal, unless `NO_COLOR` or `TERM=dumb` is set.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Colours(bool);

impl Colours {
    #[cfg(all(test, feature = "demo"))]
    pub(crate) const NONE: Self = Self(false);

    pub(crate) fn of(out: &impl IsTerminal) -> Self {
        let wanted = env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
        Self(out.is_terminal() && wanted && !is_dumb())
    }

    pub(crate) fn paint(self, tone: Tone, text: impl fmt::Display) -> String {
        if !self.0 {
            return text.to_string();
        }
        let code = match tone {
            Tone::Heading => "1",
            Tone::Good => "1;32",
            Tone::Bad => "1;31",
            Tone::Warning => "33",
            Tone::Faint => "2",
        };
        format!("\x1b[{code}m{text}\x1b[0m")
    }
}

/// Whether the terminal understands no control sequences.
pub(crate) fn is_dumb() -> bool {
    env::var_os("TERM").is_some_and(|term| term == "dumb")
}

/// Columns and rows, if they are known.
pub(crate) fn size(out: &impl AsFd) -> Option<(usize, usize)> {
    let size = tcgetwinsize(out.as_fd()).ok()?;
    (size.ws_col > 0 && size.ws_row > 0).then_some((size.ws_col.into(), size.ws_row.into()))
}

pub(crate) fn width(out: &impl AsFd) -> Option<usize> {
    size(out).map(|(columns, _)| columns)
}

/// Escapes control and invisible characters, and shortens very long lines. For text that may come
/// from anybody.
pub(crate) fn escape(text: &str) -> String {
    text.split('\n').map(escape_line).collect::<Vec<_>>().join("\n")
}

fn escape_line(line: &str) -> String {
    const MAX_LINE_CHARS: usize = 2_000;

    let mut shown = Readable(line).to_string();
    if let Some((end, _)) = shown.char_indices().nth(MAX_LINE_CHARS) {
        shown.truncate(end);
        shown.push('\u{2026}');
    }
    shown
}

/// Breaks a line between words to fit this width. The new lines begin with the indent. A word that
/// is too long gets a line of its own.
pub(crate) fn wrap(line: &str, width: Option<usize>, indent: &str) -> String {
    let Some(width) = width else { return line.to_owned() };

    // A label such as `->` stays with its first word, which would gain no room on the next line.
    let Some((start, _)) = line.char_indices().nth(indent.len() + 1) else { return line.to_owned() };
    let (label, text) = line.split_at(start);

    let options = Options::new(width).break_words(false).word_splitter(WordSplitter::NoHyphenation);
    textwrap::fill(text, options.initial_indent(label).subsequent_indent(indent))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_line_wraps_without_losing_words() {
        let [text, below] = ["         ", "            "];
        let advice = format!("{text}-> the restart guard covers it; without that, appendfsync always");
        let expected = "         -> the restart guard covers it;\n            without that, appendfsync\n            always";
        assert_eq!(wrap(&advice, Some(40), below), expected);
        for width in 0..80 {
            let lines = wrap(&advice, Some(width), below);
            let words: Vec<&str> = lines.split_whitespace().collect();
            assert_eq!(words, advice.split_whitespace().collect::<Vec<_>>(), "{width}");
        }
        let long = "a".repeat(100);
        assert_eq!(wrap(&long, Some(40), text), long);
        assert_eq!(wrap(&format!("{long} b"), Some(40), text), format!("{long}\n{text}b"));
        assert_eq!(wrap(&advice, None, text), advice);
    }

    #[test]
    fn options_and_labels_are_not_split() {
        assert_eq!(wrap("use --max-ttl", Some(10), ""), "use\n--max-ttl");
        assert_eq!(
            wrap("  -> /var/lock/redlock is full", Some(10), "     "),
            "  -> /var/lock/redlock\n     is\n     full"
        );
    }
}

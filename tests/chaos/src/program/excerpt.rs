//! Keeps the start and the end of an output. Some languages print the cause before a backtrace,
//! others after it.

use crate::text::is_control;

const HEAD_BYTES: usize = 512;
const TAIL_BYTES: usize = 2048;
const HEAD_LINES: usize = 4;
const TAIL_LINES: usize = 10;

#[derive(Default)]
pub(super) struct Excerpt {
    /// The head, followed by the tail.
    bytes: Vec<u8>,
    /// Whether bytes between the two were dropped.
    is_cut: bool,
}

impl Excerpt {
    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
        if self.bytes.len() > HEAD_BYTES + TAIL_BYTES {
            self.bytes.drain(HEAD_BYTES..self.bytes.len() - TAIL_BYTES);
            self.is_cut = true;
        }
    }

    /// A few lines without control characters.
    pub(super) fn text(&self) -> String {
        let (mut head, tail) = if self.is_cut {
            (lines(&self.bytes[..HEAD_BYTES]), lines(&self.bytes[HEAD_BYTES..]))
        } else {
            let mut all = lines(&self.bytes);
            if all.len() <= HEAD_LINES + TAIL_LINES {
                return all.join("\n");
            }
            let tail = all.split_off(HEAD_LINES);
            (all, tail)
        };

        head.truncate(HEAD_LINES);
        format!("{}\n...\n{}", head.join("\n"), tail[tail.len().saturating_sub(TAIL_LINES)..].join("\n"))
    }
}

fn lines(bytes: &[u8]) -> Vec<String> {
    let text = String::from_utf8_lossy(bytes);
    console::strip_ansi_codes(&text).lines().map(|line| line.replace(is_control, " ")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backtrace_hides_neither_the_first_nor_the_last_line() {
        for frames in [0, 20, 5_000] {
            let mut excerpt = Excerpt::default();
            excerpt.push(format!("first\n{}last\n", "frame\n".repeat(frames)).as_bytes());
            let text = excerpt.text();
            assert!(text.starts_with("first\n") && text.ends_with("\nlast"), "{text}");
            assert_eq!(text.contains("\n...\n"), frames > 0);
            assert!(text.lines().count() <= HEAD_LINES + 1 + TAIL_LINES);
        }
    }
}

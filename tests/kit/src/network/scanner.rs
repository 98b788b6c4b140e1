//! Splits a stream into messages: RESP frames, or one message for each read.
//!
//! The scanner finds the type and the end of a RESP message, and keeps only its start.

use super::resp::{Command, MAX_ITEMS, Reply, Value, split_inline};

/// The max bytes that are kept of a line, unless it is an inline command.
const LINE: usize = 128;

/// The max bytes that are kept of each string in a message.
const WORD: usize = 64 * 1024;

/// The max strings that are kept of a message.
const WORDS: usize = 64;

/// The protocol that a proxy parses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// RESP2 or RESP3. A stream that turns out to be something else is treated as
    /// [`Bytes`](Self::Bytes).
    Resp,
    /// Any protocol. Each read is one opaque message.
    Bytes,
}

/// Reads one direction of a connection; a message may come in any number of pieces, and be of any
/// size.
pub(super) struct Scanner {
    protocol: Protocol,
    reads_commands: bool,
    /// How many values the message still consists of, the one that is being read included; 0
    /// between messages.
    missing: u64,
    inside: Inside,
    line: Vec<u8>,
    /// The type of the message: its first byte.
    kind: u8,
    /// The string that is being read.
    word: Vec<u8>,
    /// The complete strings of a command.
    words: Vec<String>,
    /// The first values of a reply.
    values: Vec<Value>,
    is_opaque: bool,
}

/// Where the next byte is.
#[derive(Clone, Copy)]
enum Inside {
    Line,
    /// A command that is one line of words.
    Inline,
    /// A string that still lacks `missing` bytes, including its line ending.
    Text {
        missing: u64,
        /// The first byte of the line that announced the text.
        kind: u8,
    },
}

pub(super) struct Scanned {
    /// The number of scanned bytes, which all belong to one message.
    pub(super) used: usize,
    /// Whether they complete the message.
    pub(super) ends: bool,
}

impl Scanner {
    pub(super) const fn for_commands(protocol: Protocol) -> Self {
        Self::new(protocol, true)
    }

    pub(super) const fn for_replies(protocol: Protocol) -> Self {
        Self::new(protocol, false)
    }

    const fn new(protocol: Protocol, reads_commands: bool) -> Self {
        Self {
            protocol,
            reads_commands,
            missing: 0,
            inside: Inside::Line,
            line: Vec::new(),
            kind: 0,
            word: Vec::new(),
            words: Vec::new(),
            values: Vec::new(),
            is_opaque: matches!(protocol, Protocol::Bytes),
        }
    }

    /// Reads up to the end of the message, or of the bytes.
    pub(super) fn scan(&mut self, bytes: &[u8]) -> Scanned {
        if self.protocol == Protocol::Bytes {
            return Scanned { used: bytes.len(), ends: true };
        }
        let mut used = 0;
        while used < bytes.len() && !self.is_opaque {
            if self.missing == 0 {
                self.begin(bytes[used]);
            }
            used += match self.inside {
                Inside::Line => self.read_line(&bytes[used..]),
                Inside::Inline => self.read_inline(&bytes[used..]),
                Inside::Text { missing, kind } => self.read_text(&bytes[used..], missing, kind),
            };
            if self.missing == 0 && !self.is_opaque {
                return Scanned { used, ends: true };
            }
        }
        if self.is_opaque {
            // An opaque message has no known end, so it ends with this read.
            self.missing = 0;
        }
        Scanned { used: bytes.len(), ends: self.is_opaque }
    }

    /// Whether this message and all later ones are not RESP.
    pub(super) const fn is_opaque(&self) -> bool {
        self.is_opaque
    }

    /// Whether no byte of the next message has been read.
    pub(super) const fn is_between_messages(&self) -> bool {
        self.missing == 0
    }

    /// Whether the latest message, complete or not, is a push.
    pub(super) const fn is_push(&self) -> bool {
        self.kind == b'>'
    }

    /// Whether the latest message, complete or not, is a command.
    pub(super) const fn is_command(&self) -> bool {
        !self.is_opaque && (self.kind == b'*' || matches!(self.inside, Inside::Inline))
    }

    /// The strings of the latest command.
    pub(super) fn words(&self) -> &[String] {
        &self.words
    }

    /// An excerpt of the latest reply.
    pub(super) fn reply(&self, command: &Command) -> Reply {
        Reply::new(command, b"*~%".contains(&self.kind), &self.values)
    }

    fn begin(&mut self, first: u8) {
        (self.missing, self.inside, self.kind) = (1, Inside::Line, first);
        self.words.clear();
        self.values.clear();
        if self.reads_commands && (first.is_ascii_alphabetic() || first.is_ascii_whitespace()) {
            self.inside = Inside::Inline;
        } else {
            self.is_opaque = !b"+-:$*_#,(!=%~>|".contains(&first);
        }
    }

    fn read_inline(&mut self, bytes: &[u8]) -> usize {
        let end = bytes.iter().position(|&byte| byte == b'\n');
        let used = end.map_or(bytes.len(), |end| end + 1);
        self.is_opaque =
            bytes[..used].iter().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace());
        let kept = used.min(WORD.saturating_sub(self.word.len()));
        self.word.extend_from_slice(&bytes[..kept]);
        if end.is_some() {
            self.words.extend(split_inline(&String::from_utf8_lossy(&self.word)).take(WORDS));
            self.word.clear();
            self.missing = 0;
        }
        used
    }

    fn keeps_values(&self) -> bool {
        !self.reads_commands && self.values.len() < MAX_ITEMS
    }

    fn read_line(&mut self, bytes: &[u8]) -> usize {
        let end = bytes.iter().position(|&byte| byte == b'\n');
        let used = end.map_or(bytes.len(), |end| end + 1);
        let kept = used.min(LINE.saturating_sub(self.line.len()));
        self.line.extend_from_slice(&bytes[..kept]);
        if end.is_some() {
            self.announce();
            self.line.clear();
        }
        used
    }

    /// Parses a complete line, which determines what follows.
    fn announce(&mut self) {
        let number = str::from_utf8(&self.line[1..]).unwrap_or_default().trim_end();
        let count = number.parse::<u64>().ok();
        self.missing = self.missing.saturating_sub(1);
        if self.line.starts_with(b"*-") && self.missing == 0 && self.values.is_empty() && !self.reads_commands
        {
            // The nil array of RESP2 is no aggregate.
            self.kind = b'_';
        }
        match (self.line[0], count) {
            (b'*' | b'~' | b'>', Some(count)) => self.missing = self.missing.saturating_add(count),
            (b'%', Some(count)) => self.missing = self.missing.saturating_add(count.saturating_mul(2)),
            // Attributes, ahead of the value itself.
            (b'|', Some(count)) => {
                self.missing = self.missing.saturating_add(count.saturating_mul(2)).saturating_add(1);
            }
            (kind @ (b'$' | b'=' | b'!'), Some(count)) => {
                self.missing = self.missing.saturating_add(1);
                self.inside = Inside::Text { missing: count.saturating_add(2), kind };
            }
            // The nil of RESP2.
            (b'*' | b'$', None) if number == "-1" => {
                if self.keeps_values() {
                    self.values.push(Value::Nil);
                }
            }
            (kind @ (b'+' | b'-' | b':' | b'_' | b'#' | b',' | b'('), _) => {
                if self.keeps_values() {
                    self.values.push(Value::parse(kind, self.line[1..].trim_ascii_end()));
                }
            }
            // The length is unknown, so the end cannot be found.
            _ => self.is_opaque = true,
        }
    }

    fn read_text(&mut self, bytes: &[u8], missing: u64, kind: u8) -> usize {
        let used = usize::try_from(missing).unwrap_or(usize::MAX).min(bytes.len());
        let left = missing - used as u64;
        let text = usize::try_from(missing.saturating_sub(2)).unwrap_or(usize::MAX);
        let kept = used.min(text).min(WORD.saturating_sub(self.word.len()));
        self.word.extend_from_slice(&bytes[..kept]);
        if left == 0 {
            if self.keeps_values() {
                self.values.push(Value::parse(kind, &self.word));
            } else if self.reads_commands && self.words.len() < WORDS {
                self.words.push(String::from_utf8_lossy(&self.word).into_owned());
            }
            self.word.clear();
            self.missing = self.missing.saturating_sub(1);
            self.inside = Inside::Line;
        } else {
            self.inside = Inside::Text { missing: left, kind };
        }
        used
    }
}

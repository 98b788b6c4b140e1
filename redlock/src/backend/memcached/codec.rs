//! The subset of memcached's text protocol that locks need.
//!
//! No existing client library offers everything that a node needs: ordered pipelining, discarding
//! the replies to abandoned requests, size limits on replies, `stats`, compare-and-swap, and
//! support for any underlying byte stream.
//!
//! Locks are *read* and deleted with meta commands (`mg`, `md`), which report the remaining TTL and
//! compare the CAS value. They are *stored* with the classic `add` and `cas`, because a meta `ms`
//! that runs out of memory deletes the existing item (1.6.18, "avoid stale data"). On a full
//! server, a mere attempt to lock would then free somebody else's lock.
//!
//! To match replies to requests, each meta command sends an id as its opaque value, which the reply
//! repeats. Classic commands have no id, so unless a meta command follows, we append an *echo*: a
//! meta delete of a key that is never stored.

use std::io::Write as _;
use std::sync::atomic::{AtomicU32, Ordering};

use smallvec::SmallVec;

use super::keys;
use super::stats::Stats;

/// The maximum length of a reply line. memcached's own lines are far shorter.
const MAX_LINE_BYTES: usize = 2_048;
/// The maximum size of a value that is buffered. Longer values are skipped, however long they are.
const MAX_VALUE_BYTES: usize = crate::id::Roster::MAX_BYTES;
/// The maximum number of lines in a `stats` reply. memcached 1.6 sends about a hundred.
const MAX_STATS_LINES: usize = 1_000;

/// The command that reads the server's settings.
pub(super) const SETTINGS: &str = "stats settings";

/// The command that logs in. memcached's ASCII authentication is sent as a `set`.
const LOGIN: &str = "set";

/// One command in a pipeline. Each command gets exactly one reply.
#[derive(Debug, Clone, Copy)]
pub(super) struct Command {
    pub(super) name: &'static str,
    /// The opaque id. Only meta commands have one.
    pub(super) id: Option<u32>,
    /// Whether this is an echo, whose reply is checked but not passed to the caller.
    pub(super) is_echo: bool,
}

pub(super) type Commands = SmallVec<Command, 5>;

/// A batch of commands that are sent together.
pub(super) struct Pipeline {
    bytes: Vec<u8>,
    commands: Commands,
    /// Whether the server's statistics must be read after these commands.
    pub(super) needs_stats: bool,
}

impl Default for Pipeline {
    /// Preallocates enough for one step of a lock operation with a typical name.
    fn default() -> Self {
        Self { bytes: Vec::with_capacity(512), commands: Commands::new(), needs_stats: false }
    }
}

impl Pipeline {
    /// Stores an item unless there is one: [`Response::Stored`] or [`Response::NotStored`].
    pub(super) fn add(self, key: &[u8], value: &str, ends: u64) -> Self {
        self.push("add", key, format_args!(" 0 {ends} {}\r\n{value}\r\n", value.len()))
    }

    /// Stores an item in place of the one with this CAS value: [`Response::Stored`],
    /// [`Response::Changed`] or [`Response::Missing`].
    pub(super) fn swap(self, key: &[u8], value: &str, ends: u64, cas: u64) -> Self {
        self.push("cas", key, format_args!(" 0 {ends} {} {cas}\r\n{value}\r\n", value.len()))
    }

    /// Stores an item in place of `old`, or as a new one if there is none.
    pub(super) fn replace(self, old: Option<&Item>, key: &[u8], value: &str, ends: u64) -> Self {
        match old {
            Some(item) => self.swap(key, value, ends, item.cas),
            None => self.add(key, value, ends),
        }
    }

    /// Reads an item: [`Response::Item`] or [`Response::Missing`].
    pub(super) fn get(self, key: &[u8]) -> Self {
        self.push_meta("mg", key, format_args!(" v c t"))
    }

    /// Reads an item without updating its access time.
    pub(super) fn peek(self, key: &[u8]) -> Self {
        self.push_meta("mg", key, format_args!(" v c t u"))
    }

    /// Deletes the item with this CAS value: [`Response::Deleted`], [`Response::Changed`] or
    /// [`Response::Missing`].
    pub(super) fn delete(self, key: &[u8], cas: u64) -> Self {
        self.push_meta("md", key, format_args!(" C{cas}"))
    }

    /// Replaces the item that has this CAS value with an already expired one. This is equivalent to
    /// deleting it, but needs free memory. The reply is [`Response::Stored`], [`Response::Changed`]
    /// or [`Response::Missing`].
    pub(super) fn expire(self, key: &[u8], cas: u64) -> Self {
        self.push("cas", key, format_args!(" 0 -1 0 {cas}\r\n\r\n"))
    }

    /// Reads the server's statistics: [`Response::Stats`].
    pub(super) fn stats(self) -> Self {
        self.push("stats", b"", format_args!("\r\n"))
    }

    /// Reads the server's settings: [`Response::Stats`].
    pub(super) fn settings(self) -> Self {
        self.push(SETTINGS, b"", format_args!("\r\n"))
    }

    /// Logs in: [`Response::Stored`].
    pub(super) fn log_in(self, user: &str, password: &str) -> Self {
        let length = user.len() + 1 + password.len();
        self.push(LOGIN, b"auth", format_args!(" 0 0 {length}\r\n{user} {password}\r\n"))
    }

    /// Appends a classic command. `rest` includes the end of the line.
    fn push(mut self, name: &'static str, key: &[u8], rest: std::fmt::Arguments<'_>) -> Self {
        // Two replies without ids could be confused, so an echo separates them.
        if self.commands.last().is_some_and(|last| last.id.is_none()) {
            self = self.echo();
        }
        self.write(name, key, rest);
        self.commands.push(Command { name, id: None, is_echo: false });
        self
    }

    fn push_meta(mut self, name: &'static str, key: &[u8], flags: std::fmt::Arguments<'_>) -> Self {
        static NEXT_ID: AtomicU32 = AtomicU32::new(0);
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);

        self.write(name, key, flags);
        self.bytes.extend_from_slice(b" O");
        self.bytes.extend_from_slice(itoa::Buffer::new().format(id).as_bytes());
        self.bytes.extend_from_slice(b"\r\n");
        self.commands.push(Command { name, id: Some(id), is_echo: key == keys::UNUSED });
        self
    }

    fn echo(self) -> Self {
        self.push_meta("md", keys::UNUSED, format_args!(""))
    }

    fn write(&mut self, name: &str, key: &[u8], rest: std::fmt::Arguments<'_>) {
        self.bytes.extend_from_slice(name.as_bytes());
        if !key.is_empty() {
            self.bytes.push(b' ');
            self.bytes.extend_from_slice(key);
        }

        // Writing to memory cannot fail.
        let _ = self.bytes.write_fmt(rest);
    }

    /// Returns the bytes to send, and the commands in them. Appends an echo if necessary, so that
    /// the last reply has an id (except for a login).
    ///
    /// Older servers omit the id when `mg` finds no item, so `misses_have_ids` is false until the
    /// server has sent such a miss with an id.
    pub(super) fn into_parts(self, misses_have_ids: bool) -> (Vec<u8>, Commands) {
        let whole = match self.commands.last().map(|last| last.name) {
            Some("md" | LOGIN) => self,
            Some("mg") if misses_have_ids => self,
            _ => self.echo(),
        };
        (whole.bytes, whole.commands)
    }
}

/// The server's reply to one command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Response {
    /// The item was written.
    Stored,
    /// `add` found that the key already exists.
    NotStored,
    /// The item has a different CAS value, so it was not changed.
    Changed,
    /// The key has no item.
    Missing,
    /// The item was deleted.
    Deleted,
    /// A read has found this item.
    Item(Item),
    /// The names and values of statistics or settings.
    Stats(Stats),
    /// The server's memory is full, and nothing was changed.
    Refused(String),
    /// The server rejected the command as unknown or invalid. Later replies may then be out of step
    /// with the requests.
    Unsupported(String),
}

impl Response {
    pub(super) fn item(&self) -> Option<&Item> {
        match self {
            Self::Item(item) => Some(item),
            _ => None,
        }
    }

    /// The item's value, or `None` if there is no item. A value that is too long to be ours is
    /// returned as empty.
    pub(super) fn stored(&self) -> Option<Vec<u8>> {
        self.item().map(|item| item.value.clone().unwrap_or_default())
    }
}

/// An item as it was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Item {
    /// The value, or `None` if it is too long to be one of ours.
    pub(super) value: Option<Vec<u8>>,
    pub(super) cas: u64,
    /// The remaining TTL in seconds, by the server's clock. `None` if the item never expires.
    pub(super) left: Option<u64>,
}

/// The reply does not follow memcached's protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ProtocolError(pub(super) &'static str);

/// Decodes replies from a stream of bytes. It holds at most one partial reply.
#[derive(Debug, Default)]
pub(super) struct Decoder {
    bytes: Vec<u8>,
    /// How much of `bytes` has already been decoded.
    used: usize,
    /// An item whose value has not fully arrived, and the number of bytes still to be consumed.
    body: Option<(Item, usize)>,
    stats: Stats,
    /// The id in the latest reply.
    pub(super) id: Option<u32>,
}

impl Decoder {
    pub(super) fn feed(&mut self, bytes: &[u8]) {
        self.bytes.drain(..self.used);
        self.used = 0;
        self.bytes.extend_from_slice(bytes);
    }

    /// Decodes the next reply. Returns `None` if more bytes are needed.
    pub(super) fn next(&mut self) -> Result<Option<Response>, ProtocolError> {
        loop {
            if let Some((item, rest)) = self.body.take() {
                return self.body(item, rest);
            }

            let unread = &self.bytes[self.used..];
            let Some(end) = unread.iter().take(MAX_LINE_BYTES).position(|&byte| byte == b'\n') else {
                if unread.len() >= MAX_LINE_BYTES {
                    return Err(ProtocolError("a line is too long"));
                }
                return Ok(None);
            };
            if let Some(reply) = self.line(end)? {
                return Ok(Some(reply));
            }
        }
    }

    /// Reads an item's value and its line ending, of which `rest` bytes have not been consumed yet.
    fn body(&mut self, mut item: Item, rest: usize) -> Result<Option<Response>, ProtocolError> {
        let unread = &self.bytes[self.used..];
        let Some(body) = unread.get(..rest) else {
            // Discard an oversized value as it arrives, instead of buffering it.
            let skipped = if item.value.is_none() { unread.len() } else { 0 };
            self.used += skipped;
            self.body = Some((item, rest - skipped));
            return Ok(None);
        };

        if let Some(value) = &mut item.value {
            let Some(content) = body.strip_suffix(b"\r\n") else {
                return Err(ProtocolError("a value exceeds its declared length"));
            };
            *value = content.to_vec();
        }
        self.used += rest;
        Ok(Some(Response::Item(item)))
    }

    /// Parses the next line, which has `length` bytes before its line feed. Returns `None` if the
    /// reply continues after this line.
    fn line(&mut self, length: usize) -> Result<Option<Response>, ProtocolError> {
        let line = &self.bytes[self.used..][..length];
        self.used += length + 1;
        let line = line.strip_suffix(b"\r").ok_or(ProtocolError("a line is not terminated"))?;
        let line = std::str::from_utf8(line).map_err(|_| ProtocolError("a line is not text"))?;

        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        let is_within_stats = !self.stats.is_empty();
        if is_within_stats && !matches!(word, "STAT" | "END") {
            return Err(ProtocolError("its statistics contain an unexpected line"));
        }

        let is_meta_reply = matches!(word, "VA" | "EN" | "HD" | "NF" | "EX");
        self.id = if is_meta_reply { opaque_id(rest) } else { None };

        Ok(Some(match word {
            "STORED" => Response::Stored,
            "NOT_STORED" => Response::NotStored,
            "EXISTS" | "EX" => Response::Changed,
            "NOT_FOUND" | "NF" | "EN" => Response::Missing,
            "HD" => Response::Deleted,
            "VA" => {
                let (item, size) =
                    item(rest).ok_or(ProtocolError("an item is missing its CAS value or TTL"))?;
                let rest = size.checked_add(2).ok_or(ProtocolError("a value has an invalid length"))?;
                self.body = Some((item, rest));
                return Ok(None);
            }
            "STAT" => {
                if self.stats.len() >= MAX_STATS_LINES {
                    return Err(ProtocolError("its statistics are not terminated"));
                }
                self.stats.push(rest);
                return Ok(None);
            }
            "END" => Response::Stats(std::mem::take(&mut self.stats)),
            "SERVER_ERROR" => Response::Refused(rest.to_owned()),
            "ERROR" | "CLIENT_ERROR" => Response::Unsupported(line.to_owned()),
            _ => return Err(ProtocolError("a line begins with an unknown keyword")),
        }))
    }
}

/// The id among the flags of a reply to a meta command.
fn opaque_id(flags: &str) -> Option<u32> {
    flags.rsplit(' ').find_map(|flag| flag.strip_prefix('O')?.parse().ok())
}

/// Parses `<size> c<cas> t<ttl>`. The flags after the size may come in any order.
fn item(line: &str) -> Option<(Item, usize)> {
    let mut words = line.split_ascii_whitespace();
    let size: usize = words.next()?.parse().ok()?;

    let mut cas = None;
    let mut left = None;
    for word in words {
        match word.split_at_checked(1)? {
            ("c", number) => cas = number.parse().ok(),
            ("t", "-1") => left = Some(None),
            ("t", number) => left = Some(Some(number.parse().ok()?)),
            // The other flags (recached, won, stale) do not matter here.
            _ => {}
        }
    }

    // The value follows on the next line. `None` makes the decoder skip it.
    let value = (size <= MAX_VALUE_BYTES).then(Vec::new);
    Some((Item { value, cas: cas?, left: left? }, size))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn all(bytes: &[u8], step: usize) -> Result<Vec<Response>, ProtocolError> {
        let (mut decoder, mut replies) = (Decoder::default(), Vec::new());
        for part in bytes.chunks(step.max(1)) {
            decoder.feed(part);
            while let Some(reply) = decoder.next()? {
                replies.push(reply);
            }
        }
        Ok(replies)
    }

    const TALK: &str = "STORED\r\nNOT_STORED\r\nEXISTS\r\nEX\r\nNOT_FOUND\r\nHD\r\nEN\r\nVA 3 c7 t-1\r\na\r\n\r\n\
        VA 0 t5 c18446744073709551615 W\r\n\r\nSTAT pid 1\r\nSTAT time 2 3\r\nEND\r\nEND\r\nSERVER_ERROR out of memory\r\n\
        ERROR\r\nCLIENT_ERROR unauthenticated\r\n";

    #[test]
    fn split_replies_are_decoded() {
        let item = |value: &[u8], cas, left| Response::Item(Item { value: Some(value.to_vec()), cas, left });
        let expected = [
            Response::Stored,
            Response::NotStored,
            Response::Changed,
            Response::Changed,
            Response::Missing,
            Response::Deleted,
            Response::Missing,
            item(b"a\r\n", 7, None),
            item(b"", u64::MAX, Some(5)),
            Response::Stats(Stats::of(&["pid 1", "time 2 3"])),
            Response::Stats(Stats::default()),
            Response::Refused("out of memory".to_owned()),
            Response::Unsupported("ERROR".to_owned()),
            Response::Unsupported("CLIENT_ERROR unauthenticated".to_owned()),
        ];

        for step in [1, 2, 3, 7, 1_000] {
            assert_eq!(all(TALK.as_bytes(), step).unwrap(), expected, "{step}");
        }
    }

    #[test]
    fn oversized_value_is_skipped_without_buffering() {
        let mut decoder = Decoder::default();
        decoder.feed(b"VA 1000000 c1 t5\r\n");
        for _ in 0..1_000 {
            assert_eq!(decoder.next(), Ok(None));
            decoder.feed(&[b'x'; 1_000]);
        }
        assert_eq!(decoder.next(), Ok(None));
        assert_eq!((decoder.bytes.len(), decoder.used), (1_000, 1_000));
        decoder.feed(b"\r\nEN\r\n");
        let long = Item { value: None, cas: 1, left: Some(5) };
        assert_eq!(decoder.next(), Ok(Some(Response::Item(long))));
        assert_eq!(decoder.next(), Ok(Some(Response::Missing)));
    }

    #[test]
    fn malformed_replies_are_errors() {
        for bad in [
            "\r\n",
            "STORED\n",
            "HTTP/1.1 400 Bad Request\r\n",
            "VA\r\n",
            "VA 3\r\n",
            "VA 3 c1\r\n",
            "VA 3 c1 tx\r\n",
            "VA 99999999999999999999 c1 t1\r\n",
            "VA 18446744073709551615 c1 t1\r\n",
            "VA 1 c1 t1\r\nabc",
            "VA 1 \u{e9} c1 t1\r\n",
            "STAT a b\r\nSTORED\r\n",
        ] {
            assert!(all(bad.as_bytes(), 1).is_err(), "{bad:?}");
        }

        assert!(all(&[b'a'; MAX_LINE_BYTES + 1], 100).is_err());
        assert!(all("STAT a b\r\n".repeat(MAX_STATS_LINES + 1).as_bytes(), 100).is_err());
        assert!(all(b"\xff\r\n", 1).is_err());
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn hostile_bytes_neither_panic_nor_fill_the_memory(
            head in prop::sample::select(vec!["", "STAT ", "VA 9 c1 t1\r\n", "VA 999999999 c1 t1\r\n"]),
            bytes in prop_oneof![vec(any::<u8>(), 1..300), Just(b"STAT a b\r\n".to_vec())],
        ) {
            let max_unread = MAX_LINE_BYTES.max(MAX_VALUE_BYTES + 2);
            let chunk = bytes.repeat(max_unread / bytes.len() + 1);
            let mut decoder = Decoder::default();
            decoder.feed(head.as_bytes());

            for _ in 0..8 {
                decoder.feed(&chunk);
                // An error closes the connection, which frees the decoder.
                let mut replies = std::iter::from_fn(|| decoder.next().transpose());
                if replies.any(|reply| reply.is_err()) {
                    break;
                }

                prop_assert!(decoder.bytes.len() <= max_unread + chunk.len());
                prop_assert!(decoder.stats.len() <= MAX_STATS_LINES);
            }
        }

        #[test]
        fn decoding_does_not_depend_on_splits(
            pieces in vec(prop_oneof![
                Just("VA "), Just("STAT "), Just("END"), Just("\r\n"), Just("\n"), Just(" "), Just("c1"), Just("t5"), Just("t-1"),
                Just("4"), Just("18446744073709551614"), Just("HD"), Just("STORED"), Just("SERVER_ERROR"), Just("é"),
            ], 0..40),
            step in 1..9_usize,
        ) {
            let text = pieces.concat();
            prop_assert_eq!(all(text.as_bytes(), step), all(text.as_bytes(), 100_000));
        }
    }
}

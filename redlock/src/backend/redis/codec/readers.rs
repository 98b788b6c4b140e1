//! The stored format of shared locks. The main key holds a header, followed by a line
//! `owner end description` for each reader.
//!
//! The key is still a plain string and expires with its last reader, so any writer's `SET NX` fails
//! while there are readers.

use std::time::Duration;

use crate::id::shortened;
use crate::node::{Description, OwnerId, ReaderEntry};

/// The first line of a shared key. Clients without support for shared locks compare only the first
/// 64 bytes of a value, so they see the same holder on all nodes.
pub(crate) const HEADER: &[u8; 64] = b"#redlock:shared:1                                              \n";
/// The limit for a reader's description. It is lower than for a writer, because every write copies
/// all entries.
const MAX_DESCRIPTION_BYTES: usize = 200;

/// The actions of `scripts/shared.lua`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    /// Adds a reader's entry.
    Acquire,
    /// Extends an entry.
    Extend,
    /// Extends an entry, or adds it again if it is missing.
    Restore,
    /// Raises the fencing counter.
    Raise,
    /// Revokes an entry.
    Revoke,
}

/// Returns the description as it is stored in a reader's entry: truncated, and with line breaks
/// replaced, because those separate the entries.
pub(crate) fn stored_description(description: &Description) -> impl ExactSizeIterator<Item = u8> {
    let text = shortened(description.as_str(), MAX_DESCRIPTION_BYTES);
    text.bytes().map(|byte| if byte == b'\n' { b' ' } else { byte })
}

/// Parses the unexpired reader entries of a main key, skipping malformed lines.
///
/// The key expires together with its latest entry, in `ttl` milliseconds. Remaining times are
/// derived from that, so they are correct even if a server with a different clock wrote the
/// entries. `clock`, the server's time in microseconds, is only used if the key has no expiry.
pub(crate) fn parse(main: &[u8], ttl: i64, clock: u64) -> Vec<ReaderEntry> {
    let lines = main.strip_prefix(HEADER).unwrap_or_default().split(|&byte| byte == b'\n');
    let entries: Vec<_> = lines.filter_map(parse_line).collect();

    let latest_end = entries.iter().map(|(_, ends, _)| *ends).max();
    let now = match (latest_end, u64::try_from(ttl)) {
        (Some(latest), Ok(ttl)) => latest.saturating_sub(ttl),
        _ => clock / 1_000,
    };

    let mut live = Vec::new();
    for (owner, ends, description) in entries {
        if ends < now {
            continue;
        }

        let remaining = Duration::from_millis(ends - now);
        live.push(ReaderEntry::new(
            OwnerId::of_stored(owner),
            remaining,
            Description::from_stored(description),
        ));
    }
    live
}

/// Parses one entry into its owner, its expiry time in milliseconds, and its description.
fn parse_line(line: &[u8]) -> Option<(&[u8], u64, &[u8])> {
    let mut fields = line.splitn(3, |&byte| byte == b' ');
    let owner = fields.next()?;
    let ends = str::from_utf8(fields.next()?).ok()?.parse().ok()?;
    let description = fields.next()?;
    Some((owner, ends, description))
}

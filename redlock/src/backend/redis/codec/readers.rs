//! Shared locks. The main key has a header, and a line `owner end description` for each reader.
//!
//! The key stays a string that expires with its last reader, so the `SET NX` of any writer fails.

use std::time::Duration;

use crate::id::shortened;
use crate::node::{Description, OwnerId, ReaderEntry};

/// Clients without shared locks compare 64 bytes of a value, so they see one holder on all nodes.
pub(crate) const HEADER: &[u8; 64] = b"#redlock:shared:1                                              \n";
/// Every write copies all entries, so their descriptions are shorter than that of a writer.
const MAX_DESCRIPTION_BYTES: usize = 200;

/// The actions of `scripts/shared.lua`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    /// Adds a reader's entry.
    Acquire,
    /// Prolongs an entry.
    Extend,
    /// Prolongs an entry, or adds it again if it is missing.
    Restore,
    /// Raises the fencing counter.
    Raise,
    /// Revokes an entry.
    Revoke,
}

/// The bytes of a description in an entry. A line break would begin another entry.
pub(crate) fn stored_description(description: &Description) -> impl ExactSizeIterator<Item = u8> {
    let text = shortened(description.as_str(), MAX_DESCRIPTION_BYTES);
    text.bytes().map(|byte| if byte == b'\n' { b' ' } else { byte })
}

/// The live entries of a main key. Skips malformed lines.
///
/// The key expires with its latest entry, in `ttl` milliseconds. That dates the entries even if a server with
/// another clock has written them. `clock`, in the server's microseconds, counts only for a key without expiry.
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

/// The owner, the end in milliseconds, and the description.
fn parse_line(line: &[u8]) -> Option<(&[u8], u64, &[u8])> {
    let mut fields = line.splitn(3, |&byte| byte == b' ');
    let owner = fields.next()?;
    let ends = str::from_utf8(fields.next()?).ok()?.parse().ok()?;
    let description = fields.next()?;
    Some((owner, ends, description))
}

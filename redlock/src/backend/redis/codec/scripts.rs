//! The Lua scripts that run on the server: one per operation, and [`Script::Batch`], which runs
//! many operations in one call.
//!
//! Each script is one file in `scripts/`. Shared constants and functions are in `scripts/lib/`; see
//! [`assemble`]. The batch script contains the same files as functions, inserted in place of its
//! line `-- include: operations`. `scripts/acquire.snapshot` shows a script as the server gets it.
//!
//! The scripts must behave the same in Lua 5.1 (Redis, Valkey) and 5.4 (Dragonfly). In 5.4,
//! `math.min` and `math.max` do not convert strings to numbers, `unpack` is called `table.unpack`,
//! and `/` returns a float, which must not appear in a reply. The test `hosting::lua` runs every
//! line in both versions, so when you add a line, add a request there that reaches it. A new
//! condition also needs a rule in `tests/integration/tests/scripts`, which `.ci/mutation/lua`
//! checks.
//!
//! A script formats each number that it computes for a command. Redis 7.2.0 to 7.2.4 would write a
//! multiple of 10^8 with an exponent, which no command accepts as an integer.
//!
//! Every call declares all keys that its script may touch. The keys of the restart guard come last.
//!
//! The first argument is packed. It starts with the [call id](super::call_id) and the *base*, which
//! is a recent reading of the server's clock. On success, a script returns the id plus the
//! microseconds since the base. Any other reply is `{id + code, clock}` followed by up to five
//! values, which [`super::script_reply`] parses. A script that fails leaves no changes behind: it
//! either reads before it writes, or undoes its writes. Once a script has written, Redis lets it
//! finish regardless of the memory limit.
//!
//! The first line of each script contains the server's `run_id`, and scripts are only called by
//! their hash (`EVALSHA`, never `EVAL`). So if another process takes over the address, it replies
//! `NOSCRIPT` instead of granting a lock that its predecessor had already granted.
//!
//! With the restart guard, the scripts that grant or extend locks also contain the expected marker.
//! They do nothing if the server's marker is different.

mod assemble;
mod hashes;

use std::fmt::Display;
use std::sync::OnceLock;

use super::readers::{self, Action};
use super::{call_id, keys};
use crate::backend::marker::marker_text::{self, MarkerState};
use crate::node::{Marker, QueuePlace, ReaderEntry, Ticket};
use crate::protections::Protections;
use assemble::Constants;
pub(crate) use hashes::{Hashes, ScriptInputs, hash_of};

/// The character that delimits a constant's name in a template.
const PLACEHOLDER: char = '\0';

/// The operations, in the order in which their scripts are loaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Script {
    /// Takes the lock if it is free.
    Acquire,
    /// Extends the owner's lock.
    Extend,
    /// Raises the fencing counter of the owner's lock.
    Raise,
    /// Deletes the owner's lock.
    Release,
    /// Reads the holder, the counter and the number of waiters.
    Inspect,
    /// Checks that the marker is unchanged, and returns an upper bound on all fencing counters.
    Probe,
    /// Replaces the marker by compare-and-set.
    Mark,
    /// Runs many lock operations in one call.
    Batch,
    /// A release that also returns the server's clock.
    Settle,
    /// Removes a ticket from a wait queue.
    Leave,
    /// Any shared-lock request except a release.
    Shared,
    /// Removes a reader's entry.
    ReleaseShared,
    /// Releases a lock, and removes the holder's ticket from the wait queue.
    ReleaseAndLeave,
    /// Adds a ticket to the overflow list of a full wait queue.
    Overflow,
    /// Reads or writes a period record.
    Period,
    /// Replaces the owner with a tombstone. Unlike the others, this script is only loaded when it
    /// is used.
    Revoke,
}

/// The first element of a script's reply.
pub(crate) mod code {
    /// A success. In the reply to a batch, the array of the operations' replies follows.
    pub(crate) const DONE: i64 = 0;
    /// The lock is held. In the reply to a vote, this means that another owner holds it.
    pub(crate) const HELD: i64 = 1;
    /// The owner does not hold the lock. In the reply to an inspection, this means that the lock is
    /// free.
    pub(crate) const MISSING: i64 = 2;
    /// The request has arrived after its deadline.
    pub(crate) const STALE: i64 = 3;
    /// The fencing counter has reached its maximum.
    pub(crate) const EXHAUSTED: i64 = 4;
    /// The server's quarantine has not ended.
    pub(crate) const QUARANTINED: i64 = 5;
    /// The server does not have the marker that the script expects.
    pub(crate) const UNMARKED: i64 = 6;
    /// An earlier ticket in the wait queue has precedence.
    pub(crate) const QUEUED: i64 = 7;
    /// Every operation of a batch was a plain success. The clock and the number of operations
    /// follow.
    pub(crate) const ALL_DONE: i64 = 8;
    /// A reader's renewal succeeded, but the fencing counter is above the reader's token and was
    /// stored by a writer.
    pub(crate) const AFTER_WRITER: i64 = 9;
}

/// The kind of a *run*, which is a sequence of consecutive, similar operations in a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Run {
    /// Fenced acquires that use the batch's shared settings.
    Rows,
    /// Releases of exclusive locks.
    Releases,
    /// Any other operations.
    Entries,
}

impl Script {
    /// The scripts that every connection loads.
    pub(crate) const ALL: [Self; 15] = [
        Self::Acquire,
        Self::Extend,
        Self::Raise,
        Self::Release,
        Self::Inspect,
        Self::Probe,
        Self::Mark,
        Self::Batch,
        Self::Settle,
        Self::Leave,
        Self::Shared,
        Self::ReleaseShared,
        Self::ReleaseAndLeave,
        Self::Overflow,
        Self::Period,
    ];

    /// The scripts that a batch contains as functions.
    const BATCHED: [Self; 9] = [
        Self::Acquire,
        Self::Extend,
        Self::Raise,
        Self::Release,
        Self::Inspect,
        Self::Leave,
        Self::Shared,
        Self::ReleaseShared,
        Self::ReleaseAndLeave,
    ];

    /// The name used in error messages, which is also the name of the Lua function in a batch.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Acquire => "acquire",
            Self::Extend => "extend",
            Self::Raise => "raise",
            Self::Release | Self::Settle => "release",
            Self::Inspect => "inspect",
            Self::Leave => "leave",
            Self::Shared => "shared",
            Self::ReleaseShared => "release_shared",
            Self::ReleaseAndLeave => "release_and_leave",
            Self::Overflow => "a wait behind a full queue",
            Self::Period => "a period request",
            Self::Probe => "a read of the marker",
            Self::Mark => "a change of the marker",
            Self::Batch => "a batch",
            Self::Revoke => "a revocation",
        }
    }

    fn file(self) -> &'static str {
        match self {
            Self::Acquire => include_str!("scripts/acquire.lua"),
            Self::Extend => include_str!("scripts/extend.lua"),
            Self::Raise => include_str!("scripts/raise.lua"),
            Self::Release | Self::Settle => include_str!("scripts/release.lua"),
            Self::Inspect => include_str!("scripts/inspect.lua"),
            Self::Leave => include_str!("scripts/leave.lua"),
            Self::Shared => include_str!("scripts/shared.lua"),
            Self::ReleaseShared => include_str!("scripts/release_shared.lua"),
            Self::ReleaseAndLeave => include_str!("scripts/release_and_leave.lua"),
            Self::Overflow => include_str!("scripts/overflow.lua"),
            Self::Period => include_str!("scripts/period.lua"),
            Self::Probe => include_str!("scripts/probe.lua"),
            Self::Mark => include_str!("scripts/mark.lua"),
            Self::Batch => include_str!("scripts/batch.lua"),
            Self::Revoke => include_str!("scripts/revoke.lua"),
        }
    }

    /// Generates the Lua statements that declare the file's parameters, as well as `id`, `base` and
    /// `success`. The leading parameters are keys. `KEYS[2]` is the counter key only if the
    /// operation has a counter, and `KEYS[3]` is the queue key only if it has a ticket.
    fn declarations(self) -> String {
        let (parameters, _) = self.parts();
        let parameters: Vec<_> = parameters.split(", ").filter(|name| !name.is_empty()).collect();
        let key_count = match self {
            Self::Batch => return format!("local {} = KEYS, ARGV\n", parameters.join(", ")),
            Self::Probe => 0,
            Self::Release | Self::Settle | Self::Period => 1,
            Self::Extend | Self::Raise | Self::Revoke | Self::ReleaseShared | Self::Overflow | Self::Mark => {
                2
            }
            Self::Acquire | Self::Shared | Self::Leave | Self::Inspect => 3,
            Self::ReleaseAndLeave => 4,
        };
        let (keys, values) = parameters.split_at(key_count.min(parameters.len()));

        // Markers and period records can be too long to pack, so these scripts get each value as a
        // separate argument.
        let packed_count = if matches!(self, Self::Mark | Self::Period) { 0 } else { values.len() };
        let (packed, texts) = values.split_at(packed_count);

        let unpacked = [&["id", "base"], packed].concat().join(", ");
        let mut lua = format!("local {unpacked} = cmsgpack.unpack(ARGV[1])\n");
        for (name, index) in keys.iter().zip(1..) {
            lua += &format!("local {name} = KEYS[{index}]\n");
        }
        for (name, index) in texts.iter().zip(2..) {
            lua += &format!("local {name} = ARGV[{index}]\n");
        }

        if self.reads_clock() {
            lua += include_str!("scripts/lib/success.lua");
        } else {
            lua += "local success = id\n";
        }
        lua
    }

    /// Whether the script reads the server's clock. A plain release does not, because that would
    /// double its cost.
    fn reads_clock(self) -> bool {
        !matches!(self, Self::Release | Self::Leave | Self::ReleaseAndLeave | Self::Period)
    }

    /// Renders the script for the server process `run_id`.
    pub(crate) fn render(
        self,
        run_id: &str,
        marker: &MarkerState<String>,
        protections: &Protections,
    ) -> String {
        // Assembling the scripts costs more than the rest of a connection's setup, so cache the
        // templates for all connections.
        static TEMPLATES: [OnceLock<String>; Script::ALL.len()] =
            [const { OnceLock::new() }; Script::ALL.len()];

        let has_all_safeguards = *protections == Protections::default();
        let template = match TEMPLATES.get(self as usize) {
            Some(cached) if has_all_safeguards => cached.get_or_init(|| self.template(protections)),
            _ => &self.template(protections),
        };

        // The `run_id` in the first line gives the script a different hash for each server process.
        let mut text = format!("-- redlock {run_id}\n");
        let constants = marker_constants(marker);
        for part in template.split(PLACEHOLDER) {
            match constants.iter().find(|(name, _)| *name == part) {
                Some((_, value)) => text.push_str(value),
                None => text.push_str(part),
            }
        }
        text
    }

    /// The script with placeholders for the [`marker_constants`].
    fn template(self, protections: &Protections) -> String {
        let mut constants = assemble::lua_constants();
        constants.extend(rust_constants());
        for (name, _) in marker_constants(&MarkerState::Unguarded) {
            constants.push((name, format!("{PLACEHOLDER}{name}{PLACEHOLDER}")));
        }

        let mut script = String::new();
        assemble::append(&mut script, &self.source(), &constants, protections);
        script
    }

    /// The files of the script, concatenated.
    fn source(self) -> String {
        const CLOCK: &str = include_str!("scripts/lib/clock.lua");
        const MARKER: &str = include_str!("scripts/lib/marker.lua");

        let mut source = "local call = redis.call\n".to_owned();
        source += if self.reads_clock() { CLOCK } else { "local now = -1\n" };
        if let Self::Acquire | Self::Extend | Self::Raise | Self::Shared | Self::Revoke | Self::Batch = self {
            source += MARKER;
        }
        source += &self.declarations();

        let (_, body) = self.parts();
        source + &body.replacen("-- include: operations", &self.included_operations(), 1)
    }

    /// The other scripts that this one calls, as Lua functions.
    fn included_operations(self) -> String {
        let operations: &[Self] = match self {
            Self::Batch => &Self::BATCHED,
            Self::ReleaseAndLeave => &[Self::Release, Self::Leave],
            _ => &[],
        };

        let mut functions = String::new();
        for operation in operations {
            let (parameters, body) = operation.parts();
            functions.extend(["local function ", operation.name(), "(", parameters, ")", body, "end\n"]);
        }
        functions
    }

    /// Splits the file at its first statement, `local a, b = ...`, into the parameters and the
    /// body.
    fn parts(self) -> (&'static str, &'static str) {
        let code = self.file().split_once("\nlocal ").and_then(|(_, code)| code.split_once(" = ..."));
        code.unwrap_or(("", self.file()))
    }
}

/// The constants that describe the marker that the scripts expect. Without a valid one, the server
/// grants nothing. Until the marker has a floor for the fencing counters, it grants no new locks.
pub(crate) fn marker_constants(state: &MarkerState<String>) -> [(&'static str, String); 5] {
    // A Lua number, which never equals the string that `GET` returns for the marker key.
    const MATCHES_NOTHING: &str = "0";

    // The marker that the server must have in order to grant locks, or `nil` if the restart
    // guard is off.
    let expected = match state {
        MarkerState::Unguarded => "nil".to_owned(),
        MarkerState::Unmarked { .. } => MATCHES_NOTHING.to_owned(),
        MarkerState::Marked { stored, .. } => quoted(stored),
    };

    // The value of the marker key when the session was set up. It is only embedded in a script
    // if it is plain text, and so is safe to quote.
    let stored = match state {
        MarkerState::Unmarked { stored, .. } if marker_text::is_plain(stored) => quoted(stored),
        _ => expected.clone(),
    };

    // Fencing counters start above the floor. A quarantined server does not have a floor yet.
    let marker = state.marker();
    let floor = marker.map_or(Some(0), |marker| marker.floor);
    let end = marker.map_or(0, |marker| marker.until);
    let admission = marker.and_then(Marker::latest_admission).unwrap_or(0);

    [
        ("MARKER", expected),
        ("STORED", stored),
        ("FLOOR", floor.map_or_else(|| "nil".to_owned(), |floor| floor.to_string())),
        ("QUARANTINE_END", end.to_string()),
        ("LATEST_ADMISSION", admission.to_string()),
    ]
}

/// The constants that the scripts share with the Rust code.
fn rust_constants() -> Constants {
    let codes = [
        ("DONE", code::DONE),
        ("HELD", code::HELD),
        ("MISSING", code::MISSING),
        ("STALE", code::STALE),
        ("EXHAUSTED", code::EXHAUSTED),
        ("QUARANTINED", code::QUARANTINED),
        ("QUEUED", code::QUEUED),
        ("AFTER_WRITER", code::AFTER_WRITER),
        ("UNMARKED", code::UNMARKED),
    ];
    let numbers: &[(_, &dyn Display)] = &[
        ("ID_STEP", &call_id::STEP),
        ("ALL_DONE", &code::ALL_DONE),
        ("RUN_OF_ROWS", &(Run::Rows as u8)),
        ("RUN_OF_RELEASES", &(Run::Releases as u8)),
        ("TICKET_LENGTH", &Ticket::BYTES),
        ("MAX_ENTRIES", &QueuePlace::MAX_ENTRIES),
        ("LEAD", &QueuePlace::LEAD),
        ("MAX_OVERFLOW", &QueuePlace::MAX_OVERFLOW),
        ("MAX_ENTRY_MILLIS", &QueuePlace::MAX_LIFETIME.as_millis()),
        ("SHARED_HEADER_LENGTH", &readers::HEADER.len()),
        ("MAX_READERS", &ReaderEntry::MAX_PER_NAME),
        ("ACQUIRE", &(Action::Acquire as u8)),
        ("EXTEND", &(Action::Extend as u8)),
        ("RESTORE", &(Action::Restore as u8)),
        ("RAISE", &(Action::Raise as u8)),
        ("REVOKE", &(Action::Revoke as u8)),
    ];

    let mut constants = vec![
        ("MARKER_KEY", quoted(keys::MARKER)),
        ("TOP_KEY", quoted(keys::TOP)),
        ("SHARED_HEADER", quoted(&readers::HEADER.escape_ascii().to_string())),
    ];
    for (name, code) in codes {
        constants.push((name, format!("id + {code}")));
    }
    for (name, number) in numbers {
        constants.push((name, number.to_string()));
    }
    constants
}

fn quoted(text: &str) -> String {
    format!("'{text}'")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(script: Script, protections: &Protections) -> String {
        script.render("a", &MarkerState::Unguarded, protections)
    }

    /// The snapshot is for an admitted server with the process id `run1` and the floor
    /// 1700000000000077.
    #[test]
    fn acquire_matches_its_snapshot() {
        let text = "1 0000000000000abc 000000000000feed 1 3 2 30000 1700000000000000 1700000030302000 \
                    1700000000000077 a run1 repl1";
        let marker = MarkerState::Marked { stored: text.to_owned(), text: marker_text::parse(text).unwrap() };
        let script = Script::Acquire.render("run1", &marker, &Protections::default());
        // The snapshot is indented for readability, so trim its lines.
        let snapshot = include_str!("scripts/acquire.snapshot").lines().map(str::trim);
        assert!(snapshot.eq(script.lines()), "scripts/acquire.snapshot differs from:\n{script}");
    }

    #[test]
    fn another_process_has_other_scripts() {
        for script in Script::ALL {
            let [one, other] =
                ["a", "b"].map(|run_id| script.render(run_id, &MarkerState::Unguarded, &Default::default()));
            assert_ne!(one, other);
            assert!(one.lines().skip(1).eq(other.lines().skip(1)));
        }
    }

    #[test]
    fn hashes_are_found_under_the_script_they_belong_to() {
        let hashes =
            Hashes::new(Script::ALL.map(|script| format!("{script:?}").into()), Default::default(), false);
        for script in Script::ALL {
            assert_eq!(&hashes.of(script)[..], format!("{script:?}"));
        }
    }

    #[test]
    fn every_constant_is_defined() {
        for script in Script::ALL.into_iter().chain([Script::Revoke]) {
            let text = render(script, &Protections::default());
            let outside_strings = text.split('\'').step_by(2);
            for word in outside_strings.flat_map(|code| code.split(assemble::is_separator)) {
                let is_constant = word.starts_with(|first: char| first.is_ascii_uppercase());
                let is_built_in = ["KEYS", "ARGV", "REPL_ALL", "REPL_NONE"].contains(&word);
                assert!(!is_constant || is_built_in, "{script:?}: {word}");
            }
        }
    }

    #[test]
    fn functions_are_included_before_use() {
        let batch = render(Script::Batch, &Protections::default());
        let definitions =
            batch.lines().filter_map(|line| line.strip_prefix("local function ")?.split_once('('));
        let names: Vec<_> = definitions.map(|(name, _)| name).collect();
        for script in Script::ALL.into_iter().chain([Script::Revoke]) {
            let text = render(script, &Protections::default());
            for name in &names {
                if let Some((before, _)) = text.split_once(&format!("{name}(")) {
                    assert!(before.ends_with("local function "), "{script:?}: {name}");
                }
            }
        }
    }

    #[test]
    fn free_cycle_creates_no_function() {
        let acquire = render(Script::Acquire, &Protections::default());
        let (fast_path, _) = acquire.split_once("local function held").unwrap();
        assert!(!fast_path.contains("function") && fast_path.contains("'NX'"), "{acquire}");
        assert!(!render(Script::Release, &Protections::default()).contains("function"));
    }

    #[test]
    fn a_batch_reads_clock_and_marker_once() {
        let batch = render(Script::Batch, &Protections::default());
        // The one other `TIME` call, in `clock_shift`, is only for shared keys that may have been
        // migrated.
        assert_eq!(["local time =", "local marker ="].map(|text| batch.matches(text).count()), [1, 1]);
    }

    /// Each safeguard has a line to itself, so disabling it only removes that line.
    #[cfg(feature = "testing")]
    #[test]
    fn disabled_safeguard_is_left_out() {
        let mut safeguards: Vec<&str> = Script::ALL
            .map(Script::file)
            .into_iter()
            .chain([
                Script::Revoke.file(),
                include_str!("scripts/lib/holder.lua"),
                include_str!("scripts/lib/readers.lua"),
            ])
            .flat_map(str::lines)
            .filter_map(|line| Some(line.split_once(assemble::SAFEGUARD)?.1))
            .collect();

        safeguards.sort_unstable();
        safeguards.dedup();
        assert_eq!(safeguards.len(), 12);

        for safeguard in safeguards {
            let without = Protections::without(safeguard).unwrap();
            let [all, fewer] = [Protections::default(), without].map(|protections| {
                let scripts = Script::ALL.into_iter().chain([Script::Revoke]);
                scripts.map(|script| render(script, &protections).lines().count()).sum::<usize>()
            });
            assert!(fewer < all, "{safeguard}");
        }
    }
}

//! Builds the call of `scripts/batch.lua`.
//!
//! Keys and values are in the order of the operations. Consecutive operations of one kind form a
//! run.
//!
//! | [`Run`] | values of each operation | shortcut on the server |
//! |---|---|---|
//! | rows | the owner, and the counter's text | The guards run once for the batch, and nothing is unpacked. The free rows share their commands, if `scripts/lib/bulk.lua` may run |
//! | releases | the owner | One `DEL` for the run, and one `MGET` if the user may |
//! | entries | packed: the operation's number, the number of its keys, and its arguments | |
//!
//! Two packed values follow. The *details* hold each row's deadline, token and ticket, and are only
//! read if a row falls back to `acquire.lua`. The *summary* holds the call id, the runs, the rows'
//! shared [`Settings`], their earliest deadline, their range of tokens, and whether they may be
//! written in bulk.

use fred::bytes_utils::Str;

use super::Request;
use super::encoded::{Encoded, Form};
use super::resp::Call;
use crate::backend::redis::codec::call_id::CallId;
use crate::backend::redis::codec::operation::Operation;
use crate::backend::redis::codec::packed::Packed;
use crate::backend::redis::codec::scripts::{Hashes, Run, Script};
use crate::id::OwnerToken;

/// The maximum number of operations per batch. The server is blocked while it runs one.
const MAX_OPERATIONS: usize = 128;
/// An inspection counts as this many operations, because it takes the server longer than an
/// acquire.
const INSPECTION_WEIGHT: usize = 2;

/// Operations that are sent together.
#[derive(Default)]
pub(super) struct Batch {
    hash: Str,
    guard_keys: &'static [&'static str],
    writes_in_bulk: bool,
    call: Call,
    size: usize,
    /// The size that counts towards [`MAX_OPERATIONS`].
    weight: usize,
    /// The kind and the length of each run.
    runs: Vec<(Run, u64)>,
    /// If the last run consists of releases, the first four bytes of each owner token in it. Used
    /// to detect a repeated release cheaply.
    releasing: Vec<u32>,
    rows: Option<Rows>,
    details: Vec<u8>,
    summary: Packed,
}

/// The arguments that all rows share. The first acquire with a counter sets them.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Settings {
    ttl: u64,
    keep: u64,
    span: u64,
    has_tickets: bool,
}

/// The summary of one or more rows.
#[derive(Clone, Copy)]
struct Rows {
    settings: Settings,
    count: usize,
    earliest_deadline: u64,
    /// The lowest and the highest of all proposed tokens.
    first_token: u64,
    last_token: u64,
}

impl Rows {
    fn of(operation: &Operation) -> Option<Self> {
        let Operation::Acquire { terms, fence: Some(fence), queue } = operation else { return None };
        Some(Self {
            settings: Settings {
                ttl: terms.ttl,
                keep: fence.keep,
                span: fence.span,
                has_tickets: queue.is_some(),
            },
            count: 1,
            earliest_deadline: terms.deadline,
            first_token: fence.last.saturating_add(1).saturating_sub(fence.span),
            last_token: fence.last,
        })
    }

    /// Returns `None` if the settings differ.
    fn join(self, other: Self) -> Option<Self> {
        if self.settings != other.settings {
            return None;
        }

        Some(Self {
            settings: self.settings,
            count: self.count + other.count,
            earliest_deadline: self.earliest_deadline.min(other.earliest_deadline),
            first_token: self.first_token.min(other.first_token),
            last_token: self.last_token.max(other.last_token),
        })
    }
}

impl Batch {
    pub(super) fn size(&self) -> usize {
        self.size
    }

    /// Whether another operation can be added. A different script hash means a different marker,
    /// which needs a separate batch.
    pub(super) fn accepts(&self, hashes: &Hashes) -> bool {
        if self.weight >= MAX_OPERATIONS {
            return false;
        }

        // Equal hashes usually point to the same memory, so compare the pointers first.
        let ours: &str = &self.hash;
        let theirs: &str = hashes.of(Script::Batch);
        std::ptr::eq(ours, theirs) || ours == theirs
    }

    /// Appends an operation, in the cheapest form that fits it.
    pub(super) fn add(&mut self, request: Request<'_>) {
        if self.size == 0 {
            self.hash = request.hashes.of(Script::Batch).clone();
            self.guard_keys = request.hashes.guard_keys(Script::Batch);
            self.writes_in_bulk = request.hashes.writes_in_bulk;
        }
        self.size += 1;
        self.weight += if matches!(request.operation, Operation::Inspect) { INSPECTION_WEIGHT } else { 1 };

        if let Some(rows) = self.rows_with(request.operation) {
            self.rows = Some(rows);
            self.extend_run(Run::Rows);
            Encoded::with(request, Form::Row, |encoded| {
                self.call.keys.extend(&encoded.keys);
                self.call.values.extend(&encoded.values);
                self.details.extend_from_slice(encoded.packed.bytes());
            });
            return;
        }

        if let Operation::Release { owner, .. } = request.operation {
            self.extend_releases(owner);
            Encoded::with(request, Form::Release, |encoded| {
                self.call.keys.extend(&encoded.keys);
                self.call.values.extend(&encoded.values);
            });
            return;
        }

        self.extend_run(Run::Entries);
        Encoded::with(request, Form::Entry, |encoded| {
            self.call.keys.extend(&encoded.keys);
            self.call.values.push(&[encoded.packed.bytes()]);
        });
    }

    /// The summary of the rows including `operation`, or `None` if that cannot be a row of this
    /// batch.
    fn rows_with(&self, operation: &Operation) -> Option<Rows> {
        let row = Rows::of(operation)?;
        match self.rows {
            Some(rows) => rows.join(row),
            None => Some(row),
        }
    }

    fn extend_releases(&mut self, owner: &OwnerToken) {
        let &[a, b, c, d, ..] = owner.as_bytes();
        let owner_start = u32::from_ne_bytes([a, b, c, d]);

        // Start a new run if this owner may already be in the current one. A run reads all its keys
        // before deleting any, but a repeated release must see that its key is gone.
        if self.releasing.contains(&owner_start) {
            self.begin_run(Run::Releases);
        } else {
            self.extend_run(Run::Releases);
        }
        self.releasing.push(owner_start);
    }

    fn extend_run(&mut self, kind: Run) {
        match self.runs.last_mut() {
            Some((last, length)) if *last == kind => *length += 1,
            _ => self.begin_run(kind),
        }
    }

    fn begin_run(&mut self, kind: Run) {
        self.runs.push((kind, 1));
        self.releasing.clear();
    }

    /// Appends the command to `out`, and empties the batch.
    pub(super) fn finish(&mut self, id: CallId, out: &mut Vec<u8>) {
        let summary = &mut self.summary;
        summary.clear();
        summary.wide_number(id.get().unsigned_abs());
        summary.array(2 * self.runs.len() as u16);
        for (kind, length) in self.runs.drain(..) {
            summary.number(kind as u64);
            summary.number(length);
        }

        if let Some(Rows { settings, count, earliest_deadline, first_token, last_token }) = self.rows.take() {
            summary.text(settings.ttl);
            summary.text(settings.keep);
            summary.number(settings.span);
            summary.boolean(settings.has_tickets);
            // All rows have the same settings, so their details have the same length.
            summary.number((self.details.len() / count) as u64);
            summary.number(earliest_deadline);
            summary.number(first_token);
            summary.number(last_token);
            summary.boolean(self.writes_in_bulk);
            self.call.values.push(&[&self.details]);
            self.details.clear();
        }

        self.call.values.push(&[summary.bytes()]);
        self.call.finish(&self.hash, self.guard_keys, out);
        self.size = 0;
        self.weight = 0;
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::backend::connection::fixture::{OWNER, name};
    use crate::backend::redis::codec::operation::{Terms, TokenSpan};

    fn row(ttl: u64, deadline: u64, last: u64) -> Rows {
        let fence = Some(TokenSpan { keep: 1, last, span: 10, description: None });
        Rows::of(&Operation::Acquire { terms: Terms { owner: OWNER, ttl, deadline }, fence, queue: None })
            .unwrap()
    }

    #[test]
    fn summary_has_the_earliest_deadline_and_covers_all_tokens() {
        let early = row(1, 5, 100);
        let late = row(1, 6, 200);

        for rows in [early.join(late).unwrap(), late.join(early).unwrap()] {
            assert_eq!([rows.earliest_deadline, rows.first_token, rows.last_token], [5, 91, 200]);
        }
        assert!(early.join(row(2, 5, 100)).is_none(), "one TTL applies to all rows");
    }

    #[test]
    fn batch_takes_half_as_many_inspections_as_other_operations() {
        let hashes = Hashes::new(Script::ALL.map(|_| "a".into()), Default::default(), true);
        let release = Operation::Release { owner: OWNER, returns_clock: false };

        let mut batch = Batch::default();
        for (operation, size) in [(Operation::Inspect, 64), (release, 128)] {
            while batch.accepts(&hashes) || batch.size() == 0 {
                batch.add(Request { hashes: &hashes, prefix: "", name: &name(), operation: &operation });
            }
            assert_eq!(batch.size(), size);
            batch.finish(CallId::nth(0), &mut Vec::new());
        }
    }

    #[test]
    fn batch_takes_no_request_for_another_process_or_marker() {
        let [ours, theirs] =
            ["a", "b"].map(|hash| Hashes::new(Script::ALL.map(|_| hash.into()), Default::default(), true));
        let mut batch = Batch::default();
        batch.add(Request { hashes: &ours, prefix: "", name: &name(), operation: &Operation::Inspect });

        assert!(batch.accepts(&ours));
        assert!(!batch.accepts(&theirs));
    }
}

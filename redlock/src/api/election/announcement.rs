//! Stores the record of a leader on the nodes, one change after the other.

use futures::future::BoxFuture;
use tokio::sync::Mutex;

use super::Term;
use super::error::{MAX_VALUE_BYTES, ProclaimError};
use super::record::{CandidateText, Record};
use crate::{ExtendError, Held, LostReason};

/// The latest record of one term. It belongs to the term's [`Held`], so that
/// [`Held::describe`] cannot replace it with a plain text.
pub(crate) struct Announcement(
    /// The mutex is held during each round, so that the records are stored in order.
    Mutex<Record>,
);

impl Term {
    /// The longest value that can be [proclaimed](Term::proclaim), in bytes.
    pub const MAX_VALUE_BYTES: usize = MAX_VALUE_BYTES;

    /// Publishes a value, usually an address, to anyone who asks for the leader or observes the
    /// election. This takes one round to the nodes. The value is stored there unencrypted until it
    /// is replaced or the leadership ends. It can extend the leadership, as [`Held::describe`]
    /// does.
    ///
    /// Cancel safe: if the future is dropped, some nodes may show the new value; all of them do
    /// after the next renewal. Concurrent calls are carried out one after the other.
    ///
    /// # Errors
    /// * [`ProclaimError::TooLong`] if the value exceeds [`Term::MAX_VALUE_BYTES`]. Nothing has
    ///   changed.
    /// * [`ProclaimError::Extend`] if the candidate does not lead, or if no quorum stored the value
    ///   in time. In the second case, the next renewal tries again.
    pub async fn proclaim(&self, value: impl AsRef<str>) -> Result<(), ProclaimError> {
        let value = value.as_ref();
        if value.len() > MAX_VALUE_BYTES {
            return Err(ProclaimError::TooLong { bytes: value.len() });
        }

        Ok(self.announcement.change(&self.held, |record| value.clone_into(&mut record.value)).await?)
    }

    /// Announces the leadership, unless a change has already done so. If that fails, the next
    /// renewal tries again.
    pub(super) async fn announce_win(&self) {
        let record = self.announcement.0.lock().await;
        if record.revision == 0 {
            let _ = store(&record, &self.held).await;
        }
    }
}

impl Announcement {
    pub(super) fn new(record: Record) -> Self {
        Self(Mutex::new(record))
    }

    pub(crate) async fn describe(&self, held: &Held, text: &str) -> Result<(), ExtendError> {
        self.change(held, |record| record.description = CandidateText::new(text)).await
    }

    async fn change(&self, held: &Held, change: impl FnOnce(&mut Record)) -> Result<(), ExtendError> {
        // Avoid the mutex in a forked child, because one of the parent's tasks may have held it
        // during the fork.
        if held.is_forked() {
            return Err(ExtendError::Lost(LostReason::Forked));
        }

        let mut record = self.0.lock().await;
        change(&mut record);
        record.revision += 1;
        store(&record, held).await
    }
}

fn store<'a>(record: &Record, held: &'a Held) -> BoxFuture<'a, Result<(), ExtendError>> {
    Box::pin(held.store_description(record.to_string().into()))
}

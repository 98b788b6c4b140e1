//! Stores the record of a leader on the nodes, one change after the other.

use futures::future::BoxFuture;
use tokio::sync::Mutex;

use super::record::{CandidateText, Record};
use crate::{ExtendError, Held, LostReason};

/// The latest record of one term. It belongs to the term's [`Held`], so that
/// [`Held::describe`] cannot replace it with a plain text.
pub(crate) struct Announcement(
    /// The mutex is held during each round, so that the records are stored in order.
    Mutex<Record>,
);

impl Announcement {
    pub(super) fn new(record: Record) -> Self {
        Self(Mutex::new(record))
    }

    /// Announces the leadership, unless a change has already done so. If that fails, the next
    /// renewal tries again.
    pub(super) async fn announce_win(&self, held: &Held) {
        let record = self.0.lock().await;
        if record.revision == 0 {
            let _ = store(&record, held).await;
        }
    }

    pub(super) async fn proclaim(&self, held: &Held, value: &str) -> Result<(), ExtendError> {
        self.change(held, |record| value.clone_into(&mut record.value)).await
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

//! A client that only reads.

use std::sync::Arc;

use crate::engine::strays;
use crate::{
    InvalidName, Leader, LeaderError, ListError, LockName, LockView, Locks, Observer, Period, PeriodError,
};

/// A client for dashboards and scripts, from
/// [`LocksBuilder::inspector`](crate::LocksBuilder::inspector).
///
/// An inspector offers the same queries as [`Locks`], but does not take locks. Unlike `Locks` it
/// never begins or ends the quarantine of a node, so wrong settings do no harm. Clones are cheap.
/// All methods are cancel safe.
#[derive(Debug, Clone)]
pub struct Inspector(pub(crate) Locks);

impl Inspector {
    /// As [`Locks::look`].
    ///
    /// # Errors
    /// [`InvalidName`] if the name is not a valid lock name.
    pub async fn look(&self, name: impl AsRef<[u8]>) -> Result<LockView, InvalidName> {
        self.0.look(name).await
    }

    /// As [`Locks::list`].
    ///
    /// # Errors
    /// [`ListError`] if the list may be incomplete.
    pub async fn list(&self) -> Result<Vec<LockView>, ListError> {
        self.0.list().await
    }

    /// The locks with a *stray key*, each with the address of a node that has one. That node has missed
    /// the release of a long step or a takeover delay, and refuses the lock until its next use removes
    /// the key. Like [`list`](Self::list), this scans all keys.
    ///
    /// It finds none without the Redis permission `+scan`. Redis 6 cannot test that permission
    /// without logging a refusal, so there only the user `default` searches.
    ///
    /// # Errors
    /// [`ListError`] if no quorum replies.
    pub async fn stray_keys(&self) -> Result<Vec<(LockName, Arc<str>)>, ListError> {
        let client = &self.0.client;
        strays::find(&client.driver, client.settings.max_ttl.get()).await
    }

    /// As [`Locks::period`].
    ///
    /// # Errors
    /// [`PeriodError`] if the result is unknown.
    pub async fn period(&self, name: impl AsRef<[u8]>) -> Result<Option<Period>, PeriodError> {
        self.0.period(name).await
    }

    /// As [`Locks::periods`].
    ///
    /// # Errors
    /// [`PeriodError`] if the result is unknown.
    pub async fn periods(&self) -> Result<Vec<Period>, PeriodError> {
        self.0.periods().await
    }

    /// As [`Election::leader`](crate::Election::leader).
    ///
    /// # Errors
    /// [`LeaderError`] if the leader is unknown.
    pub async fn leader(&self, election: impl AsRef<[u8]>) -> Result<Option<Leader>, LeaderError> {
        self.0.election(election).leader().await
    }

    /// As [`Election::observe`](crate::Election::observe).
    ///
    /// # Errors
    /// [`InvalidName`] if the name is not a valid lock name.
    pub fn observe(&self, election: impl AsRef<[u8]>) -> Result<Observer, InvalidName> {
        self.0.election(election).observe()
    }
}

//! Elections for code without an async runtime.

use std::ops::Deref;

use super::thread::block_on;
#[cfg(doc)]
use crate::Held;
use crate::engine::hold::error::{ExtendError, ReleaseError};
use crate::id::Instant;
use crate::{CampaignError, Leader, LeaderError, ProclaimError, StopReason, Term};

/// A candidate for leadership, created by [`Locks::election`](super::Locks::election), or by
/// [`Election::blocking`](crate::Election::blocking) if it needs its own settings. There is no
/// `run` or `keep_running`, because a thread cannot be cancelled. Call
/// [`campaign`](Election::campaign) in a loop.
#[derive(Debug, Clone)]
pub struct Election {
    inner: crate::Election,
}

impl Election {
    pub(crate) fn new(inner: crate::Election) -> Self {
        Self { inner }
    }

    /// As [`Election::priority`](crate::Election::priority).
    #[must_use]
    pub fn priority(self, priority: u64) -> Self {
        Self::new(self.inner.priority(priority))
    }

    /// As [`Election::campaign`](crate::Election::campaign); blocks until the election is won or a
    /// limit is reached.
    ///
    /// # Errors
    /// As [`Election::campaign`](crate::Election::campaign).
    pub fn campaign(&self) -> Result<Leadership, CampaignError> {
        block_on(self.inner.campaign()).map(|inner| Leadership { inner })
    }

    /// As [`Election::try_campaign`](crate::Election::try_campaign).
    ///
    /// # Errors
    /// As [`Election::try_campaign`](crate::Election::try_campaign).
    pub fn try_campaign(&self) -> Result<Option<Leadership>, CampaignError> {
        Ok(block_on(self.inner.try_campaign())?.map(|inner| Leadership { inner }))
    }

    /// As [`Election::leader`](crate::Election::leader); blocks while it queries the nodes.
    ///
    /// # Errors
    /// As [`Election::leader`](crate::Election::leader).
    pub fn leader(&self) -> Result<Option<Leader>, LeaderError> {
        block_on(self.inner.leader())
    }

    /// The same candidate with the async API. Use it for methods that this type lacks and that do
    /// not wait, such as `health`.
    pub fn as_async(&self) -> &crate::Election {
        &self.inner
    }
}

/// A leadership that is renewed until it is resigned or dropped. Methods of [`Term`] and [`Held`]
/// that do not wait, such as [`step`](Held::step), can be called on it directly.
#[derive(Debug)]
#[must_use = "a leadership ends as soon as it is dropped"]
pub struct Leadership {
    inner: crate::Leadership,
}

impl Leadership {
    /// As [`Term::proclaim`]; blocks for one round.
    ///
    /// # Errors
    /// As [`Term::proclaim`].
    pub fn proclaim(&self, value: impl AsRef<str>) -> Result<(), ProclaimError> {
        block_on(self.inner.proclaim(value.as_ref()))
    }

    /// As [`Held::extend`]; blocks for one round.
    ///
    /// # Errors
    /// As [`Held::extend`].
    pub fn extend(&self) -> Result<Instant, ExtendError> {
        block_on(self.inner.extend())
    }

    /// As [`Held::stop_requested`]; blocks until the leader must stop.
    pub fn wait_stop_requested(&self) -> StopReason {
        block_on(self.inner.stop_requested())
    }

    /// As [`Leadership::resign`](crate::Leadership::resign); blocks until a majority has confirmed.
    ///
    /// # Errors
    /// As [`Leadership::resign`](crate::Leadership::resign).
    pub fn resign(&mut self) -> Result<(), ReleaseError> {
        block_on(self.inner.resign())
    }

    /// As [`Leadership::let_expire`](crate::Leadership::let_expire); does not block.
    pub fn let_expire(self) {
        self.inner.let_expire();
    }

    /// As [`Leadership::mark_cut_short`](crate::Leadership::mark_cut_short); does not block.
    pub fn mark_cut_short(&self) {
        self.inner.mark_cut_short();
    }
}

impl Deref for Leadership {
    type Target = Term;

    fn deref(&self) -> &Term {
        &self.inner
    }
}

//! A shareable view of one leadership.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use super::announcement::Announcement;
use super::candidate::Candidate;
use super::heartbeat::InUse;
use crate::api::supervision::WorkEvent;
use crate::{FencingToken, Held};

/// A view of one leadership, from the election win to its end. It is cheap to clone, and
/// dereferences to [`Held`], so a leader works like the holder of any other lock:
///
/// * [`step`](Held::step) or [`long_step`](Held::long_step) around each side effect
/// * [`stop_requested`](Held::stop_requested) if the work needs to clean up
/// * [`extend`](Held::extend) before answering a request that a former leader must not answer
/// * [`epoch`](Term::epoch) for resources that can refuse an older one
///
/// There is no `is_leader()`, because its result could be outdated when it is returned.
///
/// ```no_run
/// # fn compact() -> std::io::Result<()> { Ok(()) }
/// async fn lead(term: redlock::Term) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
///     loop {
///         let step = term.step(std::time::Duration::from_secs(2))?;
///         tokio::task::spawn_blocking(move || compact().map(|()| step.done())).await??;
///     }
/// }
/// ```
///
/// Dropping a `Term` does not end the leadership: that happens when the
/// [`Leadership`](crate::Leadership) is dropped, or when the work in
/// [`Election::run`](crate::Election::run) ends. Holding a `Term` does not prolong the leadership
/// either, but a step or a [work token](crate::Working) does.
#[derive(Clone)]
pub struct Term {
    pub(super) held: Held,
    pub(super) epoch: FencingToken,
    pub(super) candidate: Candidate,
    pub(super) announcement: Arc<Announcement>,
    /// While this is set, the code that owns this `Term` counts as running work, and can be
    /// reported as stuck.
    pub(super) in_use: Option<InUse>,
}

impl Term {
    /// The number of this term, which is strictly greater for every later leader of this name. It
    /// is the [fencing token](Held::fencing_token) of the lock. Send it with every read and write
    /// of the protected resource, as [`FencingToken`] explains.
    pub fn epoch(&self) -> FencingToken {
        self.epoch
    }

    /// The candidate that leads.
    pub fn candidate(&self) -> &Candidate {
        &self.candidate
    }

    /// Reports that the work is making progress; see
    /// [`Election::heartbeat_timeout`](crate::Election::heartbeat_timeout). It does nothing without
    /// that setting. It does not block or contact a node, so any thread can call it, as often as it
    /// likes.
    ///
    /// Call it from the loop that does the work, even while it is idle. A separate timer would keep
    /// firing when the work hangs. A late heartbeat does not save the term, but lets the candidate
    /// campaign again.
    pub fn heartbeat(&self) {
        self.held.report(WorkEvent::Heartbeat);
    }
}

impl Deref for Term {
    type Target = Held;

    fn deref(&self) -> &Held {
        &self.held
    }
}

impl fmt::Debug for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Term")
            .field("name", self.name())
            .field("epoch", &self.epoch)
            .field("state", &self.state())
            .field("remaining", &self.remaining())
            .finish_non_exhaustive()
    }
}

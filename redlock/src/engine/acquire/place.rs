//! A caller's place among the other callers of its process.

use crate::engine::hold::local_queue::Place;

/// The place that a caller keeps between its rounds. Its [kind](crate::protocol::CallerKind)
/// decides the queue.
pub(super) enum LocalPlace<'a> {
    /// The caller does not use a local queue, or has left it. This is also the state of a writer
    /// that is still waiting for other local callers.
    None,
    /// The caller is first in the local queue of writers.
    Head(Place<'a>),
    /// The caller is in the local queue of readers, at any position.
    Reader(Place<'a>),
    /// The caller has a retry limit, and shares a ticket with other such callers.
    Retrier(Place<'a>),
}

impl<'a> LocalPlace<'a> {
    pub(super) fn head(&self) -> Option<&Place<'a>> {
        if let Self::Head(place) = self { Some(place) } else { None }
    }

    pub(super) fn reader(&self) -> Option<&Place<'a>> {
        if let Self::Reader(place) = self { Some(place) } else { None }
    }

    pub(super) fn retrier(&self) -> Option<&Place<'a>> {
        if let Self::Retrier(place) = self { Some(place) } else { None }
    }

    /// Returns the place of a head or a reader. Later callers may have to wait until such a place
    /// is given up.
    pub(super) fn blocking_others(&self) -> Option<&Place<'a>> {
        match self {
            Self::Head(place) | Self::Reader(place) => Some(place),
            Self::None | Self::Retrier(_) => None,
        }
    }

    /// Removes and returns the place if it may be [blocking others](Self::blocking_others). A
    /// retrier's place is left as it is.
    pub(super) fn take_blocking(&mut self) -> Option<Place<'a>> {
        match std::mem::replace(self, Self::None) {
            Self::Head(place) | Self::Reader(place) => Some(place),
            kept => {
                *self = kept;
                None
            }
        }
    }

    /// Completes when this process releases or hands off the lock. Never completes unless the
    /// caller is first in the writers' queue.
    pub(super) async fn released_here(&self) {
        match self.head() {
            Some(head) => head.changed().await,
            None => std::future::pending().await,
        }
    }
}

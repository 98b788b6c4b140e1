//! A caller's place among the other callers of its process.

use crate::engine::hold::local_queue::Place;

/// The place that a caller keeps between its rounds. Its [kind](crate::protocol::CallerKind) decides the queue.
pub(super) enum LocalPlace<'a> {
    /// The caller has no such queue, has left it, or is a writer that still waits for local callers.
    None,
    /// The first of the writers.
    Head(Place<'a>),
    /// Any place among the readers.
    Reader(Place<'a>),
    /// Any place among the callers with a retry limit, which share a ticket.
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

    /// The place, if later callers may have to wait until this one leaves it.
    pub(super) fn blocking_others(&self) -> Option<&Place<'a>> {
        match self {
            Self::Head(place) | Self::Reader(place) => Some(place),
            Self::None | Self::Retrier(_) => None,
        }
    }

    /// Takes out the place that is [blocking others](Self::blocking_others). A retrier keeps its own.
    pub(super) fn take_blocking(&mut self) -> Option<Place<'a>> {
        match std::mem::replace(self, Self::None) {
            Self::Head(place) | Self::Reader(place) => Some(place),
            kept => {
                *self = kept;
                None
            }
        }
    }

    /// Completes when this process releases or hands off the lock. Never completes unless the caller is first in the
    /// writers' queue.
    pub(super) async fn released_here(&self) {
        match self.head() {
            Some(head) => head.changed().await,
            None => std::future::pending().await,
        }
    }
}

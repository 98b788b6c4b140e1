//! The buffer between the two ends of a connection, bounded by back pressure.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::Instant;

use super::observer::Observed;
use super::tamper::Falsification;
use super::wire::Wire;

/// How many bytes of a connection are held in one direction; senders beyond that are held up. A
/// smaller buffer would limit the throughput of a proxy with a delay.
const BYTES: usize = 1024 * 1024;

/// The minimum number of bytes that a message counts for.
const LEAST: usize = 64;

/// A part of a message, or the end of the stream.
pub(super) enum Part {
    Bytes {
        bytes: Vec<u8>,
        /// Set on the first part of a message.
        begins: Option<Counted>,
        mark: Mark,
        /// Set on the last part of a message that observers have seen.
        observed: Option<Box<Observed>>,
        /// The time at which it has passed the wire, which may be ahead.
        arrived: Instant,
        _room: OwnedSemaphorePermit,
    },
    End,
}

/// The role of a part in its message.
pub(super) enum Mark {
    Nothing,
    /// Completes a command with this name, in upper case.
    EndsCommand(String, Option<Falsification>),
    /// Begins the reply to a command with this name, or opaque bytes.
    BeginsReply(Option<String>),
}

/// Counts a message or a connection for as long as this lives.
pub(super) struct Counted(Arc<AtomicUsize>);

impl Counted {
    pub(super) fn new(counter: &Arc<AtomicUsize>) -> Self {
        counter.fetch_add(1, Ordering::SeqCst);
        Self(Arc::clone(counter))
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// The end of the queue that takes parts.
#[derive(Clone)]
pub(super) struct Inlet {
    parts: mpsc::UnboundedSender<Part>,
    room: Arc<Semaphore>,
    wire: Arc<Wire>,
}

/// A queue of one direction of a connection.
pub(super) fn queue(wire: Arc<Wire>) -> (Inlet, mpsc::UnboundedReceiver<Part>) {
    let (parts, outlet) = mpsc::unbounded_channel();
    (Inlet { parts, room: Arc::new(Semaphore::new(BYTES)), wire }, outlet)
}

impl Inlet {
    /// Waits for room. Parts are dropped once the connection has ended.
    pub(super) async fn put(
        &self,
        bytes: Vec<u8>,
        begins: Option<Counted>,
        mark: Mark,
        observed: Option<Box<Observed>>,
    ) {
        let arrived = self.wire.carry(bytes.len());
        let cost = u32::try_from(bytes.len().clamp(LEAST, BYTES)).unwrap_or(u32::MAX);
        // The semaphore is never closed.
        let Ok(room) = Arc::clone(&self.room).acquire_many_owned(cost).await else { return };
        let _ = self.parts.send(Part::Bytes { bytes, begins, mark, observed, arrived, _room: room });
    }

    pub(super) fn end(&self) {
        let _ = self.parts.send(Part::End);
    }
}

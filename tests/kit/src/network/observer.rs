//! Reports each RESP command and reply to observers, which can hold the message back.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use redlock::Instant;
use tokio::sync::watch;

use super::resp::{Command, Reply};
use crate::armed::{ArmedFault, ArmedFaults};

/// A command or a reply in a proxy.
#[derive(Debug, Clone)]
pub struct Message {
    pub client: usize,
    pub node: usize,
    /// The number of the connection, unique in the network.
    pub connection: u64,
    /// The time of the stage.
    pub at: Instant,
    pub stage: Stage,
    /// The command itself, or the command that the reply belongs to.
    pub command: Arc<Command>,
    /// `None` if the message is a command.
    pub reply: Option<Arc<Reply>>,
    /// The first 64 KiB of the script of `EVAL` or `SCRIPT LOAD`. Only the first stage of the
    /// command has it.
    pub source: Option<Arc<str>>,
}

/// The progress of a message. A fault can delay the second stage, or prevent it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// The proxy has read the whole message from its sender.
    Received,
    /// The proxy writes the end of the message to its recipient, which may have stopped waiting.
    Forwarded,
}

/// Holds messages back until it is dropped. Later messages of the same connection and direction
/// wait too.
///
/// Dropping it panics if it has never held a message.
#[derive(Debug)]
pub struct Barrier {
    closed: watch::Sender<()>,
    fault: ArmedFault,
    _check: ArmedFaults,
}

impl Default for Barrier {
    #[track_caller]
    fn default() -> Self {
        let faults = ArmedFaults::default();
        Self { closed: watch::Sender::default(), fault: faults.arm("a barrier"), _check: faults }
    }
}

impl Barrier {
    /// Returns the value with which an observer puts a message behind this barrier.
    pub fn hold(&self) -> Hold {
        self.fault.fire();
        Hold(self.closed.subscribe())
    }

    /// The fault, which fires with the first held message.
    pub fn fault(&self) -> &ArmedFault {
        &self.fault
    }
}

/// The place of one message behind a [`Barrier`].
#[derive(Debug)]
pub struct Hold(watch::Receiver<()>);

type Observer = Box<dyn Fn(&Message) -> Option<Hold> + Send + Sync>;

/// The observers of a network.
#[derive(Default)]
pub(super) struct Observers {
    all: RwLock<Vec<Observer>>,
    connections: AtomicU64,
}

impl Observers {
    pub(super) fn add(&self, observer: Observer) {
        self.all.write().unwrap_or_else(PoisonError::into_inner).push(observer);
    }

    fn notify(&self, message: &Message) -> Vec<Hold> {
        let all = self.all.read().unwrap_or_else(PoisonError::into_inner);
        all.iter().filter_map(|observer| observer(message)).collect()
    }
}

impl fmt::Debug for Observers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Observers").finish_non_exhaustive()
    }
}

/// The source of the messages of one connection.
#[derive(Debug, Clone)]
pub(super) struct Tap {
    observers: Arc<Observers>,
    client: usize,
    node: usize,
    connection: u64,
}

impl Tap {
    pub(super) fn new(observers: Arc<Observers>, client: usize, node: usize) -> Self {
        let connection = observers.connections.fetch_add(1, Ordering::Relaxed);
        Self { observers, client, node, connection }
    }

    /// Whether there is an observer. Otherwise nobody needs an excerpt.
    pub(super) fn is_active(&self) -> bool {
        !self.observers.all.read().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    pub(super) fn received(
        &self,
        command: Arc<Command>,
        reply: Option<Reply>,
        source: Option<&str>,
    ) -> Box<Observed> {
        let Self { client, node, connection, .. } = *self;
        let (at, stage, reply) = (Instant::now(), Stage::Received, reply.map(Arc::new));
        let source = source.map(Arc::from);
        let mut message = Message { client, node, connection, at, stage, command, reply, source };
        let holds = self.observers.notify(&message);
        message.source = None;
        Box::new(Observed { observers: Arc::clone(&self.observers), message, holds })
    }
}

/// A message between its two stages.
pub(super) struct Observed {
    observers: Arc<Observers>,
    message: Message,
    holds: Vec<Hold>,
}

impl Observed {
    pub(super) fn command(&self) -> Arc<Command> {
        Arc::clone(&self.message.command)
    }

    pub(super) async fn wait_for_barriers(&mut self) {
        for Hold(barrier) in &mut self.holds {
            // A barrier sends nothing, so only its drop ends the wait.
            let _ = barrier.changed().await;
        }
    }

    pub(super) fn forwarded(self) {
        self.observers.notify(&Message { at: Instant::now(), stage: Stage::Forwarded, ..self.message });
    }
}

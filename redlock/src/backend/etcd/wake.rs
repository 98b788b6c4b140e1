//! Notifies waiters when the key of their lock is deleted. All of them share one watch stream.
//!
//! The stream is opened on the preferred member for the first waiter, and closed some time after
//! the last waiter has left. If that member stops replying or loses its leader, the stream ends.
//! The waiters then get an error, and request a new watch.
//!
//! A stream keeps the auth token that it was opened with. Once that token has expired, etcd refuses
//! new watches, and some versions do not say which watch they refused. All watches then move to a
//! new stream with a fresh token, without the waiters noticing.
//!
//! `etcd grpc-proxy` ignores the requested watch id, numbers the watches of a stream from 0, and
//! may confirm them in any order. This client numbers its watches the same way, so it knows their
//! ids without waiting for each confirmation.

use std::collections::HashMap;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use etcd_client::{Client, Error, EventType, WatchFilterType, WatchOptions, WatchResponse, WatchStream};
use tokio::sync::{mpsc, oneshot};

use super::failure::{Failure, Result};
use super::state::EtcdState;
use crate::backend::connection::task::{sleep, within};
use crate::env::lock;
use crate::node::NodeErrorKind;

/// A stream that nobody needs is closed after this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// Notifies a waiter that its wait has ended.
type WakeSender = oneshot::Sender<Result<()>>;

/// A command for the task that serves the stream.
enum Command {
    /// Begins a watch for the waiter with this id.
    Watch { id: i64, waiter: Waiter },
    /// Ends the watch of a waiter that has gone.
    Cancel { id: i64 },
}

/// A waiter for the deletion of a key.
struct Waiter {
    key: Vec<u8>,
    /// The revision at which the watch starts.
    from: i64,
    wake_sender: WakeSender,
}

/// An open stream, and the waiters of its watches.
struct Stream {
    messages: WatchStream,
    /// The id of the next watch.
    next_watch: i64,
    waiter_by_watch: HashMap<i64, i64>,
    watch_by_waiter: HashMap<i64, i64>,
}

impl Stream {
    fn new(messages: WatchStream) -> Self {
        Self { messages, next_watch: 0, waiter_by_watch: HashMap::new(), watch_by_waiter: HashMap::new() }
    }

    /// Assigns the next watch id to this waiter.
    fn record_watch(&mut self, waiter: i64) {
        self.waiter_by_watch.insert(self.next_watch, waiter);
        self.watch_by_waiter.insert(waiter, self.next_watch);
        self.next_watch += 1;
    }
}

/// The watches of one node.
pub(super) struct Wakeups {
    shared: Arc<EtcdState>,
    /// The channel to the task that serves the stream, if one was started.
    stream: Mutex<Option<mpsc::UnboundedSender<Command>>>,
    /// The id that was assigned to the most recent waiter.
    count: AtomicI64,
}

/// An active watch, which is cancelled on drop.
pub(super) struct KeyWatch {
    id: i64,
    wake_receiver: oneshot::Receiver<Result<()>>,
    commands: mpsc::UnboundedSender<Command>,
}

impl Drop for KeyWatch {
    fn drop(&mut self) {
        // The stream may have ended.
        let _ = self.commands.send(Command::Cancel { id: self.id });
    }
}

impl KeyWatch {
    /// Completes when the key was deleted.
    pub(super) async fn deleted(mut self) -> Result<()> {
        (&mut self.wake_receiver).await.unwrap_or_else(|_| Err(ended("the watch ended")))
    }
}

impl Wakeups {
    pub(super) fn new(shared: &Arc<EtcdState>) -> Self {
        Self { shared: Arc::clone(shared), stream: Mutex::default(), count: AtomicI64::new(0) }
    }

    /// Watches a key that existed just before revision `from`. Any deletion since that revision is
    /// reported, even if it happens before the stream is open.
    pub(super) fn watch(&self, key: Vec<u8>, from: i64) -> KeyWatch {
        let id = self.count.fetch_add(1, Ordering::Relaxed) + 1;
        let (wake_sender, wake_receiver) = oneshot::channel();
        let mut command = Command::Watch { id, waiter: Waiter { key, from, wake_sender } };
        let mut stream = lock(&self.stream);
        if let Some(commands) = stream.as_ref() {
            match commands.send(command) {
                Ok(()) => return KeyWatch { id, wake_receiver, commands: commands.clone() },
                // The task has ended.
                Err(back) => command = back.0,
            }
        }

        // No task serves a stream, so this watch starts one.
        let (commands, receiver) = mpsc::unbounded_channel();
        // This cannot fail, because we still hold the receiver.
        let _ = commands.send(command);
        self.shared.env.spawn(Box::pin(serve(Arc::clone(&self.shared), receiver)));
        *stream = Some(commands.clone());
        KeyWatch { id, wake_receiver, commands }
    }
}

/// Serves one stream until nobody needs it or it ends.
async fn serve(shared: Arc<EtcdState>, mut commands: mpsc::UnboundedReceiver<Command>) {
    let mut waiting: HashMap<i64, Waiter> = HashMap::new();
    let failure = serve_until_failure(&shared, &mut commands, &mut waiting).await;

    // Waiters whose commands are still queued must get the failure too.
    commands.close();
    while let Ok(command) = commands.try_recv() {
        if let Command::Watch { id, waiter } = command {
            waiting.insert(id, waiter);
        }
    }
    for waiter in waiting.into_values() {
        // The waiter may have gone.
        let _ = waiter.wake_sender.send(Err(failure.clone()));
    }
}

/// Passes commands to the stream, and its events to the waiters. Returns why the stream has ended.
async fn serve_until_failure(
    shared: &Arc<EtcdState>,
    commands: &mut mpsc::UnboundedReceiver<Command>,
    waiting: &mut HashMap<i64, Waiter>,
) -> Failure {
    let (index, mut moves) = shared.ensemble.preferred();
    let member = &shared.ensemble.members()[index];
    let mut name_moved = std::pin::pin!(member.moved.notified());
    let mut stream: Option<Stream> = None;
    let mut opened = shared.env.now();
    // Whether the stream was just reopened with a new token, and has not accepted a watch yet.
    let mut is_fresh = false;

    loop {
        let idle = if waiting.is_empty() {
            sleep(&*shared.env, IDLE_TIMEOUT)
        } else {
            Box::pin(std::future::pending())
        };
        let next = tokio::select! {
            command = commands.recv() => Next::Command(command),
            message = next_message(&mut stream) => Next::Message(message),
            _ = moves.changed() => return ended("switched to another member"),
            () = &mut name_moved => return ended("the member's address has changed"),
            () = idle => return ended("nobody needed it"),
        };

        match next {
            Next::Command(None) => return ended("the node has been dropped"),
            Next::Command(Some(Command::Watch { id, waiter })) => {
                let is_first = stream.is_none();
                let begun = begin(shared, index, &mut stream, id, &waiter).await;

                // The waiter is recorded even after a failure, so that it learns the reason.
                waiting.insert(id, waiter);
                if let Err(failure) = begun {
                    return failure;
                }

                if is_first {
                    opened = shared.env.now();
                }
            }
            Next::Command(Some(Command::Cancel { id })) => {
                waiting.remove(&id);
                if let Err(error) = cancel(&mut stream, id).await {
                    return failed(&error, shared);
                }
            }
            // etcd has refused a new watch.
            Next::Message(Ok(Some(message))) if message.created() && message.canceled() => {
                if is_fresh {
                    return ended(&format!("etcd refuses to watch: {}", message.cancel_reason()));
                }

                // The token may have expired, so all watches move to a stream with a new one.
                member.log_in_again(opened);
                stream = None;
                for (&id, waiter) in waiting.iter() {
                    if let Err(failure) = begin(shared, index, &mut stream, id, waiter).await {
                        return failure;
                    }
                }

                opened = shared.env.now();
                is_fresh = stream.is_some();
            }
            Next::Message(Ok(Some(message))) => {
                is_fresh = false;
                let finished = stream.as_ref().and_then(|stream| notify_waiter(&message, stream, waiting));
                if let Some(id) = finished
                    && let Err(error) = cancel(&mut stream, id).await
                {
                    return failed(&error, shared);
                }
            }
            Next::Message(Ok(None)) => return ended("etcd ended the stream"),
            Next::Message(Err(error)) => return failed(&error, shared),
        }
    }
}

/// Cancels a waiter's watch, unless it is already cancelled.
async fn cancel(stream: &mut Option<Stream>, waiter: i64) -> Result<(), Error> {
    let Some(stream) = stream else { return Ok(()) };
    let Some(watch) = stream.watch_by_waiter.remove(&waiter) else { return Ok(()) };

    stream.waiter_by_watch.remove(&watch);
    stream.messages.cancel(watch).await
}

/// The next input of the task that serves the stream.
enum Next {
    /// A waiter's command. `None`: the node was dropped.
    Command(Option<Command>),
    /// A message from etcd. `Ok(None)`: the stream has ended.
    Message(Result<Option<WatchResponse>, Error>),
}

/// Receives the next message, or waits forever if there is no stream. This is cancel safe.
async fn next_message(stream: &mut Option<Stream>) -> Result<Option<WatchResponse>, Error> {
    match stream {
        Some(stream) => stream.messages.message().await,
        None => std::future::pending().await,
    }
}

/// Begins a watch, on a new stream if there is none.
async fn begin(
    shared: &Arc<EtcdState>,
    index: usize,
    stream: &mut Option<Stream>,
    id: i64,
    waiter: &Waiter,
) -> Result<()> {
    let options = WatchOptions::new().with_start_revision(waiter.from).with_filters([WatchFilterType::NoPut]);
    let key = waiter.key.clone();

    if let Some(stream) = stream {
        let options = options.with_watch_id(stream.next_watch);
        stream.record_watch(id);
        return stream.messages.watch(key, Some(options)).await.map_err(|error| failed(&error, shared));
    }

    let messages = open(shared, index, key, options).await?;
    stream.insert(Stream::new(messages)).record_watch(id);
    Ok(())
}

/// Opens the stream with its first watch, which gets the id 0.
async fn open(
    shared: &Arc<EtcdState>,
    index: usize,
    key: Vec<u8>,
    options: WatchOptions,
) -> Result<WatchStream> {
    let opening = async {
        let admitted = shared.ensemble.admission.admit(index).await?;
        let request = |client: Client| async move { client.watch_client().watch(key, Some(options)).await };
        admitted.session().call(request).await
    };
    within(&*shared.env, shared.timeout, opening).await.unwrap_or_else(|| {
        shared.ensemble.avoid(index);
        Err(ended("no reply in time"))
    })
}

/// Passes a message to its waiter. Returns the waiter's id if its watch should now be cancelled.
fn notify_waiter(
    message: &WatchResponse,
    stream: &Stream,
    waiting: &mut HashMap<i64, Waiter>,
) -> Option<i64> {
    let id = *stream.waiter_by_watch.get(&message.watch_id())?;
    if message.canceled() {
        if let Some(waiter) = waiting.remove(&id) {
            let why = match message.compact_revision() {
                0 => message.cancel_reason().to_owned(),
                _ => "the store was compacted meanwhile".to_owned(),
            };
            let _ = waiter.wake_sender.send(Err(ended(&format!("etcd ended the watch: {why}"))));
        }
        return None;
    }

    let is_deleted = message.events().iter().any(|event| event.event_type() == EventType::Delete);
    if !is_deleted {
        return None;
    }

    let waiter = waiting.remove(&id)?;
    let _ = waiter.wake_sender.send(Ok(()));
    Some(id)
}

fn ended(why: &str) -> Failure {
    Failure::unreachable(NodeErrorKind::Disconnected, format!("no longer watched: {why}"))
}

fn failed(error: &Error, shared: &EtcdState) -> Failure {
    Failure::of(error, shared.ensemble.transport.doubt())
}

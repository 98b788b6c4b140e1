//! Tells waiters when the key of their lock is deleted. All of them share one watch stream.
//!
//! The stream is opened for the first waiter, on the preferred member, and closed some time after the last.
//! A member that stops replying or has no leader ends it. Waiters learn that, and ask for another watch.
//!
//! A stream keeps the token that it was opened with. Once the token has expired, etcd refuses further
//! watches, in some versions without saying which. The stream is then replaced by one with a fresh token and
//! all watches, which no waiter notices.

use std::collections::HashMap;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use etcd_client::{Error, EventType, WatchFilterType, WatchOptions, WatchResponse, WatchStream};
use tokio::sync::{mpsc, oneshot};

use super::failure::{Failure, Result};
use super::member::Member;
use super::state::Core;
use crate::backend::common::task::{sleep, within};
use crate::env::lock;
use crate::node::NodeErrorKind;

/// A stream that nobody needs is closed after this time.
const IDLE: Duration = Duration::from_secs(10);

/// Notifies a waiter that its wait has ended.
type Tell = oneshot::Sender<Result<()>>;

/// A command for the task that serves the stream.
enum WatchOrder {
    /// Begins a watch under this id.
    Watch { id: i64, waiter: Waiter },
    /// Ends the watch of a waiter that has gone.
    Cancel { id: i64 },
}

/// A waiter for the deletion of a key.
struct Waiter {
    key: Vec<u8>,
    /// The first revision that may have a change.
    from: i64,
    tell: Tell,
}

/// The watches of one node.
pub(super) struct Wakeups {
    core: Arc<Core>,
    /// Leads to the task that has the stream, if there is one.
    stream: Mutex<Option<mpsc::UnboundedSender<WatchOrder>>>,
    /// The number of the last watch.
    count: AtomicI64,
}

/// A running watch. Dropping it ends it.
pub(super) struct KeyWatch {
    id: i64,
    told: oneshot::Receiver<Result<()>>,
    orders: mpsc::UnboundedSender<WatchOrder>,
}

impl Drop for KeyWatch {
    fn drop(&mut self) {
        // The stream may have ended.
        let _ = self.orders.send(WatchOrder::Cancel { id: self.id });
    }
}

impl KeyWatch {
    /// Completes when the key was deleted.
    pub(super) async fn deleted(mut self) -> Result<()> {
        (&mut self.told).await.unwrap_or_else(|_| Err(ended("the watch ended")))
    }
}

impl Wakeups {
    pub(super) fn new(core: &Arc<Core>) -> Self {
        Self { core: Arc::clone(core), stream: Mutex::default(), count: AtomicI64::new(0) }
    }

    /// Watches a key that existed just before revision `from`. Everything since then is told, even what
    /// happens before the stream is open.
    pub(super) fn watch(&self, key: Vec<u8>, from: i64) -> KeyWatch {
        let id = self.count.fetch_add(1, Ordering::Relaxed) + 1;
        let (tell, told) = oneshot::channel();
        let mut order = WatchOrder::Watch { id, waiter: Waiter { key, from, tell } };
        let mut stream = lock(&self.stream);
        if let Some(orders) = stream.as_ref() {
            match orders.send(order) {
                Ok(()) => return KeyWatch { id, told, orders: orders.clone() },
                // The task has ended.
                Err(back) => order = back.0,
            }
        }

        // No task serves a stream, so this watch starts one.
        let (orders, receiver) = mpsc::unbounded_channel();
        // The receiver is here, so that this cannot fail.
        let _ = orders.send(order);
        self.core.env.spawn(Box::pin(serve(Arc::clone(&self.core), receiver)));
        *stream = Some(orders.clone());
        KeyWatch { id, told, orders }
    }
}

/// Serves one stream until nobody needs it or it ends.
async fn serve(core: Arc<Core>, mut orders: mpsc::UnboundedReceiver<WatchOrder>) {
    let mut waiting: HashMap<i64, Waiter> = HashMap::new();
    let failure = serve_until_failure(&core, &mut orders, &mut waiting).await;

    // Waiters whose commands are still queued must get the failure too.
    orders.close();
    while let Ok(order) = orders.try_recv() {
        if let WatchOrder::Watch { id, waiter } = order {
            waiting.insert(id, waiter);
        }
    }
    for waiter in waiting.into_values() {
        // The waiter may have gone.
        let _ = waiter.tell.send(Err(failure.clone()));
    }
}

/// Passes commands to the stream, and its events to the waiters. Returns why the stream has ended.
async fn serve_until_failure(
    core: &Arc<Core>,
    orders: &mut mpsc::UnboundedReceiver<WatchOrder>,
    waiting: &mut HashMap<i64, Waiter>,
) -> Failure {
    let (member, mut moves) = core.ensemble.preferred();
    let mut name_moved = std::pin::pin!(member.moved.notified());
    let mut stream: Option<WatchStream> = None;
    let mut opened = core.env.now();
    // Whether the stream has a fresh token that has not served yet.
    let mut is_fresh = false;

    loop {
        let idle =
            if waiting.is_empty() { sleep(&*core.env, IDLE) } else { Box::pin(std::future::pending()) };
        let next = tokio::select! {
            order = orders.recv() => Next::WatchOrder(order),
            message = next_message(&mut stream) => Next::Message(message),
            _ = moves.changed() => return ended("switched to another member"),
            () = &mut name_moved => return ended("the member has another address"),
            () = idle => return ended("nobody needed it"),
        };

        match next {
            Next::WatchOrder(None) => return ended("the node has been dropped"),
            Next::WatchOrder(Some(WatchOrder::Watch { id, waiter })) => {
                let is_first = stream.is_none();
                let begun = begin(core, &member, &mut stream, id, &waiter).await;

                // The waiter is recorded even after a failure, so that it learns the reason.
                waiting.insert(id, waiter);
                if let Err(failure) = begun {
                    return failure;
                }

                if is_first {
                    opened = core.env.now();
                }
            }
            Next::WatchOrder(Some(WatchOrder::Cancel { id })) => {
                // A watch whose waiter has been notified is cancelled already.
                let was_waiting = waiting.remove(&id).is_some();
                if was_waiting && let Err(error) = cancel(&mut stream, id).await {
                    return failed(&error, &member);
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
                    if let Err(failure) = begin(core, &member, &mut stream, id, waiter).await {
                        return failure;
                    }
                }

                opened = core.env.now();
                is_fresh = stream.is_some();
            }
            Next::Message(Ok(Some(message))) => {
                is_fresh = false;
                let finished = tell(&message, waiting);
                if let Some(id) = finished
                    && let Err(error) = cancel(&mut stream, id).await
                {
                    return failed(&error, &member);
                }
            }
            Next::Message(Ok(None)) => return ended("etcd ended the stream"),
            Next::Message(Err(error)) => return failed(&error, &member),
        }
    }
}

async fn cancel(stream: &mut Option<WatchStream>, id: i64) -> Result<(), Error> {
    let Some(stream) = stream else { return Ok(()) };
    stream.cancel(id).await
}

/// The next input of the task that serves the stream.
enum Next {
    /// A waiter's command. `None`: the node was dropped.
    WatchOrder(Option<WatchOrder>),
    /// A message from etcd. `Ok(None)`: the stream has ended.
    Message(Result<Option<WatchResponse>, Error>),
}

/// This is cancel safe: a message is taken whole or not at all.
async fn next_message(stream: &mut Option<WatchStream>) -> Result<Option<WatchResponse>, Error> {
    match stream {
        Some(stream) => stream.message().await,
        None => std::future::pending().await,
    }
}

/// Begins a watch, on a new stream if there is none.
async fn begin(
    core: &Arc<Core>,
    member: &Arc<Member>,
    stream: &mut Option<WatchStream>,
    id: i64,
    waiter: &Waiter,
) -> Result<()> {
    let options = WatchOptions::new()
        .with_watch_id(id)
        .with_start_revision(waiter.from)
        .with_filters([WatchFilterType::NoPut]);
    let key = waiter.key.clone();

    if let Some(stream) = stream {
        return stream.watch(key, Some(options)).await.map_err(|error| failed(&error, member));
    }

    *stream = Some(open(core, member, key, options).await?);
    Ok(())
}

/// Opens the stream with its first watch.
async fn open(
    core: &Arc<Core>,
    member: &Arc<Member>,
    key: Vec<u8>,
    options: WatchOptions,
) -> Result<WatchStream> {
    let opening = async {
        let client = member.client().await?;
        client.watch_client().watch(key, Some(options)).await.map_err(|error| failed(&error, member))
    };
    within(&*core.env, core.timeout, opening).await.unwrap_or_else(|| {
        core.ensemble.avoid(member);
        Err(ended("no reply in time"))
    })
}

/// Passes a message to its waiter. Returns the watch that is not needed any more.
fn tell(message: &WatchResponse, waiting: &mut HashMap<i64, Waiter>) -> Option<i64> {
    let id = message.watch_id();
    if message.canceled() {
        if let Some(waiter) = waiting.remove(&id) {
            let why = match message.compact_revision() {
                0 => message.cancel_reason().to_owned(),
                _ => "the store was compacted meanwhile".to_owned(),
            };
            let _ = waiter.tell.send(Err(ended(&format!("etcd ended the watch: {why}"))));
        }
        return None;
    }

    let is_deleted = message.events().iter().any(|event| event.event_type() == EventType::Delete);
    if !is_deleted {
        return None;
    }

    let waiter = waiting.remove(&id)?;
    let _ = waiter.tell.send(Ok(()));
    Some(id)
}

fn ended(why: &str) -> Failure {
    Failure::unreachable(NodeErrorKind::Disconnected, format!("no longer watched: {why}"))
}

fn failed(error: &Error, member: &Member) -> Failure {
    Failure::of(error, member.may_need_tls())
}

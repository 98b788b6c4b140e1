//! Runs a backend's requests on the library's own executor, for client libraries that need their
//! own kind of runtime.
//!
//! This module upholds the guarantees of [`Node`](crate::node::Node) that do not depend on the
//! store:
//!
//! * A request is sent on its first poll.
//! * Requests for the same name run one at a time, in the order of their first polls.
//! * A request continues if its caller stops waiting, and ends by its deadline.
//! * The number of pending requests is limited.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use futures::future::{Either, select};
use tokio::sync::oneshot;

use super::task::until;
use crate::env::{Env, lock};
use crate::id::{Instant, LockName};
use crate::node::{NodeError, NodeErrorKind, NodeFuture};

/// How many requests may wait for their replies on one node.
const MAX_WAITING_REQUESTS: usize = 8_192;

/// The requests to one node that have not ended yet.
pub(crate) struct Dispatch {
    node: Arc<str>,
    env: Arc<dyn Env>,
    queues: Mutex<Queues>,
}

#[derive(Default)]
struct Queues {
    waiting: usize,
    /// The most recent request for each name. The requests for a name form a chain, in which each
    /// one waits for its predecessor to finish.
    last: HashMap<LockName, Last>,
    tickets: u64,
}

/// The most recent request for a name.
struct Last {
    ticket: u64,
    /// Completes when that request has ended.
    ended: oneshot::Receiver<()>,
}

impl Dispatch {
    pub(crate) fn new(node: &Arc<str>, env: &Arc<dyn Env>) -> Arc<Self> {
        Arc::new(Self { node: Arc::clone(node), env: Arc::clone(env), queues: Mutex::default() })
    }

    /// Runs `work` after all earlier requests for `name`, or concurrently with all others if `name`
    /// is `None`.
    ///
    /// At `deadline` the work is abandoned, and its effect is unknown. Dropping the returned future
    /// after its first poll does not cancel the work.
    pub(crate) fn run<T: Send + 'static>(
        self: &Arc<Self>,
        name: Option<LockName>,
        deadline: Instant,
        work: impl Future<Output = Result<T, NodeError>> + Send + 'static,
    ) -> NodeFuture<T> {
        let dispatch = Arc::clone(self);
        Box::pin(async move {
            let (sender, receiver) = oneshot::channel();
            dispatch.submit(name, deadline, deadline, || work, |reply| drop(sender.send(reply)));
            receiver.await.unwrap_or_else(|_| Err(dispatch.timeout("no reply in time".to_owned())))
        })
    }

    /// Like [`run`](Self::run), but queues the work immediately and passes the result to
    /// `callback`. The callback gets a timeout error at `give_up_at`, but the work continues until
    /// it finishes or `deadline` passes. Later requests for `name` keep waiting for it.
    pub(crate) fn submit<T: Send, F: Future<Output = Result<T, NodeError>> + Send>(
        self: &Arc<Self>,
        name: Option<LockName>,
        give_up_at: Instant,
        deadline: Instant,
        work: impl FnOnce() -> F + Send + 'static,
        callback: impl FnOnce(Result<T, NodeError>) + Send + 'static,
    ) {
        let mut turn = match name.map(|name| self.enter(name)).transpose() {
            Ok(turn) => turn,
            Err(error) => return callback(Err(error)),
        };

        let dispatch = Arc::clone(self);
        let started = self.env.now();
        let give_up_at = give_up_at.min(deadline);

        self.env.spawn(Box::pin(async move {
            let mut in_turn = Box::pin(async {
                if let Some(turn) = &mut turn {
                    turn.wait().await;
                }
                work().await
            });

            // `until` would box the work a second time.
            let timer = dispatch.env.sleep_until(give_up_at);
            if let Either::Left((reply, _)) = select(&mut in_turn, timer).await {
                drop(in_turn);
                drop(turn);
                return callback(reply);
            }

            let waited = give_up_at.saturating_since(started);
            let timeout = dispatch.timeout(format!("no reply within {waited:.1?}"));
            if give_up_at >= deadline {
                drop(in_turn);
                callback(Err(timeout));
            } else {
                // Keep the work's place in the queue, so that a release sent after the timeout
                // cannot overtake it.
                callback(Err(timeout));
                until(&*dispatch.env, deadline, in_turn).await;
            }

            // The request may have timed out before its turn came. The next request waits only for
            // this one, so leaving now would let it run beside an earlier request.
            if let Some(turn) = &mut turn {
                turn.wait().await;
            }
        }));
    }

    fn timeout(&self, detail: String) -> NodeError {
        NodeError::maybe_applied(&self.node, NodeErrorKind::Timeout, detail)
    }

    /// Joins the queue for `name`, behind all earlier requests.
    fn enter(self: &Arc<Self>, name: LockName) -> Result<Turn, NodeError> {
        let mut queues = lock(&self.queues);
        if queues.waiting >= MAX_WAITING_REQUESTS {
            let detail =
                format!("{MAX_WAITING_REQUESTS} requests are already waiting for this node's replies");
            return Err(NodeError::not_applied(&self.node, NodeErrorKind::Overloaded, detail));
        }

        queues.waiting += 1;
        queues.tickets += 1;
        let ticket = queues.tickets;
        let (sender, ended) = oneshot::channel();
        let previous = queues.last.insert(name.clone(), Last { ticket, ended });
        drop(queues);

        let before = previous.map(|previous| previous.ended);
        Ok(Turn { dispatch: Arc::clone(self), name, ticket, before, _ended: sender })
    }
}

/// A place in the queue for one name. Dropping it lets the next request start.
struct Turn {
    dispatch: Arc<Dispatch>,
    name: LockName,
    ticket: u64,
    before: Option<oneshot::Receiver<()>>,
    _ended: oneshot::Sender<()>,
}

impl Turn {
    /// Waits until all earlier requests have ended. Cancel safe.
    async fn wait(&mut self) {
        let Some(before) = &mut self.before else { return };

        // Nothing is ever sent. The previous request signals its end by dropping the sender.
        let _ = before.await;
        self.before = None;
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut queues = lock(&self.dispatch.queues);
        queues.waiting -= 1;

        // Remove the entry, unless a later request has replaced it.
        if queues.last.get(&self.name).is_some_and(|last| last.ticket == self.ticket) {
            queues.last.remove(&self.name);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt;
    use futures::executor::block_on;

    use super::*;
    use crate::env::RealEnv;

    fn dispatch() -> Arc<Dispatch> {
        let env: Arc<dyn Env> = Arc::new(RealEnv::start(|_| ()).unwrap());
        Dispatch::new(&"n".into(), &env)
    }

    fn soon() -> Instant {
        Instant::now().saturating_add(Duration::from_secs(20))
    }

    fn name(text: &str) -> LockName {
        LockName::new(text).unwrap()
    }

    #[test]
    fn work_keeps_its_turn_after_its_callback_timed_out() {
        let (dispatch, (go, gate), (sender, reply)) = (dispatch(), oneshot::channel(), oneshot::channel());
        let work = || gate.map(Ok);
        dispatch.submit(Some(name("a")), Instant::now(), soon(), work, |reply| drop(sender.send(reply)));
        assert_eq!(block_on(reply).unwrap().unwrap_err().kind, NodeErrorKind::Timeout);
        let mut next = dispatch.run(Some(name("a")), soon(), async { Ok(()) });
        assert!((&mut next).now_or_never().is_none());
        block_on(dispatch.run(Some(name("b")), soon(), async { Ok(()) })).unwrap();
        assert!((&mut next).now_or_never().is_none());
        go.send(()).unwrap();
        block_on(next).unwrap();
    }

    #[test]
    fn requests_are_ordered_per_name_by_first_poll() {
        let dispatch = dispatch();
        let (go, gate) = oneshot::channel::<()>();
        let log = Arc::new(Mutex::new(Vec::new()));
        let note = |what: &'static str| {
            let log = Arc::clone(&log);
            async move {
                log.lock().unwrap().push(what);
                Ok(())
            }
        };

        let slow = note("first");
        let mut first = dispatch.run(Some(name("a")), soon(), async move {
            let _ = gate.await;
            slow.await
        });
        let second = dispatch.run(Some(name("a")), soon(), note("second"));
        assert!((&mut first).now_or_never().is_none(), "it is on its way");

        // The first request continues although its future is dropped.
        drop(first);
        let mut second = second;
        assert!((&mut second).now_or_never().is_none());
        block_on(dispatch.run(Some(name("b")), soon(), note("other"))).unwrap();

        go.send(()).unwrap();
        block_on(second).unwrap();
        assert_eq!(*log.lock().unwrap(), ["other", "first", "second"]);
    }

    #[test]
    fn timed_out_request_has_unknown_effect_and_blocks_nothing() {
        let dispatch = dispatch();
        let never = dispatch.run::<()>(Some(name("a")), Instant::now(), std::future::pending());
        let error = block_on(never).unwrap_err();
        assert_eq!((error.kind, error.effect), (NodeErrorKind::Timeout, crate::node::Effect::Unknown));
        block_on(dispatch.run(Some(name("a")), soon(), async { Ok(()) })).unwrap();
        let queues = lock(&dispatch.queues);
        assert_eq!((queues.waiting, queues.last.len()), (0, 0));
    }

    #[test]
    fn timeout_in_the_queue_lets_no_request_overtake() {
        let dispatch = dispatch();
        let (go, gate) = oneshot::channel::<()>();
        let mut slow = dispatch.run(Some(name("a")), soon(), gate.map(Ok));
        assert!((&mut slow).now_or_never().is_none());

        // One request queues before the impatient one times out, and one afterwards.
        let in_a_moment = Instant::now().saturating_add(Duration::from_millis(50));
        let mut impatient = dispatch.run(Some(name("a")), in_a_moment, async { Ok(()) });
        let early_result = (&mut impatient).now_or_never();
        let mut early = dispatch.run(Some(name("a")), soon(), async { Ok(()) });
        assert!((&mut early).now_or_never().is_none());
        early_result.unwrap_or_else(|| block_on(impatient)).unwrap_err();
        block_on(dispatch.run(Some(name("a")), Instant::now(), async { Ok(()) })).unwrap_err();
        let mut late = dispatch.run(Some(name("a")), soon(), async { Ok(()) });
        assert!((&mut late).now_or_never().is_none());

        // Both would have run by the time that a request for another name has.
        block_on(dispatch.run(Some(name("b")), soon(), async { Ok(()) })).unwrap();
        assert!((&mut early).now_or_never().is_none());
        assert!((&mut late).now_or_never().is_none());

        go.send(()).unwrap();
        block_on(early).unwrap();
        block_on(late).unwrap();
        let queues = lock(&dispatch.queues);
        assert_eq!((queues.waiting, queues.last.len()), (0, 0));
    }

    #[test]
    fn pending_requests_are_bounded() {
        let dispatch = dispatch();
        let mut waiting: Vec<_> = (0..MAX_WAITING_REQUESTS)
            .map(|_| dispatch.run::<()>(Some(name("a")), soon(), std::future::pending()))
            .collect();
        waiting.iter_mut().for_each(|request| assert!(request.now_or_never().is_none()));
        let error = block_on(dispatch.run(Some(name("b")), soon(), async { Ok(()) })).unwrap_err();
        assert_eq!((error.kind, error.effect), (NodeErrorKind::Overloaded, crate::node::Effect::None));
    }
}

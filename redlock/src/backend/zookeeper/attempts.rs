//! Limits the requests for sessions to one for each address, and abandons none that a server is working on.
//!
//! Each session is a write to the disks of the ensemble. One whose request was abandoned stays until its timeout.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::{BoxFuture, join};
use tokio::sync::{oneshot, watch};
use zookeeper_client::StateWatcher;

use super::connect::{ConnectError, Connection, Target};
use super::four_letter_words::{Load, load};
use crate::backend::common::dial::Dialer;
use crate::backend::common::task::{sleep, within};
use crate::env::lock;

#[derive(Default)]
pub(super) struct Attempts {
    gates: Mutex<HashMap<String, Arc<Gate>>>,
    /// Each attempt has a receiver, until it has failed or its session has ended.
    open: watch::Sender<()>,
}

/// The state of one address.
#[derive(Default)]
struct Gate {
    turn: Arc<tokio::sync::Mutex<()>>,
    is_silent: AtomicBool,
}

impl Attempts {
    /// Runs `attempt` after the earlier ones at its address. Once begun, it outlasts its caller. Its result is then
    /// dropped, which closes the session. Each connection to the target gets `lookup_time` on top of its timeout.
    pub(super) async fn run(
        &self,
        dialer: &Arc<Dialer>,
        target: &Target,
        lookup_time: Duration,
        attempt: BoxFuture<'static, Result<Connection, ConnectError>>,
    ) -> Result<Connection, ConnectError> {
        let gate = self.gate(target);
        let turn = Arc::clone(&gate.turn).lock_owned().await;

        // A frozen server would collect the requests, and grant them all when it resumes.
        if gate.is_silent.load(Ordering::Relaxed) && !reacts(dialer, target, lookup_time).await {
            return Err(ConnectError::TimedOut);
        }

        let open = self.open.subscribe();
        let (sender, receiver) = oneshot::channel();
        let hopeless = until_hopeless(Arc::clone(dialer), target.clone(), lookup_time);
        dialer.env.spawn(Box::pin(async move {
            let result = tokio::select! {
                biased;
                result = attempt => result,
                () = hopeless => Err(ConnectError::TimedOut),
            };

            gate.is_silent.store(matches!(result, Err(ConnectError::TimedOut)), Ordering::Relaxed);
            drop(turn);

            let states = result.as_ref().ok().map(|connection| connection.client.state_watcher());
            drop(sender.send(result));
            if let Some(states) = states {
                until_closed(states).await;
            }
            drop(open);
        }));
        receiver.await.unwrap_or(Err(ConnectError::Unexplained))
    }

    pub(super) async fn until_all_closed(&self) {
        self.open.closed().await;
    }

    /// Requests no session at this address until it reacts again.
    pub(super) fn note_silent(&self, target: &Target) {
        self.gate(target).is_silent.store(true, Ordering::Relaxed);
    }

    fn gate(&self, target: &Target) -> Arc<Gate> {
        /// Host names can keep moving, so unused addresses are forgotten above this number.
        const MAX_GATES: usize = 64;

        let mut gates = lock(&self.gates);
        if gates.len() > MAX_GATES {
            gates.retain(|_, gate| Arc::strong_count(gate) > 1);
        }
        Arc::clone(gates.entry(target.to_string()).or_default())
    }
}

pub(super) async fn until_closed(mut states: StateWatcher) {
    while !states.state().is_terminated() {
        states.changed().await;
    }
}

/// Whether the server reacts within the connect timeout. A test from an outage may hang beyond its end, so a second one follows.
async fn reacts(dialer: &Dialer, target: &Target, lookup_time: Duration) -> bool {
    let third = dialer.access.connect_timeout / 3;
    for timeout in [2 * third, third] {
        let timeout = timeout.saturating_add(lookup_time);
        if within(&*dialer.env, timeout, load(dialer, target)).await.is_some_and(|load| load != Load::Silent)
        {
            return true;
        }
    }
    false
}

/// Completes after the connect timeout, or later while the server may be working on the request.
async fn until_hopeless(dialer: Arc<Dialer>, target: Target, lookup_time: Duration) {
    let env = &*dialer.env;
    let third = dialer.access.connect_timeout / 3;
    sleep(env, lookup_time.saturating_add(2 * third)).await;

    let mut was_idle = false;
    loop {
        let (load, ()) = join(within(env, third, load(&dialer, &target)), sleep(env, third)).await;
        match load {
            Some(Load::Busy(_) | Load::Unknown) => {}
            // The request or its reply may be on its way.
            Some(Load::Idle) if !was_idle => was_idle = true,
            _ => return,
        }
    }
}

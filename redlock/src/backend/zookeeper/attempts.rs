//! Limits session requests to one at a time per address, and avoids abandoning a request that the
//! server is still working on.
//!
//! Opening a session writes to the ensemble's disks, and a session whose request was abandoned
//! lingers until it times out.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::{BoxFuture, join};
use tokio::sync::{oneshot, watch};
use zookeeper_client::StateWatcher;

use super::connect::{ConnectError, Connection, Target};
use super::four_letter_words::{Load, load};
use crate::backend::connection::dial::Dialer;
use crate::backend::connection::task::{sleep, within};
use crate::env::lock;

#[derive(Default)]
pub(super) struct Attempts {
    gates: Mutex<HashMap<String, Arc<Gate>>>,
    /// Counts attempts and open sessions. Each attempt holds a receiver until it fails or its
    /// session ends.
    open: watch::Sender<()>,
}

/// Serialises the attempts at one address, and remembers whether it has gone silent.
#[derive(Default)]
struct Gate {
    turn: Arc<tokio::sync::Mutex<()>>,
    is_silent: AtomicBool,
}

impl Attempts {
    /// Runs `attempt` once the earlier attempts at the same address have finished.
    ///
    /// A started attempt continues even if the caller stops waiting. Its result is then dropped,
    /// which closes the session. `lookup_time` is added to the timeout of each connection to the
    /// target, to allow for DNS.
    pub(super) async fn run(
        &self,
        dialer: &Arc<Dialer>,
        target: &Target,
        lookup_time: Duration,
        attempt: BoxFuture<'static, Result<Connection, ConnectError>>,
    ) -> Result<Connection, ConnectError> {
        let gate = self.gate(target);
        let turn = Arc::clone(&gate.turn).lock_owned().await;

        // Do not send more requests to a frozen server. It would queue them, and grant them all
        // when it resumes.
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

    /// Marks the address as silent, so that no session is requested there until it responds again.
    pub(super) fn note_silent(&self, target: &Target) {
        self.gate(target).is_silent.store(true, Ordering::Relaxed);
    }

    fn gate(&self, target: &Target) -> Arc<Gate> {
        /// Unused gates are dropped above this number, because host names can keep resolving to new
        /// addresses.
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

/// Whether the server responds within the connect timeout. Tries twice, because a connection that
/// was started during an outage may still hang after the outage has ended.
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

/// Completes when an attempt should be given up. That is after the connect timeout, or later as
/// long as the server may still be working on the request.
async fn until_hopeless(dialer: Arc<Dialer>, target: Target, lookup_time: Duration) {
    let env = &*dialer.env;
    let third = dialer.access.connect_timeout / 3;
    sleep(env, lookup_time.saturating_add(2 * third)).await;

    let mut was_idle = false;
    loop {
        let (load, ()) = join(within(env, third, load(&dialer, &target)), sleep(env, third)).await;
        match load {
            Some(Load::Busy(_) | Load::Unknown) => {}
            // An idle server gets one more round, because the request or its reply may be in
            // transit.
            Some(Load::Idle) if !was_idle => was_idle = true,
            _ => return,
        }
    }
}

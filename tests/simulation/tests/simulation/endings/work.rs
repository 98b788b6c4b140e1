//! Work that records its polls and its destructor.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use redlock::env::Env;
use redlock::testing::faulty::{FaultyNode, Op};
use redlock::{Held, Instant, LockState};

#[derive(Default)]
struct State {
    held: Option<Held>,
    outcome: Option<Outcome>,
    waker: Option<Waker>,
    dropped_at: Option<Instant>,
    fault: Option<&'static str>,
}

#[derive(Clone, Copy)]
pub(super) enum Outcome {
    Return,
    Panic,
}

/// Controls and observes the work of one hold.
#[derive(Clone)]
pub(super) struct Probe {
    state: Arc<Mutex<State>>,
    clock: Arc<dyn Env>,
    links: Vec<Arc<FaultyNode>>,
}

impl Probe {
    pub(super) fn new(clock: Arc<dyn Env>, links: Vec<Arc<FaultyNode>>) -> Self {
        Self { state: Arc::default(), clock, links }
    }

    pub(super) fn begin(&self, held: Held) -> Work {
        self.state.lock().unwrap().held = Some(held.clone());
        Work { probe: self.clone(), held }
    }

    pub(super) fn held(&self) -> Option<Held> {
        self.state.lock().unwrap().held.clone()
    }

    /// Makes the work return or panic when it is polled.
    pub(super) fn end(&self, outcome: Outcome) {
        let mut state = self.state.lock().unwrap();
        state.outcome = Some(outcome);
        let waker = state.waker.take();
        drop(state);

        waker.into_iter().for_each(Waker::wake);
    }

    pub(super) fn is_dropped(&self) -> bool {
        self.state.lock().unwrap().dropped_at.is_some()
    }

    /// The time at which the destructor ran, unless the work was treated wrongly.
    pub(super) fn dropped_at(&self) -> Result<Instant, &'static str> {
        let state = self.state.lock().unwrap();
        match state.fault {
            Some(fault) => Err(fault),
            None => state.dropped_at.ok_or("the work was never dropped"),
        }
    }
}

/// A future that keeps its resources after it has returned, as a timeout does.
pub(super) struct Work {
    probe: Probe,
    held: Held,
}

impl Future for Work {
    type Output = Result<(), String>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut state = self.probe.state.lock().unwrap();
        if !self.held.is_valid() {
            state.fault = Some("the work is polled after the loss");
        }
        state.waker = Some(context.waker().clone());
        let outcome = state.outcome;
        drop(state);

        match outcome {
            None => Poll::Pending,
            Some(Outcome::Return) => Poll::Ready(Ok(())),
            Some(Outcome::Panic) => std::panic::resume_unwind(Box::new("the work has failed")),
        }
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        let mut requests = self.probe.links.iter().flat_map(|link| link.log());
        let is_released =
            self.held.state() == LockState::Released || requests.any(|request| request.op == Op::Release);

        let mut state = self.probe.state.lock().unwrap();
        if is_released {
            state.fault = Some("the lock is released before the work is dropped");
        }
        state.dropped_at = Some(self.probe.clock.now());
    }
}

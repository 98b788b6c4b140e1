//! One run of a script: its fault, the promises that the library has made, and their checks.

use std::fmt::{Debug, Display};

use super::*;

/// A request of a step. Those that name the lock are numbered apart, so that a probe cannot shift
/// them.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Request {
    pub(super) step: usize,
    pub(super) names_lock: bool,
    pub(super) number: usize,
}

/// The fault and its request. A run that only counts the requests has none.
type Plan = Option<(Request, RequestFault)>;

pub(super) struct Cell {
    pub(super) store: Arc<Store>,
    pub(super) id: String,
    pub(super) steps: &'static str,
    pub(super) plan: Plan,
    pub(super) name: String,
    pub(super) fired: SetOnce<Instant>,
    /// Signals that a request may have changed the store.
    pub(super) changed: Notify,
    /// Keeps the checks from meeting the rival's own lock.
    rivals_turn: tokio::sync::Mutex<()>,
    started: OnceLock<Instant>,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) step: usize,
    pub(super) requests: Vec<Request>,
    pub(super) holders: Vec<Held>,
    pub(super) terms: Vec<Term>,
    /// Nobody may get the lock before this time, even if it has no holder.
    pub(super) promised: Option<Instant>,
    /// The description or value that was last confirmed.
    pub(super) text: Option<String>,
    pub(super) is_semaphore: bool,
    pub(super) log: Vec<String>,
    pub(super) findings: Vec<String>,
    last_token: u64,
}

impl Cell {
    pub(super) fn new(store: &Arc<Store>, id: String, steps: &'static str, plan: Plan) -> Arc<Self> {
        static CELLS: AtomicUsize = AtomicUsize::new(0);
        let store = Arc::clone(store);
        let name = format!("cell{:05}", CELLS.fetch_add(1, Ordering::Relaxed));
        let (fired, changed, rivals_turn, started, state) = Default::default();
        Arc::new(Self { store, id, steps, plan, name, fired, changed, rivals_turn, started, state })
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Counts a request, and returns the fault if this is the planned one.
    pub(super) fn on_request(&self, bytes: &[u8]) -> Option<RequestFault> {
        if self.store.is_ping(bytes) {
            return None;
        }
        self.changed.notify_one();
        let names_lock = bytes.windows(self.name.len()).any(|window| window == self.name.as_bytes());
        let mut state = self.state();
        let step = state.step;
        let earlier =
            state.requests.iter().filter(|other| (other.step, other.names_lock) == (step, names_lock));
        let request = Request { step, names_lock, number: earlier.count() + 1 };
        state.requests.push(request);
        drop(state);

        let fault = self.plan.and_then(|(planned, fault)| (planned == request).then_some(fault));
        let text =
            bytes.iter().filter(|byte| byte.is_ascii_graphic()).take(150).map(|&byte| char::from(byte));
        let mark = fault.map_or(String::new(), |fault| format!("{fault:?} "));
        self.log(format!("  {mark}> {} bytes: {}", bytes.len(), text.collect::<String>()));
        fault.inspect(|_| self.fired.set(Instant::now()).unwrap())
    }

    /// The end of the fault, if it has fired.
    pub(super) fn fault_end(&self) -> Option<Instant> {
        let start = *self.fired.get()?;
        match self.plan?.1 {
            RequestLate(delay) | Orphan(delay) | ReplyLate(delay) | StreamLate(delay) => Some(start + delay),
            _ => Some(start),
        }
    }

    pub(super) fn log(&self, line: String) {
        let seconds = self.started.get_or_init(Instant::now).elapsed().as_secs_f64();
        self.state().log.push(format!("{seconds:6.2} {line:.260}"));
    }

    /// Logs the result of a call.
    pub(super) fn ok<T, E: Debug>(&self, result: Result<T, E>) -> Option<T> {
        self.log(format!("= {:?}", result.as_ref().map(drop)));
        result.ok()
    }

    pub(super) fn check(&self, holds: bool, finding: impl Display) {
        if !holds {
            self.log(format!("FAILED: {finding}"));
            self.state().findings.push(finding.to_string());
        }
    }

    /// How much longer somebody relies on the lock.
    pub(super) fn relied_on(&self) -> Duration {
        let state = self.state();
        let holders = state.holders.iter().filter(|held| held.is_valid()).map(Held::remaining);
        let terms = state.terms.iter().filter(|term| term.is_valid()).map(|term| term.remaining());
        let promised = state.promised.map(|end| end.saturating_duration_since(Instant::now()));
        holders.chain(terms).chain(promised).max().unwrap_or_default()
    }

    /// Checks a new grant against everything that was promised before it.
    pub(super) fn check_grant(&self, token: u64) {
        let left = self.relied_on();
        self.check(left.is_zero(), format!("two holders: the earlier one has {left:.1?} left"));
        let last = std::mem::replace(&mut self.state().last_token, token);
        self.check(token > last, format!("token {token} follows {last}"));
        self.state().text = None;
    }

    pub(super) fn granted(&self, guard: LockGuard) -> LockGuard {
        if guard.is_valid() {
            self.check_grant(guard.fencing_token().unwrap().get());
        }
        self.state().holders.push(guard.held());
        guard
    }

    /// Makes one attempt as the rival, and releases the lock if that succeeds.
    pub(super) async fn try_rival(&self) -> Option<()> {
        let _turn = self.rivals_turn.lock().await;
        let guard = if self.state().is_semaphore {
            self.store.rival.semaphore(&self.name, 2).try_acquire().await.ok()??.into_guard()
        } else {
            self.store.rival.lock(&self.name).try_acquire().await.ok()??
        };
        self.granted(guard).finish().await;
        Some(())
    }

    /// The store changes only through a request or an expiry. So the rival tries after each
    /// request, and just before a validity ends.
    pub(super) async fn patrol(self: Arc<Self>) {
        loop {
            let pause = self.relied_on().saturating_sub(millis(200)).clamp(millis(150), millis(2_000));
            let _ = timeout(pause, self.changed.notified()).await;
            sleep(millis(50)).await;
            if (self.plan.is_none() || self.fired.initialized()) && self.relied_on() > millis(20) {
                self.try_rival().await;
                self.check_text().await;
            }
        }
    }

    pub(super) async fn check_text(&self) -> Option<()> {
        // On Redis, a late request can bring back an older text until the next renewal.
        let is_late = matches!(self.plan, Some((_, Orphan(_) | RequestLate(_))));
        if is_late && self.store.is_redis() {
            return None;
        }

        let text = self.state().text.clone()?;
        let seen = self.store.other.look(&self.name).await.unwrap().holder()?.who()?;
        let is_current = self.state().text.as_ref() == Some(&text) && !self.relied_on().is_zero();
        self.check(!is_current || seen.contains(&text), format!("others see {seen} instead of {text}"));
        Some(())
    }

    /// Checks a call that has reported the end of the lock. The rival cannot judge that in a
    /// quorum, because it needs the node that the subject lacks.
    pub(super) async fn check_free(&self, call: &str) {
        if self.relied_on().is_zero() {
            let _turn = self.rivals_turn.lock().await;
            let is_taken = self.store.other.look(&self.name).await.unwrap().holder().is_some();
            self.check(!is_taken, format!("{call} succeeded, but the lock is not free"));
        }
    }

    /// Once the fault is over, the lock must become free and the subject must work.
    pub(super) async fn check_recovery(&self, subject: &Locks) {
        sleep(self.relied_on()).await;
        sleep_until(self.fault_end().map_or(Instant::now(), |end| end + millis(300))).await;
        let deadline = Instant::now() + TTL + self.store.rounding() + millis(1_000);
        while self.try_rival().await.is_none() {
            if Instant::now() > deadline {
                return self.check(false, "the lock is stuck after the fault");
            }
            sleep(millis(500)).await;
        }

        if !self.state().is_semaphore {
            match self.ok(subject.lock(&self.name).wait_at_most(millis(15_000)).acquire().await) {
                Some(guard) => self.granted(guard).finish().await,
                None => self.check(false, "the client cannot take the free lock after the fault"),
            }
        }
    }
}

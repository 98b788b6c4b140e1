//! Blocks a thread until a future of the library has completed.
//!
//! The caller may be inside any executor, in the destructor of a thread-local, or in an exit
//! handler. The usual executors keep their state in thread-locals, and panic in those places.

use std::cell::Cell;
use std::pin::{Pin, pin};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

use futures::future::maybe_done;
use tokio::runtime::Handle;

use super::log_thread::EXIT_WAIT;
use super::{LogThread, lock_unchecked};

thread_local! {
    static IS_STAND_IN: Cell<bool> = const { Cell::new(false) };
}

/// Whether this thread makes a call for one that is ending. It must not log, because that one may
/// have locked stdout.
pub(crate) fn is_stand_in() -> bool {
    IS_STAND_IN.get()
}

/// Polls the future on this thread.
pub(crate) fn block_on<F: Future>(future: F) -> F::Output {
    // Tokio's channels stop after a number of steps until their task has yielded, which a blocked
    // thread never does.
    let mut future = pin!(tokio::task::unconstrained(future));

    let signal = Arc::new(Signal::default());
    let waker = Waker::from(Arc::clone(&signal));
    let mut context = Context::from_waker(&waker);

    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut context) {
            return output;
        }
        signal.wait();
    }
}

/// Like [`block_on`], but also works on a thread that is ending.
pub(crate) fn block_on_any_thread<T: Send>(future: impl Future<Output = T> + Send) -> T {
    let mut future = pin!(maybe_done(future));

    loop {
        if let Some(output) = future.as_mut().take_output() {
            return output;
        }
        complete(future.as_mut());
    }
}

fn complete(mut future: Pin<&mut (dyn Future<Output = ()> + Send + '_)>) {
    if !needs_new_thread() {
        return block_on(future);
    }

    let work = || {
        IS_STAND_IN.set(true);
        block_on(future.as_mut());
    };
    let has_run = std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("redlock-call".into());
        thread.spawn_scoped(scope, work).is_ok()
    });
    if !has_run {
        block_on(future);
    }

    // Our own exit handler may have run already.
    LogThread::flush(EXIT_WAIT);
}

/// Waiting on a `watch` channel panics once tokio's thread-local is gone.
fn needs_new_thread() -> bool {
    // Windows does not start a thread while another one runs its destructors.
    !cfg!(windows) && Handle::try_current().is_err_and(|error| error.is_thread_local_destroyed())
}

/// A waker that leaves the thread's park token to an outer executor.
#[derive(Default)]
struct Signal {
    is_woken: Mutex<bool>,
    woken: Condvar,
}

impl Signal {
    fn wait(&self) {
        let waited = self.woken.wait_while(lock_unchecked(&self.is_woken), |is_woken| !*is_woken);
        *waited.unwrap_or_else(PoisonError::into_inner) = false;
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        *lock_unchecked(&self.is_woken) = true;
        self.woken.notify_one();
    }
}

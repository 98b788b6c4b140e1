//! Puts work off until the caller's runtime has run its other tasks.

use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Wake, Waker};

use futures::FutureExt as _;

/// Runs `work` in this thread, once its tokio runtime has run the tasks that are ready. Returns `false`, and runs nothing,
/// outside of a runtime and on the library's own threads.
///
/// A runtime may be blocked, or end. So the work may come late or never, and nothing may depend on it alone.
pub(crate) fn when_idle(work: impl Fn() + Send + Sync + 'static) -> bool {
    if super::real::is_own_thread() {
        return false;
    }
    let later = Arc::new(Later(OnceLock::new()));
    // A runtime keeps the waker of whoever yields until others have run. Without one it is woken at once, and not kept.
    let _ = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(&Waker::from(Arc::clone(&later))));
    Arc::strong_count(&later) > 1 && later.0.set(work).is_ok()
}

struct Later<F>(OnceLock<F>);

impl<F: Fn()> Wake for Later<F> {
    fn wake(self: Arc<Self>) {
        if let Some(work) = self.0.get() {
            // A socket yields when a task has used up its steps. Nothing may yield while the runtime wakes those who have.
            tokio::task::unconstrained(async { work() }).now_or_never();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn work_comes_after_the_tasks_that_are_ready() {
        let (tell, mut told) = tokio::sync::mpsc::unbounded_channel();
        let of_work = tell.clone();
        assert!(when_idle(move || of_work.send("work").unwrap()));
        tokio::spawn(async move { tell.send("task") });
        assert_eq!([told.recv().await, told.recv().await], [Some("task"), Some("work")]);
    }

    #[test]
    fn without_a_runtime_nothing_is_put_off() {
        assert!(!when_idle(|| panic!("it has run")));
    }
}

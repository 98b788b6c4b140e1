//! Imitates a busy runtime, on which a woken task waits for its turn.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures::channel::mpsc::{UnboundedSender, unbounded};
use futures::{FutureExt, StreamExt};

use super::testbed::Testbed;

struct Wakeups(UnboundedSender<()>);

impl Wake for Wakeups {
    fn wake(self: Arc<Self>) {
        // The task may have ended.
        let _ = self.0.unbounded_send(());
    }
}

/// Polls `task` only `lag` after each wake-up.
pub(super) async fn with_lag<T>(testbed: &Testbed<'_>, lag: Duration, task: impl Future<Output = T>) -> T {
    if lag.is_zero() {
        return task.await;
    }

    let (sender, mut wakeups) = unbounded();
    let waker = Waker::from(Arc::new(Wakeups(sender)));
    let mut task = pin!(task);
    loop {
        if let Poll::Ready(output) = task.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }

        wakeups.next().await;
        testbed.pause(lag).await;

        // One poll serves all wake-ups so far.
        while wakeups.next().now_or_never().is_some() {}
    }
}

//! Runs the requests of several clients at the same time.
//!
//! A blocking driver completes a request within one poll, so its requests overlap only on different
//! threads.

use std::sync::{Arc, Barrier};
use std::thread;
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::block_on;
use futures::future::BoxFuture;
use tokio::runtime::Handle;

use super::client::Client;
use super::fixture::Fixture;

/// The common start of a fixed number of racers.
pub(super) struct Race {
    /// `None` on virtual time, which has one thread.
    start: Option<Arc<Barrier>>,
}

/// One client in a race.
pub(super) struct Racer {
    pub(super) client: Client,
    has_thread: bool,
}

impl Race {
    pub(super) fn new(fixture: &Fixture, racers: usize) -> Self {
        if fixture.stage.subject.is_on_virtual_time() {
            return Self { start: None };
        }

        Self { start: Some(Arc::new(Barrier::new(racers))) }
    }

    /// Adds a racer. The returned futures must be awaited together. They pass a racer's panic on.
    pub(super) fn enter<F>(
        &self,
        client: &Client,
        work: impl FnOnce(Racer) -> F,
    ) -> BoxFuture<'static, F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let work = work(Racer { client: client.clone(), has_thread: self.start.is_some() }).boxed();
        let Some(start) = self.start.clone() else { return work };

        let (work, result) = work.remote_handle();
        let runtime = Handle::try_current().ok();
        thread::spawn(move || {
            let _context = runtime.as_ref().map(Handle::enter);
            start.wait();
            block_on(work);
        });
        result.boxed()
    }
}

impl Racer {
    pub(super) async fn pause(&self, duration: Duration) {
        if self.has_thread {
            // A shared timer thread that runs late would wake all racers together.
            thread::sleep(duration);
        } else {
            self.client.sleep(duration).await;
        }
    }
}

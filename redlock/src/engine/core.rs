//! The state that all clones and guards of a `Locks` share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::{Notify, watch};

use crate::engine::coalescing::Coalescer;
use crate::engine::deadline::before;
use crate::engine::driver::Driver;
use crate::engine::holder::HolderInfo;
use crate::engine::hot_names::HotNames;
use crate::engine::monitor::NodeMonitor;
use crate::engine::open_leases::OpenLeases;
use crate::engine::queries::Queries;
use crate::engine::queue::LocalQueue;
use crate::engine::readers::Readers;
use crate::engine::renewal::Renewal;
use crate::engine::settings::Settings;
use crate::engine::surveys::Surveys;
use crate::engine::throttle::Throttle;
use crate::id::slot;
use crate::protocol::RoundLimit;

/// The state that all clones and guards of a `Locks` share. Dropping it ends the background work.
#[derive(Debug)]
pub(crate) struct Core {
    pub(crate) driver: Arc<Driver>,
    pub(crate) settings: Settings,
    /// Host and process id, as every holder stores them on the nodes.
    pub(crate) by: Option<Arc<str>>,
    pub(crate) renewal: Arc<Renewal>,
    /// Releases in the background keep only the queue alive. The core must be dropped with its last user.
    pub(crate) queue: Arc<LocalQueue>,
    pub(crate) readers: Arc<Readers>,
    pub(crate) coalescer: Coalescer,
    pub(super) hot_names: HotNames,
    pub(crate) throttle: Arc<Throttle>,
    /// Whether waiters use the wait queue of the nodes.
    pub(crate) has_wait_queue: bool,
    pub(crate) surveys: Arc<Surveys>,
    pub(crate) queries: Queries,
    pub(crate) open_leases: Arc<OpenLeases>,
    closed: AtomicBool,
    closing: Notify,
    /// Whether leaders must stop. It is separate from `closed`, because the leaders of a replaced default go
    /// on.
    pub(crate) shutdown: watch::Sender<bool>,
}

impl Core {
    /// Starts the background work: renewal, and the monitoring of the nodes.
    pub(crate) fn start(driver: Arc<Driver>, settings: Settings) -> Arc<Self> {
        let renewal = Renewal::start(&driver);
        driver.renewal.get_or_init(|| Arc::downgrade(&renewal));
        // The monitor writes markers.
        if !settings.only_looks {
            NodeMonitor::start(&driver);
        }
        let by = settings.describe_holder.then(|| HolderInfo::of_process(settings.holder_pid()));
        let limit = RoundLimit::new(settings.steps, settings.max_rounds);
        Arc::new(Self {
            throttle: Throttle::new(Arc::clone(&driver.env), driver.meters.clone(), limit),
            has_wait_queue: settings.wait_queue && driver.has_queue(),
            queries: Queries::new(&driver, settings.max_rounds),
            surveys: Surveys::new(&driver, 2 * slot::MOST),
            driver,
            settings,
            by,
            renewal,
            queue: Arc::default(),
            readers: Arc::default(),
            coalescer: Coalescer::default(),
            hot_names: HotNames::default(),
            open_leases: OpenLeases::new(),
            closed: AtomicBool::new(false),
            closing: Notify::new(),
            shutdown: watch::Sender::new(false),
        })
    }

    /// Stops acquisitions and leaders, and releases every lease that no caller has received. Then waits until all
    /// guards are dropped and all releases are settled, for `timeout` at most.
    pub(crate) async fn drain(&self, timeout: Duration) {
        self.close();
        self.open_leases.shut_down(&self.renewal);
        self.queue.shut_down();
        self.shutdown.send_replace(true);
        let env = &*self.driver.env;
        let drained = async {
            self.renewal.emptied().await;
            self.driver.all_settled().await;
        };
        before(env, Some(env.now().saturating_add(timeout)), drained).await;
    }

    /// Stops all acquisitions.
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        self.closing.notify_waiters();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::SeqCst)
    }

    /// Completes once acquiring has stopped.
    pub(crate) async fn closed(&self) {
        // Subscribe before checking, so that a close in between is not missed.
        let closing = self.closing.notified();
        if !self.is_closed() {
            closing.await;
        }
    }
}

impl Drop for Core {
    fn drop(&mut self) {
        if self.driver.was_left_by_fork() {
            return;
        }
        self.renewal.close();
        self.driver.checks.closed.send_replace(true);
        if let Some(health) = &self.driver.health {
            health.close();
        }
        self.driver.linger(self.settings.linger);
    }
}

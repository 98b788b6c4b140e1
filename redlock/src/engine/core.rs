//! The state that all clones and guards of a `Locks` share.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::Notify;

use crate::engine::deadline::before;
use crate::engine::fleet::Driver;
use crate::engine::fleet::monitor::NodeMonitor;
use crate::engine::hold::holder::HolderInfo;
use crate::engine::hold::local_queue::LocalQueues;
use crate::engine::hold::open_leases::OpenLeases;
use crate::engine::hold::open_tickets::OpenTickets;
use crate::engine::hold::recent_names::RecentNames;
use crate::engine::hold::renewal::Renewal;
use crate::engine::period::Refills;
use crate::engine::query::Queries;
use crate::engine::settings::Settings;
use crate::env::Watchdog;
use crate::telemetry::log;

/// The state that all clones and guards of a `Locks` share. Dropping it ends the background work.
pub(crate) struct ClientState {
    pub(crate) driver: Arc<Driver>,
    pub(crate) settings: Settings,
    /// Host and process id, as every holder stores them on the nodes.
    pub(crate) host_and_pid: Option<Arc<str>>,
    pub(crate) renewal: Arc<Renewal>,
    /// The queues of this client's waiters. They have their own `Arc`, so that background releases
    /// do not keep the whole `ClientState` alive.
    pub(crate) local_queues: Arc<LocalQueues>,
    pub(super) recent_names: RecentNames,
    /// Whether waiters use the wait queue of the nodes.
    pub(crate) has_wait_queue: bool,
    pub(crate) queries: Queries,
    pub(crate) open_leases: Arc<OpenLeases>,
    pub(crate) open_tickets: Arc<OpenTickets>,
    pub(super) refills: Refills,
    watchdog: OnceLock<Watchdog>,
    /// Whether acquiring has stopped.
    closed: AtomicBool,
    /// Wakes the waiting acquisitions when `closed` is set.
    closing: Notify,
    /// Whether leaders must stop. This is separate from `closed`, because replacing the default
    /// `Locks` closes it but lets its leaders continue.
    is_shut_down: AtomicBool,
    /// Counts the shutdowns in progress. Each holds a clone of this `Arc` while it waits.
    drains: Arc<()>,
}

impl ClientState {
    /// Starts the background work: renewal, and the monitoring of the nodes.
    pub(crate) fn start(driver: Arc<Driver>, settings: Settings) -> Arc<Self> {
        let renewal = Renewal::start(&driver);
        driver.renewal.get_or_init(|| Arc::downgrade(&renewal));

        // The inspection at the start may have admitted a node already.
        let refills = Refills::default();
        refills.start_due(&driver);

        // Do not start the monitor in a read-only client, because it writes markers.
        if !settings.is_read_only {
            let refills = refills.clone();
            NodeMonitor::start(&driver, move |driver| refills.start_due(driver));
        }

        let host_and_pid = settings.describe_holder.then(|| HolderInfo::of_process(settings.holder_pid()));
        if let Some(rounds) = settings.max_rounds {
            driver.dispatcher.limit_calls(rounds);
        }

        Arc::new(Self {
            has_wait_queue: settings.wait_queue && driver.has_queue(),
            queries: Queries::new(&driver, settings.node_timeout(settings.ttl)),
            driver,
            settings,
            host_and_pid,
            renewal,
            local_queues: Arc::default(),
            recent_names: RecentNames::default(),
            open_leases: OpenLeases::new(),
            open_tickets: OpenTickets::new(),
            refills,
            watchdog: OnceLock::new(),
            closed: AtomicBool::new(false),
            closing: Notify::new(),
            is_shut_down: AtomicBool::new(false),
            drains: Arc::default(),
        })
    }

    /// The watchdog that runs the timers of overrun hooks. It starts on first use, so clients
    /// without such hooks do not pay for its thread.
    pub(crate) fn watchdog(&self) -> &Watchdog {
        self.watchdog.get_or_init(|| Watchdog::start(&self.driver.env))
    }

    /// Stops acquisitions and leaders, withdraws all waiters, and releases every lease that has not
    /// been delivered to a caller. Then waits until all guards are dropped, all releases are
    /// settled and all period records are copied, for `timeout` at most. Returns whether that was
    /// enough time.
    pub(crate) fn drain(&self, timeout: Duration) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let _draining = Arc::clone(&self.drains);

            // Set the shutdown flag before closing, so that an election candidate can tell why the
            // locks were closed.
            self.is_shut_down.store(true, Ordering::SeqCst);
            self.close();
            self.announce_closing();

            // The leases come first, because they show which tickets belong to holders.
            self.open_leases.shut_down(&self.renewal);
            self.open_tickets.shut_down();
            self.local_queues.shut_down();

            // Wait for renewals to end first, and then for releases. This cannot miss a lease,
            // because a guard begins its release before it leaves the renewal schedule.
            let env = &*self.driver.env;
            let drained = async {
                self.renewal.emptied().await;
                self.driver.all_settled().await;
                self.driver.close_idle_sessions().await;
                self.refills.finished().await;
            };
            let is_drained = before(env, Some(env.now().saturating_add(timeout)), drained).await.is_some();
            log::flush();
            is_drained
        })
    }

    /// Whether [`drain`](Self::drain) was ever called.
    pub(crate) fn is_shut_down(&self) -> bool {
        self.is_shut_down.load(Ordering::SeqCst)
    }

    /// Whether a call to [`drain`](Self::drain) is in progress.
    pub(crate) fn is_draining(&self) -> bool {
        Arc::strong_count(&self.drains) > 1
    }

    /// Makes all acquisitions fail at their next action. This wakes nobody, so it may run under a
    /// mutex. Call [`announce_closing`](Self::announce_closing) afterwards.
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
    }

    /// Wakes the waiting acquisitions, so that they find the client closed.
    pub(crate) fn announce_closing(&self) {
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

impl Drop for ClientState {
    fn drop(&mut self) {
        // There is nothing to stop in a forked child, because the background work runs only in the
        // parent.
        if self.driver.is_forked() {
            return;
        }

        self.renewal.close();
        self.driver.checks.closed.send_replace(true);
        if let Some(restart_guard) = &self.driver.restart_guard {
            restart_guard.close();
        }

        // Give pending releases some time to finish, because the process may be about to exit.
        self.driver.linger(self.settings.linger);
        log::flush();
    }
}

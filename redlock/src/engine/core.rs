//! The state that all clones and guards of a `Locks` share.

mod shutdown;

use std::sync::{Arc, OnceLock};

use crate::engine::fleet::Driver;
use crate::engine::fleet::monitor::NodeMonitor;
use crate::engine::hold::description::OwnDescription;
use crate::engine::hold::lease_guard::{Client, LeaseGuard};
use crate::engine::hold::local_queue::LocalQueues;
use crate::engine::hold::lock_key::LockKey;
use crate::engine::hold::open_leases::{OpenLease, OpenLeases};
use crate::engine::hold::open_tickets::OpenTickets;
use crate::engine::hold::renewal::Renewal;
use crate::engine::hold::wait_queue::Enqueued;
use crate::engine::period::Refills;
use crate::engine::query::Queries;
use crate::engine::settings::Settings;
use crate::engine::strays;
use crate::env::Watchdog;
use crate::telemetry::log;
pub(crate) use shutdown::Access;
use shutdown::Closing;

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
    /// Whether waiters use the wait queue of the nodes.
    pub(crate) has_wait_queue: bool,
    pub(crate) queries: Queries,
    pub(crate) open_leases: Arc<OpenLeases>,
    open_tickets: Arc<OpenTickets>,
    /// The tickets of the steps that acquire during a shutdown.
    step_tickets: Arc<OpenTickets>,
    pub(super) refills: Refills,
    watchdog: OnceLock<Watchdog>,
    closing: Closing,
}

impl ClientState {
    /// Starts the background work: renewal, and the monitoring of the nodes.
    pub(crate) fn start(driver: Arc<Driver>, settings: Settings) -> Arc<Self> {
        let renewal = Renewal::start(&driver);
        let open_leases = OpenLeases::new(&driver, &renewal);
        driver.attach(Arc::<OpenLeases>::downgrade(&open_leases), strays::start_check);

        // The inspection at the start may have admitted a node already.
        let refills = Refills::default();
        refills.start_due(&driver);

        // Do not start the monitor in a read-only client, because it writes markers.
        if !settings.is_read_only {
            let refills = refills.clone();
            NodeMonitor::start(&driver, move |driver| refills.start_due(driver));
        }

        let host_and_pid =
            settings.describe_holder.then(|| OwnDescription::of_process(settings.holder_pid()));
        if let Some(rounds) = settings.max_rounds {
            driver.dispatcher.limit_calls(rounds);
        }

        let has_wait_queue = settings.wait_queue && driver.has_queue();
        Arc::new(Self {
            has_wait_queue,
            local_queues: Arc::new(LocalQueues::new(has_wait_queue, settings.acquire_interval)),
            queries: Queries::new(&driver, settings.node_timeout(settings.ttl)),
            driver,
            settings,
            host_and_pid,
            renewal,
            open_leases,
            open_tickets: OpenTickets::new(),
            step_tickets: OpenTickets::new(),
            refills,
            watchdog: OnceLock::new(),
            closing: Closing::default(),
        })
    }

    /// Starts to renew a lease that the nodes have granted, and returns its owner.
    pub(super) fn adopt(
        self: &Arc<Self>,
        open: OpenLease,
        key: &LockKey,
        enqueued: Option<Enqueued>,
    ) -> Box<LeaseGuard> {
        self.renewal.add(&open.lease);

        let waiters = Arc::clone(&self.local_queues);
        let guard = LeaseGuard::new(Arc::<Self>::clone(self), waiters, open, key.clone(), enqueued);
        self.local_queues.held(&guard);
        guard
    }

    /// The watchdog that runs the timers of overrun hooks. It starts on first use, so clients
    /// without such hooks do not pay for its thread.
    pub(crate) fn watchdog(&self) -> &Watchdog {
        self.watchdog.get_or_init(|| Watchdog::start(&self.driver.env))
    }
}

impl Client for ClientState {
    fn is_closed(&self) -> bool {
        Self::is_closed(self)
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

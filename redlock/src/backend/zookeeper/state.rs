//! The state that a node's requests and background tasks use.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join;
use tokio::sync::watch;
use zookeeper_client::{Acls, MultiWriteResult};

use super::attempts::Attempts;
use super::config::ZooKeeperConfig;
use super::leases::Leases;
use super::opening::number;
use super::paths::Tree;
use super::queue::WokenWaiters;
use super::session::Session;
use super::sweep::UsedNames;
use crate::backend::access::credentials::Credentials;
use crate::backend::connection::addresses::StrayLog;
use crate::backend::connection::dial::Dialer;
use crate::backend::connection::dispatch::Dispatch;
use crate::backend::connection::reconnect::Connectivity;
use crate::backend::fault::Fault;
use crate::backend::marker::quarantine::Quarantine;
use crate::env::{Env, MutexGuard, lock};
use crate::id::{Instant, Ttl};
use crate::node::{ClockReading, Effect, Identity, NodeError, NodeErrorKind};
use crate::protections::Protections;
use crate::protocol::safety::addresses::history::History;
use crate::protocol::safety::replacement::{AgedId, QuarantineTimer};

pub(super) struct ZooKeeperState {
    pub(super) address: Arc<str>,
    pub(super) env: Arc<dyn Env>,
    pub(super) config: ZooKeeperConfig,
    pub(super) dialer: Arc<Dialer>,
    pub(super) protections: Protections,
    pub(super) tree: Tree,
    pub(super) dispatch: Arc<Dispatch>,
    pub(super) leases: Leases,
    pub(super) woken: WokenWaiters,
    pub(super) used: UsedNames,
    pub(super) state: Connectivity<Session>,
    /// Whether a session is wanted. It is false from a shutdown until the next request.
    pub(super) needs_session: watch::Sender<bool>,
    pub(super) attempts: Attempts,
    pub(super) quarantine: Quarantine,
    pub(super) strays: StrayLog,
    pub(super) last_credentials: Mutex<Option<Credentials>>,
    history: Mutex<History>,
    clock: Mutex<Option<ClockReading>>,
    /// The counter bound, as last read or written. It is 0 until the first read.
    top: AtomicU64,
    identity: Mutex<Identity>,
    /// The markers of this node's sessions that have not been fenced off yet.
    former: Mutex<Vec<String>>,
}

impl ZooKeeperState {
    pub(super) fn new(config: ZooKeeperConfig, dialer: Arc<Dialer>, protections: Protections) -> Self {
        let env = Arc::clone(&dialer.env);
        let address: Arc<str> = config.address().into();
        let timer = config
            .quarantine
            .unwrap_or_else(|| QuarantineTimer::with_defaults(Ttl::new(config.longest_ttl).ok()));
        Self {
            dispatch: Dispatch::new(&address, &env),
            tree: Tree::new(&config.folder, &config.server.prefix),
            leases: Leases::default(),
            woken: WokenWaiters::default(),
            used: UsedNames::default(),
            state: Connectivity::new(),
            needs_session: watch::Sender::new(true),
            attempts: Attempts::default(),
            quarantine: Quarantine::new(&address, &env, timer).with_restart_guard(config.restart_guard),
            strays: StrayLog::default(),
            last_credentials: Mutex::default(),
            history: Mutex::default(),
            clock: Mutex::default(),
            top: AtomicU64::new(0),
            identity: Mutex::default(),
            former: Mutex::default(),
            address,
            env,
            config,
            dialer,
            protections,
        }
    }

    /// Returns the connected session. Waits only for the first attempt to connect.
    pub(super) async fn session(&self) -> Result<Arc<Session>, NodeError> {
        if !*self.needs_session.borrow() {
            self.needs_session.send_replace(true);
        }

        let session = self.state.first().await.map_err(|failure| failure.to_error(&self.address))?;
        if !session.is_connected() {
            let detail = "not connected to any member of the ensemble at the moment";
            return Err(self.error(NodeErrorKind::Unreachable, detail));
        }

        Ok(session)
    }

    /// Runs a request, and fails it if the node abandons the session in the meantime. Otherwise a
    /// request on a silent connection would block the later requests for the same name.
    pub(super) async fn in_session<T>(
        &self,
        request: impl Future<Output = Result<T, NodeError>>,
    ) -> Result<T, NodeError> {
        let session = self.session().await?;
        tokio::select! {
            biased;
            result = request => result.inspect(|_| session.count_reply()),
            () = session.until_interrupted() => {
                Err(Fault::from(zookeeper_client::Error::ConnectionLoss).to_error(&self.address))
            }
        }
    }

    /// Builds the error for a request that had no effect.
    pub(super) fn error(&self, kind: NodeErrorKind, detail: impl Into<String>) -> NodeError {
        NodeError::not_applied(&self.address, kind, detail)
    }

    /// Converts a client error, for a request that is known to have had no effect.
    pub(super) fn failed(&self, error: zookeeper_client::Error) -> NodeError {
        Fault::from(error).with_effect(Effect::None).to_error(&self.address)
    }

    pub(super) fn acls(&self) -> Acls<'static> {
        if self.config.server.access.login.is_set() { Acls::creator_all() } else { Acls::anyone_all() }
    }

    /// Refuses a TTL that the session cannot outlast.
    pub(super) fn check_ttl(&self, session: &Session, ttl: Duration) -> Result<(), NodeError> {
        let needed = ttl.saturating_add(self.config.overhead());
        if session.timeout >= needed {
            return Ok(());
        }
        let advice = self.advice_on_short_session(session);
        let detail = format!(
            "the session lasts {:?}, but a lock of {ttl:?} needs a session of {needed:?} (the TTL plus 1.5 \
             x touchDelay): {advice}",
            session.timeout,
        );
        Err(self.error(NodeErrorKind::Unsupported, detail))
    }

    /// Lists the settings that would let this session outlast a lock.
    pub(super) fn advice_on_short_session(&self, session: &Session) -> String {
        let longer_session = if session.timeout < self.config.requested() {
            "raise maxSessionTimeout on the servers"
        } else {
            "raise sessionTimeout"
        };
        let allows_locks = session.timeout > self.config.overhead();
        let shorter_locks =
            if allows_locks { "; or lower the TTL, any takeover delay and maxExpiration" } else { "" };

        format!(
            "{longer_session}{shorter_locks}; or lower touchDelay from {:?}, but keep it above tickTime x \
             (syncLimit + 1/2) of the servers plus the latency to them. That key needs [lock.zookeeper], which \
             has the same locks with {}",
            self.config.touch_delay,
            self.config.describe_table_prefix()
        )
    }

    /// The latest reading of the leader's clock.
    pub(super) fn clock(&self) -> Option<ClockReading> {
        *lock(&self.clock)
    }

    /// The leader's time in microseconds; 0 before it has reported any.
    pub(super) fn leader_micros(&self) -> u64 {
        self.clock().map_or(0, |clock| clock.at(self.env.now()))
    }

    /// The leader's time at this node's latest write, in milliseconds.
    pub(super) fn last_write_millis(&self) -> Option<i64> {
        let clock = self.clock()?;
        Some(i64::try_from(clock.taken.as_micros()).ok()?.saturating_add(clock.least) / 1_000)
    }

    /// Records the leader's time from the reply to a write. The time is in whole milliseconds.
    pub(super) fn saw_time(&self, millis: i64, sent: Instant, received: Instant) {
        let Ok(millis) = u64::try_from(millis) else { return };

        // The leader truncates its time, so the true time can be anywhere in that millisecond.
        let early = millis.saturating_mul(1_000);
        let late = early.saturating_add(999);
        let least = ClockReading::new(early, sent, received).least;
        let most = ClockReading::new(late, sent, received).most;

        *lock(&self.clock) = Some(ClockReading { least, most, taken: received });
    }

    /// Records the leader's time from the first transaction result that has a timestamp.
    pub(super) fn saw_results(&self, results: &[MultiWriteResult], sent: Instant) {
        for result in results {
            if let MultiWriteResult::Create { stat, .. } | MultiWriteResult::SetData { stat } = result
                && !stat.is_invalid()
            {
                self.saw_time(stat.mtime, sent, self.env.now());
                return;
            }
        }
    }

    pub(super) fn top(&self) -> u64 {
        self.top.load(Ordering::SeqCst)
    }

    /// Reads the bound of all fencing counters.
    pub(super) async fn counter_bound(&self) -> Result<u64, NodeError> {
        let session = self.session().await?;
        let path = self.tree.top();

        // A follower must catch up with its leader first.
        let (synced, found) = join(session.client.sync(&path), session.client.get_data(&path)).await;
        match synced.and(found) {
            Ok((data, _)) => self.saw_top(number(&data)),
            // No client has used this prefix yet.
            Err(zookeeper_client::Error::NoNode) if !session.registered.initialized() => {}
            Err(error) => return Err(self.failed(error)),
        }

        Ok(self.top())
    }

    pub(super) fn identity(&self) -> Identity {
        lock(&self.identity).clone()
    }

    /// Records the ensemble's id, and starts the quarantine if it is young or has changed. Call
    /// this before a new session serves requests.
    pub(super) fn saw_id(&self, found: Option<AgedId<'_>>, stored_age: Duration) {
        self.quarantine.record_id(found, stored_age);
        lock(&self.identity).instance = found.map(|found| found.id.to_owned());
    }

    pub(super) fn saw_version(&self, version: Option<String>) {
        lock(&self.identity).version = version;
    }

    /// Records a value of the counter bound. The bound never decreases.
    pub(super) fn saw_top(&self, top: u64) {
        self.top.fetch_max(top, Ordering::SeqCst);
    }

    pub(super) fn history(&self) -> MutexGuard<'_, History> {
        lock(&self.history)
    }

    pub(super) fn former(&self) -> MutexGuard<'_, Vec<String>> {
        lock(&self.former)
    }
}

//! Checks that the locks of an isolated master expire before its successor starts granting locks.
//! This matters only where [`succession`](super::succession) cannot stop that master: without the
//! restart guard, or with a single address whose sentinels do not report their number.
//!
//! A master that is cut off from its replicas keeps renewing locks for `min-replicas-max-lag`, and
//! the last renewal is valid for one TTL. Its successor is promoted after
//! `down-after-milliseconds`, and then waits out any quarantine. So the following must hold:
//!
//! ```text
//! lag + TTL + MARGIN <= down-after + quarantine
//! ```
//!
//! Early releases of Redis 6, such as 6.2.6, let scripts write despite `min-replicas-to-write`. The
//! client therefore refuses the grants of a master that reports no good replica.

use std::time::Duration;

use super::SentinelState;
use crate::backend::fault::Fault;
use crate::backend::redis::codec::failure::refused_command;
use crate::backend::redis::codec::server_info::field;
use crate::backend::redis::session::preflight;
use crate::backend::redis::session::state::Session;
use crate::node::{Code, Finding, LockDurations};

const LAG_SETTING: &str = "min-replicas-max-lag";
/// The safety margin. Redis counts the lag in whole seconds and checks it once a second, so a
/// master can stop 2 s late. A sentinel may count from its last successful ping, which can be up to
/// a second before the partition.
const MARGIN: Duration = Duration::from_secs(3);
const DEFAULT_LAG: Duration = Duration::from_secs(10);
/// The lowest lag limit that we advise. Replicas report once a second, so a lower one could stop a
/// healthy master.
const MIN_LAG: Duration = Duration::from_secs(2);

/// The error with which Redis refuses a write for lack of replicas.
const NO_REPLICAS: &str = "NOREPLICAS Not enough good replicas to write";

/// The error for a grant from an isolated master.
pub(super) fn refusal() -> Fault {
    refused_command("writes", NO_REPLICAS)
}

/// Reports an isolated master as unable to grant locks, even if it has accepted the test write.
pub(super) fn report_isolation(state: &SentinelState, findings: &mut [Finding]) {
    for finding in findings {
        if finding.is(Code::MissingReplicas) {
            *finding = Finding::refuses_writes(NO_REPLICAS);

            // A new client has not confirmed any grant yet, so this is how it finds out.
            state.failover.master().was_isolated = true;
        }
    }
}

/// The time for which a master accepts writes after it has lost its replicas.
pub(super) enum WriteLimit {
    Off {
        replicas: usize,
    },
    Lag(Duration),
    /// A limit is in force, but this client cannot read it.
    Unreadable,
}

impl WriteLimit {
    /// `info` is the master's `INFO replication`.
    pub(super) async fn read(state: &SentinelState, session: &Session, info: &str, replicas: usize) -> Self {
        // INFO only has this field while both `min-replicas-to-write` and `min-replicas-max-lag`
        // are enabled.
        if field(info, "min_slaves_good_slaves").is_none() {
            return Self::Off { replicas };
        }

        let query =
            async { Ok::<_, Fault>(preflight::read_setting(&state.node, session, LAG_SETTING).await) };
        let Ok(Some(text)) = state.node.dialer.timed("CONFIG GET", query).await else {
            return Self::Unreadable;
        };
        text.parse().map_or(Self::Unreadable, |seconds| Self::Lag(Duration::from_secs(seconds)))
    }
}

/// The timing settings that a [`WriteLimit`] is checked against.
pub(super) struct FailoverTiming<'a> {
    pub(super) master_name: &'a str,
    /// The lowest `down-after-milliseconds` among the sentinels. `None` if none of them has listed
    /// a replica.
    pub(super) down_after: Option<Duration>,
    pub(super) locks: LockDurations,
}

impl FailoverTiming<'_> {
    pub(super) fn check(&self, limit: &WriteLimit) -> Option<Finding> {
        match (limit, self.down_after) {
            (&WriteLimit::Off { replicas }, _) => Some(self.missing_limit(replicas)),
            (&WriteLimit::Lag(lag), Some(down_after)) => self.check_lag(lag, down_after),
            (WriteLimit::Unreadable, Some(down_after)) => Some(self.unreadable_lag(down_after)),
            (_, None) => Some(
                Code::ReplicaLagUnknown
                    .unknown(format!(
                        "{LAG_SETTING} could not be checked, because no sentinel has listed a replica"
                    ))
                    .with_advice("check again once the sentinels list the replicas"),
            ),
        }
    }

    fn check_lag(&self, lag: Duration, down_after: Duration) -> Option<Finding> {
        if lag <= self.max_lag(down_after) {
            return None;
        }

        let what = format!(
            "has {LAG_SETTING} {}, so a partition can give a lock two holders: {}",
            lag.as_secs(),
            self.describe_rule(down_after)
        );
        Some(Code::IsolatedMaster.warning(what).with_advice(self.remedy(lag, down_after)))
    }

    /// The finding for a lag setting that cannot be read. Most servers keep the default, so it is a
    /// warning if the default would be unsafe.
    fn unreadable_lag(&self, down_after: Duration) -> Finding {
        const HOW_TO_READ: &str = "check it by hand, or allow +config|get on Redis 7 or later";

        let max_lag = self.max_lag(down_after);
        if DEFAULT_LAG <= max_lag {
            let what = format!("{LAG_SETTING} could not be read, and must not exceed {}", max_lag.as_secs());
            return Code::ReplicaLagUnknown.unknown(what).with_advice(HOW_TO_READ);
        }

        let what = format!(
            "{LAG_SETTING} could not be read, and with its default of {} a partition can give a lock two holders: {}",
            DEFAULT_LAG.as_secs(),
            self.describe_rule(down_after)
        );
        Code::ReplicaLagUnknown.warning(what).with_advice(format!(
            "{HOW_TO_READ}; if it is too high, {}",
            self.remedy(DEFAULT_LAG, down_after)
        ))
    }

    fn missing_limit(&self, replicas: usize) -> Finding {
        // With a single replica, `min-replicas-to-write` would stop all locking whenever either
        // server is down.
        let first_step = if replicas < 2 { "run at least two replicas, and then " } else { "" };

        let max_lag = self.down_after.map_or(DEFAULT_LAG, |down_after| self.max_lag(down_after));
        let lag = max_lag.clamp(MIN_LAG, DEFAULT_LAG);
        let last_step =
            if lag > max_lag { format!(", and {}", self.delay_failover(lag)) } else { String::new() };

        // With `min-replicas-to-write`, a new master cannot grant locks until a replica has synced.
        // Redis delays that sync by 5 s by default, so advise turning the delay off.
        let advice = format!(
            "{first_step}set `min-replicas-to-write 1`, `{LAG_SETTING} {}` and `repl-diskless-sync-delay 0` on the \
             master and every replica{last_step}; from then on, plan a failover only while two replicas are in sync",
            lag.as_secs()
        );
        let what = "has no min-replicas-to-write, so an isolated master keeps granting locks alongside its successor";
        Code::IsolatedMaster.warning(what).with_advice(advice)
    }

    /// The longest lag that is still safe, or zero if none is.
    fn max_lag(&self, down_after: Duration) -> Duration {
        let first_grant = down_after.saturating_add(self.locks.quarantine);
        first_grant.saturating_sub(self.locks.ttl.get()).saturating_sub(MARGIN)
    }

    fn describe_rule(&self, down_after: Duration) -> String {
        let LockDurations { ttl, quarantine, .. } = self.locks;
        let quarantine = if quarantine.is_zero() {
            String::new()
        } else {
            format!(" plus the quarantine ({quarantine:?})")
        };
        format!(
            "the lag plus the TTL ({:?}) plus {MARGIN:?} must not exceed down-after-milliseconds ({down_after:?}){quarantine}",
            ttl.get()
        )
    }

    fn remedy(&self, lag: Duration, down_after: Duration) -> String {
        let on_sentinels = self.delay_failover(lag);
        let max_lag = self.max_lag(down_after);
        if max_lag < MIN_LAG {
            return on_sentinels;
        }
        format!(
            "set `{LAG_SETTING} {}` on the master and every replica, or {on_sentinels}",
            max_lag.as_secs()
        )
    }

    /// The advice that makes the sentinels wait long enough for this lag.
    fn delay_failover(&self, lag: Duration) -> String {
        let last_expiry = lag.saturating_add(self.locks.ttl.get()).saturating_add(MARGIN);
        let millis = last_expiry.saturating_sub(self.locks.quarantine).as_millis();
        format!("run `SENTINEL SET {} down-after-milliseconds {millis}` on every sentinel", self.master_name)
    }
}

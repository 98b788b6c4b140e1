//! Reads the slots of a Cluster at the beginning, and whenever they may have changed.

use std::sync::{Arc, Mutex};

use futures::FutureExt;
use futures::future::{join, pending, select, select_all};
use tokio::sync::{Notify, watch};

use super::map::{Map, Range, View, read};
use crate::backend::common::dial::Dialer;
use crate::backend::common::endpoint::Endpoint;
use crate::backend::common::failure::{Failure, permanent_kind};
use crate::backend::common::reconnect::{ConnectionState, longest_pause};
use crate::backend::common::task::sleep;
use crate::backend::redis::RedisNode;
use crate::backend::redis::config::RedisConfig;
use crate::backend::redis::transport::topology_query::Queries;
use crate::compact::join_all;
use crate::env::{Env, lock};
use crate::id::Instant;
use crate::node::NodeErrorKind;
use crate::node::clock::NodeClock;
use crate::protections::Protections;

/// The state that the node and its task share.
pub(super) struct Core {
    pub(super) config: RedisConfig,
    pub(super) dialer: Arc<Dialer>,
    pub(super) queries: Queries,
    pub(super) protections: Protections,
    pub(super) env: Arc<dyn Env>,
    pub(super) seeds: Vec<Endpoint>,
    pub(super) view: watch::Sender<View>,
    /// Somebody has a reason to look again.
    pub(super) look: Notify,
    /// The member that knows of the latest change.
    pub(super) informant: Mutex<Option<Endpoint>>,
    /// The clocks of former masters may be behind ours. Their deadlines may pass this much later, in
    /// microseconds.
    pub(super) retired: Mutex<u64>,
}

impl Core {
    /// Requests a look at the slots, which asks this member first.
    pub(super) fn look_at_slots(&self, informant: Endpoint) {
        *lock(&self.informant) = Some(informant);
        self.look.notify_one();
    }

    fn masters(&self) -> Vec<Arc<RedisNode>> {
        match &*self.view.borrow() {
            View::Known(map) => map.masters().to_vec(),
            _ => Vec::new(),
        }
    }
}

/// Runs until the node is dropped.
pub(super) async fn keep(core: Arc<Core>) {
    let seeds = core.config.topology.named_hosts().map(|seed| follow_seed(&core, seed));
    join(follow_slots(&core), join_all(seeds)).await;
}

/// Reads the slots from a seed whose name has moved to another Cluster. Masters are mostly known by their IP
/// addresses, so their own connections would not notice.
async fn follow_seed(core: &Core, seed: &Endpoint) {
    let is_same_cluster = |_| async {
        let ranges = read_slots(core, seed).await?;
        let masters = core.masters();
        Ok(ranges.iter().any(|range| masters.iter().any(|master| master.server() == range.master)))
    };
    loop {
        core.dialer.until_moved(seed, Vec::new(), is_same_cluster).await;
        core.look_at_slots(seed.clone());
    }
}

async fn follow_slots(core: &Core) {
    let mut failures: u32 = 0;
    loop {
        let helped = look(core).await;
        failures = if helped { 0 } else { failures.saturating_add(1) };
        // The pause is at least half of its length, so that members are not asked all the time.
        let longest = longest_pause(failures.saturating_add(1));
        let random = u32::try_from(core.env.jitter() % 1_000).unwrap_or(0);
        sleep(&*core.env, longest / 2 + longest / 2 * random / 1_000).await;
        if failures == 0 || !core.masters().is_empty() {
            reason(core).await;
        }
    }
}

/// Completes when there is a reason to look again.
async fn reason(core: &Core) {
    let masters = core.masters();
    let any_failing = async {
        if masters.is_empty() {
            return pending().await;
        }
        select_all(masters.iter().map(|master| until_failing(core, master).boxed())).await;
    };
    select(std::pin::pin!(core.look.notified()), std::pin::pin!(any_failing)).await;
}

/// Completes when a master is down or silent.
async fn until_failing(core: &Core, master: &Arc<RedisNode>) {
    tokio::select! {
        biased;
        _ = master.core.state.wait_for(ConnectionState::is_down) => return,
        () = master.core.ttls.until_silence_is_excused() => {}
    }

    // The silent master still counts as connected, and must not be the first that is asked.
    let is_other = |other: &Arc<RedisNode>| !Arc::ptr_eq(other, master) && !other.core.state.now().is_down();
    if let Some(other) = core.masters().into_iter().find(is_other) {
        lock(&core.informant).get_or_insert(other.server());
    }
}

/// Reads the slots and publishes them. Says whether all masters are connected.
async fn look(core: &Core) -> bool {
    match ask_members(core).await {
        Ok(ranges) => {
            let old = core.masters();
            let map = Map::new(ranges, |address| {
                let known = old.iter().find(|master| master.server() == *address);
                known.map_or_else(|| begin(core, address), Arc::clone)
            });
            let gone = old.iter().filter(|old| !map.masters().iter().any(|new| Arc::ptr_eq(old, new)));
            gone.for_each(|master| retire(core, master));
            let is_down = |master: &Arc<RedisNode>| master.core.state.now().is_down();
            let all_up = !map.masters().iter().any(is_down);
            core.view.send_replace(View::Known(Arc::new(map)));
            all_up
        }
        Err(failure) => {
            crate::telemetry::events::slots_unknown(&core.config.address(), &failure.detail);
            // The known slots stay. The masters themselves report what is wrong with them.
            core.view.send_if_modified(|view| {
                let knows_nothing = !matches!(view, View::Known(_));
                if knows_nothing {
                    *view = View::Unknown(failure);
                }
                knows_nothing
            });
            false
        }
    }
}

fn begin(core: &Core, master: &Endpoint) -> Arc<RedisNode> {
    let config = core.config.at(master);
    RedisNode::launch(config, Arc::clone(&core.dialer), Arc::clone(&core.env), core.protections)
}

/// Notes how far the clock of a former master may be behind ours. It gets no new requests, but may still run
/// old ones.
fn retire(core: &Core, master: &RedisNode) {
    let behind = behind(&master.times(), core.env.now());
    let mut retired = lock(&core.retired);
    *retired = behind.max(*retired);
}

/// How much later, in microseconds, deadlines may pass by the node's clock than by ours.
fn behind(clock: &NodeClock, now: Instant) -> u64 {
    clock.settled_after(now).map_or(0, |settled| settled.saturating_sub(clock.at(now).unwrap_or(0)))
}

/// Asks the member that knows of the latest change first, then connected masters, then the seeds. The first
/// reply counts.
async fn ask_members(core: &Core) -> Result<Vec<Range<Endpoint>>, Failure> {
    let mut members: Vec<Endpoint> = Vec::new();
    members.extend(lock(&core.informant).take());
    let masters = core.masters();
    let is_up = |master: &&Arc<RedisNode>| master.core.state.now().session().is_some();
    members.extend(masters.iter().filter(is_up).map(|master| master.server()));
    members.extend(core.seeds.iter().cloned());
    // One that cannot be reached is not tried twice.
    let mut failed: Vec<(Endpoint, Failure)> = Vec::new();
    for member in members {
        if failed.iter().any(|(asked, _)| *asked == member) {
            continue;
        }
        match read_slots(core, &member).await {
            Ok(ranges) => return Ok(ranges),
            Err(failure) => failed.push((member, failure)),
        }
    }
    Err(no_map(&failed))
}

async fn read_slots(core: &Core, member: &Endpoint) -> Result<Vec<Range<Endpoint>>, Failure> {
    let frame =
        core.queries.ask(&core.config.at(member), &core.dialer, "CLUSTER", vec!["SLOTS".into()]).await?;
    let ranges = read(&frame, member)?;
    #[cfg(feature = "_tls")]
    if let Some(tls) = &core.dialer.tls {
        tls.aliases.set_reported(super::map::names(&frame, member));
    }
    Ok(ranges)
}

fn no_map(failed: &[(Endpoint, Failure)]) -> Failure {
    let alone = failed.iter().find(|(_, failure)| failure.detail.contains("cluster support disabled"));
    if let Some((member, _)) = alone {
        let detail = format!(
            "{member} is not a member of a Redis Cluster (cluster_enabled:0), which cluster = true or \
             several addrs ask for; independent masters belong in [lock.redlock]: nodes = [...], or \
             LocksBuilder::nodes"
        );
        return Failure::new(NodeErrorKind::Unsupported, detail);
    }
    let kind = permanent_kind(failed.iter().map(|(_, failure)| failure.kind));
    let details: Vec<_> =
        failed.iter().map(|(member, failure)| format!("{member}: {}", failure.detail)).collect();
    let detail = format!("no member of the Cluster reports the slot map: {}", details.join("; "));
    Failure::new(kind.unwrap_or(NodeErrorKind::Unreachable), detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(kind: NodeErrorKind, detail: &str) -> (Endpoint, Failure) {
        (Endpoint { host: "h".to_owned(), port: 1 }, Failure::new(kind, detail))
    }

    #[test]
    fn backward_clock_step_delays_deadlines() {
        let at = |micros: u64| Instant::from_nanos(micros * 1_000);
        let mut clock = NodeClock::default();
        clock.sample(60_000_000, at(0), at(0));
        assert_eq!(behind(&clock, at(5)), 0, "no deadline was ever stated");
        assert!(clock.deadline(at(0)).is_some());
        assert_eq!(behind(&clock, at(5)), 0);
        clock.sample(1_000_000, at(0), at(0));
        assert_eq!(behind(&clock, at(5)), 59_000_000);
        clock.begin_anew();
        assert!(behind(&clock, at(5)) > 59_000_000, "for ever, as far as we know");
    }

    #[test]
    fn server_without_cluster_support_gets_advice() {
        let refused = "the server refused CLUSTER: ERR This instance has cluster support disabled";
        let unreachable = failed(NodeErrorKind::Unreachable, "connection refused");
        let failure = no_map(&[unreachable, failed(NodeErrorKind::Protocol, refused)]);
        assert_eq!(failure.kind, NodeErrorKind::Unsupported);
        assert!(failure.detail.contains("[lock.redlock]"), "{}", failure.detail);
    }

    #[test]
    fn permanent_error_outranks_a_transient_one() {
        let unreachable = failed(NodeErrorKind::Unreachable, "connection refused");
        let denied = failed(NodeErrorKind::Denied, "NOAUTH");
        assert_eq!(no_map(&[unreachable.clone(), denied]).kind, NodeErrorKind::Denied);
        let failure = no_map(&[unreachable]);
        assert_eq!(failure.kind, NodeErrorKind::Unreachable);
        assert_eq!(failure.detail, "no member of the Cluster reports the slot map: h:1: connection refused");
    }
}

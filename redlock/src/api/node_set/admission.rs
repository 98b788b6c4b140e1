//! Ends the quarantines of nodes that a change needs, so that the change works without running clients.

use std::collections::BTreeMap;
use std::time::Duration;

use super::view::View;
use super::{Members, NodeSetChange, NodeSetError, Progress};
use crate::id::{Incarnation, Instant, Marker, Stage};
use crate::node::{Mark, MarkRequest};
use crate::protocol::safety::restart::{self, Agreed, ObservedNode};

/// Nodes in quarantine, with the time since which we have watched them. The end of a quarantine is checked by
/// our clock too, because the node's own clock may have been set.
#[derive(Debug, Default)]
pub(super) struct Quarantines(BTreeMap<(usize, Incarnation), Instant>);

impl Quarantines {
    pub(super) fn watch(&mut self, view: &View<'_>, now: Instant) {
        for (node, marker) in view.quarantined() {
            self.0.entry((node, marker.incarnation)).or_insert(now);
        }
    }

    fn since(&self, node: usize, marker: &Marker) -> Option<Instant> {
        self.0.get(&(node, marker.incarnation)).copied()
    }
}

/// How long to wait before a node is asked again whose clock may be slightly behind.
const PAUSE: Duration = Duration::from_millis(50);

impl NodeSetChange {
    /// About how long [`open`](NodeSetChange::open) will take. Zero, unless the new set has no quorum without
    /// the added node, for example when one node becomes two. Then `open` waits for that node's quarantine.
    /// Changes nothing. Cancel safe.
    ///
    /// # Errors
    /// As [`progress`](NodeSetChange::progress).
    pub async fn time_to_open(&self) -> Result<Duration, NodeSetError> {
        let view = self.look().await?;
        let must_wait = match (self.progress_of(&view)?, self.plan.members) {
            (Progress::Closing | Progress::Done, _) | (_, Members::Leaves(_)) => false,
            (_, Members::Joins(node)) => view.needs(node),
        };
        Ok(if must_wait { self.wait } else { Duration::ZERO })
    }

    /// Waits for the quarantine of the added node, and ends it. The node was in no quorum of the old set. So
    /// a quorum of the old set knows every token that its counters must exceed.
    pub(super) async fn admit_joining(&self, joining: usize) -> Result<(), NodeSetError> {
        let floor = |view: &View<'_>, _| {
            (view.old_nodes_with_ceiling() >= self.plan.before.size()).then(|| view.ceiling())
        };
        self.admit(Quarantines::default(), floor, |view| Ok(!view.needs(joining))).await
    }

    /// Waits until a quorum of the settled new set is out of quarantine. Ends quarantines whose time has
    /// passed.
    pub(super) async fn admit_enough(&self, quarantines: Quarantines) -> Result<(), NodeSetError> {
        let floor = |view: &View<'_>, node| {
            let nodes: Vec<usize> = view.new_nodes().collect();
            let seen =
                |&node: &usize| ObservedNode { standing: view.standings[node], ceiling: view.ceilings[node] };
            let place = nodes.iter().position(|&new| new == node)?;
            let ours = self.plan.charter(view.fleet().ok()?, Stage::Settled);
            let agreed = Agreed { ours, marks: Some(ours) };
            restart::floor(place, &nodes.iter().map(seen).collect::<Vec<_>>(), self.plan.after, agreed, true)
        };
        self.admit(quarantines, floor, |view| Ok(view.progress()? == Progress::Done)).await
    }

    /// Ends quarantines of nodes of the new set until `is_enough`. Each must also have lasted for `wait` by
    /// our clock.
    async fn admit(
        &self,
        mut quarantines: Quarantines,
        floor: impl Fn(&View<'_>, usize) -> Option<u64>,
        is_enough: impl Fn(&View<'_>) -> Result<bool, NodeSetError>,
    ) -> Result<(), NodeSetError> {
        let env = &self.driver.env;
        let mut limit = None;
        loop {
            let view = self.look().await?;
            if is_enough(&view)? {
                return Ok(());
            }
            let now = env.now();
            quarantines.watch(&view, now);
            let end = |(node, marker): (usize, Marker)| {
                let since = quarantines.since(node, &marker)?;
                Some((node, marker, since.saturating_add(self.wait)))
            };
            let ends: Vec<_> = view.quarantined().filter_map(end).collect();
            let Some(next) = ends.iter().map(|(.., end)| *end).max() else {
                return Err(view.too_few(self.plan.after.size(), view.settled()));
            };
            // Wait at most twice the time, for a node with a slow clock.
            if now > *limit.get_or_insert(next.saturating_add(self.wait)) {
                return Err(view.too_few(self.plan.after.size(), view.settled()));
            }
            let over: Vec<_> = ends.iter().filter(|(.., end)| *end <= now).collect();
            let known =
                over.iter().filter_map(|(node, marker, _)| Some((*node, marker, floor(&view, *node)?)));
            let known: Vec<_> = known.collect();
            if known.is_empty() && !over.is_empty() {
                return Err(view.too_few(self.plan.after.size(), view.settled()));
            }
            for &(node, marker, floor) in &known {
                self.mark(node, MarkRequest::new(marker.charter, Mark::Admit { floor })).await;
            }
            // If no quarantine was over, sleep until the first one is. Otherwise ask again soon, because a
            // server's clock may be slightly behind.
            let first = ends.iter().map(|(.., end)| *end).min().filter(|_| over.is_empty());
            env.sleep_until(first.unwrap_or(now.saturating_add(PAUSE))).await;
        }
    }
}

//! The reports of all clients so far.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::holds::ReportedHold;
use super::protocol::{Line, ProtocolError};
use super::usage::Usage;
use crate::fault::{Grants, HoldChange, HoldWatcher, Holder, LineWatcher, Prolongation, ReportLine};

/// Bounds the memory of a run.
const MAX_HOLDS: usize = 500_000;

#[derive(Default)]
pub(super) struct Reports {
    pub(super) holds: Vec<ReportedHold>,
    /// The open holds, by their index in `holds`.
    pub(super) holders: BTreeMap<usize, Holder>,
    pub(super) usage: Usage,
    pub(super) prolong: Prolong,
    pub(super) grants: Grants,
    pub(super) watcher: Option<HoldWatcher>,
    pub(super) line_watcher: Option<LineWatcher>,
    pub(super) has_validities: bool,
    pub(super) max_validity: Duration,
    /// Whether any line has followed an `enter`.
    pub(super) has_second_line: bool,
    pub(super) has_tokens: bool,
    pub(super) has_releases: bool,
    /// The clients in a graceful stop.
    pub(super) stopping: BTreeSet<usize>,
    /// The time from the first byte of a line to its end.
    pub(super) line_timeout: Duration,
    /// The first error, which ends the run.
    pub(super) error: Option<String>,
}

/// A request to delay one reply, so that a short hold lasts until a slow fault has taken effect.
#[derive(Default, PartialEq, Eq)]
pub(super) enum Prolong {
    #[default]
    Idle,
    Requested {
        ttl: Duration,
        request: Prolongation,
    },
    Granted(Holder),
}

/// The state of one connection.
pub(super) struct Task {
    pub(super) client: usize,
    pub(super) hold: Option<usize>,
    pub(super) connected_at: u64,
    pub(super) last_ok: u64,
}

impl Reports {
    /// Records a line, and returns the delay of its reply.
    pub(super) fn record(&mut self, task: &mut Task, at: u64, line: Line) -> Result<Duration, ProtocolError> {
        if let Some(watcher) = &self.line_watcher {
            let Task { client, connected_at, last_ok, .. } = *task;
            watcher(&ReportLine { client, at, connected_at, last_ok });
        }
        self.has_second_line |= task.hold.is_some();

        match (line, task.hold) {
            (Line::Enter { .. }, Some(_)) => return Err(ProtocolError::AlreadyInside),
            (Line::Valid(_) | Line::Alive | Line::Leave, None) => return Err(ProtocolError::NotInside),
            (Line::Enter { name, token, is_shared }, None) => {
                let index = self.begin_hold(task, at, name, token, is_shared);
                return Ok(self.delay(index, None));
            }
            (Line::Valid(remaining), Some(index)) => {
                self.holds[index].valid(at, task.last_ok, remaining);
                self.has_validities = true;
                self.max_validity = self.max_validity.max(remaining);
                return Ok(self.delay(index, Some(remaining)));
            }
            (Line::Alive, Some(index)) => self.holds[index].alive(at),
            (Line::Leave, Some(index)) => {
                self.holds[index].leave(at);
                self.has_releases = true;
                self.end_hold(task, HoldChange::Left);
            }
        }

        Ok(Duration::ZERO)
    }

    /// Returns the index of the new hold.
    fn begin_hold(
        &mut self,
        task: &mut Task,
        at: u64,
        name: String,
        token: Option<u64>,
        is_shared: bool,
    ) -> usize {
        self.has_tokens |= token.is_some();
        self.usage.enter(&name, task.client, at);

        let index = self.holds.len();
        task.hold = Some(index);
        self.holders.insert(index, Holder { client: task.client, name: name.clone(), since: at });
        self.notify(index, HoldChange::Entered);
        self.holds.push(ReportedHold::enter(at, task.client, name, token).shared(is_shared));

        if index == MAX_HOLDS {
            self.fail(format!(
                "more than {MAX_HOLDS} holds were reported; shorten --for, or hold for longer"
            ));
        }
        index
    }

    pub(super) fn close(&mut self, task: &mut Task) {
        self.end_hold(task, HoldChange::Abandoned);
    }

    fn end_hold(&mut self, task: &mut Task, change: HoldChange) {
        if let Some(index) = task.hold.take() {
            self.notify(index, change);
            self.holders.remove(&index);
            self.usage.end(&self.holds[index].name, redlock::Instant::now().as_nanos());
            self.grants.forget(task.client, &self.holds[index].name, change == HoldChange::Left);
        }
    }

    fn notify(&self, index: usize, change: HoldChange) {
        if let Some(watcher) = &self.watcher {
            watcher(&self.holders[&index], change);
        }
    }

    /// Whether an exclusive hold and another hold of its lock are open.
    pub(super) fn has_overlap(&self) -> bool {
        let mut names = BTreeMap::new();
        for (&index, holder) in &self.holders {
            let is_shared = self.holds[index].is_shared;
            let earlier = names.insert(&holder.name, is_shared);
            if earlier.is_some_and(|was_shared| !(was_shared && is_shared)) {
                return true;
            }
        }

        false
    }

    pub(super) fn fail(&mut self, error: String) {
        self.error.get_or_insert(error);
    }

    /// A lower bound of the TTL that a new hold has left.
    fn least_remaining(&self, index: usize, ttl: Duration) -> Option<Duration> {
        let Holder { client, name, since } = &self.holders[&index];
        let granted = if self.grants.has_traffic() {
            self.grants.earliest(*client, name, *since, ttl)?
        } else {
            // The commands of other stores are not parsed. Their grant follows the previous
            // exclusive hold.
            self.holds[..index].iter().rfind(|hold| hold.name == *name && !hold.is_shared)?.last_line
        };

        ttl.checked_sub(Duration::from_nanos(since.saturating_sub(granted)))
    }

    fn delay(&mut self, index: usize, remaining: Option<Duration>) -> Duration {
        let Prolong::Requested { ttl, ref request } = self.prolong else { return Duration::ZERO };
        if request.name.as_ref().is_some_and(|name| *name != self.holders[&index].name) {
            return Duration::ZERO;
        }

        let remaining = match remaining {
            None if !self.has_validities => self.least_remaining(index, ttl),
            reported => reported,
        };
        let Some(remaining) = remaining.filter(|&remaining| remaining >= ttl * 2 / 3) else {
            return Duration::ZERO;
        };

        // A program without `valid` also needs time for its work, because it cannot notice the
        // delay.
        let limit = if self.has_validities { ttl * 7 / 8 } else { ttl * 2 / 3 };
        let delay = (remaining.min(ttl) * 7 / 8).min(limit).min(request.at_most);
        self.prolong = Prolong::Granted(self.holders[&index].clone());
        delay
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use redlock_testkit::network::{Command, Message, Reply, Stage, Value};

    use super::*;
    use crate::history::from_millis;

    /// The delay of an `enter` at 2,000 ms, with a TTL of 1,200 ms. Each write has its time and its
    /// reply.
    fn delay_after(writes: &[(u64, &str, i64)]) -> u128 {
        let ttl = Duration::from_millis(1_200);
        let prolong = Prolong::Requested { ttl, request: Prolongation { name: None, at_most: ttl } };
        let mut reports = Reports { prolong, ..Reports::default() };
        for &(at, command, reply) in writes {
            let mut arguments: Vec<_> = command.split(' ').map(str::to_owned).collect();
            let name = arguments.remove(0);
            let script = arguments[0].parse().ok();
            reports.grants.record(&Message {
                client: 0,
                node: 0,
                connection: 0,
                at: redlock::Instant::from_nanos(from_millis(at)),
                stage: Stage::Received,
                command: Arc::new(Command { name, arguments, script }),
                reply: Some(Arc::new(Reply { is_aggregate: false, values: vec![Value::Integer(reply)] })),
                source: None,
            });
        }
        let mut task = Task { client: 0, hold: None, connected_at: 0, last_ok: 0 };
        let enter = Line::Enter { name: "job".to_owned(), token: None, is_shared: false };
        reports.record(&mut task, from_millis(2_000), enter).unwrap().as_millis()
    }

    #[test]
    fn a_fresh_hold_is_extended_within_its_ttl() {
        assert_eq!(delay_after(&[(1_000, "INCR statistics", 1), (1_990, "SETNX job a", 1)]), 800);
        assert_eq!(delay_after(&[(1_000, "EVALSHA 1 1 job a", 1), (1_600, "EVALSHA 1 1 job b", 1)]), 700);
    }

    #[test]
    fn a_late_entry_is_not_extended() {
        assert_eq!(delay_after(&[(1_000, "SETNX job a", 1), (1_990, "SETNX job b", 0)]), 0);
        assert_eq!(delay_after(&[(1_000, "EVALSHA 1 1 job", 0), (1_990, "EVALSHA 2 1 job", 1)]), 0);
        assert_eq!(delay_after(&[(1_000, "EVALSHA 1 1 job a", 1), (1_990, "EVALSHA 1 1 job b", 0)]), 0);
        assert_eq!(delay_after(&[]), 0);
    }
}

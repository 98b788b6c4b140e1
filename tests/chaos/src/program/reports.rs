//! The reports of all clients so far.

use std::collections::BTreeMap;
use std::time::Duration;

use super::holds::ReportedHold;
use super::protocol::{Line, ProtocolError};
use crate::fault::{HoldChange, HoldWatcher, Holder, LineWatcher, Prolongation, ReportLine};

/// Bounds the memory of a run.
const MAX_HOLDS: usize = 500_000;

#[derive(Default)]
pub(super) struct Reports {
    pub(super) holds: Vec<ReportedHold>,
    /// The open holds, by their index in `holds`.
    pub(super) holders: BTreeMap<usize, Holder>,
    pub(super) prolong: Prolong,
    pub(super) watcher: Option<HoldWatcher>,
    pub(super) line_watcher: Option<LineWatcher>,
    pub(super) has_validities: bool,
    pub(super) has_tokens: bool,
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
        match (line, task.hold) {
            (Line::Enter { .. }, Some(_)) => return Err(ProtocolError::AlreadyInside),
            (Line::Valid(_) | Line::Alive | Line::Leave, None) => return Err(ProtocolError::NotInside),
            (Line::Enter { name, token, is_shared }, None) => {
                self.has_tokens |= token.is_some();
                let index = *task.hold.insert(self.holds.len());
                self.holders.insert(index, Holder { client: task.client, name: name.clone(), since: at });
                self.notify(index, HoldChange::Entered);
                self.holds.push(ReportedHold::enter(at, task.client, name, token).shared(is_shared));
                if index == MAX_HOLDS {
                    self.fail(format!(
                        "more than {MAX_HOLDS} holds were reported; shorten --for, or hold for longer"
                    ));
                }
                return Ok(self.delay(index, None));
            }
            (Line::Valid(remaining), Some(index)) => {
                self.holds[index].valid(at, task.last_ok, remaining);
                self.has_validities = true;
                return Ok(self.delay(index, Some(remaining)));
            }
            (Line::Alive, Some(index)) => self.holds[index].alive(at),
            (Line::Leave, Some(index)) => {
                self.holds[index].leave(at);
                self.end_hold(task, HoldChange::Left);
            }
        }
        Ok(Duration::ZERO)
    }

    pub(super) fn close(&mut self, task: &mut Task) {
        self.end_hold(task, HoldChange::Abandoned);
    }

    fn end_hold(&mut self, task: &mut Task, change: HoldChange) {
        if let Some(index) = task.hold.take() {
            self.notify(index, change);
            self.holders.remove(&index);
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
        self.holders.iter().any(|(&index, holder)| {
            let is_shared = self.holds[index].is_shared;
            names.insert(&holder.name, is_shared).is_some_and(|was_shared| !(was_shared && is_shared))
        })
    }

    pub(super) fn fail(&mut self, error: String) {
        self.error.get_or_insert(error);
    }

    fn delay(&mut self, index: usize, remaining: Option<Duration>) -> Duration {
        let Prolong::Requested { ttl, ref request } = self.prolong else { return Duration::ZERO };
        if request.name.as_ref().is_some_and(|name| *name != self.holders[&index].name) {
            return Duration::ZERO;
        }
        let delay = match remaining {
            Some(remaining) if remaining >= ttl * 2 / 3 => remaining.min(ttl) * 7 / 8,
            None if !self.has_validities => ttl * 2 / 3,
            _ => return Duration::ZERO,
        };
        let delay = delay.min(request.at_most);
        self.prolong = Prolong::Granted(self.holders[&index].clone());
        delay
    }
}

//! The rows of the tables: where the servers are, what the clients do, and for how long.

use std::time::Duration;

use super::Effort;
use crate::Result;
use crate::contention::HOLD;
use crate::contention::client::{Order, Strategy};
use crate::figures::counted;

/// The blocks of contended locks are so many times as long as the others.
const CONTENDED_FACTOR: u32 = 2;
/// A distant queue serves only a few waiters a second.
const DISTANT_FACTOR: u32 = 3;
/// Distant pollers need dozens of round trips to reach a steady rate.
const POLLING_FACTOR: u32 = 6;
/// The library's tasks leave a gap only every few seconds. A block without several of those would
/// flatter it.
const FACTOR_WITH_GAPS: u32 = 8;

/// The tasks of a process that want the same lock, where there are several.
pub(super) const TASKS: u32 = 4;
/// The pause of a task between two calls, in the rows that have one.
pub(super) const PAUSE_BETWEEN_CALLS: Duration = Duration::from_millis(20);
/// The library passes a lock on through the nodes after a hold of this length.
pub(super) const LONG_HOLD: Duration = Duration::from_millis(120);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    Near,
    Far,
    Mixed,
    SingleNear,
    SingleFar,
}

impl Layout {
    fn name(self) -> &'static str {
        match self {
            Self::Near => "2 ms",
            Self::Far => "40 ms",
            Self::Mixed => "2+2+80 ms",
            Self::SingleNear => "2 ms, single",
            Self::SingleFar => "40 ms, single",
        }
    }

    /// The round trip to each server in milliseconds, the shortest first.
    pub(super) fn round_trips(self) -> &'static [u64] {
        match self {
            Self::Near => &[2, 2, 2],
            Self::Far => &[40, 40, 40],
            Self::Mixed => &[2, 2, 80],
            Self::SingleNear => &[2],
            Self::SingleFar => &[40],
        }
    }

    pub(super) fn is_single(self) -> bool {
        self.round_trips().len() == 1
    }

    fn is_far(self) -> bool {
        matches!(self, Self::Far | Self::SingleFar)
    }
}

/// The workload of a row.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Load {
    Free { tasks: u32 },
    NextTask,
    OneLock(Rivals),
    ColdStart,
}

/// The callers that compete for one lock.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rivals {
    Processes,
    ManyProcesses,
    Tasks,
    PausingTasks,
}

#[derive(Clone, Copy)]
pub(super) struct Row {
    pub(super) layout: Layout,
    pub(super) load: Load,
    /// The library's strategy.
    pub(super) ours: Strategy,
}

/// The rows that `--only` selects. A whole label selects only its own row.
pub(super) fn chosen(effort: &Effort) -> Vec<Row> {
    let mut rows = all(effort);
    if effort.only.is_empty() {
        return rows;
    }

    let labels: Vec<_> = rows.iter().map(|row| row.label(effort)).collect();
    let selects =
        |text: &String, label: &str| if labels.contains(text) { label == text } else { label.contains(text) };
    rows.retain(|row| effort.only.iter().any(|text| selects(text, &row.label(effort))));
    rows
}

fn all(effort: &Effort) -> Vec<Row> {
    let layouts = [Layout::Near, Layout::Far, Layout::Mixed, Layout::SingleNear, Layout::SingleFar];

    let mut loads: Vec<_> = effort.tasks.iter().map(|&tasks| Load::Free { tasks }).collect();
    loads.push(Load::NextTask);
    loads.extend(
        [Rivals::Processes, Rivals::Tasks, Rivals::PausingTasks, Rivals::ManyProcesses].map(Load::OneLock),
    );
    loads.push(Load::ColdStart);

    let mut rows = Vec::new();
    for layout in layouts {
        for &load in &loads {
            rows.extend(strategies(effort, layout, load).iter().map(|&ours| Row { layout, load, ours }));
        }
    }
    rows
}

/// The library's strategy in each row of this workload. Where rslock is faster than the defaults, a
/// second row leaves out the feature that rslock lacks.
fn strategies(effort: &Effort, layout: Layout, load: Load) -> &'static [Strategy] {
    let most_tasks = effort.tasks.iter().copied().max();
    match (load, layout) {
        (Load::Free { tasks }, Layout::Near) if Some(tasks) == most_tasks => {
            &[Strategy::Synced, Strategy::Unfenced]
        }
        (Load::OneLock(Rivals::Processes), Layout::Near | Layout::Far) => {
            &[Strategy::Synced, Strategy::TryAcquire]
        }
        // With a distant node, so many waiters would each get about one turn in a block.
        (Load::OneLock(Rivals::ManyProcesses), _) if layout != Layout::Near => &[],
        (Load::OneLock(Rivals::Tasks | Rivals::PausingTasks), Layout::Mixed) => &[],
        (Load::NextTask | Load::OneLock(Rivals::Tasks) | Load::ColdStart, _) if layout.is_single() => &[],
        _ => &[Strategy::Synced],
    }
}

impl Row {
    pub(super) fn label(self, effort: &Effort) -> String {
        let workload = match self.load {
            Load::Free { tasks } => counted(tasks as usize, "task"),
            Load::NextTask => "next task".to_owned(),
            Load::OneLock(Rivals::Processes) => "one lock".to_owned(),
            Load::OneLock(Rivals::ManyProcesses) => format!("one lock, {} processes", effort.crowd),
            Load::OneLock(Rivals::Tasks) => format!("one lock, {TASKS} tasks each"),
            Load::OneLock(Rivals::PausingTasks) => format!("one lock, {TASKS} tasks each, pauses"),
            Load::ColdStart => "cold start".to_owned(),
        };
        let variant = match self.ours {
            Strategy::Unfenced => ", no fencing",
            Strategy::TryAcquire => ", `try_acquire`",
            _ => "",
        };
        format!("{}, {workload}{variant}", self.layout.name())
    }

    pub(super) fn processes(self, effort: &Effort) -> usize {
        match self.load {
            Load::OneLock(Rivals::ManyProcesses) => effort.crowd.into(),
            Load::OneLock(_) => effort.processes.into(),
            _ => 1,
        }
    }

    /// Whether several processes have several tasks each.
    pub(super) fn has_rival_tasks(self) -> bool {
        matches!(self.load, Load::OneLock(Rivals::Tasks | Rivals::PausingTasks))
    }

    /// Whether all clients run at the same time, each on its own name. That saves minutes, and
    /// hardly affects clients that spend their time waiting for distant servers.
    pub(super) fn is_simultaneous(self) -> bool {
        self.layout.is_far() && matches!(self.load, Load::NextTask | Load::OneLock(_))
    }

    /// The length of a block for the client with this strategy.
    pub(super) fn block_length(self, effort: &Effort, strategy: Strategy) -> Duration {
        let factor = match (self.load, self.layout) {
            (Load::Free { .. } | Load::ColdStart, _) => 1,
            (Load::NextTask, _) if strategy == Strategy::Synced => FACTOR_WITH_GAPS,
            (Load::OneLock(_), Layout::Far) => POLLING_FACTOR,
            (Load::OneLock(_), Layout::Mixed) if strategy == Strategy::Rslock => POLLING_FACTOR,
            (Load::OneLock(_), Layout::SingleFar) => DISTANT_FACTOR,
            _ => CONTENDED_FACTOR,
        };
        effort.lasts * factor
    }

    /// The order for a block. Contended locks get this name.
    pub(super) fn order(self, name: &str, lasts: Duration) -> Result<Order> {
        let name = name.to_owned();
        let lasts_millis = lasts.as_millis().try_into()?;
        Ok(match self.load {
            Load::Free { tasks } => Order::Free { tasks, lasts_millis },
            Load::NextTask => Order::InTurn { name, tasks: TASKS, lasts_millis, hold: LONG_HOLD },
            Load::OneLock(rivals) => Order::Always {
                name,
                tasks: if self.has_rival_tasks() { TASKS } else { 1 },
                lasts_millis,
                hold_micros: HOLD.as_micros().try_into()?,
                pause: if rivals == Rivals::PausingTasks { PAUSE_BETWEEN_CALLS } else { Duration::ZERO },
            },
            Load::ColdStart => Order::Cold { lasts_millis },
        })
    }
}

/// The shortest and the longest block of a contended lock.
pub(super) fn contended_blocks(effort: &Effort) -> [Duration; 2] {
    [CONTENDED_FACTOR, FACTOR_WITH_GAPS].map(|factor| effort.lasts * factor)
}

#[test]
fn whole_label_selects_one_row() {
    use clap::{Args as _, FromArgMatches as _};

    let selected = |text| {
        let matches = Effort::augment_args(clap::Command::new("")).get_matches_from(["", "--only", text]);
        let effort = Effort::from_arg_matches(&matches).unwrap();
        chosen(&effort).iter().map(|row| row.label(&effort)).collect::<Vec<_>>()
    };
    assert_eq!(selected("2 ms, 1000 tasks"), ["2 ms, 1000 tasks"]);
    assert_eq!(selected("2 ms, 1000"), ["2 ms, 1000 tasks", "2 ms, 1000 tasks, no fencing"]);
}

//! Injects and repairs one fault.

use std::fmt;
use std::io;
use std::ops::Range;
use std::time::Duration;

use redlock_testkit::network::{Direction, Network, Proxy};

use super::{FaultKind, Holder};
use crate::fleet::{Action, Fleet};
use crate::history::{FaultId, Target};

const RANDOM_TIMING: &str = "the client may be idle, and the run itself counts the faults that had an effect";

/// The start of the description of each part of a split.
pub(super) const SPLIT: &str = "split";
/// The start of the description of a cut-off.
pub(crate) const CUT_OFF: &str = "cut-off";

/// One scheduled fault, with its time and target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Injection {
    pub id: FaultId,
    /// The start, relative to the start of the run.
    pub after: Duration,
    /// The time until the repair. `None` if the fault needs none.
    pub lasts: Option<Duration>,
    pub kind: FaultKind,
    /// The target. A network fault of a node or a client affects all of its proxies.
    pub target: Target,
    pub figures: Figures,
}

/// The parameters of a fault, where its kind has any.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Figures {
    None,
    Jump {
        /// Whether the clock jumps back.
        back: bool,
        by: Duration,
    },
    /// The error of the clock's rate, in parts per million.
    Rate(i32),
    Cut(Direction),
    /// Messages are late by a duration of this range, drawn with this seed.
    Late(Range<Duration>, u64),
    /// The reply to this command is lost; `None`: to any.
    ReplyTo(Option<String>),
    While(Vec<usize>),
    /// The client of a split reaches only these nodes.
    Reaches(Vec<usize>),
    /// Only this client reaches the node in a split.
    ReachedBy(usize),
    /// The client reaches no node, while its rivals reach all.
    CutOff,
    /// The description of the step at which a client was caught.
    Step(String),
}

impl Injection {
    /// The time of the repair, relative to the start of the run.
    pub fn ends(&self) -> Duration {
        self.after + self.lasts.unwrap_or_default()
    }

    /// The proxies that a network fault affects, as client and node.
    pub fn links(&self, clients: usize, nodes: usize) -> Vec<(usize, usize)> {
        let mut links = match self.target {
            Target::Node(node) => (0..clients).map(|client| (client, node)).collect(),
            Target::Client(client) => (0..nodes).map(|node| (client, node)).collect(),
            Target::Way { client, node } => vec![(client, node)],
        };

        links.retain(|(client, node)| match &self.figures {
            Figures::Reaches(nodes) => !nodes.contains(node),
            Figures::ReachedBy(only) => client != only,
            _ => true,
        });
        links
    }

    /// Describes the parameters, such as `3s forward`. May be empty.
    pub fn detail(&self) -> String {
        match &self.figures {
            Figures::None => String::new(),
            Figures::Jump { back: false, by } => format!("{by:.1?} forward"),
            Figures::Jump { back: true, by } => format!("{by:.1?} back"),
            Figures::Rate(rate) => format!("{:+.1} %", f64::from(*rate) / 10_000.0),
            Figures::Cut(Direction::Requests) => "requests blocked".to_owned(),
            Figures::Cut(Direction::Replies) => "replies blocked".to_owned(),
            Figures::Cut(Direction::Both) => "both directions blocked".to_owned(),
            Figures::Late(by, _) => format!("late by {:.0?} to {:.0?}", by.start, by.end),
            Figures::ReplyTo(None) => "the next reply".to_owned(),
            Figures::ReplyTo(Some(word)) => format!("the next reply to {word}"),
            Figures::Reaches(nodes) => {
                let names: Vec<_> = nodes.iter().map(|node| format!("node {node}")).collect();
                format!("{SPLIT}: reaches only {}", names.join(" and "))
            }
            Figures::ReachedBy(client) => format!("{SPLIT}: only client {client} reaches it"),
            Figures::CutOff => format!("{CUT_OFF}: reaches no node"),
            Figures::Step(description) => description.clone(),
            Figures::While(down) => {
                let nodes: Vec<_> = down.iter().map(usize::to_string).collect();
                format!("while {} {} down", nodes.join(", "), if down.len() == 1 { "is" } else { "are" })
            }
        }
    }
}

/// A request to extend a hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Prolongation {
    /// The name of the lock, or `None` for any lock.
    pub name: Option<String>,
    pub at_most: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HoldChange {
    Entered,
    Left,
    /// The hold ended without `leave`.
    Abandoned,
}

/// A callback that runs before the client gets the reply to its report. It must not block.
pub type HoldWatcher = Box<dyn Fn(&Holder, HoldChange) + Send>;

/// The times of one reported line, on the clock of the history.
#[derive(Debug, Clone, Copy)]
pub struct ReportLine {
    pub client: usize,
    /// A time after the arrival of the line at which its sender was still connected.
    pub at: u64,
    pub connected_at: u64,
    /// The time of the previous reply on the same connection, or 0.
    pub last_ok: u64,
}

/// A callback for each reported line. It must not block.
pub type LineWatcher = Box<dyn Fn(&ReportLine) + Send>;

/// Controls the processes of the clients.
pub trait ClientControl: Send + Sync {
    /// SIGSTOP.
    fn pause(&self, client: usize) -> io::Result<()>;

    /// SIGCONT. A running client is not affected.
    fn resume(&self, client: usize) -> io::Result<()>;

    /// SIGKILL, and another process in its place.
    fn kill_and_replace(&self, client: usize) -> io::Result<()>;

    /// Sends SIGTERM to the main process. Only [`Self::kill_and_replace`] starts the client again.
    fn request_stop(&self, _client: usize) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Whether the main process still runs after [`Self::request_stop`].
    fn is_stopping(&self, _client: usize) -> bool {
        false
    }

    /// The clients that are known to hold a contested lock now.
    fn holders(&self) -> Vec<Holder> {
        Vec::new()
    }

    /// Whether the clients report their holds and wait for a reply. The methods below need that.
    fn reports_holds(&self) -> bool {
        self.hold_count() > 0
    }

    fn hold_count(&self) -> usize {
        0
    }

    /// The holders that wait for no delayed reply.
    fn working_holders(&self) -> Vec<Holder> {
        Vec::new()
    }

    /// Whether an open hold has reported a further line since its `enter`.
    fn has_confirmed_hold(&self) -> bool {
        false
    }

    /// Whether any hold has ended with `leave`.
    fn reports_releases(&self) -> bool {
        false
    }

    fn watch_holds(&self, _watcher: HoldWatcher) {}

    /// Returns `false` if the clients are no program, and so cannot report.
    fn watch_lines(&self, _watcher: LineWatcher) -> bool {
        false
    }

    fn reports_tokens(&self) -> bool {
        false
    }

    fn reports_validity(&self) -> bool {
        false
    }

    /// Extends the next suitable hold within its validity.
    fn request_prolongation(&self, _request: &Prolongation) {}

    fn is_hold_prolonged(&self) -> bool {
        false
    }

    /// Withdraws the request, and returns the holder that it has extended.
    fn finish_prolongation(&self) -> Option<Holder> {
        None
    }
}

pub struct Injector<'a> {
    pub fleet: &'a dyn Fleet,
    pub network: &'a Network,
    pub clients: &'a dyn ClientControl,
}

impl fmt::Debug for Injector<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Injector")
            .field("fleet", self.fleet)
            .field("network", self.network)
            .finish_non_exhaustive()
    }
}

impl Injector<'_> {
    /// Injects a fault, and returns once it is in effect.
    pub fn begin(&self, injection: &Injection) -> Result<(), String> {
        match (injection.kind, &injection.figures) {
            (FaultKind::Kill | FaultKind::Amnesia | FaultKind::Outage, _) => {
                self.act(injection, Action::Kill)
            }
            (FaultKind::Power, _) => self.act(injection, Action::LosePower),
            (FaultKind::Pause, _) => self.act(injection, Action::Pause),
            (FaultKind::Flush, _) => self.act(injection, Action::Flush),
            (FaultKind::Promote, _) => self.act(injection, Action::Promote),
            (FaultKind::Switchover, _) => self.act(injection, Action::SwitchOver),
            (FaultKind::Replica, _) => self.act(injection, Action::Attach),
            (FaultKind::Backup, _) => self.act(injection, Action::BackUp),
            (FaultKind::Full, _) => self.act(injection, Action::Fill),
            (FaultKind::Clock, Figures::Jump { back: false, by }) => {
                self.act(injection, Action::ClockForward(*by))
            }
            (FaultKind::Clock, Figures::Jump { back: true, by }) => {
                self.act(injection, Action::ClockBack(*by))
            }
            (FaultKind::Slew, Figures::Rate(rate)) => self.act(injection, Action::ClockRate(*rate)),

            (FaultKind::Partition, Figures::Cut(direction)) => {
                self.on_proxies(injection, |proxy| proxy.cut(*direction))
            }
            (FaultKind::Partition, Figures::Reaches(_) | Figures::ReachedBy(_) | Figures::CutOff) => {
                self.on_proxies(injection, |proxy| proxy.cut(Direction::Both))
            }
            (FaultKind::Delay, Figures::Late(by, seed)) => {
                self.on_proxies(injection, |proxy| proxy.delay(Some(by.clone()), *seed))
            }
            (FaultKind::ReplyLost, Figures::ReplyTo(None)) => {
                self.on_proxies(injection, |proxy| proxy.lose_next_reply().may_miss(RANDOM_TIMING))
            }
            (FaultKind::ReplyLost, Figures::ReplyTo(Some(word))) => {
                self.on_proxies(injection, |proxy| proxy.lose_reply_to(word).may_miss(RANDOM_TIMING))
            }
            (FaultKind::Reset, _) => self.on_proxies(injection, Proxy::reset),

            (FaultKind::ClientKill, _) => {
                self.client(injection, |client| self.clients.kill_and_replace(client))
            }
            (FaultKind::ClientPause | FaultKind::Stall, _) => {
                self.client(injection, |client| self.clients.pause(client))
            }
            (FaultKind::ClientStop, _) => self.client(injection, |client| self.clients.request_stop(client)),
            // The proxies already hold the messages of the step.
            (FaultKind::LateGrant | FaultKind::LateRelease, Figures::Step(_)) => Ok(()),

            (kind, figures) => Err(format!("the fault `{kind}` cannot be injected with {figures:?}")),
        }
    }

    /// Repairs a fault that lasts. Other faults are ignored.
    pub fn end(&self, injection: &Injection) -> Result<(), String> {
        match injection.kind {
            FaultKind::Kill | FaultKind::Outage => self.act(injection, Action::Start),
            FaultKind::Amnesia => self.act(injection, Action::StartEmpty),
            FaultKind::Pause => self.act(injection, Action::Resume),
            FaultKind::Replica => self.act(injection, Action::Detach),
            FaultKind::Full => self.act(injection, Action::Free),
            FaultKind::Clock => self.act(injection, Action::ClockRight),
            FaultKind::Slew => self.act(injection, Action::ClockRate(0)),

            FaultKind::Partition => self.on_proxies(injection, Proxy::mend),
            FaultKind::Delay => self.on_proxies(injection, |proxy| proxy.delay(None, 0)),
            FaultKind::ReplyLost => self.on_proxies(injection, Proxy::lose_no_reply),

            FaultKind::ClientPause | FaultKind::Stall => {
                self.client(injection, |client| self.clients.resume(client))
            }
            FaultKind::ClientStop => self.client(injection, |client| self.clients.kill_and_replace(client)),

            FaultKind::Power
            | FaultKind::Flush
            | FaultKind::Promote
            | FaultKind::Switchover
            | FaultKind::Backup
            | FaultKind::Reset
            | FaultKind::ClientKill
            | FaultKind::LateGrant
            | FaultKind::LateRelease => Ok(()),
        }
    }

    /// Repairs a fault whose injection or repair has failed.
    pub(super) fn revive(&self, injection: &Injection) -> Result<(), String> {
        match injection.kind {
            FaultKind::Power | FaultKind::Promote if self.fleet.can(Action::Start) => {
                self.act(injection, Action::Start)
            }
            _ => self.end(injection),
        }
    }

    fn act(&self, injection: &Injection, action: Action) -> Result<(), String> {
        let Target::Node(node) = injection.target else { return Err(wrong_target(injection, "a node")) };
        self.fleet.act(node, action).map_err(|error| error.to_string())
    }

    fn client(&self, injection: &Injection, act: impl FnOnce(usize) -> io::Result<()>) -> Result<(), String> {
        let Target::Client(client) = injection.target else {
            return Err(wrong_target(injection, "a client"));
        };
        act(client).map_err(|error| format!("client {client}: {error}"))
    }

    fn on_proxies(&self, injection: &Injection, act: impl Fn(&Proxy)) -> Result<(), String> {
        for (client, node) in injection.links(self.network.clients(), self.network.nodes()) {
            act(self.network.proxy(client, node));
        }
        Ok(())
    }
}

fn wrong_target(injection: &Injection, expected: &str) -> String {
    format!(
        "the fault `{}` cannot be injected into {:?}; expected {expected}",
        injection.kind, injection.target
    )
}

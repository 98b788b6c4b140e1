//! Selects the commands around a violation, and puts them in order with the clients' other events.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use redlock_testkit::network::{Reply, Value};

use super::attempt::{Acquisition, first_sent};
use super::log::Exchange;
use super::operation::{Effect, UNKNOWN};
use super::script::LuaScript;
use super::timeline::{Fault, Hold, Timeline};
use super::trace::{Status, Trace};
use super::{NodeReply, Script, Step};
use crate::fault::FaultKind;
use crate::history::Target;
use crate::oracle::{Rule, Violation};
use crate::text::count;

/// The number of commands of a client that are shown before its entry, before the violation, and
/// after it.
const BEFORE_ENTRY: usize = 3;
const BEFORE_VIOLATION: usize = 3;
const AFTER_VIOLATION: usize = 2;
/// The number of a client's last writes between the first acquire and the violation that are shown.
const MAX_WRITES: usize = 4;
/// The most clients that are shown apart from the holders and those that the cause names.
const MAX_CLIENTS: usize = 4;
/// The most rows between two copies of a command.
const MAX_ROW_DISTANCE: usize = 4;

/// Commands without a key that still matter for a lock.
const CONTROL_COMMANDS: [&str; 5] = ["MULTI", "EXEC", "WAIT", "FLUSHDB", "FLUSHALL"];

pub(super) fn build<'t>(
    trace: &'t Trace<'t>,
    violation: &Violation,
    holds: &[Hold<'t>],
    evidence: &'t BTreeSet<usize>,
) -> (Vec<Step>, Vec<Script>) {
    let at = time_of_interest(&trace.timeline, violation);
    let interim = interim(trace, holds, at);
    let mut transcript =
        Transcript { trace, evidence, interim: &interim, at, steps: Vec::new(), scripts: Vec::new() };

    let clients = main_clients(trace, violation, evidence);
    let mut candidates = relevant_exchanges(trace, violation, holds);
    candidates.extend(evidence);
    for &client in &clients {
        let own_holds: Vec<_> = holds.iter().filter(|hold| hold.client == client).collect();
        transcript.add_client(&Rows::of(client, trace.exchanges, &candidates), &own_holds);
    }

    // Without a cause, any client that touched the key may be at fault.
    if evidence.is_empty() {
        for client in other_clients(trace, &interim, &clients) {
            transcript.add_client(&Rows::of(client, trace.exchanges, interim.keys()), &[]);
        }
    }

    transcript.finish()
}

/// The start of a violation. One without holds gets the end of the run.
const fn time_of_interest(timeline: &Timeline<'_>, violation: &Violation) -> u64 {
    if violation.holds.is_empty() {
        // The very last commands still wait for their replies.
        return timeline.end.saturating_sub(timeline.ttl / 4);
    }

    violation.span.0
}

/// The holders, or else the first few clients, and those that the cause names.
fn main_clients(trace: &Trace<'_>, violation: &Violation, evidence: &BTreeSet<usize>) -> BTreeSet<usize> {
    let mut clients: BTreeSet<_> = violation.holds.iter().map(|&(client, _)| client).collect();
    if clients.is_empty() {
        clients.extend(0..trace.timeline.run.clients.min(MAX_CLIENTS));
    }

    clients.extend(evidence.iter().map(|&index| trace.exchanges[index].client));
    clients
}

/// The exchanges on the lock's key between the first acquire and the violation, and whether each
/// may have changed it.
fn interim<'t>(trace: &'t Trace<'t>, holds: &[Hold<'t>], at: u64) -> BTreeMap<usize, bool> {
    let mut interim = BTreeMap::new();

    for hold in holds {
        let Some(key) = trace.lock_key(hold) else { continue };
        let attempt = Acquisition::find(trace, *hold, key).attempt;
        let from = first_sent(&attempt).unwrap_or(hold.entered);

        // A command that was sent before the acquire can run after it.
        for access in trace.between(0, at) {
            if access.key() != key || access.executed() < from {
                continue;
            }

            let has_failed = matches!(access.status, Status::Refused | Status::Error);
            let is_write = access.operation.effect != Effect::Read && !has_failed;
            interim.insert(access.index, is_write);
        }
    }

    interim
}

/// The further clients that touched the key. Those that changed it last come first.
fn other_clients(trace: &Trace<'_>, interim: &BTreeMap<usize, bool>, shown: &BTreeSet<usize>) -> Vec<usize> {
    let mut ranked: Vec<_> = interim.iter().map(|(&index, &is_write)| (is_write, index)).collect();
    ranked.sort_unstable();

    let mut clients = Vec::new();
    for &(_, index) in ranked.iter().rev() {
        let client = trace.exchanges[index].client;
        if !shown.contains(&client) && !clients.contains(&client) {
            clients.push(client);
        }
    }

    clients.truncate(MAX_CLIENTS);
    clients
}

/// The exchanges that concern the lock or a counter. If the key of the lock is unknown, all of them
/// may.
fn relevant_exchanges(trace: &Trace<'_>, violation: &Violation, holds: &[Hold<'_>]) -> BTreeSet<usize> {
    let last_hold = trace.timeline.holds.last().copied();
    let holds = if holds.is_empty() { last_hold.as_slice() } else { holds };
    let mut keys: BTreeSet<_> =
        holds.iter().filter_map(|hold| trace.lock_key(hold)).map(|key| key.name).collect();

    // The record of a period can have any key.
    if keys.is_empty() || violation.rule == Rule::OncePerPeriod {
        return (0..trace.exchanges.len()).collect();
    }

    if holds.iter().any(|hold| hold.token.is_some()) {
        let counters = trace.accesses.iter().filter(|access| access.operation.effect == Effect::Increment);
        keys.extend(counters.map(|access| access.operation.key));
    }

    let mut relevant = Vec::new();
    for access in &trace.accesses {
        let key = access.operation.key;
        if keys.contains(key) || holds.iter().any(|hold| key.contains(hold.name)) {
            relevant.push(access.index);
        }
    }
    for (index, exchange) in trace.exchanges.iter().enumerate() {
        if CONTROL_COMMANDS.contains(&exchange.command.name.as_str()) {
            relevant.push(index);
        }
    }

    BTreeSet::from_iter(relevant)
}

/// The commands of one client. Equal commands to different nodes share a row.
struct Rows<'t> {
    client: usize,
    exchanges: &'t [Exchange],
    /// The indices of the exchanges in each row.
    indices: Vec<Vec<usize>>,
}

impl<'t> Rows<'t> {
    fn of<'i>(
        client: usize,
        exchanges: &'t [Exchange],
        candidates: impl IntoIterator<Item = &'i usize>,
    ) -> Self {
        let mut rows = Self { client, exchanges, indices: Vec::new() };
        for &index in candidates {
            if exchanges[index].client == client {
                rows.add(index);
            }
        }

        rows
    }

    fn add(&mut self, index: usize) {
        let exchange = &self.exchanges[index];

        for row in self.indices.iter_mut().rev().take(MAX_ROW_DISTANCE) {
            // The commands to one node keep their order.
            if row.iter().any(|&other| self.exchanges[other].node == exchange.node) {
                break;
            }

            if self.exchanges[row[0]].command == exchange.command {
                row.push(index);
                return;
            }
        }

        self.indices.push(vec![index]);
    }

    fn sent(&self, row: usize) -> u64 {
        self.exchanges[self.indices[row][0]].sent
    }

    /// The first row that was sent after a time, or else the number of rows.
    fn first_after(&self, time: u64) -> usize {
        self.indices.partition_point(|row| self.exchanges[row[0]].sent <= time)
    }

    /// The last `count` rows that were sent by a time.
    fn last_before(&self, time: u64, count: usize) -> Range<usize> {
        let end = self.first_after(time);
        end.saturating_sub(count)..end
    }
}

struct Transcript<'t> {
    trace: &'t Trace<'t>,
    evidence: &'t BTreeSet<usize>,
    /// The result of [`interim`].
    interim: &'t BTreeMap<usize, bool>,
    /// The result of [`time_of_interest`].
    at: u64,
    steps: Vec<Step>,
    /// The id and the text of each script.
    scripts: Vec<(u64, Script)>,
}

impl Transcript<'_> {
    /// `holds` are the client's holds in the violation.
    fn add_client(&mut self, rows: &Rows<'_>, holds: &[&Hold<'_>]) {
        let shown = self.select_rows(rows, holds);
        self.add_rows(rows, &shown);

        let timeline = &self.trace.timeline;
        let from = shown.first().map_or(self.at, |&row| rows.sent(row));
        let to = shown.last().map_or(self.at, |&row| rows.sent(row).max(self.at));

        // Other holds, and faults, explain the commands next to them.
        for hold in timeline.holds.iter().filter(|hold| hold.client == rows.client) {
            let is_involved = holds.iter().any(|involved| involved.entered == hold.entered);
            let precedes_shown_row = shown.contains(&rows.first_after(hold.entered))
                || shown.contains(&rows.first_after(hold.ended));
            let is_near = precedes_shown_row && (from..=to).contains(&hold.entered);

            if is_involved || is_near {
                self.add_hold(hold);
            }
        }

        for fault in timeline.faults_of(Target::Client(rows.client), from, to) {
            let next_row = rows.first_after(fault.from);
            if shown.contains(&next_row) || shown.contains(&next_row.saturating_sub(1)) {
                self.add_fault(rows.client, fault);
            }
        }
    }

    fn select_rows(&self, rows: &Rows<'_>, holds: &[&Hold<'_>]) -> BTreeSet<usize> {
        // Without a cause, the reader needs the context.
        if self.evidence.is_empty() {
            return self.context_rows(rows, holds);
        }

        let mut shown: BTreeSet<_> =
            (0..rows.indices.len()).filter(|&row| self.is_evidence(&rows.indices[row])).collect();
        for hold in holds {
            shown.extend(rows.last_before(hold.entered, 1));
        }

        shown
    }

    fn context_rows(&self, rows: &Rows<'_>, holds: &[&Hold<'_>]) -> BTreeSet<usize> {
        let mut shown: BTreeSet<_> = rows.last_before(self.at, BEFORE_VIOLATION).collect();

        let after_violation = rows.first_after(self.at);
        let writes = (0..after_violation).filter(|&row| self.is_interim_write(&rows.indices[row]));
        shown.extend(writes.rev().take(MAX_WRITES));

        for hold in holds {
            shown.extend(rows.last_before(hold.entered, BEFORE_ENTRY));

            // The first command after the work is usually its release.
            let after_release = rows.indices.len().min(rows.first_after(hold.ended) + 1);
            shown.extend((after_violation..after_release).take(AFTER_VIOLATION));
        }

        shown
    }

    fn is_evidence(&self, row: &[usize]) -> bool {
        row.iter().any(|index| self.evidence.contains(index))
    }

    fn is_interim_write(&self, row: &[usize]) -> bool {
        row.iter().any(|index| self.interim.get(index) == Some(&true))
    }

    /// Adds the shown rows, and a note for each gap between them.
    fn add_rows(&mut self, rows: &Rows<'_>, shown: &BTreeSet<usize>) {
        let Some(mut next_row) = shown.first().copied() else { return };

        for &row in shown {
            if row > next_row {
                let omitted = count(row - next_row, "command", "commands");
                self.add_event(rows.sent(next_row), rows.client, format!("({omitted} omitted)"));
            }

            self.add_command(&rows.indices[row]);
            next_row = row + 1;
        }
    }

    fn add_hold(&mut self, hold: &Hold<'_>) {
        let mut start = format!("starts work on {}", hold.name);
        if hold.is_shared {
            start += " as a reader";
        }
        if let Some(token) = hold.token {
            start += &format!(" with token {token}");
        }
        self.add_event(hold.entered, hold.client, start);

        let mut end = "ends its work".to_owned();
        if hold.has_reported_validity() {
            end += &format!(" (valid until {})", self.trace.timeline.time(hold.valid_until));
        }
        self.add_event(hold.ended, hold.client, end);
    }

    fn add_fault(&mut self, client: usize, fault: &Fault<'_>) {
        if fault.kind == FaultKind::ClientKill {
            self.add_event(fault.from, client, "is killed and restarted".to_owned());
        }

        if fault.kind.pauses_client() {
            self.add_event(fault.from, client, "is paused".to_owned());
            if let Some(repaired) = fault.repaired {
                self.add_event(repaired, client, "resumes".to_owned());
            }
        }
    }

    fn add_event(&mut self, at: u64, client: usize, note: String) {
        self.steps.push(Step {
            at_seconds: self.trace.timeline.seconds(at),
            client,
            command: Vec::new(),
            replies: Vec::new(),
            note: Some(note),
            is_evidence: false,
        });
    }

    fn add_command(&mut self, row: &[usize]) {
        let timeline = &self.trace.timeline;
        let first = &self.trace.exchanges[row[0]];
        let is_evidence = self.is_evidence(row);

        let mut replies = Vec::new();
        let mut delays = Vec::new();
        for &index in row {
            let exchange = &self.trace.exchanges[index];
            let delay = Delay::of(timeline, exchange, first.sent);
            replies.push(node_reply(timeline, exchange, &delay));
            delays.push(delay);
        }
        replies.sort_by_key(|reply| reply.node);

        // A late command does its harm when it arrives, so that time gets a step of its own.
        let late_arrival = delays.iter().filter_map(|delay| delay.forwarded).min();
        if is_evidence && let Some(arrival) = late_arrival {
            let note = format!("its {} of {} arrives", first.command.name, timeline.time(first.sent));
            self.add_event(arrival, first.client, note);
        }

        // The arguments of an unknown command may contain a password.
        let is_unknown = row.iter().any(|&index| self.trace.exchanges[index].is_unknown_command());
        let command =
            if is_unknown { vec![first.command.name.clone(), UNKNOWN.to_owned()] } else { self.words(first) };

        self.steps.push(Step {
            at_seconds: timeline.seconds(first.sent),
            client: first.client,
            command,
            replies,
            note: describe_delays(timeline, &delays),
            is_evidence,
        });
    }

    /// The words of a command, with a short name in place of its script.
    fn words(&mut self, exchange: &Exchange) -> Vec<String> {
        let mut words = vec![exchange.command.name.clone()];
        words.extend_from_slice(&exchange.command.arguments);

        if let Some(script) = &exchange.script
            && let Some(word) = words.get_mut(1)
        {
            *word = self.register_script(script);
        }

        words
    }

    /// Returns the name of a script, and lists the script at its first use.
    fn register_script(&mut self, script: &LuaScript) -> String {
        if let Some((_, known)) = self.scripts.iter().find(|(id, _)| *id == script.id) {
            return known.name.clone();
        }

        let name = format!("script{}", self.scripts.len() + 1);
        self.scripts.push((script.id, Script { name: name.clone(), source: script.excerpt.clone() }));
        name
    }

    fn finish(mut self) -> (Vec<Step>, Vec<Script>) {
        // Without commands, the steps would only repeat the timeline.
        if self.steps.iter().all(|step| step.command.is_empty()) {
            return (Vec::new(), Vec::new());
        }

        self.steps.sort_by(|step, other| step.at_seconds.total_cmp(&other.at_seconds));
        let scripts = self.scripts.into_iter().map(|(_, script)| script).collect();
        (self.steps, scripts)
    }
}

/// The stages that an exchange reached late, each with its time.
struct Delay {
    forwarded: Option<u64>,
    replied: Option<u64>,
    delivered: Option<u64>,
    is_reply_lost: bool,
}

impl Delay {
    /// `sent` is the time of the exchange's row.
    fn of(timeline: &Timeline<'_>, exchange: &Exchange, sent: u64) -> Self {
        Self {
            forwarded: end_if_late(timeline, Some(sent), exchange.forwarded),
            replied: end_if_late(timeline, exchange.forwarded, exchange.replied),
            delivered: end_if_late(timeline, exchange.replied, exchange.delivered),
            is_reply_lost: exchange.replied.is_some() && exchange.delivered.is_none(),
        }
    }

    const fn is_late(&self) -> bool {
        self.forwarded.is_some() || self.replied.is_some() || self.delivered.is_some() || self.is_reply_lost
    }
}

fn end_if_late(timeline: &Timeline<'_>, start: Option<u64>, end: Option<u64>) -> Option<u64> {
    let duration = end?.saturating_sub(start?);
    if duration <= timeline.ttl / 10 {
        return None;
    }

    end
}

fn describe_delays(timeline: &Timeline<'_>, delays: &[Delay]) -> Option<String> {
    let mut notes = Vec::new();

    if let Some(at) = delays.iter().filter_map(|delay| delay.forwarded).max() {
        notes.push(format!("the command reached the node at {}", timeline.time(at)));
    }
    if let Some(at) = delays.iter().filter_map(|delay| delay.replied).max() {
        notes.push(format!("the node replied at {}", timeline.time(at)));
    }
    if let Some(at) = delays.iter().filter_map(|delay| delay.delivered).max() {
        notes.push(format!("the reply reached the client at {}", timeline.time(at)));
    }
    if delays.iter().any(|delay| delay.is_reply_lost) {
        notes.push("the reply never reached the client".to_owned());
    }

    if notes.is_empty() { None } else { Some(notes.join("; ")) }
}

fn node_reply(timeline: &Timeline<'_>, exchange: &Exchange, delay: &Delay) -> NodeReply {
    NodeReply {
        node: exchange.node,
        reply: exchange.reply.as_deref().map(reply_text),
        executed_seconds: exchange.replied.map(|at| timeline.seconds(at)),
        delivered_seconds: exchange.delivered.map(|at| timeline.seconds(at)),
        is_late: delay.is_late(),
    }
}

fn reply_text(reply: &Reply) -> String {
    let values: Vec<_> = reply.values.iter().map(value_text).collect();
    let text = values.join(", ");

    if reply.is_aggregate { format!("[{text}]") } else { text }
}

fn value_text(value: &Value) -> String {
    match value {
        Value::Nil => "nil".to_owned(),
        Value::Integer(number) => number.to_string(),
        Value::Status(text) | Value::Error(text) => text.clone(),
        Value::Text(text) => format!("\"{text}\""),
    }
}

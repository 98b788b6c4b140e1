//! Selects the commands around a violation, and puts them in order with the clients' other events.

use std::collections::{BTreeMap, BTreeSet};

use redlock_testkit::network::{Reply, Value};

use super::attempt::Acquisition;
use super::log::Exchange;
use super::operation::{Effect, UNKNOWN};
use super::timeline::Hold;
use super::trace::{Access, Status, Trace};
use super::{NodeReply, Script, Step};
use crate::fault::FaultKind;
use crate::history::Target;
use crate::oracle::{Rule, Violation};
use crate::text::count;

/// The number of commands of a client that are shown before its entry, before the violation, and after it.
const BEFORE_ENTRY: usize = 3;
const BEFORE_VIOLATION: usize = 3;
const AFTER_VIOLATION: usize = 2;
/// The number of a client's last writes between the first acquire and the violation that are shown.
const MAX_WRITES: usize = 4;
/// The most clients that are shown apart from the holders and those that the cause names.
const MAX_CLIENTS: usize = 4;

/// One command to several nodes, as the indices of its exchanges.
type Row = Vec<usize>;

struct Transcript<'t> {
    trace: &'t Trace<'t>,
    evidence: &'t BTreeSet<usize>,
    /// The result of [`interim`].
    interim: BTreeMap<usize, bool>,
    steps: Vec<Step>,
    /// The id and the text of each script.
    scripts: Vec<(u64, Script)>,
}

pub(super) fn build<'t>(
    trace: &'t Trace<'t>,
    violation: &Violation,
    holds: &[Hold<'t>],
    evidence: &'t BTreeSet<usize>,
) -> (Vec<Step>, Vec<Script>) {
    let timeline = &trace.timeline;
    let mut clients: BTreeSet<_> = violation.holds.iter().map(|&(client, _)| client).collect();
    // The very last commands still wait for their replies.
    let settled = timeline.end.saturating_sub(timeline.ttl / 4);
    let at = if clients.is_empty() { settled } else { violation.span.0 };
    if clients.is_empty() {
        clients.extend((0..timeline.run.clients).take(MAX_CLIENTS));
    }
    clients.extend(evidence.iter().map(|&index| trace.exchanges[index].client));
    let interim = interim(trace, holds, at);
    let others = if evidence.is_empty() { other_clients(trace, &interim, &clients) } else { Vec::new() };
    let mut transcript = Transcript { trace, evidence, interim, steps: Vec::new(), scripts: Vec::new() };
    // The record of a period can have any key.
    let relevant = relevant(trace, holds).filter(|_| violation.rule != Rule::OncePerPeriod);
    for client in clients {
        let is_shown = |index: &usize| {
            relevant.as_ref().is_none_or(|all| all.contains(index)) || evidence.contains(index)
        };
        let own = (0..trace.exchanges.len()).filter(|&index| trace.exchanges[index].client == client);
        let holds: Vec<_> = holds.iter().filter(|hold| hold.client == client).collect();
        transcript.add_client(client, &rows(trace.exchanges, own.filter(is_shown)), &holds, at);
    }
    for client in others {
        let own = transcript.interim.keys().copied().filter(|&index| trace.exchanges[index].client == client);
        transcript.add_client(client, &rows(trace.exchanges, own), &[], at);
    }
    if transcript.steps.iter().all(|step| step.command.is_empty()) {
        return Default::default();
    }
    transcript.steps.sort_by(|one, other| one.at_seconds.total_cmp(&other.at_seconds));
    (transcript.steps, transcript.scripts.into_iter().map(|(_, script)| script).collect())
}

/// The exchanges on the lock's key between the first acquire and the violation, and whether each may have changed it.
fn interim<'t>(trace: &'t Trace<'t>, holds: &[Hold<'t>], at: u64) -> BTreeMap<usize, bool> {
    let mut interim = BTreeMap::new();
    for (hold, key) in holds.iter().filter_map(|hold| Some((hold, trace.lock_key(hold)?))) {
        let attempt = Acquisition::find(trace, *hold, key).attempt;
        let from = attempt.iter().map(|access| access.sent).fold(hold.entered, u64::min);
        let is_interim = |access: &&Access<'_>| access.key() == key && access.executed() >= from;
        interim.extend(trace.between(0, at).iter().filter(is_interim).map(|access| {
            let has_failed = matches!(access.status, Status::Refused | Status::Error);
            (access.index, access.operation.effect != Effect::Read && !has_failed)
        }));
    }
    interim
}

/// The further clients that touched the key. Those that changed it last come first.
fn other_clients(trace: &Trace<'_>, interim: &BTreeMap<usize, bool>, shown: &BTreeSet<usize>) -> Vec<usize> {
    let mut latest: Vec<_> = interim.iter().map(|(&index, &is_write)| (is_write, index)).collect();
    latest.sort_unstable();
    let mut seen = shown.clone();
    let clients = latest.into_iter().rev().map(|(_, index)| trace.exchanges[index].client);
    clients.filter(|&client| seen.insert(client)).take(MAX_CLIENTS).collect()
}

/// The exchanges that concern the lock or a counter. Returns `None` if the key of the lock is unknown.
fn relevant(trace: &Trace<'_>, holds: &[Hold<'_>]) -> Option<BTreeSet<usize>> {
    let holds = if holds.is_empty() { std::slice::from_ref(trace.timeline.holds.last()?) } else { holds };
    let mut keys: BTreeSet<_> =
        holds.iter().filter_map(|hold| trace.lock_key(hold)).map(|key| key.name).collect();
    keys.first()?;
    if holds.iter().any(|hold| hold.token.is_some()) {
        let counters = trace.accesses.iter().filter(|access| access.operation.effect == Effect::Increment);
        keys.extend(counters.map(|access| access.operation.key));
    }
    let has_name = |key: &str| holds.iter().any(|hold| key.contains(hold.name));
    let on_keys =
        trace.accesses.iter().filter(|one| keys.contains(one.operation.key) || has_name(one.operation.key));
    let is_control = |index: &usize| {
        ["MULTI", "EXEC", "WAIT", "FLUSHDB", "FLUSHALL"]
            .contains(&trace.exchanges[*index].command.name.as_str())
    };
    Some(on_keys.map(|access| access.index).chain((0..trace.exchanges.len()).filter(is_control)).collect())
}

/// Joins equal commands to different nodes. The commands to one node keep their order.
fn rows(exchanges: &[Exchange], indices: impl Iterator<Item = usize>) -> Vec<Row> {
    /// The most rows between two copies of a command.
    const REACH: usize = 4;
    let mut rows: Vec<Row> = Vec::new();
    for index in indices {
        let exchange = &exchanges[index];
        let lacks_node = |row: &&mut Row| row.iter().all(|&other| exchanges[other].node != exchange.node);
        let is_equal = |row: &&mut Row| exchanges[row[0]].command == exchange.command;
        match rows.iter_mut().rev().take(REACH).take_while(lacks_node).find(is_equal) {
            Some(row) => row.push(index),
            None => rows.push(vec![index]),
        }
    }
    rows
}

impl Transcript<'_> {
    fn add_client(&mut self, client: usize, rows: &[Row], holds: &[&Hold<'_>], at: u64) {
        let (exchanges, timeline) = (self.trace.exchanges, &self.trace.timeline);
        let sent = |row: usize| exchanges[rows[row][0]].sent;
        let before = |time: u64| rows.partition_point(|row| exchanges[row[0]].sent <= time);
        let is_evidence = |row: &usize| rows[*row].iter().any(|index| self.evidence.contains(index));
        let mut shown: BTreeSet<_> = (0..rows.len()).filter(is_evidence).collect();
        for hold in holds {
            shown.extend(before(hold.entered).checked_sub(1));
        }
        // Without a cause, the reader needs the context.
        if self.evidence.is_empty() {
            shown.extend(before(at).saturating_sub(BEFORE_VIOLATION)..before(at));
            let is_write =
                |row: &usize| rows[*row].iter().any(|index| self.interim.get(index) == Some(&true));
            shown.extend((0..before(at)).rev().filter(is_write).take(MAX_WRITES));
            for hold in holds {
                shown.extend(before(hold.entered).saturating_sub(BEFORE_ENTRY)..before(hold.entered));
                shown.extend((before(at)..rows.len().min(before(hold.ended) + 1)).take(AFTER_VIOLATION));
            }
        }
        let mut previous = None;
        for &row in &shown {
            if let Some(first) = previous.map(|previous| previous + 1).filter(|&first| first < row) {
                let omitted = count(row - first, "command", "commands");
                self.add_event(sent(first), client, format!("({omitted} omitted)"));
            }
            self.add_command(&rows[row]);
            previous = Some(row);
        }
        let (from, to) =
            (shown.first().map_or(at, |&row| sent(row)), shown.last().map_or(at, |&row| sent(row)).max(at));
        // Other holds explain the commands next to them.
        let is_near =
            |hold: &Hold<'_>| shown.contains(&before(hold.entered)) || shown.contains(&before(hold.ended));
        let is_involved = |hold: &Hold<'_>| holds.iter().any(|one| one.entered == hold.entered);
        for hold in timeline.holds.iter().filter(|hold| hold.client == client) {
            if is_involved(hold) || hold.entered >= from && hold.entered <= to && is_near(hold) {
                self.add_hold(hold);
            }
        }
        let is_own = |target| target == Target::Client(client);
        for fault in timeline.faults.iter().filter(|fault| is_own(fault.target) && fault.overlaps(from, to)) {
            let is_next_to_command =
                |time| shown.contains(&before(time)) || shown.contains(&before(time).wrapping_sub(1));
            if !is_next_to_command(fault.from) {
                continue;
            }
            if fault.kind == FaultKind::ClientKill {
                self.add_event(fault.from, client, "is killed and restarted".to_owned());
            } else if fault.kind.pauses_client() {
                self.add_event(fault.from, client, "is paused".to_owned());
                fault.repaired.into_iter().for_each(|at| self.add_event(at, client, "resumes".to_owned()));
            }
        }
    }

    fn add_hold(&mut self, hold: &Hold<'_>) {
        let token = hold.token.map_or_else(String::new, |token| format!(" with token {token}"));
        let mode = if hold.is_shared { " as a reader" } else { "" };
        self.add_event(hold.entered, hold.client, format!("starts work on {}{mode}{token}", hold.name));
        // An earlier end can be the tool's own estimate.
        let claim = (hold.valid_until > hold.ended).then(|| self.trace.timeline.time(hold.valid_until));
        let validity = claim.map_or_else(String::new, |time| format!(" (valid until {time})"));
        self.add_event(hold.ended, hold.client, format!("ends its work{validity}"));
    }

    fn add_event(&mut self, at: u64, client: usize, note: String) {
        let (at_seconds, note) = (self.trace.timeline.seconds(at), Some(note));
        self.steps.push(Step {
            at_seconds,
            client,
            command: Vec::new(),
            replies: Vec::new(),
            note,
            is_evidence: false,
        });
    }

    fn add_command(&mut self, row: &[usize]) {
        let timeline = &self.trace.timeline;
        let mut exchanges: Vec<_> = row.iter().map(|&index| &self.trace.exchanges[index]).collect();
        let first = exchanges[0];
        exchanges.sort_by_key(|exchange| exchange.node);
        let is_late = |from: u64, to: u64| to.saturating_sub(from) > timeline.ttl / 10;
        // Each delay has the time at which it ended.
        let delays = |one: &Exchange| {
            let end = |from: Option<u64>, to: Option<u64>| {
                to.filter(|&to| from.is_some_and(|from| is_late(from, to)))
            };
            [
                end(Some(first.sent), one.forwarded),
                end(one.forwarded, one.replied),
                end(one.replied, one.delivered),
            ]
        };
        let is_lost = |one: &Exchange| one.replied.is_some() && one.delivered.is_none();
        let events = ["the command reached the node", "the node replied", "the reply reached the client"];
        let notes = events.iter().enumerate().map(|(stage, event)| {
            let end = exchanges.iter().filter_map(|one| delays(one)[stage]).max()?;
            Some(format!("{event} at {}", timeline.time(end)))
        });
        let lost =
            exchanges.iter().any(|one| is_lost(one)).then(|| "the reply never reached the client".to_owned());
        let note = notes.chain([lost]).flatten().reduce(|all, note| format!("{all}; {note}"));
        let replies = exchanges.iter().map(|exchange| NodeReply {
            node: exchange.node,
            reply: exchange.reply.as_deref().map(reply_text),
            executed_seconds: exchange.replied.map(|at| timeline.seconds(at)),
            delivered_seconds: exchange.delivered.map(|at| timeline.seconds(at)),
            is_late: delays(exchange).iter().any(Option::is_some) || is_lost(exchange),
        });
        let (at_seconds, replies) = (timeline.seconds(first.sent), replies.collect());
        let is_evidence = row.iter().any(|index| self.evidence.contains(index));
        let arrival = exchanges.iter().filter_map(|one| delays(one)[0]).min().filter(|_| is_evidence);
        if let Some(at) = arrival {
            let note = format!("its {} of {} arrives", first.command.name, timeline.time(first.sent));
            self.add_event(at, first.client, note);
        }
        let is_unknown =
            exchanges.iter().filter_map(|one| one.reply.as_ref()).any(|reply| reply.is_unknown_command());
        let command =
            if is_unknown { vec![first.command.name.clone(), UNKNOWN.to_owned()] } else { self.words(first) };
        self.steps.push(Step { at_seconds, client: first.client, command, replies, note, is_evidence });
    }

    fn words(&mut self, exchange: &Exchange) -> Vec<String> {
        let mut words: Vec<_> =
            [&exchange.command.name].into_iter().chain(&exchange.command.arguments).cloned().collect();
        if let (Some(script), Some(word)) = (&exchange.script, words.get_mut(1)) {
            let known = self.scripts.iter().position(|(id, _)| *id == script.id);
            *word = format!("script{}", known.unwrap_or(self.scripts.len()) + 1);
            if known.is_none() {
                self.scripts.push((script.id, Script { name: word.clone(), source: script.excerpt.clone() }));
            }
        }
        words
    }
}

fn reply_text(reply: &Reply) -> String {
    let text = |value: &Value| match value {
        Value::Nil => "nil".to_owned(),
        Value::Integer(number) => number.to_string(),
        Value::Status(text) | Value::Error(text) => text.clone(),
        Value::Text(text) => format!("\"{text}\""),
    };
    let values = reply.values.iter().map(text).collect::<Vec<_>>().join(", ");
    if reply.is_aggregate { format!("[{values}]") } else { values }
}

//! The reason why no client entered after the faults.

use std::collections::BTreeSet;

use redlock_testkit::network::Value;

use super::{Finding, nodes};
use crate::diagnosis::CauseKind;
use crate::diagnosis::attempt::{applied, rounds};
use crate::diagnosis::keys::StoredKey;
use crate::diagnosis::operation::{Effect, Ttl};
use crate::diagnosis::trace::{Access, Key, Status, Trace};
use crate::fault::FaultKind;
use crate::history::{Target, from_millis};
use crate::oracle::Violation;
use crate::text::between;

/// The number of the last accesses that are searched for the blocking key.
const MAX_SEARCHED: usize = 100;

pub(super) fn find<'t>(trace: &'t Trace<'t>, violation: &Violation, keys: &[StoredKey]) -> Finding {
    let timeline = &trace.timeline;
    let (repaired_at, _) = violation.span;

    // The first half of the wait may still show the effects of the faults.
    let settled_at = repaired_at.midpoint(timeline.end);
    let recent = trace.between(settled_at, u64::MAX);

    let mut finding = blocked(trace, violation, recent, keys)
        .or_else(|| silent(trace, settled_at))
        .or_else(|| failing(recent))
        .or_else(|| without_entry(trace, settled_at))
        .unwrap_or_default();

    if let Some(last) = timeline.holds.last() {
        finding.notes.push(format!(
            "client {} was the last to get the lock, at {}; the tool waited for {} after the faults",
            last.client,
            timeline.time(last.entered),
            between(repaired_at, timeline.end)
        ));
    }

    finding
}

/// A key that stays on so many nodes that no client gets a majority.
fn blocked<'t>(
    trace: &'t Trace<'t>,
    violation: &Violation,
    recent: &'t [Access<'t>],
    keys: &[StoredKey],
) -> Option<Finding> {
    let key = blocking_key(violation, recent, keys)?;
    let copies: Vec<_> = keys.iter().filter(|stored| stored.key() == key).collect();
    if !trace.prevents_majority(key, copies.len()) {
        return None;
    }

    let permanent: Vec<_> = copies.iter().copied().filter(|copy| copy.ttl_millis.is_none()).collect();
    if trace.prevents_majority(key, permanent.len()) {
        let text = format!("the key {key} has no TTL on {}", nodes_of(&permanent));
        return Some(with_origin(trace, CauseKind::NoTtl, text, permanent[0]));
    }

    let max_ttl_millis = trace.timeline.run.longest_key_ttl_millis();
    let lasting: Vec<_> = copies.iter().copied().filter(|copy| copy.outlasts(max_ttl_millis)).collect();
    if trace.prevents_majority(key, lasting.len()) {
        let shortest_millis = lasting.iter().filter_map(|copy| copy.ttl_millis).min()?;
        let remaining = between(0, from_millis(shortest_millis));
        let text = format!("the key {key} expires only in {remaining} on {}", nodes_of(&lasting));
        return Some(with_origin(trace, CauseKind::LongTtl, text, lasting[0]));
    }

    kept_alive(recent, key, &nodes_of(&copies))
}

fn nodes_of(copies: &[&StoredKey]) -> String {
    nodes(copies.iter().map(|copy| copy.node))
}

/// The stored key that last kept a client out. A counter also has no TTL, but it refuses nobody.
fn blocking_key<'t>(violation: &Violation, recent: &'t [Access<'t>], keys: &[StoredKey]) -> Option<Key<'t>> {
    let has_acquires = recent.iter().any(Access::is_acquire);

    for access in recent.iter().rev().take(MAX_SEARCHED) {
        let is_refused = match access.operation.effect {
            Effect::Create(_) => access.status == Status::Refused,
            // A client that reads the key first never gets as far as the write.
            Effect::Read => !has_acquires,
            // The key of a counter is longer than that of its lock.
            Effect::Unknown if violation.blocked_lock.is_some() => {
                keys.iter().all(|stored| access.operation.key.len() <= stored.name.len())
            }
            _ => false,
        };

        if is_refused && keys.iter().any(|stored| stored.key() == access.key()) {
            return Some(access.key());
        }
    }

    None
}

/// A key with an ordinary TTL that is renewed, although nobody works.
fn kept_alive<'t>(recent: &'t [Access<'t>], key: Key<'_>, place: &str) -> Option<Finding> {
    let on_key: Vec<_> = recent.iter().filter(|access| access.key() == key).collect();
    if on_key.iter().any(|access| access.is_grant()) {
        return None;
    }

    let renewal =
        applied(&on_key).into_iter().rfind(|access| matches!(access.operation.effect, Effect::Expire(_)))?;
    let client = renewal.client;
    let is_waiting = on_key.iter().any(|access| access.client == client && access.is_acquire());

    let text = if is_waiting && !renewal.operation.checks_owner {
        format!(
            "the key {key} never expires on {place}, because waiting clients renew it with {} and no owner \
             check",
            renewal.command_name()
        )
    } else {
        format!("client {client} keeps renewing {key} on {place} outside any hold, and never releases it")
    };
    Some(Finding::new(CauseKind::KeptAlive, text, [renewal]))
}

/// Completes the text of a cause with the command that set a key, and with the reason why the key
/// stayed.
fn with_origin<'t>(trace: &'t Trace<'t>, kind: CauseKind, text: String, stored: &StoredKey) -> Finding {
    let Some(origin) = Origin::find(trace, stored) else { return Finding::new(kind, text, []) };

    let text = format!(
        "{text}: client {} set it at {} {}, and {}",
        origin.grant.client,
        trace.timeline.time(origin.grant.sent),
        describe_ttl(origin.last_ttl_write()),
        origin.describe_end(trace)
    );

    let mut finding = Finding::new(kind, text, [origin.grant, origin.last_ttl_write()]);
    finding.add_evidence(origin.release());
    finding
}

/// The attempt that left a key on a node.
struct Origin<'t> {
    grant: &'t Access<'t>,
    /// The client's later commands on that key and node, up to its next attempt.
    later: Vec<&'t Access<'t>>,
    next_attempt_at: u64,
}

impl<'t> Origin<'t> {
    fn find(trace: &'t Trace<'t>, stored: &StoredKey) -> Option<Self> {
        let grant = trace
            .on_node(stored.node, stored.key(), 0, u64::MAX)
            .rfind(|access| may_have_set(access, stored))?;

        let mut later: Vec<_> = trace
            .on_node(stored.node, stored.key(), grant.sent, u64::MAX)
            .filter(|access| access.client == grant.client && access.index > grant.index)
            .collect();

        let next_attempt = later.iter().find(|access| access.is_acquire());
        let next_attempt_at = next_attempt.map_or(u64::MAX, |access| access.sent);
        later.retain(|access| access.sent < next_attempt_at);

        Some(Self { grant, later, next_attempt_at })
    }

    fn last_ttl_write(&self) -> &'t Access<'t> {
        applied(&self.later)
            .into_iter()
            .rfind(|access| access.operation.ttl().is_some())
            .unwrap_or(self.grant)
    }

    fn release(&self) -> Option<&'t Access<'t>> {
        self.later.iter().copied().find(|access| access.is_delete())
    }

    fn describe_end(&self, trace: &Trace<'_>) -> &'static str {
        if let Some(release) = self.release() {
            return match release.status {
                Status::Refused => "its release was refused",
                Status::Error => "its release failed with an error",
                Status::NoReply => "its release got no reply",
                Status::Applied | Status::Unknown => "the key outlived its release",
            };
        }

        let client = Target::Client(self.grant.client);
        let mut faults = trace.timeline.faults_of(client, self.grant.sent, self.next_attempt_at);
        if faults.any(|fault| fault.kind == FaultKind::ClientKill) {
            return "was killed before its release";
        }

        // A command with an unknown effect may have been the release.
        if self.later.iter().any(|access| access.operation.effect == Effect::Unknown) {
            return "it is still there";
        }

        "no release reached the node"
    }
}

fn may_have_set(access: &Access<'_>, stored: &StoredKey) -> bool {
    access.is_grant() && (stored.value.is_none() || access.operation.value == stored.value.as_deref())
}

fn describe_ttl(write: &Access<'_>) -> String {
    let command = write.command_name();
    if write.operation.ttl() == Some(Ttl::None) {
        return format!("with {command} and no expiry");
    }

    // The option itself shows a wrong unit best.
    let words = &write.command.arguments;
    if !write.is_script()
        && let Some(start) = words.iter().position(|word| is_ttl_option(word))
    {
        let end = words.len().min(start + 2);
        return format!("with `{}`", words[start..end].join(" "));
    }

    match write.operation.ttl_nanos() {
        Some(ttl) => format!("with a TTL of {} by {command}", between(0, ttl)),
        None => format!("with {command}"),
    }
}

fn is_ttl_option(word: &str) -> bool {
    word.eq_ignore_ascii_case("EX") || word.eq_ignore_ascii_case("PX")
}

/// Clients that have stopped sending commands.
fn silent(trace: &Trace<'_>, since: u64) -> Option<Finding> {
    let last_sent = trace.exchanges.last()?.sent;
    if last_sent >= since {
        return None;
    }

    let text = format!("no client sent a command after {}", trace.timeline.time(last_sent));
    let mut finding = Finding::new(CauseKind::NoCommands, text, []);

    for client in 0..trace.timeline.run.clients {
        let Some(last) = trace.exchanges.iter().rfind(|exchange| exchange.client == client) else { continue };
        if last.delivered.is_none() {
            finding.notes.push(format!("the last command of client {client} got no reply"));
        }
    }

    Some(finding)
}

/// A command that fails on so many nodes that no client gets a majority.
fn failing<'t>(recent: &'t [Access<'t>]) -> Option<Finding> {
    let errors: Vec<_> = recent.iter().filter(|access| access.status == Status::Error).collect();
    let last = *errors.last()?;
    let Some(Value::Error(error)) = last.result else { return None };

    let mut failing_nodes: BTreeSet<_> = errors.iter().map(|access| access.node).collect();
    for access in recent {
        let is_same_command =
            access.command.name == last.command.name && access.command.script == last.command.script;
        if is_same_command && access.reply.is_some() && access.status != Status::Error {
            failing_nodes.remove(&access.node);
        }
    }

    let asked_nodes: BTreeSet<_> = recent.iter().map(|access| access.node).collect();
    if 2 * failing_nodes.len() < asked_nodes.len() {
        return None;
    }

    let text = format!("every {} fails on {} with `{error}`", last.command.name, nodes(failing_nodes));
    Some(Finding::new(CauseKind::ErrorReplies, text, [last]))
}

/// Attempts that ask too few nodes, or whose grants the client does not use.
fn without_entry<'t>(trace: &'t Trace<'t>, since: u64) -> Option<Finding> {
    let last_request = trace.between(since, u64::MAX).iter().rfind(|access| access.is_acquire())?;
    let key = last_request.key();
    let voters = trace.voters(key);

    let mut attempts = Vec::new();
    for client in 0..trace.timeline.run.clients {
        let requests = trace.on_key(client, key, since, u64::MAX).filter(|access| access.is_acquire());
        attempts.extend(rounds(requests));
    }

    let widest = attempts.iter().max_by_key(|attempt| attempt.len())?;
    if 2 * widest.len() <= voters {
        let text = format!(
            "no client asks more than {} of {voters} nodes for {key}, although all nodes are back",
            widest.len()
        );
        return Some(Finding::new(CauseKind::TooFewNodes, text, widest.iter().copied()));
    }

    let best = attempts.iter().max_by_key(|attempt| applied(attempt).len())?;
    let grants = applied(best).len();
    if 2 * grants <= voters {
        return None;
    }

    let client = best[0].client;
    let text = format!("client {client} got {grants} of {voters} grants for {key}, but did not start work");
    Some(Finding::new(CauseKind::GrantsUnused, text, best.iter().copied()))
}

//! The output for people: tables with aligned columns, and sentences for what does not fit into a
//! column.

use redlock::node::{Inspection, MemoryStatus, NodeError, NodeErrorKind, OwnerId, QueuePlace};
use redlock::{FleetView, Holder, Holding, LockView, NodeState, ObstacleKind, Readable};

use crate::duration::{readable, whole_seconds};
use crate::permits::readable_name;
use crate::readiness;
use crate::source::LockSource;
use crate::table::align;
use crate::terminal::wrap;

/// The widest holder in a table. The line above the table has the whole text.
const MAX_HOLDER_WIDTH: usize = 24;

/// `width` is that of the terminal. Without one, lines are not wrapped.
pub(super) fn render(
    view: &FleetView,
    source: &LockSource,
    prefix_note: Option<&str>,
    width: Option<usize>,
) -> String {
    let mut text = format!(
        "Nodes: {} of {} reached, {} needed\n",
        view.reached(),
        view.quorum.nodes(),
        view.quorum.size()
    );
    text += &format!("{}\n", wrap(&readiness::sentence(&view.readiness), width, ""));
    text += &node_table(view);

    // The errors of unreached nodes come first, and are not repeated as obstacles.
    for error in view.nodes.iter().filter_map(|node| node.identity.as_ref().err()) {
        text += &format!("  {error}\n");
    }
    for obstacle in readiness::other_failures(&view.readiness) {
        let is_reached = view.nodes.iter().any(|node| node.address == obstacle.node && node.identity.is_ok());
        if is_reached {
            text += &format!("  {obstacle}\n");
        }
    }

    // The note belongs with the nodes, so that scripts find nothing but locks after the blank line.
    if let Some(note) = prefix_note {
        text += &format!("{}\n", wrap(note, width, ""));
    }

    for lock in &view.locks {
        text += "\n";
        text += &lock_section(lock, view, source);
    }
    text
}

fn node_table(view: &FleetView) -> String {
    // Most fleets have never changed their nodes, and need no column for the node set.
    let shows_set = view.node_set > 0 || view.nodes.iter().any(|node| node.node_set().unwrap_or(0) > 0);

    let mut heading = ["NODE", "STATE", "VERSION", "CLOCK"].map(str::to_owned).to_vec();
    if shows_set {
        heading.insert(2, "SET".to_owned());
    }

    let mut rows = vec![heading];
    for node in &view.nodes {
        let mut row = node_row(node, view);
        if shows_set {
            row.insert(2, node.node_set().map(|number| number.to_string()).unwrap_or_default());
        }
        rows.push(row);
    }
    align(&rows)
}

fn node_row(node: &NodeState, view: &FleetView) -> Vec<String> {
    let identity = node.identity.as_ref();
    let version = identity.ok().and_then(|identity| identity.version.clone());
    vec![
        node.address.to_string(),
        state(node, view),
        version.map(|version| Readable(&version).to_string()).unwrap_or_default(),
        node.clock_ahead.map(clock_difference).unwrap_or_default(),
    ]
}

fn state(node: &NodeState, view: &FleetView) -> String {
    if node.identity.is_err() {
        return "not reached".to_owned();
    }
    if let Some(left) = node.quarantined_for {
        return format!("quarantined for {} s", whole_seconds(left));
    }

    let mut obstacles = view.readiness.obstacles.iter().filter(|one| one.node == node.address);
    let has_failed = obstacles.any(|one| matches!(one.kind, ObstacleKind::Failed(_)));
    match node.memory_status {
        MemoryStatus::Marked(_) if has_failed => "cannot grant".to_owned(),
        MemoryStatus::Marked(_) => "ready".to_owned(),
        MemoryStatus::Unmarked(None) => "new".to_owned(),
        MemoryStatus::Unmarked(Some(_)) => "restarted or flushed".to_owned(),
        MemoryStatus::Unguarded => "no restart guard".to_owned(),
        _ => "not known".to_owned(),
    }
}

/// In microseconds; the unit depends on the size.
fn clock_difference(ahead: i64) -> String {
    let millis = ahead as f64 / 1_000.0;
    match ahead.unsigned_abs() {
        0..50 => "0.0 ms".to_owned(),
        50..10_000 => format!("{millis:+.1} ms"),
        10_000..10_000_000 => format!("{millis:+.0} ms"),
        _ => format!("{:+.0} s", millis / 1_000.0),
    }
}

fn lock_section(lock: &LockView, view: &FleetView, source: &LockSource) -> String {
    let mut text = summary(lock, &view.locks, source);
    if let Some(period) = view.periods.iter().flatten().find(|period| period.name == lock.name) {
        text += &format!("  its job is due in {}\n", readable(period.remaining));
    }

    // The queue of a semaphore is stored with its highest slot.
    let goal = if lock.name.permit().is_some() { " for any slot" } else { "" };
    match lock.waiters().unwrap_or(0) {
        0 => {}
        1 => text += &format!("  1 client is waiting{goal}\n"),
        // The holder may have one of the entries.
        count if count + 1 < QueuePlace::MAX_ENTRIES => {
            text += &format!("  {count} clients are waiting{goal}\n")
        }
        count => text += &format!("  {count} or more clients are waiting{goal}\n"),
    }

    let winner = winner(lock);
    let mut rows = vec![["NODE", "VOTE", "LEFT", "TOKEN", "HOLDER"].map(str::to_owned).to_vec()];
    for node in &lock.nodes {
        let mut row = vec![node.address.to_string()];
        match &node.answer {
            Ok(reply) if reply.held => row.extend(held_cells(reply, winner)),
            Ok(reply) => row.extend(["free".to_owned(), String::new(), token(reply)]),
            Err(error) => row.push(missing_vote(error, view).to_owned()),
        }
        rows.push(row);
    }
    text += &align(&rows);
    text
}

/// Why a node has not said whether it has the lock.
fn missing_vote(error: &NodeError, view: &FleetView) -> &'static str {
    let node = view.nodes.iter().find(|node| node.address == error.node && node.identity.is_ok());
    let Some(node) = node else { return "no reply" };

    let is_new = matches!(node.memory_status, MemoryStatus::Unmarked(_));
    match error.kind {
        NodeErrorKind::Unreachable | NodeErrorKind::Timeout | NodeErrorKind::Disconnected => "no reply",
        NodeErrorKind::NotReady if is_new || node.quarantined_for.is_some() => "quarantined",
        _ => "unknown",
    }
}

/// The state of a lock according to all nodes together. `all` may have the permits of a semaphore
/// with its name.
fn summary(lock: &LockView, all: &[LockView], source: &LockSource) -> String {
    let nodes = lock.quorum.nodes();
    let name = readable_name(&lock.name);
    if let Some(holding) = lock.holder() {
        return held_summary(lock, &name, &holding, source);
    }

    if !lock.is_held_by_nobody() {
        let reasons: String = lock.doubts().iter().map(|error| format!("  {error}\n")).collect();
        return format!("{name}: unknown, somebody may hold it\n{reasons}");
    }

    if lock.is_free() {
        let permits = all.iter().filter_map(|other| other.name.permit());
        let in_use = permits.filter(|(semaphore, _)| *semaphore == lock.name).count();
        return match in_use {
            0 => format!("{name}: free\n"),
            1 => format!("{name}: a semaphore with 1 permit in use; the lock of this name is free\n"),
            count => {
                format!("{name}: a semaphore with {count} permits in use; the lock of this name is free\n")
            }
        };
    }

    // No owner has a quorum, and a new one could not get one either.
    let held = lock.nodes.iter().filter(|node| matches!(&node.answer, Ok(reply) if reply.held)).count();
    match held {
        0 => format!("{name}: not held, but too few nodes can grant it now\n"),
        _ => format!(
            "{name}: not held: {held} of {nodes} nodes {} an owner, but no owner has a quorum of {}\n",
            if held == 1 { "has" } else { "have" },
            lock.quorum.size()
        ),
    }
}

fn held_summary(lock: &LockView, name: &str, holding: &Holding, source: &LockSource) -> String {
    let nodes = lock.quorum.nodes();
    if holding.is_revoked {
        return format!("{name}: {}\n", source.complete_advice(holding));
    }
    if holding.readers > 0 {
        let lines: String = lock
            .readers()
            .iter()
            .map(|reader| reader_line(reader, nodes) + &why_line(reader, source, "    "))
            .collect();
        return format!("{name}: shared by {}\n{lines}", count_readers(holding.readers));
    }

    let mut figures = Vec::new();
    if let Some(held_for) = holding.held_for {
        figures.push(format!("for {}", readable(held_for)));
    }
    figures.push(match holding.remaining {
        Some(left) => format!("{} left", readable(left)),
        None => "without expiry".to_owned(),
    });
    figures.push(on_nodes(holding.votes, nodes));
    if let Some(token) = holding.token {
        figures.push(format!("next fencing token above {token}"));
    }

    let holder = holding.who().unwrap_or_else(|| "an unidentified client".to_owned());
    format!("{name}: held by {holder}\n  {}\n{}", figures.join(", "), why_line(holding, source, "  "))
}

/// What keeps the lock. Empty for a live holder. It is never wrapped, because it may have a command.
fn why_line(holding: &Holding, source: &LockSource, indent: &str) -> String {
    source.explain(holding).map(|why| format!("{indent}{why}\n")).unwrap_or_default()
}

fn count_readers(count: usize) -> String {
    format!("{count} reader{}", if count == 1 { "" } else { "s" })
}

fn reader_line(reader: &Holding, nodes: usize) -> String {
    let who = reader.who().unwrap_or_else(|| "an unidentified client".to_owned());
    let left = readable(reader.remaining.unwrap_or_default());
    if reader.is_revoked {
        return format!("  a reader revoked by {who}: {left} left\n");
    }
    let held_for = reader.held_for.map(|time| format!("for {}, ", readable(time))).unwrap_or_default();
    format!("  {who}: {held_for}{left} left, {}\n", on_nodes(reader.votes, nodes))
}

fn on_nodes(votes: usize, nodes: usize) -> String {
    if nodes == 1 { "on the only node".to_owned() } else { format!("on {votes} of {nodes} nodes") }
}

/// The owner that has a quorum.
pub(super) fn winner(lock: &LockView) -> Option<OwnerId> {
    lock.holder()?;

    let owners: Vec<_> = lock.nodes.iter().filter_map(|node| node.answer.as_ref().ok()?.owner).collect();
    for &owner in &owners {
        let votes = owners.iter().filter(|&&other| other == owner).count();
        if votes >= lock.quorum.size() {
            return Some(owner);
        }
    }
    None
}

fn held_cells(reply: &Inspection, winner: Option<OwnerId>) -> [String; 4] {
    let is_others = winner.is_some() && reply.owner != winner;
    let vote = if is_others { "another" } else { "held" };
    let left = reply.remaining.map_or_else(|| "no end".to_owned(), readable);
    let holder = match reply.readers.len() {
        0 => reply.description.as_ref().map(|text| short_holder(&text.into())),
        count => Some(count_readers(count)),
    };
    [vote.to_owned(), left, token(reply), holder.unwrap_or_else(|| "-".to_owned())]
}

fn token(reply: &Inspection) -> String {
    reply.counter.map(|counter| counter.to_string()).unwrap_or_default()
}

/// Host and process id in the width of a column. Foreign clients may only have a text.
fn short_holder(holder: &Holder) -> String {
    let mut who = Holder::default();
    who.host.clone_from(&holder.host);
    if who.host.is_empty() {
        return shorten(&holder.to_string(), MAX_HOLDER_WIDTH);
    }
    let process = holder.pid.map(|pid| format!(" pid {pid}")).unwrap_or_default();
    shorten(&who.to_string(), MAX_HOLDER_WIDTH.saturating_sub(process.len())) + &process
}

fn shorten(text: &str, width: usize) -> String {
    match text.char_indices().nth(width) {
        None => text.to_owned(),
        Some(_) => text.chars().take(width.saturating_sub(1)).chain(['\u{2026}']).collect(),
    }
}

#[cfg(test)]
mod tests {
    use redlock::node::Description;

    use super::*;

    #[test]
    fn clock_differences_have_a_fitting_unit() {
        assert_eq!(
            [-20, 300, -12_345, 3_600_000_000].map(clock_difference),
            ["0.0 ms", "+0.3 ms", "-12 ms", "+3600 s"]
        );
    }

    #[test]
    fn columns_are_aligned_whatever_is_in_them() {
        let rows =
            [["a", "bb", "c"], ["\u{e9}\u{e9}\u{e9}", "b", ""]].map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(align(&rows), "  a    bb  c\n  \u{e9}\u{e9}\u{e9}  b\n");
        let shown = |text: &str| short_holder(&Holder::from(&Description::new(text)));
        assert_eq!(shown("web-3 812 1700000000000 nightly"), "web-3 pid 812");
        assert_eq!(shown("web-3.example.internal 812 1"), "web-3.example.i\u{2026} pid 812");
        assert_eq!(shown(&"x".repeat(30)).chars().count(), MAX_HOLDER_WIDTH);
        assert_eq!(shown("\u{1b}[2J 812 1"), "\\u{1b}[2J pid 812");
    }
}

//! The text format of the marker that a server stores alongside its data.
//!
//! A marker is one line of fields, separated by single spaces:
//! * `1`, the version of this format
//! * the incarnation and the fleet
//! * the number `e` of the node set: just `e` once the change is settled, `e-n-q` while the set is
//!   open to clients of the previous set (with `n` nodes and quorum `q`), and `e-` once it is
//!   closed to them
//! * the number of nodes, the quorum, and maxExpiration in milliseconds
//! * the start and end of the quarantine, in microseconds on the server's clock
//! * the floor, or `-` during the quarantine
//! * `a` if every write is on disk before its reply, else `-`
//! * `run_id` and `master_replid`
//!
//! Markers are changed by compare-and-set on the whole text, so only one of two concurrent clients
//! succeeds.
//!
//! A quarantine end of 0 marks the floor as provisional. It has no field of its own, because every
//! client of a fleet reads and rewrites exactly these 13 fields.

use std::time::Duration;

use crate::id::{Incarnation, Marker, MemoryStatus, NodeSetConfig, Stage};
use crate::node::Grant;
use crate::protocol::safety::marker_change::StoredMarker;

/// A marker, and the state of the server when it was written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Text {
    pub(crate) marker: Marker,
    /// When the marker was created, in microseconds on the server's clock.
    pub(crate) born: u64,
    pub(crate) durable: bool,
    /// The id of the server process that was running when the marker was last written.
    pub(crate) process: String,
    /// Identifies the history of the server's data. In Redis this is `master_replid`, which changes
    /// when the server takes over another server's data. In memcached it is the server's count of
    /// flushes.
    pub(crate) history: String,
}

impl Text {
    pub(crate) fn stored(&self) -> StoredMarker {
        StoredMarker { marker: self.marker, born: self.born }
    }
}

/// A server's marker as it was last read. `S` is the form in which the server stores it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum MarkerState<S> {
    /// The marker is not read, because the restart guard is off.
    Unguarded,
    /// The current incarnation has no marker. `earlier` is a marker left over from an earlier
    /// incarnation, if there is one.
    Unmarked { stored: S, earlier: Option<Text> },
    /// The marker belongs to the present incarnation.
    Marked { stored: S, text: Text },
}

impl<S> MarkerState<S> {
    pub(crate) fn status(&self) -> MemoryStatus {
        match self {
            Self::Unguarded => MemoryStatus::Unguarded,
            Self::Unmarked { earlier, .. } => {
                MemoryStatus::Unmarked(earlier.as_ref().map(|text| text.marker.node_set))
            }
            Self::Marked { text, .. } => MemoryStatus::Marked(text.marker),
        }
    }

    /// The raw value of the marker's key, or `None` if the marker is not read.
    pub(crate) fn stored(&self) -> Option<&S> {
        match self {
            Self::Unguarded => None,
            Self::Unmarked { stored, .. } | Self::Marked { stored, .. } => Some(stored),
        }
    }

    /// The marker of the present incarnation.
    pub(crate) fn marker(&self) -> Option<&Marker> {
        match self {
            Self::Marked { text, .. } => Some(&text.marker),
            Self::Unguarded | Self::Unmarked { .. } => None,
        }
    }

    /// The current incarnation. Without the restart guard, the identity of the server process is
    /// used instead.
    pub(crate) fn incarnation(&self, process: impl FnOnce() -> Option<Incarnation>) -> Option<Incarnation> {
        match self {
            Self::Unguarded => process(),
            _ => self.marker().map(|marker| marker.incarnation),
        }
    }

    /// Attaches the node's incarnation, and the configuration stored in its marker, to a grant.
    pub(crate) fn sign(&self, grant: Grant, incarnation: Option<Incarnation>) -> Grant {
        grant.in_memory(incarnation).under(self.marker().map(|marker| marker.node_set))
    }
}

/// The maximum length of a marker. Each field is at most a number or a server id.
const MAX_MARKER_BYTES: usize = 400;

/// Formats the fields that come before the quarantine's start time.
pub(crate) fn head(incarnation: Incarnation, config: &NodeSetConfig) -> String {
    let NodeSetConfig { fleet, epoch, nodes, quorum, max_ttl, .. } = config;
    let stage = match config.stage {
        Stage::Settled => String::new(),
        Stage::Open { nodes, quorum } => format!("-{nodes}-{quorum}"),
        Stage::Closed => "-".to_owned(),
    };
    format!("1 {incarnation} {fleet:016x} {epoch}{stage} {nodes} {quorum} {}", max_ttl.as_millis())
}

/// Formats the floor field, which follows the quarantine's end time.
pub(crate) fn floor(floor: Option<u64>) -> String {
    floor.map_or_else(|| "-".to_owned(), |floor| floor.to_string())
}

/// Formats the fields that come after the floor.
pub(crate) fn tail(durable: bool, process: &str, history: &str) -> String {
    let durable = if durable { "a" } else { "-" };
    format!("{durable} {process} {history}")
}

/// Whether `text` is safe to embed in a script without escaping.
pub(crate) fn is_plain(text: &str) -> bool {
    if text.len() > MAX_MARKER_BYTES {
        return false;
    }

    text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'z' | b' ' | b'-'))
}

/// Whether the marker has a format that only a later version of this library can read. Such a
/// marker must not be overwritten, because newer clients may depend on it.
pub(crate) fn is_of_a_later_version(text: &str) -> bool {
    let version = text.split_once(' ').and_then(|(version, _)| version.parse::<u32>().ok());
    version.is_some_and(|version| version > 1)
}

/// Parses a marker. Returns `None` for text in any other format.
pub(crate) fn parse(text: &str) -> Option<Text> {
    if !is_plain(text) {
        return None;
    }

    let fields: Vec<&str> = text.split(' ').collect();
    let [
        version,
        incarnation,
        fleet,
        node_set,
        nodes,
        quorum,
        max,
        born,
        until,
        floor,
        durable,
        process,
        history,
    ] = fields.as_slice()
    else {
        return None;
    };
    if *version != "1" {
        return None;
    }

    let fleet = parse_id(fleet)?;
    let (epoch, stage) = parse_node_set(node_set)?;
    let nodes = nodes.parse().ok()?;
    let quorum = quorum.parse().ok()?;
    let max_ttl = Duration::from_millis(max.parse().ok()?);
    let config = NodeSetConfig::new(fleet, epoch, nodes, quorum, max_ttl).at(stage);

    let incarnation = Incarnation::new(parse_id(incarnation)?);
    let floor = if *floor == "-" { None } else { Some(floor.parse().ok()?) };
    let until = until.parse().ok()?;
    let born = born.parse().ok()?;
    let marker = Marker::from_stored(incarnation, config, born..until, floor);

    let durable = match *durable {
        "a" => true,
        "-" => false,
        _ => return None,
    };

    Some(Text { marker, born, durable, process: (*process).to_owned(), history: (*history).to_owned() })
}

/// Reads exactly 16 hexadecimal digits.
fn parse_id(text: &str) -> Option<u64> {
    if text.len() != 16 {
        return None;
    }

    u64::from_str_radix(text, 16).ok()
}

/// Parses the node set field into the set's number and the stage of the change to that set.
fn parse_node_set(text: &str) -> Option<(u64, Stage)> {
    let Some((number, stage)) = text.split_once('-') else {
        return Some((text.parse().ok()?, Stage::Settled));
    };
    let stage = match stage.split_once('-') {
        None if stage.is_empty() => Stage::Closed,
        None => return None,
        Some((nodes, quorum)) => Stage::Open { nodes: nodes.parse().ok()?, quorum: quorum.parse().ok()? },
    };
    Some((number.parse().ok()?, stage))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn text() -> String {
        let config = NodeSetConfig::new(0xfeed, 2, 5, 3, Duration::from_secs(30));
        format!(
            "{} 1700000000000000 1700000030302000 {} {}",
            head(Incarnation::new(0xabc), &config),
            floor(Some(77)),
            tail(true, "0a1b", "cdef")
        )
    }

    #[test]
    fn a_marker_is_read_as_it_is_written() {
        let read = parse(&text()).unwrap();
        assert_eq!(read.marker.incarnation, Incarnation::new(0xabc));
        assert_eq!(read.marker.node_set, NodeSetConfig::new(0xfeed, 2, 5, 3, Duration::from_secs(30)));
        assert_eq!((read.marker.until, read.marker.floor), (1_700_000_030_302_000, Some(77)));
        assert_eq!((read.born, read.durable), (1_700_000_000_000_000, true));
        assert_eq!((read.process.as_str(), read.history.as_str()), ("0a1b", "cdef"));
    }

    #[test]
    fn a_floor_is_provisional_where_no_quarantine_ended() {
        let provisional = text().replace(" 1700000030302000 ", " 0 ");
        assert!(parse(&provisional).unwrap().marker.provisional);
        assert!(!parse(&text()).unwrap().marker.provisional);
        let quarantined = provisional.replace(" 77 ", " - ");
        assert!(!parse(&quarantined).unwrap().marker.provisional, "it has no floor");
    }

    #[test]
    fn a_change_of_the_node_set_is_read_at_every_stage() {
        for (epoch, stage) in
            [("2", Stage::Settled), ("2-", Stage::Closed), ("2-5-3", Stage::Open { nodes: 5, quorum: 3 })]
        {
            let written = text().replace(" 2 5 3 ", &format!(" {epoch} 5 3 "));
            let config = parse(&written).unwrap().marker.node_set;
            assert_eq!((config.epoch, config.stage), (2, stage), "{epoch}");
            assert!(written.starts_with(&head(Incarnation::new(0xabc), &config)), "{epoch}");
        }
        for epoch in ["-", "2-5", "2-5-", "2--", "2-5-3-", "-5-3"] {
            assert_eq!(parse(&text().replace(" 2 5 3 ", &format!(" {epoch} 5 3 "))), None, "{epoch}");
        }
    }

    #[test]
    fn malformed_marker_is_rejected() {
        let good = text();
        for bad in [
            "",
            "1",
            "x",
            &good.replace("1 ", "2 "),
            &good.replace(" 77 ", " 7'7 "),
            &good.replace(" a ", " b "),
        ] {
            assert_eq!(parse(bad), None, "{bad}");
        }
        assert_eq!(parse(&format!("{good} x")), None);
        assert_eq!(parse(&good.replace("abc", "ab")), None);
        assert_eq!(parse(&"1 ".repeat(500)), None);
    }

    #[test]
    fn later_marker_version_is_recognised() {
        assert!(is_of_a_later_version(&text().replacen("1 ", "2 ", 1)));
        for other in ["", "2", "x", "1 x", "0 x", "-2 x", " 2", &text()] {
            assert!(!is_of_a_later_version(other), "{other}");
        }
    }

    proptest! {
        #[test]
        fn parsed_marker_is_safe_to_quote(text in ".{0,120}") {
            if parse(&text).is_some() {
                prop_assert!(!text.contains(['\'', '\\', '\n']));
            }
        }
    }
}

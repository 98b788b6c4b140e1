//! Reads a server's marker, and detects a restart or replaced data.

use std::sync::Arc;

use fred::bytes_utils::Str;
use fred::interfaces::Resp3Frame;
use futures::future::{BoxFuture, join3};

use super::roster;
use crate::backend::fault::Fault;
use crate::backend::marker::marker_text::{self, MarkerState};
use crate::backend::redis::codec::failure::{later_marker, not_redis, unreadable_marker};
use crate::backend::redis::codec::script_call::ScriptCall;
use crate::backend::redis::codec::scripts::{Hashes, Script};
use crate::backend::redis::codec::server_info::Server;
use crate::backend::redis::codec::{keys, reply};
use crate::backend::redis::transport::connection::Connection;
use crate::id::{FencingToken, micros};
use crate::node::Identity;
use crate::protocol::safety::marker_change::QuarantineTimes;

/// How far a counter can be ahead of the server's clock without being recorded in [`keys::TOP`], in
/// microseconds. The scripts have the same constant.
const MAX_HINT_SKEW: u64 = 1_000_000;

/// The server's marker. The stored text is empty if the server has none.
pub(crate) type Marker = MarkerState<String>;

/// Validates the stored marker, which must match both of the server's ids. A server without a valid
/// marker grants nothing.
///
/// | stored marker | cause | result |
/// |---|---|---|
/// | same `run_id`, same `master_replid` | | `Marked` |
/// | another `run_id` | a restart with data, a copy or a promoted replica | `Unmarked` |
/// | another `master_replid` | the server was a replica, or had one | `Unmarked` |
/// | none, or malformed | a new server, an empty restart or a flush | `Unmarked` |
///
/// Only [`carry_over`](super::carry_over) updates an outdated marker with the new ids.
pub(crate) fn compare(stored: String, run_id: &str, master_replid: &str) -> Marker {
    match marker_text::parse(&stored) {
        Some(text) if text.process == run_id && text.history == master_replid => {
            Marker::Marked { stored, text }
        }
        earlier => Marker::Unmarked { stored, earlier },
    }
}

/// Reads the server's marker. The scripts notice if it changes later.
pub(crate) fn read<'a>(
    connection: &'a Arc<Connection>,
    server: &'a Server,
) -> BoxFuture<'a, Result<Marker, Fault>> {
    Box::pin(async move { Ok(compare(read_text(connection).await?, &server.run_id, &server.history)) })
}

/// Reads the stored marker, which is empty if there is none. Fails if a newer version of this
/// library wrote it.
pub(crate) async fn read_text(connection: &Arc<Connection>) -> Result<String, Fault> {
    let frame = connection.command("GET", vec![keys::MARKER.into()]).await.map_err(unreadable_marker)?;
    let stored = match &frame {
        Resp3Frame::Null => "",
        frame => reply::text(frame).ok_or_else(|| not_redis("its reply to GET is not text"))?,
    };

    if marker_text::is_of_a_later_version(stored) {
        return Err(later_marker());
    }
    Ok(stored.to_owned())
}

/// The call that compares the marker and reads the counter bound.
pub(crate) fn probe_call(hashes: &Hashes) -> ScriptCall {
    ScriptCall::new(hashes.of(Script::Probe), [keys::MARKER, keys::TOP])
}

/// The keys that a probe reads. A node's first round trip reads them with plain commands, because
/// the hash of `probe.lua` depends on its replies.
pub(crate) struct Counters {
    roster: Result<Option<Vec<u8>>, Fault>,
    top: Result<Resp3Frame, Fault>,
    /// The marker, read last.
    marker: Result<String, Fault>,
}

/// Must follow the reads of the server's time and of its marker.
pub(crate) fn read_counters(connection: &Arc<Connection>) -> BoxFuture<'_, Counters> {
    Box::pin(async move {
        let top = connection.command("GET", vec![keys::TOP.into()]);
        let (roster, top, marker) = join3(roster::read(connection), top, read_text(connection)).await;
        Counters { roster, top, marker }
    })
}

impl Counters {
    /// The result that `probe.lua` would have had at `server_time`, or a higher bound. `None` if a
    /// read has failed, or unless the server was admitted under `marker` throughout.
    pub(crate) fn identity(self, server: &Server, marker: &Marker, server_time: u64) -> Option<Identity> {
        let floor = marker.marker()?.floor?;

        // A flush between the reads would have removed the highest counter.
        if marker.stored() != Some(&self.marker.ok()?) {
            return None;
        }

        let top = match self.top.ok()? {
            Resp3Frame::Null => 0,
            frame => reply::text(&frame)?.parse().ok()?,
        };
        let ceiling = server_time.saturating_add(MAX_HINT_SKEW).max(top).max(floor).min(FencingToken::MAX);
        Some(Identity { ceiling: Some(ceiling), roster: self.roster.ok()?, ..server.identity() })
    }
}

/// The arguments of `mark.lua`.
pub(crate) struct MarkerUpdate {
    /// The update does nothing unless this text is still stored.
    pub(crate) expected: String,
    pub(crate) head: String,
    pub(crate) times: QuarantineTimes,
    pub(crate) floor: Option<u64>,
    pub(crate) tail: String,
    /// The server refuses the update until its clock shows this time.
    pub(crate) not_before: Option<u64>,
}

impl MarkerUpdate {
    pub(crate) fn call(&self, hash: &Str) -> ScriptCall {
        let mut texts = vec![self.expected.clone(), self.head.clone()];
        match self.times {
            QuarantineTimes::Fixed { start, end } => {
                texts.extend([start.to_string(), end.to_string(), "0".to_owned()]);
            }
            QuarantineTimes::FromNow(length) => {
                let micros = micros(length);
                texts.extend([String::new(), String::new(), micros.to_string()]);
            }
        }
        texts.push(marker_text::floor(self.floor));
        texts.push(self.tail.clone());
        texts.push(self.not_before.map(|time| time.to_string()).unwrap_or_default());

        ScriptCall { texts, ..ScriptCall::new(hash, [keys::MARKER, keys::AUXILIARY_LEAD]) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hint_skew_is_that_of_the_scripts() {
        let constants = include_str!("../codec/scripts/lib/constants.lua");
        assert!(constants.contains(&format!("local MAX_HINT_SKEW = {MAX_HINT_SKEW}\n")));
    }

    #[test]
    fn counters_count_only_under_an_unchanged_marker() {
        let stored = "1 0000000000000abc 000000000000feed 1 3 2 30000 10 20 77 a run1 repl1";
        let info = "redis_version:7.0.0\nrun_id:run1\nrole:master\nmaster_replid:repl1\n";
        let server = Server::from_info(info, info).unwrap();
        let marker = compare(stored.to_owned(), "run1", "repl1");

        for (last, counts) in [(stored, true), ("", false), (&stored.replace("abc", "abd"), false)] {
            let counters =
                Counters { roster: Ok(None), top: Ok(Resp3Frame::Null), marker: Ok(last.to_owned()) };
            assert_eq!(counters.identity(&server, &marker, 0).is_some(), counts, "{last}");
        }
    }

    #[test]
    fn marker_needs_both_ids() {
        let stored = || "1 0000000000000abc 000000000000feed 1 3 2 30000 10 20 77 a run1 repl1".to_owned();
        assert!(matches!(compare(stored(), "run1", "repl1"), Marker::Marked { .. }));
        for (run_id, replid) in [("run2", "repl1"), ("run1", "repl2"), ("run2", "repl2"), ("", "")] {
            let marker = compare(stored(), run_id, replid);
            assert!(matches!(marker, Marker::Unmarked { earlier: Some(_), .. }), "{run_id} {replid}");
        }
        for other in ["", "run1 repl1"] {
            assert!(matches!(
                compare(other.to_owned(), "run1", "repl1"),
                Marker::Unmarked { earlier: None, .. }
            ));
        }
    }
}

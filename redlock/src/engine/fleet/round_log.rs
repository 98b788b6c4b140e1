//! Times a round, and logs it with the outcome on each node.

use super::{Driver, IndexedReply};
use crate::id::{Instant, LockName};
use crate::protocol::safety::validation::Validated;
use crate::telemetry::log::Route;
use crate::telemetry::rounds;

/// The text logged for a node that was not sent a request.
pub(crate) const NOT_SENT: &str = "not asked";
/// The text logged for a node that had not replied when the round ended.
pub(crate) const NO_REPLY_YET: &str = "no reply yet";

/// The fields of a round's event, apart from its nodes.
#[derive(Clone, Copy)]
pub(crate) struct RoundSummary<'a> {
    /// The lock that the round is about, or `None` if the round lists names.
    pub(crate) lock: Option<&'a LockName>,
    pub(crate) operation: &'a str,
    pub(crate) verdict: &'a str,
    pub(crate) started: Instant,
    pub(crate) route: Route,
}

impl Driver {
    /// Returns the current time as the start of a round, or `None` without reading the clock if
    /// rounds are not logged.
    #[inline]
    pub(crate) fn time_round(&self) -> Option<Instant> {
        rounds::may_log().then(|| self.env.now())
    }

    /// Logs a round. `outcome` describes the node with this index. The caller must not hold a
    /// mutex.
    pub(crate) fn log_round(&self, round: RoundSummary<'_>, outcome: &dyn Fn(usize) -> String) {
        let took = self.env.now().saturating_since(round.started);

        rounds::log(round.route, round.lock, round.operation, round.verdict, took, &|| {
            let addresses = self.addresses.iter().enumerate();
            let nodes = addresses.map(|(node, address)| format!("{address}: {}", outcome(node)));
            nodes.collect::<Vec<_>>().join("; ")
        });
    }

    /// Logs a round that asked every node to list its locks or periods.
    pub(crate) fn log_list(
        &self,
        operation: &str,
        started: Option<Instant>,
        is_complete: bool,
        replies: &[IndexedReply<Validated>],
    ) {
        let Some(started) = started else { return };
        let verdict = if is_complete { "listed" } else { "unavailable" };

        let round = RoundSummary { lock: None, operation, verdict, started, route: Route::InPlace };
        self.log_round(round, &|node| {
            describe_reply(replies, node, |_| "listed".to_owned()).unwrap_or_else(|| NO_REPLY_YET.to_owned())
        });
    }
}

/// Describes the reply or the error of a node, if it has one.
pub(crate) fn describe_reply<T>(
    replies: &[IndexedReply<T>],
    node: usize,
    describe: impl FnOnce(&T) -> String,
) -> Option<String> {
    let (_, reply) = replies.iter().find(|(sender, _)| *sender == node)?;

    match reply {
        Ok(reply) => Some(describe(reply)),
        Err(error) => Some(error.message()),
    }
}

//! Finds out whether a server writes every change to its append only file before it replies, and whether a
//! restarted server has replayed all of that file.
//!
//! Clients sign the log of each process with a key that is written to the log alone. Replicas never get this
//! key, and it is deleted from memory at once, so no snapshot has it. A restarted server that has the key has
//! read the log of the process that the key names. The first client that finds the key removes it and signs
//! again. A rewrite of the log drops the key, so one client [watches for rewrites](rewrite).
//!
//! Three cases remain undetected:
//! * The log was cut, repaired or restored, and its last signature is recent.
//! * Another process served without the log, for less than the longest TTL.
//! * A replica copied the data before the removal, and lost its master before the removal reached it.

mod rewrite;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{FutureExt, join, join3, pending};

use super::connection::Connection;
use super::identity::{Server, field};
use super::link::{Core, Session};
use super::loading::load;
use super::{keys, reply};
use crate::backend::common::failure::Failure;
use crate::backend::common::marker_text::Text;
use crate::backend::common::task::sleep;

const MIN_SIGN_INTERVAL: Duration = Duration::from_millis(250);
const MAX_SIGN_INTERVAL: Duration = Duration::from_secs(10);
const MICROS_PER_SECOND: u64 = 1_000_000;

/// Whether the server writes every change to disk before it replies.
pub(super) async fn is_durable(connection: &Arc<Connection>) -> Result<bool, Failure> {
    let is = |name: &'static str, wanted: &'static str| {
        let setting = connection.command("CONFIG", vec!["GET".into(), name.into()]);
        setting.map(move |frame| Ok::<_, Failure>(reply::second(&frame?) == Some(wanted)))
    };
    let settings = join3(
        is("appendonly", "yes"),
        is("appendfsync", "always"),
        // With `yes` nothing is synced while the server writes a snapshot or rewrites its log.
        is("no-appendfsync-on-rewrite", "no"),
    );
    let (has_log, syncs, syncs_always) = settings.await;
    let is_durable = || Ok(has_log? && syncs? && syncs_always?);
    is_durable().map_err(|failure: Failure| {
        failure.about("trustAof needs to read the server's settings with CONFIG GET")
    })
}

/// Names this process and its time in its log.
///
/// Both keys are written in one transaction, like a lock and its counter. So a replay that drops locks drops the
/// signature too. A failure is ignored: without a signature, the next restart only costs a quarantine.
pub(super) async fn sign(connection: &Arc<Connection>, server: &Server) {
    let script = format!("-- redlock {}\n{}", server.run_id, include_str!("log/sign.lua"));
    if let Ok(hash) = load(connection, server.bind(script)).await {
        let keys = [keys::LOG.into(), keys::SIGNATURE.into()];
        let arguments =
            [hash.into(), 2.into()].into_iter().chain(keys).chain([server.run_id.as_str().into()]);
        let _ = connection.command("EVALSHA", arguments.collect()).await;
    }
}

/// Repeats the signature, because it gets too old, and because a rewrite of the log drops it.
pub(super) async fn keep_signed(core: &Core) -> Infallible {
    if !core.config.trust_aof {
        return pending().await;
    }
    join(sign_regularly(core), rewrite::watch(core)).await.0
}

async fn sign_regularly(core: &Core) -> Infallible {
    let signed_session = || core.state.now().session().filter(|session| is_signed(session)).cloned();
    loop {
        let max_ttl = signed_session().and_then(|session| Some(session.marker.marker()?.charter.max_ttl));
        let interval = max_ttl.unwrap_or_default() / 4;
        sleep(&*core.env, interval.clamp(MIN_SIGN_INTERVAL, MAX_SIGN_INTERVAL)).await;
        if let Some(session) = signed_session() {
            sign(&session.connection, &session.server).await;
        }
    }
}

/// Whether clients sign the log of this session's server.
fn is_signed(session: &Session) -> bool {
    session.durable && session.marker.marker().is_some()
}

/// Whether the server has replayed the whole log of the process that wrote this marker.
pub(super) async fn is_replayed(connection: &Arc<Connection>, marker: &Text) -> Result<bool, Failure> {
    let (signature, info, time) = join3(
        connection.command("GET", vec![keys::SIGNATURE.into()]),
        connection.command("INFO", vec![]),
        connection.command("TIME", vec![]),
    )
    .await;
    let (signature, info, time) = (signature?, info?, time?);
    let replay = || Replay::parse(reply::text(&signature)?, reply::text(&info)?, reply::time(&time)?);
    Ok(replay().is_some_and(|replay| replay.is_complete(&marker.process, marker.marker.charter.max_ttl)))
}

/// The number of commands that failed while the server read its log. Some versions check the permissions of
/// the default user then, and drop every transaction that it may not run.
pub(super) fn dropped_commands(info: &str) -> Option<u64> {
    field(info, "unexpected_error_replies")?.parse().ok()
}

/// The evidence of a replay. Times are the server's microseconds.
#[derive(Debug)]
struct Replay<'a> {
    signer: &'a str,
    signed_at: u64,
    /// The latest time at which this process can have started.
    started_by: u64,
    dropped_commands: u64,
}

impl<'a> Replay<'a> {
    /// `now` must have been read after `info`.
    fn parse(signature: &'a str, info: &str, now: u64) -> Option<Self> {
        let (signer, signed_at) = signature.split_once(' ')?;
        // The uptime is the difference of two times in whole seconds.
        let uptime: u64 = field(info, "uptime_in_seconds")?.parse().ok()?;
        let start_second = (now / MICROS_PER_SECOND).checked_sub(uptime)?;
        let started_by = now.min((start_second + 1).saturating_mul(MICROS_PER_SECOND));
        Some(Self {
            signer,
            signed_at: signed_at.parse().ok()?,
            started_by,
            dropped_commands: dropped_commands(info)?,
        })
    }

    /// An older signature leaves time for another process to pass a quarantine and grant locks without this log.
    fn is_complete(&self, process: &str, max_ttl: Duration) -> bool {
        let age = self.started_by.checked_sub(self.signed_at).map(Duration::from_micros);
        self.dropped_commands == 0 && self.signer == process && age.is_some_and(|age| age < max_ttl)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INFO: &str = "uptime_in_seconds:5\r\nunexpected_error_replies:0\r\n";

    /// The process started in second 95.
    fn is_complete(signature: &str, info: &str) -> bool {
        Replay::parse(signature, info, 100_500_000)
            .is_some_and(|replay| replay.is_complete("a1", Duration::from_secs(30)))
    }

    #[test]
    fn signature_must_be_recent() {
        assert!(is_complete("a1 95000000", INFO) && is_complete("a1 66000001", INFO));
        assert!(!is_complete("a1 66000000", INFO));
        assert!(!is_complete("a1 96000001", INFO), "the clock was set back");
    }

    #[test]
    fn signature_must_name_the_process_and_a_time() {
        for signature in ["b2 95000000", "a1", "a1 ", "a1 -1", ""] {
            assert!(!is_complete(signature, INFO), "{signature}");
        }
    }

    #[test]
    fn errors_and_missing_fields_prove_nothing() {
        for info in [
            "uptime_in_seconds:5\r\nunexpected_error_replies:1\r\n",
            "uptime_in_seconds:5\r\n",
            "unexpected_error_replies:0\r\n",
            "uptime_in_seconds:500\r\nunexpected_error_replies:0\r\n",
        ] {
            assert!(!is_complete("a1 95000000", info), "{info}");
        }
    }
}

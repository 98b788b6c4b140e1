//! Finds out whether a server writes every change to its append only file before it answers, and whose file
//! it has read.
//!
//! A replica also has its master's marker in its log. After it was promoted and restarted, none of its ids
//! shows that it was a replica. So each process signs its log with a key that is written to the log alone.
//! Replicas never get this key, and it is deleted from memory at once, so no snapshot has it. A restarted
//! server that has the key has read the log of the process that the key names. The first client that finds
//! the key removes it and signs again.
//!
//! One case remains undetected: a replica that copied the data before the removal, and lost its master before
//! the removal reached it.

use std::sync::Arc;

use futures::future::{FutureExt, join3};

use super::connection::Connection;
use super::identity::Server;
use super::link::load;
use super::{keys, reply};
use crate::backend::shared::failure::Failure;

/// Whether the server writes every change to disk before it answers.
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

/// Names this process in its log. The next rewrite of the log drops the signature, so it must be repeated.
///
/// A failure is ignored. Without a signature the server's next restart only costs a quarantine.
pub(super) async fn sign(connection: &Arc<Connection>, server: &Server) {
    let run_id = &server.run_id;
    let script = format!(
        "-- redlock {run_id}\nredis.call('DEL',KEYS[1]) \
         redis.set_repl(redis.REPL_AOF) redis.call('SET',KEYS[1],'{run_id}') \
         redis.set_repl(redis.REPL_NONE) redis.call('DEL',KEYS[1])"
    );
    if let Ok(hash) = load(connection, server.bind(script)).await {
        let _ = connection.command("EVALSHA", vec![hash.into(), 1.into(), keys::LOG.into()]).await;
    }
}

/// Whether the server has read the log of this process when it started.
pub(super) async fn is_signed_by(connection: &Arc<Connection>, process: &str) -> Result<bool, Failure> {
    let frame = connection.command("GET", vec![keys::LOG.into()]).await?;
    Ok(reply::text(&frame) == Some(process))
}

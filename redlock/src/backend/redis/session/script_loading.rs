//! Loads the scripts of a connection.
//!
//! That costs a server as much as a hundred rounds, so only the first client does it. The ACL rule has no
//! `SCRIPT EXISTS`. Instead, that client loads a *receipt* last: an empty script that lists the hashes of all others.
//! A later client calls the receipt, and loads nothing if the server knows it. A server without ids gets the scripts at
//! each connection.

use std::sync::Arc;

use fred::bytes_utils::Str;
use futures::future::{BoxFuture, join};

use super::marker::Marker;
use super::state::NodeState;
use super::{aof, preflight};
use crate::backend::common::failure::Failure;
use crate::backend::redis::codec::failure::not_redis;
use crate::backend::redis::codec::reply;
use crate::backend::redis::codec::scripts::{Guard, Hashes, Script};
use crate::backend::redis::codec::server_info::Server;
use crate::backend::redis::transport::connection::Connection;
use crate::compact::try_join_all;
use crate::node::NodeErrorKind;

/// The same on every server, because it grants nothing.
const ECHO: &str = include_str!("../codec/scripts/echo.lua");

/// The scripts for one server process and marker.
pub(crate) struct Bundle {
    /// Begins with `echo.lua`, [`Script::ALL`] and `sign.lua`, and ends with the receipt.
    texts: Vec<String>,
    receipt: Str,
    is_guarded: bool,
    pub(crate) hashes: Hashes,
}

impl Bundle {
    pub(crate) fn new(state: &NodeState, server: &Server, marker: &Marker) -> Self {
        let guard = Guard::of(marker);
        let operations =
            Script::ALL.map(|script| server.bind(script.render(&server.run_id, guard, &state.protections)));
        let others = [aof::script(server), preflight::SCRIPT.to_owned()];

        let hashes = operations.each_ref().map(|text| hash_of(text));
        let [sign, check] = others.each_ref().map(|text| hash_of(text));
        let echo = hash_of(ECHO);

        let mut receipt = format!("-- redlock {}", server.run_id);
        for hash in hashes.iter().chain([&sign, &check, &echo]) {
            receipt.extend([" ", hash]);
        }
        receipt.push('\n');

        let is_guarded = state.config.restart_guard;
        Self {
            receipt: hash_of(&receipt),
            texts: [ECHO.to_owned()].into_iter().chain(operations).chain(others).chain([receipt]).collect(),
            is_guarded,
            hashes: Hashes::new(hashes, [sign, echo], is_guarded),
        }
    }

    /// Whether the server has the receipt. If it lacks another script all the same, the first NOSCRIPT repairs that.
    pub(crate) async fn is_loaded(&self, connection: &Connection) -> bool {
        connection.command("EVALSHA", vec![self.receipt.clone().into(), 0.into()]).await.is_ok()
    }

    /// Returns the hashes that the server has named.
    pub(crate) async fn load(&self, connection: &Arc<Connection>) -> Result<Hashes, Failure> {
        expect_echo(connection);
        let hashes = try_join_all(self.texts.iter().map(|text| load(connection, text.clone()))).await?;

        self.assign(&hashes).ok_or_else(|| not_redis("it has lost a script"))
    }

    /// Assigns hashes to their scripts, by the order of `texts`.
    fn assign(&self, hashes: &[Str]) -> Option<Hashes> {
        let (echo, rest) = hashes.split_first()?;
        let (operations, rest) = rest.split_first_chunk()?;
        let sign = rest.first()?;
        Some(Hashes::new(operations.clone(), [sign.clone(), echo.clone()], self.is_guarded))
    }
}

/// Lets a new connection call `echo.lua`. The server has that script, or the set-up loads it first.
pub(crate) fn expect_echo(connection: &Connection) {
    connection.set_echo_script(Some(hash_of(ECHO)));
}

pub(crate) async fn load_echo(connection: &Arc<Connection>) -> Result<Str, Failure> {
    load(connection, ECHO.to_owned()).await
}

/// Loads an idempotent script, and calls it in the same round trip. Fails if the load does.
pub(crate) async fn load_and_call<F: Future>(
    connection: &Arc<Connection>,
    text: String,
    call: impl Fn(Str) -> F,
) -> Result<F::Output, Failure> {
    let expected = hash_of(&text);
    let (hash, reply) = join(load(connection, text), call(expected.clone())).await;
    let hash = hash?;
    // A server or proxy that edits scripts names another hash.
    Ok(if hash == expected { reply } else { call(hash).await })
}

/// The hash under which a server stores this script.
pub(crate) fn hash_of(text: &str) -> Str {
    sha1_smol::Sha1::from(text).digest().to_string().into()
}

/// Loads a script and returns its hash. A full server may refuse it (Valkey after 9.1), but still runs
/// scripts that it knows. So locks can be renewed and released over a new connection.
pub(crate) fn load(connection: &Arc<Connection>, text: String) -> BoxFuture<'_, Result<Str, Failure>> {
    Box::pin(async move {
        let text = Str::from(text);
        let reply = connection.command("SCRIPT", vec!["LOAD".into(), text.clone().into()]).await;

        if let Err(refusal) = &reply
            && refusal.kind == NodeErrorKind::ReadOnly
        {
            connection.set_script_refusal(Some(refusal.clone()));
            return Ok(hash_of(&text));
        }
        connection.set_script_refusal(None);

        match reply::text(&reply?) {
            Some(hash) if hash.len() == 40 => Ok(Str::from(hash)),
            _ => Err(not_redis("its reply to SCRIPT LOAD is not a hash")),
        }
    })
}

//! Loads the scripts of a connection.
//!
//! That costs a server as much as a hundred rounds. If every client of a slow server connected again and loaded them,
//! it would stay too slow for any to succeed. So a client remembers what it has loaded, and waits longer after a timeout.

use std::sync::{Arc, Mutex};

use fred::bytes_utils::Str;
use futures::future::{FutureExt as _, join, try_join_all};

use super::connection::Connection;
use super::failure::not_redis;
use super::identity::Server;
use super::link::Core;
use super::marker::Marker;
use super::reply;
use super::scripts::{Guard, Hashes, Script};
use crate::backend::common::failure::Failure;
use crate::env::lock;
use crate::node::NodeErrorKind;

/// The longest wait for the scripts, in connect timeouts.
const MAX_PATIENCE: u32 = 16;

/// The result of the latest attempt to load a node's scripts.
#[derive(Debug, Default)]
pub(super) struct Loader(Mutex<State>);

#[derive(Debug, Default)]
enum State {
    #[default]
    Unknown,
    /// The next attempt waits for this many connect timeouts.
    TimedOut {
        patience: u32,
    },
    Loaded {
        server: Server,
        marker: Box<Marker>,
        hashes: Box<Hashes>,
    },
}

impl Loader {
    /// Call this when the server may have lost a script.
    pub(super) fn forget(&self) {
        *lock(&self.0) = State::Unknown;
    }

    /// Returns the hashes of the scripts for this server process and marker. Loads them unless that was done before.
    pub(super) async fn hashes(
        &self,
        core: &Core,
        connection: &Arc<Connection>,
        server: &Server,
        marker: &Marker,
    ) -> Result<Hashes, Failure> {
        let patience = match &*lock(&self.0) {
            // Servers without ids all look the same.
            State::Loaded { server: known, marker: known_marker, hashes }
                if server.missing_id().is_none() && known.is_same(server) && **known_marker == *marker =>
            {
                return Ok(Hashes::clone(hashes));
            }
            State::TimedOut { patience } => *patience,
            State::Unknown | State::Loaded { .. } => 1,
        };
        let loading = load_all(core, connection, server, marker).map(Ok::<_, Failure>);
        let loaded = core.dialer.long_step(patience, "SCRIPT LOAD", loading).await;
        *lock(&self.0) = match &loaded {
            Ok(Ok(hashes)) => State::Loaded {
                server: server.clone(),
                marker: Box::new(marker.clone()),
                hashes: Box::new(hashes.clone()),
            },
            Ok(Err(_)) => State::Unknown,
            Err(_) => State::TimedOut { patience: MAX_PATIENCE.min(patience * 4) },
        };
        loaded?
    }
}

async fn load_all(
    core: &Core,
    connection: &Arc<Connection>,
    server: &Server,
    marker: &Marker,
) -> Result<Hashes, Failure> {
    let load = |script: Script| {
        let text = script.render(&server.run_id, Guard::of(marker), &core.protections);
        load(connection, server.bind(text))
    };
    let again = connection.command("INFO", vec!["server".into()]);
    let (hashes, again) = join(try_join_all(Script::ALL.map(load)), again).await;
    // A proxy may have led the connection to another server meanwhile, and that one would know the scripts.
    if !reply::text(&again?).is_some_and(|info| server.is_described_by(info)) {
        let detail = "another server took over while the connection was being set up";
        return Err(Failure::new(NodeErrorKind::NotReady, detail));
    }
    let hashes = hashes?.try_into().map_err(|_| not_redis("it has lost a script"))?;
    Ok(Hashes::new(hashes, core.config.restart_guard))
}

/// The hash under which a server stores this script.
pub(super) fn hash_of(text: &str) -> Str {
    sha1_smol::Sha1::from(text).digest().to_string().into()
}

/// Loads a script and returns its hash. A full server may refuse it (Valkey after 9.1), but still runs
/// scripts that it knows. So locks can be renewed and released over a new connection.
pub(super) async fn load(connection: &Arc<Connection>, text: String) -> Result<Str, Failure> {
    let text = Str::from(text);
    let reply = connection.command("SCRIPT", vec!["LOAD".into(), text.clone().into()]).await;
    let refusal = reply.as_ref().err().filter(|failure| failure.kind == NodeErrorKind::ReadOnly);
    connection.note_script(refusal.cloned());
    if refusal.is_some() {
        return Ok(hash_of(&text));
    }
    let frame = reply?;
    let hash = reply::text(&frame).filter(|hash| hash.len() == 40);
    hash.map(Str::from).ok_or_else(|| not_redis("its reply to SCRIPT LOAD is not a hash"))
}

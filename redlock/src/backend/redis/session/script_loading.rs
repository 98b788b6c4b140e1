//! Loads the scripts of a connection.
//!
//! Only the first client of a server does that. Later ones find its [`receipts`].

mod receipts;

use std::sync::Arc;

use fred::bytes_utils::Str;
use futures::future::{BoxFuture, join, try_join_all};

use super::marker::Marker;
use super::state::NodeState;
use super::{aof, preflight};
use crate::backend::fault::Fault;
use crate::backend::redis::codec::failure::not_redis;
use crate::backend::redis::codec::reply;
use crate::backend::redis::codec::scripts::{Hashes, Script, ScriptInputs, hash_of};
use crate::backend::redis::codec::server_info::Server;
use crate::backend::redis::config::RedisConfig;
use crate::backend::redis::transport::connection::Connection;
use crate::node::NodeErrorKind;
pub(super) use receipts::has_general_receipt;
use receipts::{general_receipt, has_receipt};

/// The text of `echo.lua`. It is not bound to a server process, because it never grants a lock.
const ECHO: &str = include_str!("../codec/scripts/echo.lua");

/// How a session setup makes sure that the server has the scripts.
///
/// It is prepared before the round trip begins. Otherwise, the time to render scripts would count
/// as the server's latency.
pub(crate) enum ScriptSetup {
    /// Call the receipt with this hash.
    Test(Str),
    /// Load these texts.
    Load(Vec<String>),
}

/// The scripts for one server process and marker.
pub(crate) struct Bundle {
    inputs: Arc<ScriptInputs>,
    general_receipt: String,
    pub(crate) hashes: Hashes,
}

impl Bundle {
    pub(crate) fn new(state: &NodeState, server: &Server, marker: &Marker) -> Self {
        let inputs =
            ScriptInputs { server: server.clone(), marker: marker.clone(), protections: state.protections };
        Self::from_inputs(inputs, &state.config)
    }

    fn from_inputs(inputs: ScriptInputs, config: &RedisConfig) -> Self {
        let inputs = Arc::new(inputs);
        let sign = hash_of(&aof::script(&inputs.server));
        let writes_in_bulk = aof::may_write_in_bulk(config, &inputs.server);
        let hashes =
            Hashes::lazy(Arc::clone(&inputs), [sign, hash_of(ECHO)], config.restart_guard, writes_in_bulk);

        // Releases to a promoted replica use scripts without a marker, even with the restart guard.
        let has_marker = inputs.marker != Marker::Unguarded;
        let general_receipt = general_receipt(config.database(), has_marker, &inputs.protections);
        Self { inputs, general_receipt, hashes }
    }

    /// Renders the scripts, in the order in which they are loaded.
    fn scripts(&self) -> Vec<String> {
        let mut texts = vec![ECHO.to_owned()];
        texts.extend(Script::ALL.map(|script| self.inputs.render(script)));
        texts.extend([aof::script(&self.inputs.server), preflight::SCRIPT.to_owned()]);
        texts
    }

    pub(crate) fn prepare_test(&self) -> ScriptSetup {
        ScriptSetup::Test(hash_of(&self.receipt()))
    }

    pub(crate) fn prepare_load(&self) -> ScriptSetup {
        let mut texts = self.scripts();
        texts.extend([self.receipt(), self.general_receipt.clone()]);
        ScriptSetup::Load(texts)
    }

    /// Returns the hashes under which the server has the scripts, or `None` if it lacks them.
    pub(crate) async fn run(
        &self,
        connection: &Arc<Connection>,
        setup: ScriptSetup,
    ) -> Result<Option<Hashes>, Fault> {
        match setup {
            ScriptSetup::Test(receipt) => {
                Ok(has_receipt(connection, receipt).await.then(|| self.hashes.clone()))
            }
            ScriptSetup::Load(texts) => {
                expect_echo(connection);
                let hashes = try_join_all(texts.into_iter().map(|text| load(connection, text))).await?;
                Ok(self.assign(&hashes))
            }
        }
    }

    /// Loads the scripts ahead of their marker. Returns `false` if the server is too full for any of
    /// them.
    pub(crate) async fn preload(&self, connection: &Connection) -> Result<bool, Fault> {
        let load = |text: String| connection.command("SCRIPT", vec!["LOAD".into(), text.into()]);
        match try_join_all(self.scripts().into_iter().map(load)).await {
            Ok(_) => Ok(true),
            Err(refusal) if refusal.kind == NodeErrorKind::ReadOnly => Ok(false),
            Err(failure) => Err(failure),
        }
    }

    /// Matches the hashes that the server returned to their scripts, in the order of
    /// [`Self::scripts`].
    fn assign(&self, hashes: &[Str]) -> Option<Hashes> {
        let (echo, rest) = hashes.split_first()?;
        let (operations, rest) = rest.split_first_chunk()?;
        let sign = rest.first()?;

        Some(self.hashes.reported_as(operations.clone(), [sign.clone(), echo.clone()]))
    }
}

/// Tells a new connection that it can call `echo.lua`. Either the server already has that script,
/// or the setup loads it first.
pub(crate) fn expect_echo(connection: &Connection) {
    connection.set_echo_script(Some(hash_of(ECHO)));
}

pub(crate) async fn load_echo(connection: &Arc<Connection>) -> Result<Str, Fault> {
    load(connection, ECHO.to_owned()).await
}

/// Loads an idempotent script, and calls it in the same round trip. Fails if the load does.
pub(crate) async fn load_and_call<F: Future>(
    connection: &Arc<Connection>,
    text: String,
    call: impl Fn(Str) -> F,
) -> Result<F::Output, Fault> {
    let expected = hash_of(&text);
    let (hash, reply) = join(load(connection, text), call(expected.clone())).await;
    let hash = hash?;
    // If a server or proxy rewrote the script, it reports a different hash, so call again with that
    // one.
    Ok(if hash == expected { reply } else { call(hash).await })
}

/// Loads a script and returns its hash. A server that is out of memory may refuse the load (Valkey
/// after 9.1), but still runs the scripts that it already has. In that case this returns the
/// computed hash, so that locks can still be renewed and released over a new connection.
pub(crate) fn load(connection: &Arc<Connection>, text: String) -> BoxFuture<'_, Result<Str, Fault>> {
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

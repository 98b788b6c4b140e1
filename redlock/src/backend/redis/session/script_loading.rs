//! Loads the scripts of a connection.
//!
//! Loading them costs the server as much as a hundred rounds, so only the first client does it. Our
//! ACL rule does not allow `SCRIPT EXISTS`, so that client finishes by loading a *receipt*: an
//! empty script whose presence shows that all the others are loaded. Later clients call the
//! receipt, and skip loading if the server knows it. A server without ids gets the scripts on every
//! connection.
//!
//! That receipt names the server's process and marker, which a first round trip does not know yet.
//! So a *general receipt* is loaded with it, which names only the client's settings. It stands for
//! the scripts of the current marker because a client that changes a marker loads them next.
//!
//! Safety does not depend on receipts. If a script is missing anyway, the first `NOSCRIPT` error
//! triggers a reload.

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
use crate::protections::Protections;

/// The text of `echo.lua`. It is not bound to a server process, because it never grants a lock.
const ECHO: &str = include_str!("../codec/scripts/echo.lua");

/// A hash that identifies this build's scripts without having to render them. The crate's version
/// is not enough, because different builds from git can share it. After a script has changed, the
/// test `revision_matches_the_scripts` prints the new value.
const REVISION: &str = "41be1b51aa000c7e1c7f7957d9a141082c367776";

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
    is_guarded: bool,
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
        let is_guarded = config.restart_guard;
        let inputs = Arc::new(inputs);
        let sign = hash_of(&aof::script(&inputs.server));
        let hashes = Hashes::lazy(Arc::clone(&inputs), [sign, hash_of(ECHO)], is_guarded);

        // Releases to a promoted replica use scripts without a marker, even with the restart guard.
        let has_marker = inputs.marker != Marker::Unguarded;
        let general_receipt = general_receipt(config.database(), has_marker, &inputs.protections);
        Self { inputs, is_guarded, general_receipt, hashes }
    }

    /// The text of the receipt. It names the scripts by their [`REVISION`] and their inputs,
    /// because rendering them would slow every start down. It is bound like them, so that it fails
    /// on a server that could not run them.
    fn receipt(&self) -> String {
        let server = &self.inputs.server;
        server.bind(format!("-- redlock {} {REVISION} {}\n", server.run_id, self.inputs.digest()))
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

    /// Loads the scripts unless the server has them, and returns their hashes.
    pub(crate) async fn load_if_missing(&self, connection: &Arc<Connection>) -> Result<Hashes, Fault> {
        if let Some(hashes) = self.run(connection, self.prepare_test()).await? {
            return Ok(hashes);
        }

        let hashes = self.run(connection, self.prepare_load()).await?;
        hashes.ok_or_else(|| not_redis("it has lost a script"))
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
        Some(Hashes::new(operations.clone(), [sign.clone(), echo.clone()], self.is_guarded))
    }
}

/// The text of the general receipt. Each database has its own marker, and so its own scripts.
fn general_receipt(database: u32, is_guarded: bool, protections: &Protections) -> String {
    let mut text = format!("-- redlock {REVISION} {database} {is_guarded}");

    // Leave out the default protections, because their `Debug` text depends on the `testing`
    // feature.
    if *protections != Protections::default() {
        text += &format!(" {protections:?}");
    }
    text + "\n"
}

/// Whether a client with the settings of this node has loaded its scripts.
pub(crate) async fn has_general_receipt(state: &NodeState, connection: &Connection) -> bool {
    let text = general_receipt(state.config.database(), state.config.restart_guard, &state.protections);
    has_receipt(connection, hash_of(&text)).await
}

async fn has_receipt(connection: &Connection, hash: Str) -> bool {
    connection.command("EVALSHA", vec![hash.into(), 0.into()]).await.is_ok()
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::backend::marker::marker_text;

    fn bundle(version: &str, marker: Marker, protections: Protections) -> Bundle {
        let run_id = version.replace('.', "");
        let info = format!("redis_version:{version}\nrun_id:{run_id}\nrole:master\nmaster_replid:repl1\n");
        let server = Server::from_info(&info, &info).unwrap();
        Bundle::from_inputs(
            ScriptInputs { server, marker, protections },
            &RedisConfig::new("localhost").restart_guard(true),
        )
    }

    fn marked(quarantine_end: &str, floor: &str) -> Marker {
        let stored = format!(
            "1 0000000000000abc 000000000000feed 1 3 2 30000 1000 {quarantine_end} {floor} a run1 repl1"
        );
        Marker::Marked { text: marker_text::parse(&stored).unwrap(), stored }
    }

    /// A bundle for each kind of server and marker that has different scripts.
    fn bundles() -> Vec<Bundle> {
        let markers = [
            Marker::Unguarded,
            Marker::Unmarked { stored: String::new(), earlier: None },
            Marker::Unmarked { stored: "not\n'plain'".to_owned(), earlier: None },
            marked("31000", "-"),
            marked("31000", "77"),
            marked("0", "77"),
        ];

        let mut bundles = Vec::new();
        for version in ["6.0.0", "6.2.0", "7.0.0"] {
            bundles.extend(markers.clone().map(|marker| bundle(version, marker, Protections::default())));
        }
        bundles
    }

    #[test]
    fn revision_matches_the_scripts() {
        let scripts: String = bundles().iter().flat_map(Bundle::scripts).collect();
        let revision = hash_of(&scripts);
        assert!(REVISION == &revision[..], "the scripts have changed; set REVISION to {revision}");
    }

    #[test]
    fn each_process_and_marker_has_its_own_receipt() {
        let bundles = bundles();
        let receipts: BTreeSet<_> = bundles.iter().map(Bundle::receipt).collect();
        assert_eq!(receipts.len(), bundles.len());
    }

    #[test]
    fn general_receipt_differs_only_for_scripts_without_a_marker() {
        let [unguarded, quarantined, admitted] =
            [Marker::Unguarded, marked("31000", "-"), marked("31000", "77")]
                .map(|marker| bundle("7.0.0", marker, Protections::default()).general_receipt);
        assert_eq!(quarantined, admitted);
        assert_ne!(unguarded, admitted);
    }

    #[cfg(feature = "testing")]
    #[test]
    fn disabled_safeguard_changes_the_receipt() {
        let all = bundle("7.0.0", Marker::Unguarded, Protections::default());
        let fewer = bundle("7.0.0", Marker::Unguarded, Protections::without("never_shorten").unwrap());
        assert_ne!(all.receipt(), fewer.receipt());
        assert_ne!(all.general_receipt, fewer.general_receipt);
    }
}

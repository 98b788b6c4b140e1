//! Lets a client find out cheaply that a server has the scripts.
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

use fred::bytes_utils::Str;

use super::Bundle;
use crate::backend::redis::codec::scripts::{ScriptInputs, hash_of, marker_constants};
use crate::backend::redis::session::state::NodeState;
use crate::backend::redis::transport::connection::Connection;
use crate::protections::Protections;

/// A hash that identifies this build's scripts without having to render them. The crate's version
/// is not enough, because different builds from git can share it. After a script has changed, the
/// test `revision_matches_the_scripts` prints the new value.
const REVISION: &str = "67c8608069fd4a5a499c1cee615585d10bdb1135";

impl Bundle {
    /// The text of the receipt. It names the scripts by their [`REVISION`] and their inputs,
    /// because rendering them would slow every start down. It is bound like them, so that it fails
    /// on a server that could not run them.
    pub(super) fn receipt(&self) -> String {
        let server = &self.inputs.server;
        server.bind(format!("-- redlock {} {REVISION} {}\n", server.run_id, digest(&self.inputs)))
    }
}

/// A hash of the inputs that can differ between the sessions of one server process.
fn digest(inputs: &ScriptInputs) -> Str {
    let mut text = marker_constants(&inputs.marker).map(|(_, value)| value).join("\n");
    append_protections(&mut text, '\n', &inputs.protections);
    hash_of(&text)
}

/// The text of the general receipt. Each database has its own marker, and so its own scripts.
pub(super) fn general_receipt(database: u32, is_guarded: bool, protections: &Protections) -> String {
    let mut text = format!("-- redlock {REVISION} {database} {is_guarded}");
    append_protections(&mut text, ' ', protections);
    text + "\n"
}

/// Leaves out the default protections, because their `Debug` text depends on the `testing` feature.
fn append_protections(text: &mut String, separator: char, protections: &Protections) {
    if *protections != Protections::default() {
        *text += &format!("{separator}{protections:?}");
    }
}

/// Whether a client with the settings of this node has loaded its scripts.
pub(crate) async fn has_general_receipt(state: &NodeState, connection: &Connection) -> bool {
    let text = general_receipt(state.config.database(), state.config.restart_guard, &state.protections);
    has_receipt(connection, hash_of(&text)).await
}

pub(super) async fn has_receipt(connection: &Connection, hash: Str) -> bool {
    connection.command("EVALSHA", vec![hash.into(), 0.into()]).await.is_ok()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::backend::marker::marker_text;
    use crate::backend::redis::codec::server_info::Server;
    use crate::backend::redis::config::RedisConfig;
    use crate::backend::redis::session::marker::Marker;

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

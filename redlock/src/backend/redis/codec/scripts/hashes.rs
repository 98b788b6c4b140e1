//! The hashes by which a session calls its scripts.
//!
//! Rendering and hashing every script would take longer than everything else that a new process
//! does for its first lock. Most clients only call a few scripts, so each hash is computed on first
//! use.

use std::sync::{Arc, OnceLock};

use fred::bytes_utils::Str;

use super::Script;
use crate::backend::marker::marker_text::MarkerState;
use crate::backend::redis::codec::keys;
use crate::backend::redis::codec::server_info::Server;
use crate::protections::Protections;

/// The hash under which a server stores this script.
pub(crate) fn hash_of(text: &str) -> Str {
    sha1_smol::Sha1::from(text).digest().to_string().into()
}

/// The inputs from which a session's scripts are rendered. They are fixed when the session is set
/// up, so a hash that is computed later still belongs to the same process and marker.
#[derive(Debug)]
pub(crate) struct ScriptInputs {
    pub(crate) server: Server,
    pub(crate) marker: MarkerState<String>,
    pub(crate) protections: Protections,
}

impl ScriptInputs {
    /// The script as the server gets it.
    pub(crate) fn render(&self, script: Script) -> String {
        let text = script.render(&self.server.run_id, &self.marker, &self.protections);
        self.server.bind(text)
    }
}

/// The hashes under which one server process knows the scripts.
#[derive(Debug, Clone)]
pub(crate) struct Hashes {
    operations: OperationHashes,
    /// The hash of `sign.lua`.
    pub(crate) sign: Str,
    /// The hash of `echo.lua`.
    pub(crate) echo: Str,
    /// Whether the batches for this process may grant locks with `MSETEX`.
    pub(crate) writes_in_bulk: bool,
    is_guarded: bool,
}

/// The hashes of [`Script::ALL`].
#[derive(Debug, Clone)]
enum OperationHashes {
    /// The server's replies to `SCRIPT LOAD`.
    Reported([Str; Script::ALL.len()]),
    /// Computed on first use.
    Lazy { inputs: Arc<ScriptInputs>, cache: [OnceLock<Str>; Script::ALL.len()] },
}

impl Hashes {
    /// Computes the hash of each operation on first use.
    pub(crate) fn lazy(
        inputs: Arc<ScriptInputs>,
        [sign, echo]: [Str; 2],
        is_guarded: bool,
        writes_in_bulk: bool,
    ) -> Self {
        let operations = OperationHashes::Lazy { inputs, cache: Default::default() };
        Self { operations, sign, echo, writes_in_bulk, is_guarded }
    }

    /// The same scripts, under the hashes that the server has reported.
    pub(crate) fn reported_as(&self, hashes: [Str; Script::ALL.len()], [sign, echo]: [Str; 2]) -> Self {
        Self { operations: OperationHashes::Reported(hashes), sign, echo, ..*self }
    }

    #[cfg(test)]
    pub(crate) fn new(hashes: [Str; Script::ALL.len()], [sign, echo]: [Str; 2], is_guarded: bool) -> Self {
        Self { operations: OperationHashes::Reported(hashes), sign, echo, writes_in_bulk: false, is_guarded }
    }

    pub(crate) fn of(&self, script: Script) -> &Str {
        match &self.operations {
            OperationHashes::Reported(hashes) => &hashes[script as usize],
            OperationHashes::Lazy { inputs, cache } => {
                cache[script as usize].get_or_init(|| hash_of(&inputs.render(script)))
            }
        }
    }

    /// Whether the hashes that the server reported differ from `expected`. This happens behind a
    /// proxy that rewrites scripts.
    pub(crate) fn contradict(&self, expected: &Self) -> bool {
        let OperationHashes::Reported(reported) = &self.operations else { return false };

        self.sign != expected.sign
            || self.echo != expected.echo
            || reported.each_ref() != Script::ALL.map(|script| expected.of(script))
    }

    /// The restart guard's keys that a call of `script` must declare, after the keys of its locks.
    pub(crate) fn guard_keys(&self, script: Script) -> &'static [&'static str] {
        match script {
            Script::Release
            | Script::Settle
            | Script::Leave
            | Script::ReleaseShared
            | Script::ReleaseAndLeave => &[],
            _ if self.is_guarded => &[keys::MARKER, keys::TOP],
            _ => &[],
        }
    }
}

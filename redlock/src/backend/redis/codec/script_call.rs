//! The arguments of a script call outside a batch.

use fred::bytes_utils::Str;

/// A call of a script that is never part of a batch.
#[derive(Clone)]
pub(crate) struct ScriptCall {
    pub(crate) hash: Str,
    pub(crate) keys: Vec<Vec<u8>>,
    /// The values that follow the call id in the first argument.
    pub(crate) packed: Vec<u8>,
    /// Additional arguments, sent as plain strings after the packed one.
    pub(crate) texts: Vec<String>,
}

impl ScriptCall {
    pub(crate) fn new(hash: &Str, keys: impl IntoIterator<Item: Into<Vec<u8>>>) -> Self {
        let keys = keys.into_iter().map(Into::into).collect();
        Self { hash: hash.clone(), keys, packed: Vec::new(), texts: Vec::new() }
    }
}

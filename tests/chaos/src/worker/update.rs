//! An update of the resource under a lock: read, let time pass, write.

use std::io;

use crate::history::Write;
use crate::resource::{ResourceClient, SetKind};

/// Reads both sets, calls `pause`, and adds an element if that returns `true`. Returns the results for the fenced and
/// the unfenced set.
pub(super) fn update(
    resource: &mut ResourceClient,
    name: &str,
    token: Option<u64>,
    element: &str,
    pause: impl FnOnce() -> bool,
) -> (Write, Write) {
    let [fenced, unfenced] = [SetKind::Fenced, SetKind::Unfenced].map(|set| resource.read(set, name, token));
    if !pause() {
        return (Write::NotTried, Write::NotTried);
    }
    let mut write = |set, version: io::Result<Option<usize>>| {
        let Some(version) = version? else { return Ok(false) };
        resource.write(set, name, token, version, element)
    };
    let ended = |written: io::Result<bool>| match written {
        Ok(true) => Write::Done,
        Ok(false) => Write::Refused,
        Err(_) => Write::NotTried,
    };
    (ended(write(SetKind::Fenced, fenced)), ended(write(SetKind::Unfenced, unfenced)))
}

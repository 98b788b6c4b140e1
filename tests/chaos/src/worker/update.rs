//! An update of the resource under a lock: read, let time pass, write.

use std::io;

use crate::history::Write;
use crate::resource::{ResourceClient, SetKind};

/// Reads both sets, calls `pause`, and adds an element if that returns `true`.
/// Returns the results for the fenced and the unfenced set.
pub(super) fn update(
    resource: &mut ResourceClient,
    name: &str,
    token: Option<u64>,
    element: &str,
    pause: impl FnOnce() -> bool,
) -> (Write, Write) {
    let fenced_version = resource.read(SetKind::Fenced, name, token);
    let unfenced_version = resource.read(SetKind::Unfenced, name, token);

    let should_write = pause();
    if !should_write {
        return (Write::NotTried, Write::NotTried);
    }

    let fenced = write(resource, SetKind::Fenced, name, token, fenced_version, element);
    let unfenced = write(resource, SetKind::Unfenced, name, token, unfenced_version, element);
    (fenced, unfenced)
}

/// Adds the element to the version that was read. A refused read counts as a refused write.
fn write(
    resource: &mut ResourceClient,
    set: SetKind,
    name: &str,
    token: Option<u64>,
    read: io::Result<Option<usize>>,
    element: &str,
) -> Write {
    let version = match read {
        Ok(Some(version)) => version,
        Ok(None) => return Write::Refused,
        Err(_) => return Write::NotTried,
    };

    match resource.write(set, name, token, version, element) {
        Ok(true) => Write::Done,
        Ok(false) => Write::Refused,
        Err(_) => Write::NotTried,
    }
}

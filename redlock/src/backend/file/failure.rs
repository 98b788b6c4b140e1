//! Converts file system errors into node errors with helpful messages.

use std::io;
use std::path::{Path, PathBuf};

use rustix::io::Errno;

use crate::backend::fault::Fault;
use crate::node::NodeErrorKind;

pub(super) type Result<T, E = Fault> = std::result::Result<T, E>;

/// The error for a file whose content this library did not write.
pub(super) fn damaged(path: &Path, what: &str) -> Fault {
    let detail = format!(
        "{} is damaged: it is not {what}, and its lock is not granted to anybody; stop the programs that use the directory, \
         and remove the file",
        path.display()
    );
    Fault::not_applied(NodeErrorKind::WrongType, detail)
}

/// The error for a symbolic link inside the directory.
pub(super) fn link(path: &Path) -> Fault {
    let detail = format!(
        "{} is a symbolic link, which is not followed in a directory of locks; remove it",
        path.display()
    );
    Fault::not_applied(NodeErrorKind::Unsupported, detail)
}

/// The error for root if the path to the directory leads through a user's symbolic link to a folder
/// that this user does not own.
pub(super) fn foreign_link(path: &Path, user: u32) -> Fault {
    let detail = format!(
        "{} leads through a symbolic link of user {user} to a folder that someone else owns, so root will \
         not use it; run this as that user, or give the real path",
        path.display()
    );
    Fault::not_applied(NodeErrorKind::Denied, detail)
}

/// Converts an OS error into a failure such as `cannot open /run/a/b: no space left on device`.
pub(super) fn cannot(what: &'static str, path: &Path) -> impl FnOnce(Errno) -> Fault {
    let path: PathBuf = path.to_owned();
    move |errno| {
        let (kind, advice) = classify(errno);
        let error = io::Error::from(errno);
        Fault::not_applied(kind, format!("cannot {what} {}: {error}{advice}", path.display()))
    }
}

/// Like [`cannot`], for an [`io::Error`].
pub(super) fn cannot_io(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Fault {
    let path: PathBuf = path.to_owned();
    move |error| match Errno::from_io_error(&error) {
        Some(errno) => cannot(what, &path)(errno),
        None => Fault::not_applied(
            NodeErrorKind::Unreachable,
            format!("cannot {what} {}: {error}", path.display()),
        ),
    }
}

/// Whether the failure may be due to a full file system. A read-only file system also matches,
/// because it has the same error kind.
pub(super) fn may_be_full(failure: &Fault) -> bool {
    failure.kind == NodeErrorKind::ReadOnly
}

/// Maps an error number to an error kind, and to the advice to append to the message.
fn classify(errno: Errno) -> (NodeErrorKind, &'static str) {
    match errno {
        Errno::ACCESS | Errno::PERM => (
            NodeErrorKind::Denied,
            "; run all programs that share these locks as one user, or give the directory a shared group and \
             mode 2770 before its first use; `redlock doctor` names files that need another owner",
        ),
        Errno::NOSPC | Errno::DQUOT => {
            (NodeErrorKind::ReadOnly, "; free up disk space, but keep the lock files: they may be held")
        }
        Errno::ROFS => (NodeErrorKind::ReadOnly, "; it must be writable"),
        Errno::MFILE | Errno::NFILE | Errno::NOMEM => {
            (NodeErrorKind::Overloaded, "; the process or the machine has too many open files (ulimit -n)")
        }
        Errno::NOTDIR | Errno::LOOP | Errno::NAMETOOLONG | Errno::ISDIR => {
            (NodeErrorKind::Unsupported, "; expected a directory that is used only for locks")
        }
        Errno::NOENT => (NodeErrorKind::Unreachable, "; it was removed while it was in use"),
        _ => (NodeErrorKind::Unreachable, ""),
    }
}

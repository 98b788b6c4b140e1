//! The configured user, and the source of the password.

use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use super::credentials::Provider;
use super::small_file;
use crate::backend::fault::io_cause;
use crate::env::lock;
use crate::node::Cause;

/// The maximum length of a password in a file, in bytes. Access tokens can be a few thousand bytes
/// long.
const MAX_PASSWORD_BYTES: usize = 64 << 10;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Login {
    pub(crate) username: Option<String>,
    pub(crate) password: Option<Password>,
}

impl Login {
    pub(crate) fn new(username: impl Into<String>, password: impl Into<String>) -> Self {
        Self { username: Some(username.into()), password: Some(Password::Text(password.into())) }
    }

    pub(crate) fn is_set(&self) -> bool {
        self.username.is_some() || self.password.is_some()
    }

    /// Whether there are both a user and a password. A provider can supply both.
    pub(crate) fn is_complete(&self) -> bool {
        match &self.password {
            Some(Password::Provider(_)) => true,
            Some(Password::Text(_) | Password::File(_)) => self.username.is_some(),
            None => false,
        }
    }

    /// The password, if it never changes.
    pub(crate) fn fixed_password(&self) -> Option<&str> {
        match &self.password {
            Some(Password::Text(text)) => Some(text),
            _ => None,
        }
    }
}

/// The source of a password. `Debug` does not show the password.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Password {
    /// A password that never changes.
    Text(String),
    /// A file that is read for each connection.
    File(PasswordFile),
    /// A callback of the application.
    Provider(Provider),
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(_) => f.write_str("secret"),
            Self::File(file) => f.debug_tuple("File").field(&file.path).finish(),
            Self::Provider(_) => f.write_str("Provider"),
        }
    }
}

/// A file with one line, which may be replaced at any time.
#[derive(Clone)]
pub(crate) struct PasswordFile {
    pub(crate) path: PathBuf,
    /// The last valid content. All nodes share it, because a pipe can be read only once.
    last: Arc<Mutex<Option<String>>>,
    /// Locked during a read, which may hang.
    reading: Arc<Mutex<()>>,
}

/// The reason why a password file cannot be used at the moment.
pub(crate) struct UnusableFile {
    /// A message for the user. It never quotes the file's content.
    pub(crate) reason: String,
    pub(crate) cause: Cause,
}

impl PasswordFile {
    pub(crate) fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: small_file::absolute(&path.into()), last: Arc::default(), reading: Arc::default() }
    }

    /// The last valid content.
    pub(crate) fn last(&self) -> Option<String> {
        lock(&self.last).clone()
    }

    /// Reads the password. Blocks the thread meanwhile.
    #[cfg(feature = "_text")]
    pub(crate) fn read(&self) -> Result<String, UnusableFile> {
        let _reading = lock(&self.reading);
        if let Some(password) = self.last()
            && small_file::is_stream(&self.path)
        {
            return Ok(password);
        }

        let reason = match small_file::read_text(&self.path).as_deref().map(only_line) {
            Ok(Some(password)) => {
                *lock(&self.last) = Some(password.to_owned());
                return Ok(password.to_owned());
            }
            Ok(None) => "expected one line with the password".to_owned(),
            Err(error) => return Err(UnusableFile { reason: error.to_string(), cause: io_cause(error) }),
        };
        Err(UnusableFile { reason, cause: Cause::Other })
    }
}

impl PartialEq for PasswordFile {
    fn eq(&self, other: &Self) -> bool {
        self.path == other.path
    }
}

impl Eq for PasswordFile {}

/// Returns the first line, provided that any further lines are blank. Spaces are not trimmed,
/// because they may be part of the password.
fn only_line(text: &str) -> Option<&str> {
    let mut lines = text.lines();
    let first = lines.next()?;
    if first.is_empty() || first.len() > MAX_PASSWORD_BYTES {
        return None;
    }
    if lines.any(|line| !line.trim().is_empty()) {
        return None;
    }

    Some(first)
}

#[cfg(test)]
#[cfg(feature = "_text")]
mod tests {
    use super::*;

    fn read(content: &[u8]) -> Result<String, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, content).unwrap();
        PasswordFile::new(file.path()).read().map_err(|unusable| unusable.reason)
    }

    #[test]
    fn reads_a_password_as_editors_save_it() {
        for content in [&b"pw"[..], b"pw\n", b"pw\r\n\r\n", b"\xEF\xBB\xBFpw\n \n", b"\xFF\xFEp\0w\0\n\0"] {
            assert_eq!(read(content).as_deref(), Ok("pw"), "{content:?}");
        }
        assert_eq!(read(b" p w \n").as_deref(), Ok(" p w "));
    }

    #[test]
    fn refuses_other_content_without_showing_it() {
        for (content, advice) in [
            (&b""[..], "expected one line"),
            (b"\n", "expected one line"),
            (b"hunter2\nhunter2\n", "expected one line"),
            (b"hunter2\xFC", "save it as UTF-8"),
        ] {
            let problem = read(content).unwrap_err();
            assert!(problem.contains(advice), "{problem}");
            assert!(!problem.contains("hunter2") && !problem.contains("0xFC"), "{problem}");
        }
    }
}

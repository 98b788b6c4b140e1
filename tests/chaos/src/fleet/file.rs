//! A local directory as the only node.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use redlock::Instant;
use redlock::backend::redis::RedisConfig;
use redlock_testkit::network::Protocol;
use tempfile::TempDir;

use super::{Fleet, FleetError, text};

/// A temporary directory for locks. Faults can hit only its clients.
#[derive(Debug)]
pub struct FileFleet {
    directory: TempDir,
}

impl FileFleet {
    pub fn start(nodes: usize) -> Result<Self, FleetError> {
        if nodes != 1 {
            return Err(text::failure("the nodes", "locks in files have one directory; expected --nodes 1"));
        }

        let directory = tempfile::Builder::new().prefix("redlock-file-").tempdir();
        let directory = directory.map_err(|error| io_failure("make a directory", &error))?;
        Ok(Self { directory })
    }

    fn held_keys(&self) -> io::Result<Vec<String>> {
        let mut keys = Vec::new();

        // Each boot has a folder, with a file for each lock.
        for folder in fs::read_dir(self.directory.path())?.flatten() {
            match fs::read_dir(folder.path().join("locks")) {
                Ok(files) => keys.extend(files.flatten().filter_map(|file| held_key(&file.path()))),
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(keys)
    }
}

impl Fleet for FileFleet {
    fn kind(&self) -> &'static str {
        "file"
    }

    fn server(&self) -> String {
        "files of this machine".to_owned()
    }

    fn protocol(&self) -> Option<Protocol> {
        None
    }

    fn addresses(&self) -> Vec<String> {
        vec![self.directory.path().display().to_string()]
    }

    fn config(&self, _reached_at: &[String]) -> String {
        let directory = self.directory.path().display().to_string();
        text::table("file", "directory", directory, RedisConfig::DEFAULT_PREFIX)
    }

    fn lock_keys(&self, _node: usize, prefix: &str) -> Result<Vec<String>, FleetError> {
        let mut keys = self.held_keys().map_err(|error| io_failure("list its locks", &error))?;
        keys.retain(|key| text::is_lock_key(key, prefix));
        keys.sort_unstable();
        Ok(keys)
    }
}

/// The key of a lock whose record has an owner, and a TTL that has not ended.
fn held_key(record: &Path) -> Option<String> {
    let text = fs::read_to_string(record).ok()?;
    let ends: u64 = field(&text, "ends")?.parse().ok()?;
    let has_owner = field(&text, "owner")?.chars().any(|digit| digit != '-');
    if !has_owner || ends <= Instant::now().as_nanos() {
        return None;
    }

    field(&text, "name").map(str::to_owned)
}

/// The value of a record's line `LABEL VALUE`.
fn field<'a>(record: &'a str, label: &str) -> Option<&'a str> {
    record.lines().find_map(|line| line.strip_prefix(label)?.strip_prefix(' '))
}

fn io_failure(what: &str, error: &io::Error) -> FleetError {
    text::failure("the directory", &format!("cannot {what}: {error}"))
}

//! Period records: one file for each name in `periods/`, with the key on its first line.
//!
//! The folder belongs to no boot, and each write is synced. So records survive a reboot and a power failure.

use std::fs::{self, File};
use std::io::{ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::FileNode;
use super::directory::{lock_whole, make_folder, replace};
use super::failure::{Result, cannot_io, damaged};
use super::name::{Key, name_of};
use crate::backend::common::period::{parse, sweep_sample};
use crate::node::{NamePage, PeriodRecord, PeriodRequest};

const FOLDER: &str = "periods";
const EXTENSION: &str = "period";
/// Longer than any key and record together.
const MAX_FILE_BYTES: u64 = 16_384;

impl FileNode {
    pub(super) async fn apply_period(&self, request: PeriodRequest) -> Result<Option<PeriodRecord>> {
        let (root, key) = (self.opening.root().path.clone(), self.key(&request.name));
        let folder = root.join(FOLDER);
        let path = folder.join(format!("{}.{EXTENSION}", key.file));
        let Some(write) = request.write else { return read_own(&path, &key) };
        let (mode, env) = (self.opening.place().await?.mode, Arc::clone(&self.env));
        let store = move || {
            if make_folder(&folder, mode)? {
                File::open(&root).and_then(|root| root.sync_all()).map_err(cannot_io("sync", &root))?;
            }
            let _lock = lock_whole(&folder, mode)?;
            let stored = read_own(&path, &key)?;
            if !write.replaces(stored.as_ref()) {
                return Ok(stored);
            }
            if stored.is_none() {
                for other in sweep_sample(&*env, files(&folder)?) {
                    if matches!(read(&other), Ok(Some((_, record))) if write.may_delete(&record)) {
                        // An obsolete record that stays does no harm.
                        let _ = fs::remove_file(other);
                    }
                }
            }
            replace(&path, format!("{}\n{}", key.text, write.record.to_text()).as_bytes(), mode, true)?;
            Ok(Some(write.record))
        };
        self.opening.run(store).await
    }

    pub(super) fn period_names(&self) -> Result<NamePage> {
        let mut names = Vec::new();
        for path in files(&self.opening.root().path.join(FOLDER))? {
            names.extend(read(&path)?.and_then(|(key, _)| name_of(&self.prefix, &key)));
        }
        Ok(NamePage::new(names, None))
    }
}

fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut paths: Vec<PathBuf> = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        entries => entries
            .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect())
            .map_err(cannot_io("read", folder))?,
    };
    paths.retain(|path| path.extension().is_some_and(|extension| extension == EXTENSION));
    Ok(paths)
}

/// The text of the key in a file, and its record.
fn read(path: &Path) -> Result<Option<(String, PeriodRecord)>> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut bytes)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        result => result.map_err(cannot_io("read", path))?,
    };
    let text = String::from_utf8_lossy(&bytes);
    let (key, record) = text.split_once('\n').unwrap_or_default();
    Ok(Some((key.to_owned(), parse(path.as_os_str().as_encoded_bytes(), record.as_bytes())?)))
}

fn read_own(path: &Path, key: &Key) -> Result<Option<PeriodRecord>> {
    match read(path)? {
        Some((text, _)) if text != key.text => Err(damaged(path, "the period record of this name")),
        found => Ok(found.map(|(_, record)| record)),
    }
}

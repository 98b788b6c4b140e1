//! Period records: one file for each name in `periods/`, with the key on its first line.
//!
//! The folder is not tied to a boot, and each write is synced, so records survive a reboot and a
//! power failure.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::FileNode;
use super::directory::{Clocks, OpenDirectory};
use super::failure::{Result, damaged};
use super::folder::Folder;
use super::name::{Key, name_of};
use crate::backend::record::period::{parse, sweep_sample};
use crate::env::Env;
use crate::node::{NamePage, PeriodRecord, PeriodRequest, PeriodWrite};

/// The folder of the records.
const FOLDER: &str = "periods";
/// Distinguishes records from the lock file and from unfinished files.
const EXTENSION: &str = "period";

impl FileNode {
    pub(super) async fn apply_period(&self, request: PeriodRequest) -> Result<Option<PeriodRecord>> {
        let key = self.key(&request.name);
        let Some(write) = request.write else {
            let Some(folder) = self.period_folder()? else { return Ok(None) };
            return read_own(&folder, &key);
        };

        // A write waits for the disk, so it runs on another thread.
        let directory = self.opening.directory().await?;
        let env = Arc::clone(&self.env);
        self.opening.run(move || store(&*env, &directory, &key, write)).await
    }

    pub(super) fn period_names(&self) -> Result<NamePage> {
        let Some(folder) = self.period_folder()? else { return Ok(NamePage::new(Vec::new(), None)) };

        let mut names = Vec::new();
        for file in files(&folder)? {
            let Some((key, _)) = read(&folder, &file)? else { continue };
            names.extend(name_of(&self.prefix, &key));
        }
        Ok(NamePage::new(names, None))
    }

    fn period_folder(&self) -> Result<Option<Folder>> {
        let Some(root) = self.opening.root().open(false)? else { return Ok(None) };
        root.folder(FOLDER)
    }
}

/// Writes the record if it should replace the stored one. Returns the record that is stored
/// afterwards.
fn store(
    env: &dyn Env,
    directory: &OpenDirectory,
    key: &Key,
    write: PeriodWrite,
) -> Result<Option<PeriodRecord>> {
    let clocks = Clocks::read(env);
    let (folder, is_new) = directory.with_space(clocks, || directory.root.make_folder(FOLDER))?;
    if is_new {
        directory.root.sync()?;
    }

    // No other process may write between the comparison and the replacement.
    let _lock = directory.with_space(clocks, || folder.lock())?;
    let stored = read_own(&folder, key)?;
    if !write.replaces(stored.as_ref()) {
        return Ok(stored);
    }

    if stored.is_none() {
        sweep(env, &folder, &write)?;
    }

    let text = format!("{}\n{}", key.text, write.record.to_text());
    directory.with_space(clocks, || folder.replace(&file_name(key), text.as_bytes(), true))?;
    Ok(Some(write.record))
}

/// Removes a few obsolete records, before a new one is added.
fn sweep(env: &dyn Env, folder: &Folder, write: &PeriodWrite) -> Result<()> {
    for file in sweep_sample(env, files(folder)?) {
        let Ok(Some((_, record))) = read(folder, &file) else { continue };
        if write.may_delete(&record) {
            // Ignore errors, because an obsolete record does no harm.
            let _ = folder.remove(file);
        }
    }
    Ok(())
}

fn file_name(key: &Key) -> String {
    format!("{}.{EXTENSION}", key.file)
}

fn files(folder: &Folder) -> Result<Vec<PathBuf>> {
    let names = folder.names()?.into_iter().map(PathBuf::from);
    Ok(names.filter(|name| name.extension().is_some_and(|extension| extension == EXTENSION)).collect())
}

/// Reads a file, and returns the text of its key and its record.
fn read(folder: &Folder, file: &Path) -> Result<Option<(String, PeriodRecord)>> {
    let Some(bytes) = folder.read(file)? else { return Ok(None) };
    let text = String::from_utf8_lossy(&bytes);
    let (key, record) = text.split_once('\n').unwrap_or_default();

    let path = folder.path.join(file);
    let record = parse(path.as_os_str().as_encoded_bytes(), record.as_bytes())?;
    Ok(Some((key.to_owned(), record)))
}

/// Reads the record of a key. A file that names another key is an error.
fn read_own(folder: &Folder, key: &Key) -> Result<Option<PeriodRecord>> {
    let file = file_name(key);
    let Some((stored_key, record)) = read(folder, file.as_ref())? else { return Ok(None) };
    if stored_key != key.text {
        return Err(damaged(&folder.path.join(file), "the period record of this name"));
    }

    Ok(Some(record))
}

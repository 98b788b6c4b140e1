//! Period records: one file for each name in `periods/`, with the key on its first line.
//!
//! The folder belongs to no boot, and each write is synced. So records survive a reboot and a power failure.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::FileNode;
use super::directory::Clocks;
use super::failure::{Result, damaged};
use super::folder::Folder;
use super::name::{Key, name_of};
use crate::backend::common::period::{parse, sweep_sample};
use crate::node::{NamePage, PeriodRecord, PeriodRequest};

const FOLDER: &str = "periods";
const EXTENSION: &str = "period";

impl FileNode {
    pub(super) async fn apply_period(&self, request: PeriodRequest) -> Result<Option<PeriodRecord>> {
        let key = self.key(&request.name);
        let Some(write) = request.write else {
            return self.period_folder()?.map_or(Ok(None), |folder| read_own(&folder, &key));
        };
        let (place, env) = (self.opening.place().await?, Arc::clone(&self.env));
        let store = move || {
            let clocks = Clocks::read(&*env);
            let (folder, is_new) = place.with_space(clocks, || place.root.make_folder(FOLDER))?;
            if is_new {
                place.root.sync()?;
            }
            let _lock = place.with_space(clocks, || folder.lock())?;
            let stored = read_own(&folder, &key)?;
            if !write.replaces(stored.as_ref()) {
                return Ok(stored);
            }
            if stored.is_none() {
                for other in sweep_sample(&*env, files(&folder)?) {
                    if matches!(read(&folder, &other), Ok(Some((_, record))) if write.may_delete(&record)) {
                        // An obsolete record that stays does no harm.
                        let _ = folder.remove(other);
                    }
                }
            }
            let text = format!("{}\n{}", key.text, write.record.to_text());
            place.with_space(clocks, || folder.replace(&file_name(&key), text.as_bytes(), true))?;
            Ok(Some(write.record))
        };
        self.opening.run(store).await
    }

    pub(super) fn period_names(&self) -> Result<NamePage> {
        let mut names = Vec::new();
        if let Some(folder) = self.period_folder()? {
            for file in files(&folder)? {
                names.extend(read(&folder, &file)?.and_then(|(key, _)| name_of(&self.prefix, &key)));
            }
        }
        Ok(NamePage::new(names, None))
    }

    fn period_folder(&self) -> Result<Option<Folder>> {
        self.opening.root().open(false)?.map_or(Ok(None), |root| root.folder(FOLDER))
    }
}

fn file_name(key: &Key) -> String {
    format!("{}.{EXTENSION}", key.file)
}

fn files(folder: &Folder) -> Result<Vec<PathBuf>> {
    let names = folder.names()?.into_iter().map(PathBuf::from);
    Ok(names.filter(|name| name.extension().is_some_and(|extension| extension == EXTENSION)).collect())
}

/// The text of the key in a file, and its record.
fn read(folder: &Folder, file: &Path) -> Result<Option<(String, PeriodRecord)>> {
    let Some(bytes) = folder.read(file)? else { return Ok(None) };
    let (path, text) = (folder.path.join(file), String::from_utf8_lossy(&bytes));
    let (key, record) = text.split_once('\n').unwrap_or_default();
    Ok(Some((key.to_owned(), parse(path.as_os_str().as_encoded_bytes(), record.as_bytes())?)))
}

fn read_own(folder: &Folder, key: &Key) -> Result<Option<PeriodRecord>> {
    let file = file_name(key);
    match read(folder, file.as_ref())? {
        Some((text, _)) if text != key.text => {
            Err(damaged(&folder.path.join(file), "the period record of this name"))
        }
        found => Ok(found.map(|(_, record)| record)),
    }
}

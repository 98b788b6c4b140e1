//! Imitates a power loss by truncating a node's AOF to an earlier length.
//!
//! The fleet's servers never rewrite their AOF, so it only grows.
//! Truncating it to a sampled length has the same result as a last sync at the time of that sample.

use std::collections::VecDeque;
use std::fs::{self, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The age of the oldest write that a power loss discards, as with `appendfsync everysec`.
pub(super) const LOSS_WINDOW: Duration = Duration::from_secs(1);

/// The length of each file of the AOF.
type Lengths = Vec<(PathBuf, u64)>;

/// The samples of one node's AOF since its start.
#[derive(Debug)]
pub(super) struct AofSamples {
    directory: PathBuf,
    /// A power loss returns to the first sample.
    /// That is the newest one of sufficient age, or the one from the start.
    samples: VecDeque<(Instant, Lengths)>,
}

impl AofSamples {
    /// Takes the first sample. The existing data survives every power loss.
    pub(super) fn begin(directory: &Path, now: Instant) -> io::Result<Self> {
        let directory = directory.to_owned();
        let samples = VecDeque::from([(now, lengths(&directory)?)]);
        Ok(Self { directory, samples })
    }

    pub(super) fn sample(&mut self, now: Instant) -> io::Result<()> {
        self.samples.push_back((now, lengths(&self.directory)?));
        self.prune(now);
        Ok(())
    }

    /// Truncates the AOF of a dead node to its length of [`LOSS_WINDOW`] ago, but not beyond its
    /// start.
    pub(super) fn lose(&mut self, now: Instant) -> io::Result<()> {
        self.prune(now);
        let Some((_, lengths)) = self.samples.front() else { return Ok(()) };

        for (file, length) in lengths {
            OpenOptions::new().write(true).open(file)?.set_len(*length)?;
        }
        Ok(())
    }

    /// Discards the first sample as long as the second one is old enough to replace it.
    fn prune(&mut self, now: Instant) {
        while let Some((taken_at, _)) = self.samples.get(1) {
            if now.saturating_duration_since(*taken_at) < LOSS_WINDOW {
                break;
            }

            self.samples.pop_front();
        }
    }
}

/// Measures the growing files: the AOF of Redis 6.2, or the incremental AOF of later versions.
fn lengths(directory: &Path) -> io::Result<Lengths> {
    let mut found = Vec::new();
    for folder in [directory.to_owned(), directory.join("appendonlydir")] {
        let entries = match fs::read_dir(&folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            entries => entries?,
        };

        for entry in entries {
            let entry = entry?;
            let name = entry.file_name();
            let name = name.to_string_lossy();
            if name == "appendonly.aof" || name.ends_with(".incr.aof") {
                found.push((entry.path(), entry.metadata()?.len()));
            }
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Appends a number every 100 ms, and returns the content after a power loss.
    fn lose_after(tenths: u32) -> String {
        let directory = tempfile::tempdir().unwrap();
        let folder = directory.path().join("appendonlydir");
        fs::create_dir(&folder).unwrap();
        let file = folder.join("appendonly.aof.1.incr.aof");
        fs::write(&file, "start,").unwrap();

        let start = Instant::now();
        let interval = Duration::from_millis(100);
        let mut written = AofSamples::begin(directory.path(), start).unwrap();
        for tenth in 1..=tenths {
            let text = fs::read_to_string(&file).unwrap();
            fs::write(&file, format!("{text}{tenth},")).unwrap();
            written.sample(start + interval * tenth).unwrap();
        }

        fs::write(&file, fs::read_to_string(&file).unwrap() + "last").unwrap();
        written.lose(start + interval * tenths).unwrap();
        fs::read_to_string(&file).unwrap()
    }

    #[test]
    fn power_loss_discards_the_last_second() {
        assert_eq!(lose_after(15), "start,1,2,3,4,5,");
        assert_eq!(lose_after(11), "start,1,");
    }
}

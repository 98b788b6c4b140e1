//! A file of metrics in Prometheus' text format. Commands do not live long enough to be scraped, so
//! each adds its counts to those in the file.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use redlock::LockName;
use rustix::fs::{FlockOperation, flock};

use super::job_result;
use crate::atomic_file;

/// Upper bounds in seconds, as in examples/recipes.md.
const BUCKETS: [f64; 11] = [0.0005, 0.001, 0.002, 0.005, 0.01, 0.05, 0.1, 0.5, 1.0, 5.0, 30.0];
/// Upper bounds of the other histograms, which count rounds. A summary could not be added up over
/// runs.
const COUNT_BUCKETS: [f64; 7] = [1.0, 2.0, 3.0, 5.0, 10.0, 30.0, 100.0];
/// The collector runs as another user. The file holds no secret.
const MODE: u32 = 0o644;
/// A killed command leaves its gauges in the file. Alerts ignore them when this timestamp stops
/// changing.
const TIMESTAMP: &str = "redlock_file_timestamp_seconds";

pub(super) struct MetricsFile {
    path: PathBuf,
    handle: PrometheusHandle,
    /// The counts of this process that are in the file already.
    written: Families,
}

impl MetricsFile {
    /// Installs the recorder. Counters that are new to the file start at zero.
    pub(super) fn create(path: &Path, name: &LockName) -> Result<Self, String> {
        let seconds = Matcher::Suffix("_seconds".to_owned());
        let builder = PrometheusBuilder::new()
            .set_buckets_for_metric(seconds, &BUCKETS)
            .and_then(|builder| builder.set_buckets(&COUNT_BUCKETS))
            .map_err(|error| error.to_string())?
            .add_global_label("lock", name.to_string());
        let handle = builder.install_recorder().map_err(|error| error.to_string())?;
        metrics::describe_gauge!(TIMESTAMP, "When the running command last wrote this file, in Unix time.");
        Ok(Self { path: path.to_owned(), handle, written: Families::default() })
    }

    pub(super) fn write(&mut self) -> io::Result<()> {
        self.add(true)
    }

    /// Leaves out the gauges that describe a running process.
    pub(super) fn write_last(&mut self) -> io::Result<()> {
        self.add(false)
    }

    /// Adds the counts since the last write to those in the file.
    fn add(&mut self, with_gauges: bool) -> io::Result<()> {
        metrics::gauge!(TIMESTAMP).set(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default());
        let now = Families::parse(&self.handle.render()).map_err(io::Error::other)?;

        // Other processes may update the file at the same time. It is replaced, so the lock is on
        // its folder.
        let folder = self.path.parent().filter(|folder| !folder.as_os_str().is_empty());
        let folder = File::open(folder.unwrap_or(Path::new(".")))?;
        flock(&folder, FlockOperation::LockExclusive)?;

        let there = match fs::read_to_string(&self.path) {
            Ok(text) => Families::stored(&text).map_err(|why| io::Error::new(ErrorKind::InvalidData, why))?,
            Err(error) if error.kind() == ErrorKind::NotFound => Families::default(),
            Err(error) => return Err(error),
        };
        let text = there.with(&now, &self.written, with_gauges).render();
        atomic_file::replace(&self.path, text.as_bytes(), Some(Permissions::from_mode(MODE)))?;
        self.written = now;
        Ok(())
    }
}

/// Metrics by name.
#[derive(Debug, Clone, Default, PartialEq)]
struct Families(BTreeMap<String, Family>);

#[derive(Debug, Clone, Default, PartialEq)]
struct Family {
    help: String,
    kind: String,
    /// Names with labels, and values. Their order is kept, because histogram buckets must ascend.
    samples: Vec<(String, f64)>,
}

impl Families {
    /// The metrics in a file. They begin anew if a power failure has cut the file, or left zeros in
    /// it.
    fn stored(text: &str) -> Result<Self, String> {
        let is_ours = text.starts_with("# HELP redlock_") || text.bytes().all(|byte| byte == 0);
        if is_ours && !text.ends_with('\n') { Ok(Self::default()) } else { Self::parse(text) }
    }

    fn parse(text: &str) -> Result<Self, String> {
        let mut families = Self::default();
        let mut current_name = "";
        for (index, line) in text.lines().enumerate() {
            if line.trim().is_empty() {
                continue;
            }

            let foreign =
                || format!("line {} is not one of the metrics that redlock has written there", index + 1);
            match line.strip_prefix("# ") {
                Some(comment) => current_name = families.add_comment(comment).ok_or_else(foreign)?,
                None => families.add_sample(current_name, line).ok_or_else(foreign)?,
            }
        }
        Ok(families)
    }

    /// Records `HELP NAME TEXT` or `TYPE NAME KIND`, and returns the name. `None` for any other
    /// comment.
    fn add_comment<'a>(&mut self, comment: &'a str) -> Option<&'a str> {
        let mut words = comment.splitn(3, ' ');
        let keyword = words.next()?;
        let name = words.next()?;
        let rest = words.next().unwrap_or_default().to_owned();

        let family = self.0.entry(name.to_owned()).or_default();
        match keyword {
            "HELP" => family.help = rest,
            "TYPE" => family.kind = rest,
            _ => return None,
        }
        Some(name)
    }

    /// Records `SERIES VALUE`. `None` unless the line is a sample of the family with this name.
    fn add_sample(&mut self, name: &str, line: &str) -> Option<()> {
        let (series, value) = line.rsplit_once(' ')?;
        if !series.starts_with(name) {
            return None;
        }

        let family = self.0.get_mut(name)?;
        family.samples.push((series.to_owned(), value.parse().ok()?));
        Some(())
    }

    /// Adds what was counted between `before` and `now`. Gauges are replaced by those of `now`, or
    /// left out. The result of a job stays until there is a new one.
    fn with(mut self, now: &Self, before: &Self, with_gauges: bool) -> Self {
        self.0.retain(|name, family| family.kind != "gauge" || job_result::includes(name));
        for (name, counted) in &now.0 {
            if job_result::includes(name) {
                self.set_result(name, counted);
                continue;
            }
            if counted.kind == "gauge" {
                if with_gauges {
                    self.0.insert(name.clone(), counted.clone());
                }
                continue;
            }

            let family = self.0.entry(name.clone()).or_default();
            // A stored file may have this metric as a summary, whose samples cannot be added up.
            if family.kind != counted.kind {
                family.samples.clear();
            }
            family.help.clone_from(&counted.help);
            family.kind.clone_from(&counted.kind);

            for (series, value) in &counted.samples {
                let more = value - before.value(name, series);
                match family.samples.iter_mut().find(|(known, _)| known == series) {
                    Some((_, sum)) => *sum += more,
                    None => family.samples.push((series.clone(), more)),
                }
            }
        }
        self
    }

    fn set_result(&mut self, name: &str, result: &Family) {
        let family = self.0.entry(name.to_owned()).or_insert_with(|| result.clone());
        for (series, value) in &result.samples {
            match family.samples.iter_mut().find(|(known, _)| known == series) {
                Some((_, stored)) if job_result::replaces(name, *value) => *stored = *value,
                Some(_) => {}
                None => family.samples.push((series.clone(), *value)),
            }
        }
    }

    fn value(&self, name: &str, series: &str) -> f64 {
        let samples = self.0.get(name).map_or(&[][..], |family| &family.samples);
        samples.iter().find(|(known, _)| known == series).map_or(0.0, |(_, value)| *value)
    }

    fn render(&self) -> String {
        let mut text = String::new();
        for (name, Family { help, kind, samples }) in &self.0 {
            // Writing to a string does not fail.
            let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}");
            for (series, value) in samples {
                let _ = writeln!(text, "{series} {value}");
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_add_up_and_gauges_are_replaced() {
        let text = |counter: u32, gauge: u32| {
            format!(
                "# HELP a_total Of a\n# TYPE a_total counter\na_total{{of=\"x y\"}} {counter}\n\
                 # HELP b Of b\n# TYPE b gauge\nb {gauge}\n"
            )
        };
        let families = |counter, gauge| Families::parse(&text(counter, gauge)).unwrap();
        assert_eq!(families(7, 1).render(), text(7, 1));
        let first = Families::default().with(&families(2, 1), &Families::default(), true);
        let other = first.with(&families(5, 3), &Families::default(), true);
        let again = other.with(&families(4, 2), &families(2, 1), true);
        assert_eq!(again, families(9, 2));
        let last = again.with(&families(4, 2), &families(4, 2), false);
        assert_eq!(last.value("a_total", "a_total{of=\"x y\"}"), 9.0);
        assert!(!last.render().contains("\nb "));
    }

    #[test]
    fn another_file_is_refused() {
        for text in ["root:x:0:0", "# a", "[lock]\n", "# HELP a b\nc 1"] {
            assert!(Families::parse(text).unwrap_err().contains("line "), "{text}");
        }
    }
}

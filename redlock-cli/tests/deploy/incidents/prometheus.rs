//! Scrapes real metrics, and evaluates the shipped rules on them with promtool.
//!
//! Each value was exported by the product. Only the time is simulated: scrapes count as 15 s apart.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle, PrometheusRecorder};
use redlock_testkit::child::finish_within;
use serde_json::{Value, json};

use crate::support::{command, deploy, eventually};

const SCRAPE_SECONDS: usize = 15;
pub(super) const SCRAPES_PER_MINUTE: usize = 60 / SCRAPE_SECONDS;
/// The buckets of examples/recipes.md.
const BUCKETS: [f64; 11] = [0.0005, 0.001, 0.002, 0.005, 0.01, 0.05, 0.1, 0.5, 1.0, 5.0, 30.0];
const PROMTOOL_TIMEOUT: Duration = Duration::from_secs(120);

enum Target {
    Exporter(PrometheusHandle),
    File(PathBuf),
}

#[derive(Default)]
pub(super) struct Prometheus {
    targets: Vec<Target>,
    scrapes: Vec<BTreeMap<String, f64>>,
    /// The number of scrapes before the incident.
    healthy_scrapes: usize,
    /// The Unix time of the first scrape. The clock of promtool starts at zero.
    start: f64,
}

impl Prometheus {
    /// Adds a program that uses the library.
    pub(super) fn add_exporter(&mut self) -> PrometheusRecorder {
        let recorder = PrometheusBuilder::new().set_buckets(&BUCKETS).unwrap().build_recorder();
        self.targets.push(Target::Exporter(recorder.handle()));
        recorder
    }

    /// Adds a file of `--metrics-file`.
    pub(super) fn add_file(&mut self, path: PathBuf) {
        self.targets.push(Target::File(path));
    }

    /// Lets the scrapes begin this many hours from now, for rules that compare a time with the
    /// clock.
    pub(super) fn set_clock_ahead(&mut self, hours: u32) {
        self.start = UNIX_EPOCH.elapsed().unwrap().as_secs_f64() + f64::from(hours * 3_600);
    }

    fn read(&self) -> BTreeMap<String, f64> {
        let mut samples = BTreeMap::new();
        for (instance, target) in self.targets.iter().enumerate() {
            let text = match target {
                Target::Exporter(handle) => handle.render(),
                Target::File(path) => fs::read_to_string(path).unwrap_or_default(),
            };

            // Prometheus adds this series to each scrape.
            samples.insert(format!(r#"up{{job="app",instance="{instance}"}}"#), 1.0);

            for line in text.lines().filter(|line| line.starts_with("redlock_")) {
                let (series, value) = line.rsplit_once(' ').unwrap();
                let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
                let series = format!(r#"{name}{{job="app",instance="{instance}",{labels}"#);
                samples.insert(series, value.parse().unwrap());
            }
        }
        samples
    }

    /// The current sum of the series that contain all these words.
    pub(super) fn sum(&self, words: &str) -> f64 {
        let mut samples = self.read();
        samples.retain(|series, _| words.split(' ').all(|word| series.contains(word)));
        samples.values().sum()
    }

    /// Waits until [`sum`](Self::sum) has this value.
    #[track_caller]
    pub(super) fn wait_for(&self, words: &str, value: u32) {
        eventually(&format!("{words} is {value}"), || self.sum(words) == f64::from(value));
    }

    pub(super) fn scrape(&mut self) {
        self.scrapes.push(self.read());
    }

    /// Records the time before the incident, in which no alert may fire.
    pub(super) fn scrape_healthy(&mut self) {
        self.scrape();
        self.scrape();
        self.healthy_scrapes = self.scrapes.len();
    }

    pub(super) fn scrape_for(&mut self, minutes: usize) {
        self.scrape_during(minutes, || ());
    }

    /// Calls `activity` before each scrape.
    pub(super) fn scrape_during(&mut self, minutes: usize, mut activity: impl FnMut()) {
        for _ in 0..minutes * SCRAPES_PER_MINUTE {
            activity();
            self.scrape();
        }
    }

    /// Asserts that exactly these alerts have fired, and none before the incident.
    pub(super) fn assert_fired(&self, alerts: &[&str]) {
        let test = json!({
            "interval": format!("{SCRAPE_SECONDS}s"),
            "input_series": self.input_series(),
            "promql_expr_test": [fired_within(self.healthy_scrapes, &[]), fired_within(self.scrapes.len(), alerts)],
        });
        let tests = json!({
            "rule_files": [deploy("prometheus-rules.yaml")],
            "evaluation_interval": format!("{SCRAPE_SECONDS}s"),
            "tests": [test],
        });

        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, tests.to_string()).unwrap();
        finish_within(PROMTOOL_TIMEOUT, command("promtool").args(["test", "rules"]).arg(file.path()))
            .exits(0);
    }

    fn input_series(&self) -> Value {
        let mut columns = BTreeMap::new();
        for (index, scrape) in self.scrapes.iter().enumerate() {
            for (series, value) in scrape {
                let column =
                    columns.entry(series).or_insert_with(|| vec!["stale".to_owned(); self.scrapes.len()]);
                let origin = if series.contains("last_success_timestamp") { self.start } else { 0.0 };
                column[index] = (value - origin).to_string();
            }
        }

        columns.iter().map(|(series, values)| json!({"series": series, "values": values.join(" ")})).collect()
    }
}

/// A check that exactly these alerts have fired within the first scrapes.
fn fired_within(scrapes: usize, alerts: &[&str]) -> Value {
    let samples =
        alerts.iter().map(|alert| json!({"labels": format!("{{alertname={alert:?}}}"), "value": 1}));
    json!({
        "expr": r#"group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1d]))"#,
        "eval_time": format!("{}s", (scrapes - 1) * SCRAPE_SECONDS),
        "exp_samples": samples.collect::<Value>(),
    })
}

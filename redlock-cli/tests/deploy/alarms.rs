//! The Prometheus rules and the Grafana dashboard run under promtool, and use the metrics of
//! `redlock/src/manual/monitoring.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use saphyr::{LoadableYamlNode as _, Yaml};
use serde_json::{Value, json};

use crate::manifests::{items, text};
use crate::page;
use crate::servers::Nodes;
use crate::support::{Process, command, deploy, eventually, finish, read};

const TIMESTAMP: &str = "redlock_file_timestamp_seconds";
/// The metrics that only the files of the command have.
const OF_FILES: [&str; 3] =
    [TIMESTAMP, "redlock_job_exit_code", "redlock_job_last_success_timestamp_seconds"];

/// The metrics of the table, and [`OF_FILES`]. Each has its labels with their values.
fn metrics() -> BTreeMap<String, BTreeMap<String, BTreeSet<String>>> {
    let rows = page::table("../redlock/src/manual/monitoring.md", "| metric |").into_iter().map(|row| {
        let mut labels: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for label in row[3].split(';').filter(|label| !label.trim().is_empty()) {
            let (name, words) = label.split_once(':').unwrap_or((label, ""));
            let words = words.split(',').map(|word| word.trim().to_owned()).filter(|word| !word.is_empty());
            labels.insert(name.trim().to_owned(), words.collect());
        }
        if row[1] == "histogram" {
            labels.insert("le".to_owned(), BTreeSet::new());
        }
        (row[0].clone(), labels)
    });
    rows.chain(OF_FILES.map(|name| (name.to_owned(), BTreeMap::new()))).collect()
}

/// The metrics in an expression, each with the text in braces after it.
fn named(expression: &str) -> Vec<(String, String)> {
    let is_name = |character: char| character.is_ascii_alphanumeric() || character == '_';
    expression
        .match_indices("redlock_")
        .map(|(index, _)| {
            let rest = &expression[index..];
            let end = rest.find(|character| !is_name(character)).unwrap_or(rest.len());
            let braces = rest[end..]
                .strip_prefix('{')
                .and_then(|rest| rest.split_once('}'))
                .map_or("", |(inside, _)| inside);
            (rest[..end].to_owned(), braces.to_owned())
        })
        .collect()
}

/// The name of a metric in the table. The series of a histogram have suffixes.
fn base(name: &str) -> &str {
    let suffix = ["_bucket", "_sum", "_count"].into_iter().find_map(|suffix| name.strip_suffix(suffix));
    suffix.filter(|base| base.ends_with("_seconds") || base.ends_with("_rounds")).unwrap_or(name)
}

/// Fails if an expression has a metric, label or value that is not in the table.
fn assert_in_table(expression: &str) {
    let metrics = metrics();
    for (name, braces) in named(expression) {
        let labels = metrics.get(base(&name)).unwrap_or_else(|| panic!("{name} is no metric: {expression}"));
        for matcher in braces.split(", ").filter(|matcher| !matcher.is_empty()) {
            let (label, value) = matcher.split_once(['=', '!']).unwrap();
            let value = value.trim_start_matches(['=', '~']).trim_matches('"');
            if ["job", "instance"].contains(&label) {
                continue;
            }
            let words =
                labels.get(label).unwrap_or_else(|| panic!("{name} has no label {label}: {expression}"));
            let unknown = value.split('|').find(|word| !words.is_empty() && !words.contains(*word));
            assert_eq!(unknown, None, "{name} has no such {label}: {expression}");
        }
    }
}

/// The name, expression and severity of each alarm.
pub(crate) fn rules() -> Vec<[String; 3]> {
    let text = read(deploy("prometheus-rules.yaml"));
    let documents = Yaml::load_from_str(&text).unwrap();
    let groups = documents[0]["groups"].as_sequence().unwrap();
    let rules = groups.iter().flat_map(|group| group["rules"].as_sequence().unwrap());
    let fields = |rule: &Yaml<'_>| {
        [&rule["alert"], &rule["expr"], &rule["labels"]["severity"]]
            .map(|field| field.as_str().unwrap().to_owned())
    };
    rules.map(fields).collect()
}

#[test]
fn alarms_use_real_metrics_and_are_documented() {
    let rows: BTreeMap<String, String> = page::table("runbook.md", "| alert |")
        .into_iter()
        .map(|row| (row[0].clone(), row[1].clone()))
        .collect();
    let mut severities = BTreeMap::new();
    for [name, expression, severity] in rules() {
        assert!(!named(&expression).is_empty(), "{name}");
        assert_in_table(&expression);
        severities.insert(name, severity);
    }
    assert_eq!(rows, severities, "the page (left) and the rules (right)");
}

#[test]
fn every_rule_has_a_test() {
    let tests = read(deploy("prometheus-rules.test.yaml"));
    for [name, ..] in rules() {
        assert!(tests.contains(&name), "{name} has no test");
    }
}

#[test]
#[ignore = "second tier: needs promtool"]
pub(crate) fn rules_pass_their_tests_with_promtool() {
    for arguments in
        [["check", "rules", "prometheus-rules.yaml"], ["test", "rules", "prometheus-rules.test.yaml"]]
    {
        finish(command("promtool").args(arguments).current_dir(deploy(""))).exits(0);
    }
}

/// The series that a real leader and a real job report, with their values.
fn real_series() -> Vec<(String, f64)> {
    let nodes = Nodes::start();
    let file = nodes.folder().join("reports.prom");
    let mut elect = nodes.redlock("elect --metrics-file");
    let _leader = Process::start(elect.arg(&file).args(["reports", "sleep", "100"]));
    let mut text = String::new();
    eventually("the leader writes its metrics", || {
        text = fs::read_to_string(&file).unwrap_or_default();
        text.lines().any(|line| line.starts_with("redlock_election_leading") && line.ends_with(" 1"))
    });

    let file = nodes.folder().join("nightly.prom");
    finish(nodes.redlock("run --metrics-file").arg(&file).args(["nightly", "true"])).exits(0);
    text.extend(read(&file).split_inclusive('\n').filter(|line| line.starts_with("redlock_job_")));

    let samples =
        text.lines().filter(|line| line.starts_with("redlock_")).filter_map(|line| line.rsplit_once(' '));
    let scraped = |series: &str| series.replacen('{', r#"{job="reports",instance="web-1","#, 1);
    samples.map(|(series, value)| (scraped(series), value.parse().unwrap())).collect()
}

/// Checks whether each expression has a result on the series of a real leader. All but the
/// timestamp keep their values for ten minutes.
fn assert_results(expressions: impl Iterator<Item = (String, bool)>) {
    let series = real_series().into_iter();
    let series = series.map(|(series, value)| {
        let step = if series.starts_with(TIMESTAMP) { 15 } else { 0 };
        json!({"series": series, "values": format!("{value}+{step}x40")})
    });
    let checks = expressions.map(|(expression, has_result)| {
        let samples = if has_result { json!([{"labels": "{}", "value": 1}]) } else { json!([]) };
        json!({"expr": format!("group({expression})"), "eval_time": "10m", "exp_samples": samples})
    });
    let test = json!({
        "interval": "15s",
        "input_series": series.collect::<Value>(),
        "promql_expr_test": checks.collect::<Value>(),
    });
    let file = tempfile::NamedTempFile::new().unwrap();
    let tests = json!({"rule_files": [deploy("prometheus-rules.yaml")], "tests": [test]});
    fs::write(&file, tests.to_string()).unwrap();
    finish(command("promtool").args(["test", "rules"]).arg(file.path())).exits(0);
}

#[test]
#[ignore = "second tier: needs promtool"]
fn real_leader_feeds_every_alarm_and_raises_none_with_promtool() {
    let inputs = rules().into_iter().flat_map(|[_, expression, _]| named(&expression));
    let inputs = inputs.map(|(name, labels)| (format!("{name}{{{labels}}}"), true));
    assert_results(inputs.chain([("ALERTS".to_owned(), false)]));
}

#[test]
#[ignore = "second tier: needs promtool"]
pub(crate) fn dashboard_queries_find_data_with_promtool() {
    let dashboard: Value = serde_json::from_str(&read(deploy("grafana-dashboard.json"))).unwrap();
    let targets = items(&dashboard["panels"]).flat_map(|panel| items(&panel["targets"]));
    let panels = targets.map(|target| {
        let query = text(&target["expr"]).replace("$job", "reports");
        query.replace("$__rate_interval", "1m").replace("$__range", "5m")
    });
    let variables = items(&dashboard["templating"]["list"]).filter(|variable| variable["type"] == "query");
    let variables = variables.map(|variable| {
        let call = text(&variable["query"]["query"]).strip_prefix("label_values(").unwrap();
        let (metric, label) = call.trim_end_matches(')').split_once(", ").unwrap();
        format!("{metric}{{{label}!=''}}")
    });
    let queries: Vec<String> = panels.chain(variables).collect();
    assert!(queries.len() > 1);
    assert_results(queries.into_iter().map(|query| (query, true)));
}

#[test]
fn the_dashboard_shows_every_metric_and_no_other() {
    let dashboard: Value = serde_json::from_str(&read(deploy("grafana-dashboard.json"))).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    let ids: BTreeSet<i64> = panels.iter().map(|panel| panel["id"].as_i64().unwrap()).collect();
    assert_eq!(ids.len(), panels.len(), "two panels have one id");

    let mut shown = BTreeSet::new();
    for panel in panels {
        for target in panel["targets"].as_array().into_iter().flatten() {
            let expression = target["expr"].as_str().unwrap();
            assert_in_table(expression);
            shown.extend(named(expression).into_iter().map(|(name, _)| base(&name).to_owned()));
        }
    }

    let variables = dashboard["templating"]["list"].to_string();
    named(&variables).iter().for_each(|(name, _)| assert_in_table(name));

    assert_eq!(
        metrics().into_keys().collect::<BTreeSet<_>>(),
        shown,
        "the table (left), and the dashboard (right)"
    );
}

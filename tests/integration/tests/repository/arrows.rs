//! Who may use whom in the library (`docs/architecture.md`, "Code map"). Clippy holds the rest: `redlock/clippy.toml`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// The rooms of the library, from the ground up, and the rooms below that each may use. `face` is what the crate's root re-exports.
const HOUSE: &[(&str, &[&str])] = &[
    ("protections", &[]),
    ("id", &[]),
    ("env", &["id"]),
    ("protocol", &["protections", "id"]),
    ("node", &["protections", "id"]),
    ("telemetry", &["id", "env", "protocol", "node"]),
    ("backend", &["protections", "id", "env", "node", "telemetry"]),
    ("engine", &["protections", "id", "env", "protocol", "node", "telemetry"]),
    ("api", &["protections", "id", "env", "protocol", "node", "telemetry", "backend", "engine", "face"]),
    ("config", &["id", "protocol", "node", "telemetry", "backend", "engine", "api", "face"]),
];

/// What files below these paths must not name.
const NEVER: &[(&[&str], &[&str])] = &[
    // Time and answers come in as arguments, decisions go out.
    (
        &["protocol", "id"],
        &["async ", "tokio", "futures", "rand::", "std::sync::Mutex", "std::io", "std::env"],
    ),
    // Events, spans and metrics are worded in `telemetry` alone.
    (&["api", "backend", "config", "engine", "env", "node", "protocol"], &["tracing::", "metrics::"]),
    (&["api", "backend", "config", "engine", "node"], &["rand::", "getrandom"]),
    // Elections are built on what every caller has.
    (&["api/election"], &["crate::engine", "crate::protocol", "crate::api::lock", "crate::backend"]),
    (&[""], &["#[doc(hidden)]", "#[path", "include!("]),
];

#[test]
fn no_arrow_runs_up_and_no_backend_knows_another() {
    let mut wrong = Vec::new();
    for (file, code) in sources() {
        let room = file.split(['/', '.']).next().unwrap().to_owned();
        let Some((_, below)) = HOUSE.iter().find(|(name, _)| *name == room) else {
            assert!(["lib", "testing"].contains(&&*room), "{file}: the house has no such room");
            continue;
        };
        // A backend applies one rule itself, because only it has the evidence.
        let code = if room == "backend" { code.replace("crate::protocol::safety::aof::", "") } else { code };
        for used in named_after("crate::", &code) {
            let used = if HOUSE.iter().any(|(name, _)| *name == used) { used } else { "face".to_owned() };
            if used != room && !below.contains(&&*used) {
                wrong.push(format!("{file}: {room} must not use {used}"));
            }
        }
        let own =
            file.strip_prefix("backend/").map_or("common", |rest| rest.split(['/', '.']).next().unwrap());
        let others = named_after("crate::backend::", &code)
            .into_iter()
            .filter(|other| *other != own && other != "common");
        if !["api", "config"].contains(&&*room) {
            wrong.extend(others.map(|other| format!("{file}: it must not use the backend {other}")));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn what_has_one_place_is_named_nowhere_else() {
    let mut wrong = Vec::new();
    for (file, code) in sources() {
        for (_, words) in NEVER.iter().filter(|(below, _)| below.iter().any(|path| file.starts_with(path))) {
            let found = words.iter().filter(|word| code.contains(**word));
            wrong.extend(found.map(|word| format!("{file}: {word:?} must not be here")));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// The names that follow this prefix.
fn named_after(prefix: &str, code: &str) -> BTreeSet<String> {
    let name = |rest: &str| rest.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
    code.split(prefix).skip(1).map(name).collect()
}

/// The files of the library, without their tests and comments.
fn sources() -> Vec<(String, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../redlock/src");
    let mut sources = Vec::new();
    let mut folders = vec![root.clone()];
    while let Some(folder) = folders.pop() {
        for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
            let is_for_tests = ["tests", "properties"].contains(&path.file_stem().unwrap().to_str().unwrap());
            match path.is_dir() {
                _ if is_for_tests => {}
                true => folders.push(path),
                false => sources.push((name_of(&path, &root), code_of(&path))),
            }
        }
    }
    assert!(sources.len() > 100, "the library is not where it was");
    sources
}

fn name_of(path: &Path, root: &Path) -> String {
    path.strip_prefix(root).unwrap().to_str().unwrap().to_owned()
}

fn code_of(path: &Path) -> String {
    let text = fs::read_to_string(path).unwrap();
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    code.lines().filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n")
}

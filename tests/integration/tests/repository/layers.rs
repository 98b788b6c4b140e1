//! The allowed imports in the library (`docs/internals/architecture.md`, "Code map"). Clippy checks
//! the rest: `redlock/clippy.toml`.

use std::collections::BTreeSet;

use redlock_testkit::repository::{names_in, read};

/// The modules of the library, from the bottom, and the modules below that each may use. `root` is
/// what the crate's root re-exports.
const LAYERS: &[(&str, &[&str])] = &[
    ("compact", &[]),
    ("protections", &[]),
    ("id", &[]),
    ("env", &["id"]),
    ("protocol", &["protections", "id"]),
    ("node", &["protections", "id"]),
    ("telemetry", &["id", "env", "protocol", "node"]),
    ("backend", &["compact", "protections", "id", "env", "node", "telemetry"]),
    ("engine", &["compact", "protections", "id", "env", "protocol", "node", "telemetry"]),
    ("explain", &["id", "protocol", "node", "telemetry", "engine"]),
    (
        "api",
        &[
            "compact",
            "protections",
            "id",
            "env",
            "protocol",
            "node",
            "telemetry",
            "backend",
            "engine",
            "explain",
            "root",
        ],
    ),
    ("config", &["id", "protocol", "node", "telemetry", "backend", "engine", "api", "root"]),
];

/// The modules of `backend` that implement a node. The others are shared.
const STORES: &[&str] = &["etcd", "file", "memcached", "memory", "redis", "zookeeper"];

/// The layers of the engine, from the bottom. A module may use only lower layers.
const ENGINE: &[&[&str]] = &[
    &["deadline", "open_steps", "settings", "stray_checks"],
    &["dispatch"],
    &["fleet"],
    &["hold"],
    &["period"],
    &["query"],
    &["strays"],
    &["core"],
    &["acquire", "node_set", "revoke"],
];

/// The layers of the Redis backend, from the bottom. `RedisNode` is defined in `redis.rs`, and
/// `node` has its methods.
const REDIS: &[&[&str]] = &[
    &["codec"],
    &["config"],
    &["transport"],
    &["session"],
    &["RedisNode"],
    &["node"],
    // A plain server needs neither, so the layers below only know them as a `Failover`.
    &["sentinel", "cluster"],
    &["start"],
];

/// The only files of the Redis backend that use a higher layer.
const REDIS_UPWARD: &[(&str, &str)] = &[
    // A connection stores each callback by value, which saves an allocation for each vote and
    // release.
    ("transport/connection.rs", "node"),
];

/// The words that files below these paths must not contain.
const NEVER: &[(&[&str], &[&str])] = &[
    // Time and answers come in as arguments, decisions go out.
    (
        &["protocol", "id"],
        &["async ", "tokio", "futures", "rand::", "std::sync::Mutex", "std::io", "std::env"],
    ),
    // Events, spans and metrics are worded in `telemetry` alone.
    (&["api", "backend", "config", "engine", "env", "node", "protocol"], &["tracing::", "metrics::"]),
    (&["api", "backend", "config", "engine", "node"], &["rand::", "getrandom"]),
    // Elections reach the nodes only through `Locks`, `Lock` and their guards.
    (&["api/election"], &["crate::engine", "crate::protocol", "crate::api::lock", "crate::backend"]),
    // The file that defines `RedisNode` is outside the folder whose layers are checked.
    (&["backend/redis.rs"], &["sentinel::"]),
    (&[""], &["#[doc(hidden)]", "#[path", "include!("]),
];

#[test]
fn modules_use_only_lower_layers_and_no_other_backend() {
    let mut wrong = Vec::new();
    for (file, code) in sources() {
        let module = file.split(['/', '.']).next().unwrap().to_owned();
        let Some((_, below)) = LAYERS.iter().find(|(name, _)| *name == module) else {
            assert!(["lib", "manual", "testing"].contains(&&*module), "{file}: its module is in no layer");
            continue;
        };

        // A backend applies these rules itself, because only it has the evidence.
        let code = if module == "backend" {
            code.replace("crate::protocol::safety::aof::", "")
                .replace("crate::protocol::safety::addresses::", "")
                .replace("crate::protocol::safety::announced::", "")
                .replace("crate::protocol::safety::balancer::", "")
                .replace("crate::protocol::safety::eviction::", "")
                .replace("crate::protocol::safety::failover::", "")
                .replace("crate::protocol::safety::marker_change::", "")
                .replace("crate::protocol::safety::replacement::", "")
                .replace("crate::protocol::safety::shared_name::", "")
                .replace("crate::protocol::safety::coarse_clock::", "")
        } else {
            code
        };

        for used in named_after("crate::", &code) {
            let used = if LAYERS.iter().any(|(name, _)| *name == used) { used } else { "root".to_owned() };
            if used != module && !below.contains(&&*used) {
                wrong.push(format!("{file}: {module} must not use {used}"));
            }
        }

        let own = file.strip_prefix("backend/").and_then(|rest| rest.split(['/', '.']).next());
        let others = named_after("crate::backend::", &code)
            .into_iter()
            .filter(|other| STORES.contains(&&**other) && own != Some(other));
        if !["api", "config"].contains(&&*module) {
            wrong.extend(others.map(|other| format!("{file}: it must not use the backend {other}")));
        }
    }

    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn engine_modules_use_only_lower_layers() {
    assert_layers("engine/", ENGINE, &[]);
}

#[test]
fn redis_modules_use_only_lower_layers() {
    assert_layers("backend/redis/", REDIS, REDIS_UPWARD);
}

/// Asserts that exactly the `allowed` files of a folder use a module that is not in a lower layer.
fn assert_layers(folder: &str, layers: &[&[&str]], allowed: &[(&str, &str)]) {
    let absolute = format!("crate::{}", folder.replace('/', "::"));

    let mut upward = BTreeSet::new();
    for (file, code) in sources() {
        let Some(file) = file.strip_prefix(folder) else { continue };

        // The search below would miss a relative path.
        let relative = "super::".repeat(file.split('/').count());
        assert!(!code.contains(&relative), "{file}: write {absolute} instead of {relative}");

        let own = file.split(['/', '.']).next().unwrap();
        let own_layer = layer_of(own, layers, file);
        for used in named_after(&absolute, &code) {
            if used != own && layer_of(&used, layers, file) >= own_layer {
                upward.insert(format!("{file} uses {used}"));
            }
        }
    }

    let allowed: BTreeSet<_> = allowed.iter().map(|(file, used)| format!("{file} uses {used}")).collect();
    assert_eq!(upward, allowed);
}

fn layer_of(module: &str, layers: &[&[&str]], file: &str) -> usize {
    let found = layers.iter().position(|layer| layer.contains(&module));
    found.unwrap_or_else(|| panic!("{file}: {module:?} is in no layer"))
}

#[test]
fn restricted_names_stay_in_their_modules() {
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
pub(crate) fn sources() -> Vec<(String, String)> {
    let is_for_tests =
        |file: &str| file.split(['/', '.']).any(|part| ["tests", "properties"].contains(&part));
    let files = names_in("redlock/src").filter(|file| !is_for_tests(file));
    let sources: Vec<_> = files.map(|file| (file.clone(), code_of(&file))).collect();
    assert!(sources.len() > 100, "the library is not where it was");
    sources
}

fn code_of(file: &str) -> String {
    let text = read(format!("redlock/src/{file}"));
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    code.lines().filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n")
}

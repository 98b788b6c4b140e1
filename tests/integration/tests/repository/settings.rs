//! The manual is right about configuration keys, their defaults and URL schemes, and its samples
//! load.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use redlock::config::{Config, ConfigError, ConfigErrorKind};
use redlock_testkit::markdown::{self, code};
use redlock_testkit::repository::read;

use crate::manual::configuration;

/// The minimal configuration of the table that the manual teaches.
const REDLOCK: &str = "[lock.redlock]\nnodes = ['a']\n";

/// A minimal configuration for each table.
const TABLES: [&str; 7] = [
    REDLOCK,
    "[lock.redis]\nprefix = 'a'\n",
    "[lock.memcache]\nprefix = 'a'\n",
    "[lock.etcd]\nprefix = 'a'\n",
    "[lock.zookeeper]\nprefix = 'a'\n",
    "[lock.file]\nprefix = 'a'\ndirectory = '/run/lock/a'\n",
    "[lock.memory]\n",
];

/// The page of the store-specific tables.
fn store_tables() -> String {
    read("redlock/src/manual/store_tables.md")
}

fn load(text: &str) -> Result<Config, ConfigError> {
    Config::from_toml_str(text, Path::new("lock.toml"))
}

/// The rows of `configuration.md` that describe keys. Each begins with the key and its default.
fn common_rows(page: &str) -> Vec<Vec<&str>> {
    let heads = ["| file key | default | range |", "| file key | default | meaning |"];
    heads.into_iter().flat_map(|head| markdown::table(page, head)).collect()
}

/// The default `expiration` in the store-specific tables, as their page states it.
fn single_store_ttl(page: &str) -> &str {
    let rows = markdown::table(page, "| key |");
    let row = rows.iter().find(|row| row[0] == "`expiration`").unwrap();
    code(row[1]).next().unwrap()
}

/// Requires that setting the key to this value changes nothing. Returns `false` if the table has no
/// such key, or if the text is no value.
#[track_caller]
fn compare_default(table: &str, key: &str, value: &str) -> bool {
    let line = format!("{key} = {value}\n");
    if line.parse::<toml::Table>().is_err() {
        return false;
    }

    let given = load(&format!("{table}{line}"));
    if given.as_ref().is_err_and(|error| error.kind() == ConfigErrorKind::UnknownKey) {
        return false;
    }

    // Compare as text, because an address may omit its database.
    let [given, default] = [given, load(table)].map(|config| format!("{:?}", config.unwrap()));
    assert_eq!(given, default, "{table}{line}");
    true
}

#[test]
fn the_sample_of_the_configuration_loads() {
    load(markdown::blocks(&configuration(), "toml")[0]).unwrap();
}

#[test]
fn each_single_store_has_a_sample_with_the_defaults_of_urls() {
    let page = store_tables();
    let folder = tempfile::tempdir().unwrap();
    for file in ["password", "sentinel-password", "ca.crt", "client.crt", "client.key"] {
        fs::write(folder.path().join(file), "content").unwrap();
    }

    let mut sampled = BTreeSet::new();
    for sample in markdown::blocks(&page, "toml") {
        let config = Config::from_toml_str(sample, &folder.path().join("lock.toml"));
        config.unwrap_or_else(|error| panic!("{sample}{error}"));

        let table = sample.lines().next().unwrap();
        sampled.insert(table);

        // Locks in memory meet no other client.
        assert!(sample.contains("prefix = \"redlock\"\n") || table == "[lock.memory]", "{sample}");
        assert!(sample.contains("expiration = \"10s\"\n"), "{sample}");
    }

    let single_stores = TABLES.into_iter().filter(|table| *table != REDLOCK);
    assert_eq!(sampled, single_stores.filter_map(|table| table.lines().next()).collect());
}

#[test]
fn every_key_is_described_once() {
    let main_page = configuration();
    let page = store_tables();
    let common = common_rows(&main_page).into_iter().map(|row| row[0]);
    let single = markdown::table(&page, "| table | file key |").into_iter().map(|row| row[1]);
    let described: Vec<&str> = common.chain(single).flat_map(code).collect();

    for table in TABLES {
        // The error lists the keys that there are.
        let error = load(&format!("{table}no_such_key_at_all = 1\n")).unwrap_err().to_string();
        let (_, keys) = error.split_once("expected one of ").unwrap_or_else(|| panic!("{error}"));
        for key in keys.split(", ") {
            // The addresses have another meaning in each of four stores.
            let expected = if key == "addrs" { 4 } else { 1 };
            let rows = described.iter().filter(|name| **name == key).count();
            assert_eq!(rows, expected, "the rows of {table}{key}");
        }
    }
}

#[test]
fn every_default_is_what_the_pages_say() {
    let main_page = configuration();
    let page = store_tables();
    let mut compared = 0;

    for table in TABLES {
        if table != REDLOCK {
            assert!(compare_default(table, "expiration", single_store_ttl(&page)), "{table}");
        }

        for row in common_rows(&main_page) {
            let key = row[0].trim_matches('`');
            if table != REDLOCK && ["prefix", "expiration"].contains(&key) {
                continue;
            }

            let zookeeper = row[1].split_once("; ZooKeeper ").filter(|_| table.contains("zookeeper"));
            let default = zookeeper.map_or(row[1], |(_, default)| default);
            let Some(value) = code(default).next() else { continue };
            compared += usize::from(compare_default(table, key, value));
        }

        for row in markdown::table(&page, "| table | file key |") {
            let is_own = table.starts_with(row[0].trim_matches('`'));
            let Some(value) = code(row[2]).next().filter(|_| is_own) else { continue };
            compared += usize::from(compare_default(table, row[1].trim_matches('`'), value));
        }
    }

    assert!(compared > 50, "only {compared} defaults were compared");
}

/// The quoted words that begin the lines of a list or a `match` in a file of the library.
fn quoted_words(file: &str, start: &str, end: &str) -> Vec<String> {
    let source = read(format!("redlock/src/{file}"));
    let (_, rest) = source.split_once(start).unwrap();
    let (list, _) = rest.split_once(end).unwrap();

    // A comma or an arrow separates the schemes from their meaning.
    let patterns = list.lines().filter_map(|line| line.split([',', '=']).next());
    patterns.flat_map(|pattern| pattern.split('"').skip(1).step_by(2)).map(str::to_owned).collect()
}

#[test]
fn every_url_scheme_is_listed_and_no_other() {
    let mut known = quoted_words("api/builder/node_config.rs", "const SCHEMES", "];");
    known.extend(quoted_words("backend/redis/config/url.rs", "match url.scheme.as_str()", "};"));
    let known: BTreeSet<&str> = known.iter().map(String::as_str).collect();

    let page = configuration();
    let rows = markdown::table(&page, "| store | scheme | with TLS |");
    let cells = rows.iter().flat_map(|row| [row[1], row[2]]);
    let listed: BTreeSet<&str> = cells.flat_map(code).map(|scheme| scheme.trim_end_matches("://")).collect();

    assert_eq!(listed, known, "the page (left) and the library (right)");
}

//! The manual is right about links, files, cargo features, configuration keys and their defaults.
//!
//! Others test its command lines (`redlock-cli/src/documented.rs`), exit codes
//! (`redlock-cli/src/commands/man/codes.rs`) and rights of the Redis user
//! (`tests/integration/tests/stores/redis_node/permissions.rs`).

use std::collections::HashSet;
use std::fs;
use std::path::{Path, PathBuf};

use redlock::config::{Config, ConfigError, ConfigErrorKind};
use redlock_testkit::markdown::{self, code};

use crate::layers::sources;

/// The pages outside `docs/`.
const OTHER_PAGES: [&str; 15] = [
    "README.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "RELEASING.md",
    ".ci/README.md",
    ".ci/mutation/README.md",
    "examples/README.md",
    "redlock/README.md",
    "tests/bench/README.md",
    "tests/bench/load.md",
    "tests/bench/loopback.md",
    "tests/chaos/README.md",
    "tests/drills/README.md",
    "tests/kit/README.md",
    "tests/simulation/README.md",
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// A page without its code blocks.
fn prose(path: &Path) -> String {
    markdown::prose(&read(path)).collect::<Vec<_>>().join("\n")
}

fn pages() -> Vec<PathBuf> {
    let docs = fs::read_dir(root().join("docs")).unwrap().map(|entry| entry.unwrap().path());
    let docs = docs.filter(|path| path.extension().is_some_and(|extension| extension == "md"));
    let others = OTHER_PAGES.map(|page| root().join(page));
    docs.chain(others).collect()
}

/// The part of a link that leads to a heading.
fn anchor(heading: &str) -> String {
    let kept = heading.trim().to_lowercase().replace(' ', "-");
    kept.chars().filter(|letter| letter.is_alphanumeric() || "-_".contains(*letter)).collect()
}

#[test]
fn every_link_leads_to_a_file_and_a_heading() {
    let mut broken = Vec::new();
    for page in pages() {
        let text = prose(&page);
        let inline = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        let listed =
            text.lines().filter(|line| line.starts_with('[')).filter_map(|line| line.split("]: ").nth(1));

        for link in inline.chain(listed).filter(|link| !link.contains("://")) {
            let (file, heading) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { page.clone() } else { page.parent().unwrap().join(file) };
            let has_heading = || {
                let text = prose(&target);
                let mut headings = text.lines().filter(|line| line.starts_with('#'));
                headings.any(|line| anchor(line.trim_start_matches('#')) == heading)
            };
            if !target.exists() || !heading.is_empty() && !has_heading() {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }

    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

/// A link to a repeated heading leads to its first occurrence, which each release changes.
#[test]
fn changelog_repeats_no_heading() {
    let pages = ["CHANGELOG.md", "docs/changelog-archive.md"];
    let changelog = pages.map(|page| prose(&root().join(page))).join("\n");
    let mut anchors = HashSet::new();
    for heading in changelog.lines().filter(|line| line.starts_with('#')) {
        assert!(anchors.insert(anchor(heading)), "{heading} needs its version");
    }
}

#[test]
fn every_file_that_is_named_exists() {
    const FOLDERS: [&str; 6] = ["examples/", "docs/", "tests/", "redlock/", "redlock-cli/", ".ci/"];
    let mut missing = Vec::new();
    for page in pages() {
        let text = prose(&page);
        let paths = code(&text).filter(|text| FOLDERS.iter().any(|folder| text.starts_with(folder)));
        let gone = paths.filter(|path| !path.contains([' ', '*']) && !root().join(path).exists());
        missing.extend(gone.map(|path| format!("{}: {path}", page.display())));
    }
    assert!(missing.is_empty(), "{}", missing.join("\n"));
}

#[test]
fn every_example_is_listed() {
    let page = read(&root().join("examples/README.md"));

    for entry in fs::read_dir(root().join("examples/src/bin")).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();
        assert!(page.contains(&format!("| [`{name}`](")), "examples/README.md has no row for {name}");
    }
}

/// The page of the configuration.
fn configuration() -> String {
    read(&root().join("docs/configuration.md"))
}

/// rustdoc includes this page but no other, so `config.rs` gives each link another target.
#[test]
fn configuration_links_work_in_rustdoc() {
    let (page, module) = (configuration(), read(&root().join("redlock/src/config.rs")));
    for link in page.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
        assert!(link.starts_with('#') || link.contains("://"), "{link} must be a reference link");
    }
    for (label, _) in page.lines().filter_map(|line| line.strip_prefix('[')?.split_once("]: ")) {
        assert!(module.contains(&format!("//! [{label}]: ")), "config.rs has no target for {label}");
    }
}

/// The reference is also built from the package, where a link into the repository would be dead. It
/// names pages instead.
#[test]
fn reference_names_existing_pages_without_linking_to_them() {
    for (file, _) in sources() {
        let source = read(&root().join("redlock/src").join(&file));
        let comments = source.lines().filter(|line| line.trim_start().starts_with("//"));

        for line in comments {
            assert!(!line.contains("../docs/"), "{file} links into the repository: {line}");
            for page in code(line).filter(|text| text.starts_with("docs/")) {
                assert!(root().join(page).exists(), "{file} names {page}");
            }
        }
    }
}

#[test]
fn every_cargo_feature_is_described_and_no_other() {
    let manifest: toml::Table = read(&root().join("redlock/Cargo.toml")).parse().unwrap();
    let features = manifest["features"].as_table().unwrap().keys();
    let features: Vec<&String> =
        features.filter(|name| *name != "default" && !name.starts_with('_')).collect();
    let page = configuration();
    let section = markdown::section(&page, "Cargo features");
    let described: Vec<&str> = code(section).collect();
    for feature in &features {
        assert!(described.contains(&feature.as_str()), "{feature}");
    }
    for row in section.lines().filter(|line| line.starts_with("| `")) {
        let name = code(row).next().unwrap();
        assert!(features.iter().any(|feature| *feature == name), "{name}");
    }
}

fn load(text: &str) -> Result<Config, ConfigError> {
    Config::from_toml_str(text, Path::new("lock.toml"))
}

#[test]
fn the_sample_of_the_configuration_loads() {
    load(markdown::blocks(&configuration(), "toml")[0]).unwrap();
}

/// A minimal configuration for each table.
const TABLES: [&str; 7] = [
    "[lock.redlock]\nnodes = ['a']\n",
    "[lock.redis]\n",
    "[lock.memcache]\n",
    "[lock.etcd]\n",
    "[lock.zookeeper]\n",
    "[lock.file]\ndirectory = '/run/lock/a'\n",
    "[lock.memory]\n",
];

/// Clients with different prefixes do not exclude each other, and an etcd role covers only one.
#[test]
fn pages_name_the_prefix_of_each_single_store() {
    let choosing = read(&root().join("docs/choosing.md"));
    let rows = markdown::table(&choosing, "| configured as |");
    let stated = code(rows[1][1]).next().unwrap();

    // Locks in memory are not shared with other processes.
    for table in TABLES.into_iter().filter(|table| !table.contains("redlock") && !table.contains("memory")) {
        let [given, default] = [&format!("{table}prefix = '{stated}'\n"), table]
            .map(|text| format!("{:?}", load(text).unwrap()));
        assert_eq!(given, default, "{table}");

        let name = table.lines().next().unwrap();
        let is_named = |line: &str| line.contains(name) && line.contains(&format!("`{stated}`"));
        assert!(choosing.lines().any(is_named), "choosing.md lacks the prefix of {name}");
    }

    let page = configuration();
    let role = page.lines().find(|line| line.starts_with("| etcd, user |")).unwrap();
    assert!(role.contains(&format!("`{stated}:` for `[lock.etcd]`")), "{role}");
}

#[test]
fn every_key_is_described_once() {
    let page = configuration();
    let common = markdown::table(&page, "| file key |").into_iter().map(|row| row[0]);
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

/// Setting a key to its default changes nothing. A row has the default in `[lock.redlock]` first,
/// and that in other tables last.
#[test]
fn every_default_is_what_the_page_says() {
    let page = configuration();
    let (_, keys) = page.split_once("\n## Keys of every table\n").unwrap();
    let (keys, _) = keys.split_once("\n## Environment\n").unwrap();

    let mut compared = 0;
    for row in keys.lines().filter(|line| line.starts_with("| `")) {
        let cells = markdown::cells(row);
        // Some rows begin with the table that they are about.
        let (of, cells) = match cells.as_slice() {
            [table, rest @ ..] if table.starts_with("`[lock.") => (table.trim_matches('`'), rest),
            all => ("[lock.", all),
        };
        let (key, default) = (cells[0].trim_matches('`'), cells[1]);

        for table in TABLES.into_iter().filter(|table| table.starts_with(of)) {
            let lines = code(default).map(|value| format!("{key} = {value}\n"));
            let mut lines = lines.filter(|line| line.parse::<toml::Table>().is_ok());
            let line = if table.contains("redlock") { lines.next() } else { lines.last() };
            let Some(line) = line else { continue };
            match load(&format!("{table}{line}")) {
                Err(error) if error.kind() == ConfigErrorKind::UnknownKey => {}
                given => {
                    // Compare as text, because an address may omit its database.
                    let [given, default] =
                        [given, load(table)].map(|config| format!("{:?}", config.unwrap()));
                    assert_eq!(given, default, "{table}{line}");
                    compared += 1;
                }
            }
        }
    }

    assert!(compared > 50, "only {compared} defaults were compared");
}

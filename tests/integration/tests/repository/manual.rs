//! The manual is right about links, files and cargo features.
//!
//! Others test its configuration keys (`settings.rs`), command lines
//! (`redlock-cli/src/documented.rs`), exit codes (`redlock-cli/src/commands/man/codes.rs`) and
//! rights of the Redis user (`tests/integration/tests/stores/redis_node/permissions.rs`).

use std::fs;
use std::path::{Path, PathBuf};

use redlock_testkit::markdown::{self, code};
use redlock_testkit::repository::{read, root};

use crate::layers::sources;

/// The folders whose pages are all checked.
const FOLDERS_OF_PAGES: [&str; 4] = ["docs", "docs/internals", "examples", "redlock/src/manual"];

/// The pages outside those folders.
const OTHER_PAGES: [&str; 19] = [
    "README.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "RELEASING.md",
    "SECURITY.md",
    ".ci/README.md",
    ".ci/mutation/README.md",
    "redlock/README.md",
    "redlock-cli/README.md",
    "tests/bench/README.md",
    "tests/bench/load.md",
    "tests/bench/loopback.md",
    "tests/chaos/README.md",
    "tests/compat/README.md",
    "tests/compat/breaks/README.md",
    "tests/compat/formats/README.md",
    "tests/drills/README.md",
    "tests/kit/README.md",
    "tests/simulation/README.md",
];

/// A page without its code blocks.
fn prose(path: &Path) -> String {
    markdown::prose(&read(path)).collect::<Vec<_>>().join("\n")
}

fn pages() -> Vec<PathBuf> {
    let entries = FOLDERS_OF_PAGES.iter().flat_map(|folder| fs::read_dir(root().join(folder)).unwrap());
    let files = entries.map(|entry| entry.unwrap().path());
    let listed = files.filter(|path| path.extension().is_some_and(|extension| extension == "md"));
    let others = OTHER_PAGES.map(|page| root().join(page));
    listed.chain(others).collect()
}

/// The part of a link that leads to a heading.
fn anchor(heading: &str) -> String {
    let kept = heading.trim().to_lowercase().replace(' ', "-");
    kept.chars().filter(|letter| letter.is_alphanumeric() || "-_".contains(*letter)).collect()
}

/// The links of a page that lead into the repository.
fn links(text: &str) -> impl Iterator<Item = &str> {
    let inline = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    let listed =
        text.lines().filter(|line| line.starts_with('[')).filter_map(|line| line.split("]: ").nth(1));
    inline.chain(listed).filter(|link| !link.contains("://"))
}

#[test]
fn every_link_leads_to_a_file_and_a_heading() {
    let mut broken = Vec::new();
    for page in pages() {
        let text = prose(&page);
        for link in links(&text) {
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
    let page = read("examples/README.md");

    for entry in fs::read_dir(root().join("examples/src/bin")).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();
        assert!(page.contains(&format!("| [`{name}`](")), "examples/README.md has no row for {name}");
    }
}

/// The page of the configuration.
pub(crate) fn configuration() -> String {
    read("docs/configuration.md")
}

/// rustdoc includes this page but no other, so `config.rs` gives each link another target.
#[test]
fn configuration_links_work_in_rustdoc() {
    let page = configuration();
    let module = read("redlock/src/config.rs");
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
        let source = read(format!("redlock/src/{file}"));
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
    let manifest: toml::Table = read("redlock/Cargo.toml").parse().unwrap();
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

/// A source file is hard to read as documentation. Examples are meant to be read as source.
#[test]
fn pages_for_users_name_the_reference_instead_of_linking_to_sources() {
    let is_for_users = |page: &PathBuf| page.parent() == Some(&root().join("docs"));

    for page in pages().into_iter().filter(is_for_users) {
        let text = prose(&page);
        for link in links(&text).filter(|link| link.ends_with(".rs")) {
            assert!(link.starts_with("../examples/"), "{} links to {link}", page.display());
        }
    }
}

/// rustdoc includes these pages, and would not find another file.
#[test]
fn pages_of_the_reference_link_only_to_their_own_headings() {
    for page in pages().into_iter().filter(|page| page.starts_with(root().join("redlock/src"))) {
        for link in links(&prose(&page)) {
            assert!(link.starts_with('#'), "{} links to {link}", page.display());
        }
    }
}

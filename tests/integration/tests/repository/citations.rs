//! Messages, comments and deployment files cite the manual. Each citation must lead to its topic.

use std::fs;
use std::path::{Path, PathBuf};

use redlock_testkit::markdown;
use redlock_testkit::repository::{files, read, root};

/// The files and folders whose texts reach users.
const CITING: [&str; 7] = [
    "docker-compose.yml",
    "examples/deploy",
    "examples/src",
    "redlock/src",
    "redlock-cli/src",
    "redlock-test-servers/src",
    "tests/chaos/src",
];

/// Each of their text files, with its content.
fn citing_files() -> impl Iterator<Item = (PathBuf, String)> {
    let with_text = |file: PathBuf| fs::read_to_string(&file).ok().map(|text| (file, text));
    CITING.into_iter().flat_map(files).filter_map(with_text)
}

/// The folders of the pages that can be cited.
const CITED: [&str; 3] = ["docs/", "examples/", "redlock/src/manual/"];

/// The pages that a text names by their path, such as `docs/NAME.md`.
fn cited_pages(text: &str) -> impl Iterator<Item = PathBuf> {
    let is_in_path = |letter: char| letter.is_ascii_lowercase() || "-_/.".contains(letter);
    let words = text.split(move |letter| !is_in_path(letter));
    let paths = words.map(|word| word.trim_start_matches(['.', '/']).trim_end_matches('.'));
    let is_page = |path: &&str| path.ends_with(".md") && CITED.iter().any(|folder| path.starts_with(folder));
    paths.filter(is_page).map(|path| root().join(path))
}

/// The comments of a file, or all of a man page, as one line.
fn prose(file: &Path, text: &str) -> String {
    if file.extension().is_some_and(|extension| extension == "roff") {
        return text.replace('\n', " ");
    }

    let lines = text.lines().map(str::trim).filter(|line| line.starts_with("# ") || line.starts_with("//"));
    lines.map(|line| line.trim_start_matches(['#', '/', '!', ' '])).collect::<Vec<_>>().join(" ")
}

#[test]
fn cited_pages_exist() {
    for (file, text) in citing_files() {
        for page in cited_pages(&text) {
            assert!(page.exists(), "{} cites {}", file.display(), page.display());
        }
    }
}

/// In a sentence that names a page, a quote that begins with a capital is a heading.
#[test]
fn cited_headings_exist() {
    let mut checked = 0;
    for (file, text) in citing_files() {
        for sentence in prose(&file, &text).split(". ") {
            let Some(page) = cited_pages(sentence).next() else { continue };
            let quotes = sentence.split('"').skip(1).step_by(2);
            for heading in quotes.filter(|quote| quote.starts_with(char::is_uppercase)) {
                let has_heading = read(&page).contains(&format!("# {heading}\n"));
                assert!(has_heading, "{} cites {heading:?} of {}", file.display(), page.display());
                checked += 1;
            }
        }
    }

    assert!(checked > 0, "no citation was recognised");
}

/// `redlock-cli/tests/deploy/alarms.rs` checks that the table has the alerts of the shipped rules.
#[test]
fn alerts_lead_to_advice() {
    let page = read("docs/runbook.md");

    for row in markdown::table(&page, "| alert |") {
        let advice = row.last().unwrap();
        assert!(advice.contains("](#") || advice.contains(".md#"), "{} has no link to a section", row[0]);
    }
}

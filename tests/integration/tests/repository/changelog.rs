//! The changelog's table of required actions quotes the messages that users will see.

use std::fs;
use std::path::Path;

use redlock_testkit::markdown;

use crate::layers::code_of;
use crate::manual::{read, root};

/// The code in a folder, without its tests and comments.
fn code_in(path: &Path) -> String {
    if path.file_stem().is_some_and(|name| name == "tests") {
        return String::new();
    }
    if path.is_dir() {
        return fs::read_dir(path).unwrap().map(|entry| code_in(&entry.unwrap().path())).collect();
    }
    if path.extension().is_some_and(|extension| extension == "rs") { code_of(path) } else { String::new() }
}

/// Joins the lines of string literals, as the compiler does after a backslash.
fn join_literals(code: &str) -> String {
    code.split("\\\n").map(str::trim_start).collect()
}

#[test]
fn quoted_messages_are_in_the_code() {
    let code = ["redlock/src", "redlock-cli/src"].map(|folder| code_in(&root().join(folder)));
    let code = join_literals(&code.concat());
    let changelog = read(&root().join("CHANGELOG.md"));

    let rows = markdown::table(&changelog, "| if you | you will see |");
    let quotes: Vec<&str> = rows.iter().flat_map(|row| row[1].split('"').skip(1).step_by(2)).collect();
    let unknown: Vec<&&str> = quotes.iter().filter(|quote| !code.contains(**quote)).collect();

    assert!(!quotes.is_empty(), "no quote was recognised");
    assert!(unknown.is_empty(), "no message contains {unknown:#?}");
}

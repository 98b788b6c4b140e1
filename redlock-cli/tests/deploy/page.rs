//! Reads tables and code from the manual. The tables of losses and errors must be complete.

use std::collections::BTreeSet;

use redlock_testkit::markdown;

use crate::support::read;

/// The code block in `docs/{name}` that begins with `start`.
pub(crate) fn block(name: &str, start: &str) -> String {
    let page = read(format!("docs/{name}"));
    let block = markdown::blocks(&page, "").into_iter().find(|block| block.starts_with(start));
    block.unwrap_or_else(|| panic!("no block of {name} begins with {start}")).trim_end().to_owned()
}

/// The inline code of `docs/{name}`.
pub(crate) fn code(name: &str) -> BTreeSet<String> {
    let page = read(format!("docs/{name}"));
    markdown::code(&page).map(str::to_owned).collect()
}

/// The cells of the table in `docs/{name}` whose first line begins with `head`, without backticks.
pub(crate) fn table(name: &str, head: &str) -> Vec<Vec<String>> {
    let page = read(format!("docs/{name}"));
    let rows = markdown::table(&page, head);
    rows.iter().map(|row| row.iter().map(|cell| cell.replace('`', "")).collect()).collect()
}

/// The variants of an enum in a file of the library.
fn variants(file: &str, name: &str) -> BTreeSet<String> {
    let source = read(format!("redlock/src/{file}"));
    let (_, body) = source.split_once(&format!("pub enum {name} {{\n")).unwrap();
    let (body, _) = body.split_once("\n}\n").unwrap();
    let lines = body.lines().filter_map(|line| line.strip_prefix("    "));
    let names = lines.filter(|line| line.starts_with(|first: char| first.is_ascii_uppercase()));
    names.map(|line| line.split(['(', ' ', ',']).next().unwrap().to_owned()).collect()
}

/// The first column of a table in the runbook.
fn runbook_names(head: &str) -> BTreeSet<String> {
    table("runbook.md", head).into_iter().map(|row| row[0].clone()).collect()
}

#[test]
fn each_loss_has_a_row() {
    assert_eq!(runbook_names("| reason (`LostReason`) |"), variants("protocol/lost.rs", "LostReason"));
}

/// The runbook has the errors for operators, and the reference those for programmers.
#[test]
fn each_failure_to_acquire_has_a_row() {
    let reference = read("redlock/src/api/error.rs").replace("/// ", "");
    let reference_rows = markdown::table(&reference, "| error | exit code");
    let mut names = runbook_names("| error (`AcquireError`) |");
    names.extend(reference_rows.iter().map(|row| row[0].replace('`', "")));

    assert_eq!(names, variants("api/error.rs", "AcquireError"));
}

//! The audit guide names only code that exists, and every switch. The README states its size.
//! The map of waiting has the same form.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use redlock::Protections;
use redlock_testkit::markdown;
use redlock_testkit::repository::{files, read, root};

/// The text of a file, or of all files below a folder.
fn source(path: &str) -> String {
    files(path).iter().map(read).collect()
}

fn is_test(file: &Path) -> bool {
    let mut below_sources = file.iter().rev().take_while(|&part| part != "src");
    below_sources.any(|part| part == "tests" || part == "tests.rs")
}

/// The files below these paths of the library, without tests.
fn library_files(paths: &[String]) -> BTreeSet<PathBuf> {
    let all = paths.iter().flat_map(|below| files(format!("redlock/src/{below}")));
    all.filter(|file| !is_test(file) && file.extension().is_some_and(|kind| kind == "rs")).collect()
}

/// The number of lines in a file that are neither comments nor tests.
fn code_lines(file: &Path) -> usize {
    let text = read(file);
    let lines = text.lines().take_while(|&line| line != "mod tests {" && line != "#[test]");
    lines.map(str::trim).filter(|line| !line.is_empty() && !line.starts_with("//")).count()
}

/// The names in backticks in the audit guide's columns with this heading.
fn column(heading: &str) -> Vec<String> {
    column_in("redlock/src/protocol/safety.rs", heading)
}

fn column_in(file: &str, heading: &str) -> Vec<String> {
    let guide = source(file);
    let (mut index, mut names) = (None, Vec::new());
    for line in guide.lines() {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        index = index.filter(|_| cells.len() > 1).or(cells.iter().position(|cell| *cell == heading));
        names.extend(index.into_iter().flat_map(|index| markdown::code(cells[index])).map(String::from));
    }
    assert!(names.len() > 10, "{heading}: {names:?}");
    names
}

#[test]
fn every_switch_has_a_row() {
    let all: BTreeSet<String> = Protections::NAMES.iter().map(ToString::to_string).collect();
    assert_eq!(BTreeSet::from_iter(column("switch")), all);
}

#[test]
fn functions_exist() {
    let safety = source("redlock/src/protocol/safety");
    for name in column("function") {
        let (scope, function) = name.split_once("::").unwrap();
        let has_scope = safety.contains(&format!("impl {scope}"))
            || safety.contains(&format!("> {scope}<"))
            || safety.contains(&format!("mod {scope};"))
            || root().join(format!("redlock/src/protocol/safety/{scope}.rs")).exists();
        assert!(has_scope && safety.contains(&format!("fn {function}(")), "{name}");
    }
}

/// rustdoc does not check the links of private modules.
#[test]
fn steps_of_the_algorithm_link_to_functions() {
    let header = source("redlock/src/engine/acquire.rs");
    let lines = header.lines().take_while(|line| line.starts_with("//!"));
    let links: BTreeSet<_> =
        lines.flat_map(markdown::code).filter_map(|name| name.split_once("::")).collect();
    assert!(links.len() >= 9, "{links:?}");

    assert_library_defines(links);
}

/// Each function belongs to a type or a module.
fn assert_library_defines<'a>(functions: impl IntoIterator<Item = (&'a str, &'a str)>) {
    let sources: Vec<_> = files("redlock/src").into_iter().map(|file| (read(&file), file)).collect();
    for (scope, function) in functions {
        let headers = [format!("impl {scope} "), format!("impl {scope}<"), format!("> {scope}<")];
        let defines_it = |(text, file): &(String, PathBuf)| {
            let has_scope =
                headers.iter().any(|header| text.contains(header)) || file.ends_with(format!("{scope}.rs"));
            has_scope && text.contains(&format!("fn {function}("))
        };
        assert!(sources.iter().any(defines_it), "{scope}::{function}");
    }
}

#[test]
fn map_of_waiting_names_only_code_that_exists() {
    const MAP: &str = "redlock/src/protocol/waiting.rs";
    assert_library_defines(column_in(MAP, "function").iter().map(|name| name.split_once("::").unwrap()));

    let tests = source("redlock/src/protocol") + &source("tests/simulation/tests");
    for name in column_in(MAP, "test") {
        assert!(tests.contains(&format!("fn {name}(")), "{name}");
    }
}

#[test]
fn tests_exist() {
    let unit_tests = source("redlock/src/protocol") + &source("redlock/src/engine");
    let scenarios = source("tests/chaos/src/scenarios");
    let has_word = |file: &str, word: &str| {
        source(file).split(|c: char| c != '_' && !c.is_alphanumeric()).any(|other| other == word)
    };
    for name in column("test") {
        let exists = match name.split_once("::") {
            Some(("scenarios", scenario)) => {
                scenarios.contains(&format!("(\"{}\",", scenario.replace('_', "-")))
            }
            Some(("within", bound)) => has_word("tests/simulation/tests/simulation/model.rs", bound),
            Some(("past_faults", test)) => has_word("tests/simulation/tests/simulation/past_faults", test),
            _ => unit_tests.contains(&format!("fn {name}(")),
        };
        assert!(exists, "{name}");
    }
}

#[test]
fn files_exist() {
    for file in [column("file"), column("further file")].concat() {
        assert!(root().join(format!("redlock/src/{file}")).exists(), "{file}");
    }
    for file in column("source") {
        assert!(root().join(format!("redlock-cli/src/supervise/{file}")).exists(), "{file}");
    }
}

#[test]
fn readme_states_the_amount_to_read() {
    let readme = source("README.md");
    let section = markdown::section(&readme, "Auditing");
    let stated: Vec<usize> =
        section.split_whitespace().filter_map(|word| word.replace([',', '.'], "").parse().ok()).collect();
    let other_setups = library_files(&column("further file"));
    let size = |paths: &[String]| -> usize {
        library_files(paths).difference(&other_setups).map(|file| code_lines(file)).sum()
    };
    let pure = vec!["protocol/safety".to_owned()];
    let actual = [size(&pure), size(&[pure.clone(), column("file")].concat())];
    let is_close = |(stated, actual): (&usize, &usize)| stated.abs_diff(*actual) * 20 <= *actual;
    assert!(
        stated.len() == actual.len() && stated.iter().zip(&actual).all(is_close),
        "{stated:?} is not within 5 % of {actual:?}"
    );
}

//! The manual pages and completions, checked by the programs that read them.

use std::fs;
use std::io::Write as _;
use std::process::{Command, Stdio};

use crate::support::{Finished, Process, finish, redlock};

fn page(arguments: &[&str]) -> String {
    finish(redlock(["man"]).args(arguments)).exits(0).stdout
}

/// All subcommands that the help lists.
fn subcommands() -> Vec<String> {
    let help = finish(redlock(["--help"])).stdout;
    let lines =
        help.lines().skip_while(|line| *line != "Commands:").skip(1).take_while(|line| !line.is_empty());
    let names = lines.filter_map(|line| line.strip_prefix("  ")?.split_whitespace().next());
    let names: Vec<String> = names.filter(|name| *name != "help").map(str::to_owned).collect();
    assert!(names.iter().any(|name| name == "doctor"), "{names:?}");
    names
}

/// Passes text through a program.
fn through(program: &[&str], input: &str) -> Finished {
    let mut command = Command::new(program[0]);
    command.args(&program[1..]).env("LC_ALL", "C.UTF-8");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = Process::try_spawn(&mut command, drop)
        .unwrap_or_else(|error| panic!("cannot start {}: {error}", program[0]));
    // A program that stops reading reports the reason when it exits.
    let _ = child.stdin().write_all(input.as_bytes());
    child.close_stdin();
    child.finish()
}

#[test]
#[ignore = "second tier: needs groff"]
fn every_page_renders_with_groff() {
    // `man --warnings` runs groff in this way.
    assert_pages_render(&["groff", "-Kutf8", "-t", "-mandoc", "-Tutf8", "-wmac", "-rLL=97n", "-rLT=97n"]);
}

#[test]
#[ignore = "second tier: needs mandoc"]
fn every_page_renders_with_mandoc() {
    // Only errors of mandoc count: its hints are about dates and the like.
    assert_pages_render(&["mandoc", "-W", "error", "-T", "utf8"]);
}

fn assert_pages_render(program: &[&str]) {
    let mut pages = vec![(String::new(), page(&[]))];
    pages.extend(subcommands().into_iter().map(|name| (name.clone(), page(&[&name]))));
    for (name, page) in pages {
        assert!([".TH ", ".SH NAME", "EXIT STATUS"].iter().all(|part| page.contains(part)), "{name}: {page}");

        let rendered = through(program, &page).exits(0).prints("redlock");
        assert_eq!(rendered.stderr, "", "{name}");
    }
}

#[test]
fn help_has_the_exit_codes() {
    finish(redlock(["--version"])).exits(0).prints("redlock ");
    finish(redlock(["--help"])).exits(0).prints("Exit codes: 0 success");
    finish(redlock(["status", "--help"])).exits(0).prints("69 no quorum has replied");
    finish(redlock([""; 0])).exits(64).reports("Usage: ");
}

#[test]
fn the_exit_codes_of_all_subcommands_are_in_one_table() {
    let page = page(&[]);
    let (_, table) = page.split_once(".TS\n").unwrap();
    let (table, _) = table.split_once(".TE\n").unwrap();
    for name in subcommands() {
        let (_, rows) = table.split_once(&format!("\n{name}\t")).unwrap_or_else(|| panic!("{name}: {table}"));
        // Further codes of a subcommand are in rows with an empty first cell.
        let mut own =
            rows.split("\nT}\n").enumerate().take_while(|(i, row)| *i == 0 || row.starts_with('\t'));
        assert!(own.any(|(_, row)| row.trim_start().starts_with("64\t")), "{name}: {rows}");
    }
}

#[test]
fn all_pages_are_written_into_a_directory() {
    let directory = tempfile::tempdir().unwrap();
    finish(redlock(["man", "--dir", directory.path().to_str().unwrap()])).exits(0);
    let written = |name: String| fs::read_to_string(directory.path().join(name)).unwrap();
    assert_eq!(written("redlock.1".to_owned()), page(&[]));
    for name in subcommands() {
        assert_eq!(written(format!("redlock-{name}.1")), page(&[&name]), "{name}");
    }
    finish(redlock(["man", "--dir", "/no/such/directory"])).exits(1).reports("/no/such/directory");
}

#[test]
fn completions_name_subcommands_and_findings() {
    for shell in ["bash", "zsh", "fish"] {
        let ran = finish(redlock(["completions", shell])).exits(0);
        let script = ran.prints("single-server").prints("directory-full").stdout;
        let missing = subcommands().into_iter().find(|name| !script.contains(name.as_str()));
        assert_eq!(missing, None, "{shell}");
    }
}

#[test]
fn completions_parse_with_bash() {
    assert_completions_parse("bash");
}

#[test]
#[ignore = "second tier: needs zsh"]
fn completions_parse_with_zsh() {
    assert_completions_parse("zsh");
}

#[test]
#[ignore = "second tier: needs fish"]
fn completions_parse_with_fish() {
    assert_completions_parse("fish");
}

fn assert_completions_parse(shell: &str) {
    let script = finish(redlock(["completions", shell])).exits(0).stdout;
    through(&[shell, "-n"], &script).exits(0);
}

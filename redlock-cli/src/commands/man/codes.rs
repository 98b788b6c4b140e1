//! Reads the exit codes of a subcommand from its help, which lists them:
//! `Exit codes: 0 this, 1 that (or what), 64 usage`.

use clap::Command;

const HEADING: &str = "Exit codes: ";

/// An exit code and its meaning. The code is empty where the text names none, such as
/// "the command's own".
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ExitCode {
    pub(super) code: String,
    pub(super) meaning: String,
}

/// The help after the options, without the exit codes.
pub(super) fn notes(command: &Command) -> String {
    let help = after_help(command);
    let (notes, rest) = help.split_once(HEADING).unwrap_or((&help, ""));
    let after = rest.split_once("\n\n").map_or("", |(_, after)| after);
    [notes, after].concat().trim().to_owned()
}

/// The exit codes in the order of the help.
pub(super) fn parse(command: &Command) -> Vec<ExitCode> {
    let help = after_help(command);
    let Some((_, codes)) = help.split_once(HEADING) else { return Vec::new() };
    let codes = codes.split("\n\n").next().unwrap_or_default();
    let words: Vec<&str> = codes.split_whitespace().collect();
    split_items(&words.join(" ")).into_iter().map(parse_item).collect()
}

fn after_help(command: &Command) -> String {
    let help = command.get_after_long_help().or_else(|| command.get_after_help());
    help.map(ToString::to_string).unwrap_or_default()
}

/// An item ends at a comma or semicolon that is followed by a digit and not in parentheses.
fn split_items(text: &str) -> Vec<&str> {
    let mut items = Vec::new();
    let mut depth = 0_usize;
    let mut start = 0;

    for (index, character) in text.char_indices() {
        match character {
            '(' => depth += 1,
            ')' => depth = depth.saturating_sub(1),
            ',' | ';' if depth == 0 => {
                let next = text.get(index + 1..).unwrap_or_default().trim_start();
                if next.starts_with(|next: char| next.is_ascii_digit()) {
                    items.extend(text.get(start..index));
                    start = index + 1;
                }
            }
            _ => {}
        }
    }
    items.extend(text.get(start..));
    items
}

/// Splits an item after its code, which is a number or `128 + N`.
fn parse_item(item: &str) -> ExitCode {
    let item = item.trim().trim_end_matches('.');
    let digits = item.len() - item.trim_start_matches(|digit: char| digit.is_ascii_digit()).len();
    let signal = item.get(digits..).and_then(|rest| rest.strip_prefix(" + N"));
    let end = match signal {
        Some(rest) if digits > 0 => item.len() - rest.len(),
        _ => digits,
    };
    let (code, meaning) = item.split_at(end);
    ExitCode { code: code.to_owned(), meaning: meaning.trim_start_matches([':', ' ']).to_owned() }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn parsed(text: &'static str) -> Vec<(String, String)> {
        let command = Command::new("x").after_help(text);
        parse(&command).into_iter().map(|ExitCode { code, meaning }| (code, meaning)).collect()
    }

    #[test]
    fn codes_are_parsed_across_lines_and_parentheses() {
        let codes = parsed(
            "Examples:\n  x\n\nExit codes: that of CMD, 1 no (or -E, 2 at\nmost), or nothing, 64 usage; 128 + N signal N\n\nMore.",
        );
        let expected = [
            ("", "that of CMD"),
            ("1", "no (or -E, 2 at most), or nothing"),
            ("64", "usage"),
            ("128 + N", "signal N"),
        ];
        assert_eq!(codes, expected.map(|(code, meaning)| (code.to_owned(), meaning.to_owned())));
    }

    #[test]
    fn the_manual_has_the_exit_codes_of_run_and_elect() {
        let page =
            std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/commands.md")).unwrap();
        let table = page.lines().skip_while(|line| !line.starts_with("| code |"));
        let rows = table.take_while(|line| line.starts_with('|'));
        let rows: Vec<Vec<&str>> =
            rows.map(|line| line.trim_matches(['|', ' ']).split(" | ").collect()).collect();

        let redlock = crate::commands::man::redlock();
        for command in ["run", "elect"].map(|name| redlock.find_subcommand(name).unwrap()) {
            let name = format!("`{}`", command.get_name());
            let of_it = rows.iter().filter(|row| row.last().is_some_and(|subs| subs.contains(&name)));

            let in_manual: BTreeSet<&str> = of_it.flat_map(|row| row[0].split(", ")).collect();
            let codes = parse(command);
            let in_help =
                codes.iter().map(|code| if code.code.is_empty() { "the command's own" } else { &*code.code });
            assert_eq!(in_manual, in_help.collect(), "{name}");
        }
    }

    #[test]
    fn notes_omit_the_exit_codes() {
        let command = Command::new("x").after_help("Before.\n\nExit codes: 0 good,\n1 bad\n\nBehind.");
        assert_eq!(notes(&command), "Before.\n\nBehind.");
    }
}

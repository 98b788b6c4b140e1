//! Tests that the command understands every use of it in the documentation and in the examples of
//! deployment. A page that names a subcommand or flag which does not exist fails here.

mod deployed;
mod pages;
mod shell;

use clap::error::ErrorKind;
use clap::{Command, CommandFactory as _, Parser as _};

use crate::commands::Cli;

/// A use of the command in some text.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Usage {
    /// The place of the text.
    at: String,
    /// The words after `redlock`.
    words: Vec<String>,
    /// Whether it is a whole command line, not a mention such as `redlock init` or a pattern such
    /// as `[--ttl SECS]`.
    is_whole: bool,
}

impl Usage {
    /// Why the command does not understand it.
    fn refused(&self) -> Option<String> {
        if self.is_whole {
            let words = std::iter::once("redlock").chain(self.words.iter().map(String::as_str));
            let error = Cli::try_parse_from(words).err()?;
            let is_fine = matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion);
            return (!is_fine).then(|| error.to_string());
        }
        let mut redlock = Cli::command();
        redlock.build();
        self.unknown_word(&redlock)
    }

    /// The first subcommand or flag that does not exist.
    fn unknown_word(&self, redlock: &Command) -> Option<String> {
        let mut command = redlock;
        for (index, word) in self.words.iter().take_while(|word| *word != "--").enumerate() {
            let word = word.trim_matches(['[', ']', '(', ')']);
            if word.starts_with('-') {
                let name = word.split_once('=').map_or(word, |(name, _)| name);
                let all = [command, redlock].into_iter().flat_map(Command::get_arguments);
                let mut known = all.flat_map(|argument| {
                    let long = argument.get_long_and_visible_aliases().unwrap_or_default();
                    let short = argument.get_short_and_visible_aliases().unwrap_or_default();
                    let long = long.into_iter().map(|long| format!("--{long}"));
                    long.chain(short.into_iter().map(|short| format!("-{short}")))
                });
                if !known.any(|known| known == name) {
                    return Some(format!("{} has no {name}", command.get_name()));
                }
                continue;
            }
            let subs: Vec<&Command> =
                word.split('|').filter_map(|word| command.find_subcommand(word)).collect();
            match subs.first() {
                Some(sub) if subs.len() == word.split('|').count() => command = sub,
                _ if index == 0 => return Some(format!("there is no subcommand {word}")),
                // The word is an argument, or a pattern for one.
                _ => {}
            }
        }
        None
    }
}

#[track_caller]
fn assert_understood(usages: &[Usage]) {
    let refused = usages
        .iter()
        .filter_map(|usage| Some(format!("{}: {:?}\n{}", usage.at, usage.words, usage.refused()?)));
    let refused: Vec<String> = refused.collect();
    assert!(refused.is_empty(), "{}", refused.join("\n"));
}

#[test]
fn documented_commands_parse() {
    let usages = pages::usages();
    assert!(usages.iter().any(|usage| usage.is_whole) && usages.iter().any(|usage| !usage.is_whole));
    assert_understood(&usages);
}

#[test]
fn deployment_commands_parse() {
    let usages = deployed::usages();
    for file in ["reports.service", "reports.yaml", "Dockerfile"] {
        assert!(usages.iter().any(|usage| usage.at.contains(file)), "nothing of {file}: {usages:?}");
    }
    assert_understood(&usages);
}

#[test]
fn help_has_exit_codes_and_valid_examples() {
    let redlock = Cli::command();
    let mut examples = Vec::new();
    for command in redlock.get_subcommands().filter(|command| !command.is_hide_set()) {
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        assert!(help.contains("Exit codes: ") && help.contains("64 usage"), "{}: {help}", command.get_name());
        examples.extend(pages::in_block(&format!("help of {}", command.get_name()), &help));
    }
    assert!(!examples.is_empty());
    assert_understood(&examples);
}

#[test]
fn unknown_flag_or_subcommand_is_detected() {
    let usage = |words: &str, is_whole| Usage {
        at: "here".to_owned(),
        words: words.split_whitespace().map(str::to_owned).collect(),
        is_whole,
    };
    for is_whole in [true, false] {
        assert!(usage("doctor --nodes redis://h --json", is_whole).refused().is_none());
        assert!(usage("docter", is_whole).refused().is_some());
        assert!(usage("doctor --jsn", is_whole).refused().is_some());
    }
    assert!(usage("init [--yes] [--max-ttl=DURATION]", false).refused().is_none());
    assert!(usage("init [--yess]", false).refused().is_some());
    assert!(usage("completions bash|zsh|fish", false).refused().is_none());
}

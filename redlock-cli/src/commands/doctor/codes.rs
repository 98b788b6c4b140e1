//! The codes of the command's own findings, and the values of `--ignore`.
//!
//! As in the library, a code keeps its name, and needs an entry in `man/details/findings.roff`.

use std::ffi::OsStr;
use std::sync::Arc;

use clap::builder::{PossibleValue, PossibleValuesParser, StyledStr, TypedValueParser};
use clap::error::{ContextKind, ContextValue};
use redlock::preflight::{Finding, Severity};

use crate::parse;

macro_rules! codes {
    ($(#[$attribute:meta])* $list:ident: $($constant:ident = $name:literal,)*) => {
        $(pub(crate) const $constant: &str = $name;)*

        $(#[$attribute])*
        const $list: &[&str] = &[$($constant,)*];
    };
}

codes! {
    OWN:
    ADMITTED = "admitted",
    DIRECTORY_FULL = "directory-full",
    FILE_PERMISSIONS = "file-permissions",
    NEW_NODE = "new-node",
    NO_SPARE_NODE = "no-spare-node",
    QUARANTINE = "quarantine",
    QUEUE_FAILS = "queue-fails",
    RENEWAL_FAILS = "renewal-fails",
    SHARED_LOCK_FAILS = "shared-lock-fails",
    STRAY_KEY = "stray-key",
    WAKEUPS_FAIL = "wakeups-fail",
}

// The library's codes that the command looks for, or uses for the same causes.
codes! {
    #[cfg(test)]
    BORROWED:
    CLOCK_OFFSET = "clock-offset",
    EVICTION = "eviction",
    NODE_SET_CONFLICT = "node-set-conflict",
    NOT_PERMITTED = "not-permitted",
    NO_QUORUM = "no-quorum",
    NO_RESTART_GUARD = "no-restart-guard",
    PENDING_CHANGE = "pending-change",
    REFUSES_WRITES = "refuses-writes",
    SAME_SERVER = "same-server",
    UNREACHABLE = "unreachable",
    UNUSABLE = "unusable",
    UNUSED_SETTING = "unused-setting",
}

/// A finding of the command, about one node or about all of them together.
pub(super) fn finding(
    code: &'static str,
    severity: Severity,
    node: Option<&str>,
    what: String,
    advice: Option<&str>,
) -> Finding {
    let mut finding = Finding::new(code, severity, what);
    finding.node = node.map(Arc::from);

    match advice {
        Some(advice) => finding.with_advice(advice),
        None => finding,
    }
}

fn all() -> impl Iterator<Item = &'static str> {
    Finding::CODES.iter().chain(OWN).copied()
}

/// `--ignore` refuses the finding which says that locks do not work.
fn ignorable() -> impl Iterator<Item = &'static str> {
    all().filter(|&code| code != NO_QUORUM)
}

/// The most similar code. Unlike clap's measure, this one favours a common beginning, so that
/// `single-node` leads to `single-server`.
fn nearest(typed: &str) -> &'static str {
    let similarity = |code| strsim::jaro_winkler(typed, code);
    ignorable().max_by(|one, other| similarity(one).total_cmp(&similarity(other))).unwrap_or_default()
}

/// Parses the value of `--ignore`.
#[derive(Clone)]
pub(super) struct IgnorableCode;

impl TypedValueParser for IgnorableCode {
    type Value = String;

    fn parse_ref(
        &self,
        command: &clap::Command,
        arg: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<String, clap::Error> {
        let mut error = match PossibleValuesParser::new(ignorable()).parse_ref(command, arg, value) {
            Ok(code) => return Ok(code),
            Err(error) => error,
        };

        // The list of all codes would bury the suggestion.
        error.remove(ContextKind::ValidValue);

        let tip = if value == NO_QUORUM {
            error.remove(ContextKind::SuggestedValue);
            "this finding cannot be ignored, because it means that no lock can be acquired"
        } else {
            let nearest = nearest(&parse::normalized(value));
            error.insert(ContextKind::SuggestedValue, ContextValue::String(nearest.to_owned()));
            "the report shows each finding's code in square brackets"
        };
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![StyledStr::from(tip)]));
        Err(error)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new(ignorable().map(PossibleValue::new)))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// The codes of the entries in the man page.
    fn documented() -> Vec<String> {
        let page = include_str!("../man/details/findings.roff").replace("\\-", "-");

        let mut codes = Vec::new();
        for entry in page.split("\n.TP\n").skip(1) {
            let (names, text) = entry.split_once('\n').unwrap();
            let has_remedy = text.split_once("\n.br\n").is_some_and(|(_, remedy)| !remedy.is_empty());
            assert!(has_remedy, "an entry needs a meaning and a remedy: {entry}");
            codes.extend(names.split(", ").map(|name| name.replace("\\fB", "").replace("\\fR", "")));
        }
        codes
    }

    #[test]
    fn man_page_lists_each_code_once() {
        let mut documented = documented();
        let mut known: Vec<_> = all().collect();
        documented.sort_unstable();
        known.sort_unstable();

        for code in &known {
            assert!(documented.iter().any(|row| row == code), "add `{code}` to man/details/findings.roff");
        }
        assert_eq!(documented, known);
        assert!(known.windows(2).all(|pair| pair[0] != pair[1]), "two causes share a code: {known:?}");
    }

    #[test]
    fn published_codes_remain() {
        let published =
            fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/compat/codes")).unwrap();
        for code in published.lines() {
            assert!(all().any(|known| known == code), "scripts may pass --ignore {code}, so keep that code");
        }
    }

    #[test]
    fn codes_are_lowercase_words() {
        let is_word = |word: &str| !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_lowercase());
        for code in all() {
            assert!(code.split('-').all(is_word), "{code}");
        }
    }

    #[test]
    fn borrowed_codes_are_the_librarys() {
        for code in BORROWED {
            assert!(Finding::CODES.contains(code), "{code}");
        }
    }
}

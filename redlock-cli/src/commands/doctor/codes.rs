//! The codes of the command's own findings, and the values of `--ignore`.
//!
//! As in the library, a code is never renamed or removed, and needs a row in `docs/runbook.md`.

use std::ffi::OsStr;
use std::sync::Arc;

use clap::builder::{PossibleValue, PossibleValuesParser, StyledStr, TypedValueParser};
use clap::error::{ContextKind, ContextValue};
use redlock::preflight::{Finding, FindingKind, Severity};

macro_rules! codes {
    ($($constant:ident = $name:literal,)*) => {
        $(pub(super) const $constant: &str = $name;)*

        const OWN: &[&str] = &[$($constant,)*];
    };
}

codes! {
    ADMITTED = "admitted",
    DIRECTORY_FULL = "directory-full",
    FILE_PERMISSIONS = "file-permissions",
    NEW_NODE = "new-node",
    NO_SPARE_NODE = "no-spare-node",
    QUARANTINE = "quarantine",
    QUEUE_FAILS = "queue-fails",
    RENEWAL_FAILS = "renewal-fails",
    SHARED_LOCK_FAILS = "shared-lock-fails",
    WAKEUPS_FAIL = "wakeups-fail",
}

// The command finds these causes too, so it uses the library's codes for them.
pub(super) const CLOCK_OFFSET: &str = "clock-offset";
pub(super) const UNUSABLE: &str = "unusable";
pub(super) const UNUSED_SETTING: &str = "unused-setting";

/// This finding says that locks do not work, so `--ignore` refuses it.
const NO_QUORUM: &str = "no-quorum";

/// A finding of the command, about one node or about all of them together.
pub(super) fn finding(
    code: &'static str,
    severity: Severity,
    node: Option<&str>,
    what: String,
    advice: Option<&str>,
) -> Finding {
    let kind = FindingKind::Other { severity, what, advice: advice.map(str::to_owned) };
    Finding::new(node.map(Arc::from), kind).with_code(code)
}

fn all() -> impl Iterator<Item = &'static str> {
    Finding::CODES.iter().chain(OWN).copied()
}

fn ignorable() -> impl Iterator<Item = &'static str> {
    all().filter(|&code| code != NO_QUORUM)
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

        // clap has suggested the nearest code. The list of all codes would bury that.
        error.remove(ContextKind::ValidValue);

        let mut tip = "the report shows each finding's code in square brackets";
        if value == NO_QUORUM {
            error.remove(ContextKind::SuggestedValue);
            tip = "this finding cannot be ignored, because it means that no lock can be acquired";
        }
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![StyledStr::from(tip)]));
        Err(error)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new(ignorable().map(PossibleValue::new)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_lowercase_words() {
        let is_word = |word: &str| !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_lowercase());
        for code in all() {
            assert!(code.split('-').all(is_word), "{code}");
        }
    }

    #[test]
    fn borrowed_codes_are_the_librarys() {
        for code in [CLOCK_OFFSET, NO_QUORUM, UNUSABLE, UNUSED_SETTING] {
            assert!(Finding::CODES.contains(&code), "{code}");
        }
    }
}

//! Warns of look-alike characters in the settings that decide where a lock is stored.
//!
//! Such characters are neither rejected nor corrected, because running clients may hold locks under
//! keys that contain them.

use std::collections::BTreeSet;

use super::LocksBuilder;
use crate::backend::common::typos;
use crate::node::{Code, Finding};

const ADVICE: &str = "clients with and without that character use different locks, and do not exclude each other; \
                      stop the clients that have it, and retype the setting";

impl LocksBuilder {
    /// The warnings for a report or a strict client, each once. They are logged together with the
    /// other [suspicious](super::suspicious) settings.
    pub(super) fn look_alike_warnings(&self) -> Vec<Finding> {
        let mut seen = BTreeSet::new();
        let mut warnings = Vec::new();
        for node in self.node_configs() {
            for warning in node.location().into_iter().filter_map(|(setting, text)| finding(setting, text)) {
                let is_new = seen.insert(warning.text().to_owned());
                if is_new {
                    warnings.push(warning);
                }
            }
        }
        warnings
    }
}

pub(super) fn finding(setting: &str, text: &str) -> Option<Finding> {
    Some(Code::LookAlikeCharacter.warning(problem(setting, text)?).with_advice(ADVICE))
}

fn problem(setting: &str, text: &str) -> Option<String> {
    if let Some(character) = typos::look_alike(text) {
        return Some(format!("in the {setting} {text:?}, {character}"));
    }
    if text != text.trim() {
        return Some(format!("the {setting} {text:?} begins or ends with white space"));
    }

    None
}

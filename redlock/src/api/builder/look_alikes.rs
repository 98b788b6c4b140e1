//! Warns of look-alike characters in the settings that decide where a lock is stored.
//!
//! Such characters are neither rejected nor corrected, because running clients may hold locks under
//! keys that contain them.

use super::{LocksBuilder, NodeConfig};
use crate::api::preflight::Report;
use crate::backend::common::typos;
use crate::node::Code;

impl LocksBuilder {
    pub(super) fn add_look_alike_warnings(&self, report: &mut Report) {
        let mut problems: Vec<String> = self.node_configs().flat_map(|config| problems(&config)).collect();
        problems.sort_unstable();
        problems.dedup();
        for what in problems {
            let advice = "clients with and without that character use different locks, and do not exclude \
                          each other; stop the clients that have it, and retype the setting";
            report.add(Code::LookAlikeCharacter.warning(what).with_advice(advice).about(None));
        }
    }
}

fn problems(config: &NodeConfig) -> Vec<String> {
    config.location().into_iter().filter_map(|(setting, text)| problem(setting, text)).collect()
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

//! Refuses a prefix or path that a template, an environment file or a copy has damaged.
//!
//! A client with such a value would not exclude the clients that have the intended one. The value
//! is never corrected, because running clients may hold locks with it.

use super::{BuildError, NodeConfig};
use crate::backend::settings::typos;
use crate::id::damage;

/// The words that programs and templates print for a value that is not set.
pub(super) const NO_VALUE: [&str; 4] = ["null", "undefined", "none", "nil"];

/// Marks that resemble ASCII or are invisible, but belong to the spelling of some languages: Chinese
/// and Japanese commas, and the joiners of Persian, Indian scripts and emoji.
const NATIVE_MARKS: &str = "\u{3001}\u{ff0c}\u{200c}\u{200d}";

/// Signs that decompose into ASCII, but that people type on purpose, as in `nº1` or `Acme™`.
const DELIBERATE_SIGNS: [char; 4] = ['º', 'ª', '№', '™'];

impl NodeConfig {
    /// Fails if a setting that decides where this node stores a lock is damaged.
    pub(crate) fn refuse_damaged_location(&self) -> Result<(), BuildError> {
        for (setting, text) in self.location() {
            let Some(problem) = describe_damage(setting, text) else { continue };

            // A lost line break or quote can join the value with a URL or with the next variable.
            let may_have_secret = text.contains(['@', '=']) || text.trim().contains(['\n', '\r']);
            let value = (!may_have_secret).then(|| text.to_owned());
            return Err(BuildError::DamagedLocation { setting, value, problem });
        }

        Ok(())
    }
}

/// Describes what is wrong with the value of a setting, in words that follow it.
fn describe_damage(setting: &str, text: &str) -> Option<String> {
    if let Some(character) = wrong_character(setting, text) {
        return Some(format!("has a wrong character: {character}"));
    }
    if let Some(problem) = damage::describe(text) {
        return Some(problem.to_owned());
    }
    if NO_VALUE.iter().any(|word| text.eq_ignore_ascii_case(word)) {
        return Some("looks like a value that was not set".to_owned());
    }
    if text.split(['/', ':']).any(is_shell_variable) {
        return Some("contains a variable that was not expanded".to_owned());
    }
    if setting == "directory" && text.starts_with('~') {
        return Some("begins with `~`, which only a shell would expand".to_owned());
    }

    None
}

/// Describes the first character that was probably meant to be ASCII, or to be absent.
fn wrong_character(setting: &str, text: &str) -> Option<String> {
    let text = text.replace(DELIBERATE_SIGNS, "");
    if setting != "directory" {
        let is_native = |c| !is_stray_mark(c) && !is_full_width_alphanumeric(c);
        return typos::look_alike(&without_native(&text, is_native));
    }

    // A folder has its name before anybody keeps locks in it, and that may include full-width digits.
    text.split('/').find_map(|folder| typos::look_alike(&without_native(folder, |c| !is_stray_mark(c))))
}

/// Whether a mark is probably a mistake even in text that has another script.
fn is_stray_mark(c: char) -> bool {
    typos::resembled_mark(c).is_some() && !NATIVE_MARKS.contains(c)
}

fn is_full_width_alphanumeric(c: char) -> bool {
    matches!(c, '０'..='９' | 'Ａ'..='Ｚ' | 'ａ'..='ｚ')
}

/// Removes these characters from a text, unless all of it could be taken for ASCII.
fn without_native(text: &str, is_native: impl Fn(char) -> bool) -> String {
    let resembles_ascii = text.chars().all(|c| c.is_ascii() || typos::looks_like(c).is_some());
    if resembles_ascii {
        return text.to_owned();
    }

    text.replace(is_native, "")
}

fn is_shell_variable(segment: &str) -> bool {
    segment.strip_prefix('$').is_some_and(damage::is_variable_name)
}

#[cfg(test)]
mod tests {
    use super::describe_damage;

    #[test]
    fn variables_and_unset_values_are_damage() {
        for text in ["$APP", "$APP:lock", "shop:$ENV", "/home/$USER/locks", "None", "undefined", "a\u{200b}"]
        {
            for setting in ["prefix", "directory"] {
                assert!(describe_damage(setting, text).is_some(), "{setting} {text}");
            }
        }
        assert!(describe_damage("directory", "~ann/locks").is_some());
    }

    #[test]
    fn characters_that_resemble_ascii_are_damage() {
        for text in
            ["ｏｒｄｅｒｓ", "shop１", "pro\u{fb01}le", "\u{1d41a}pp", "a\u{200d}b", "a、b", "订单：lock"]
        {
            for setting in ["prefix", "directory", "path"] {
                assert!(describe_damage(setting, text).is_some(), "{setting} {text}");
            }
        }
        assert!(describe_damage("directory", "/srv/案件/ｌｏｃｋｓ").is_some());
    }

    #[test]
    fn other_scripts_may_have_their_signs() {
        for text in ["第Ⅱ期", "注文①", "订单…", "площадь-м²", "nº1", "1ª-fase", "№5", "Acme™"]
        {
            for setting in ["prefix", "directory", "path"] {
                assert_eq!(describe_damage(setting, text), None, "{setting} {text}");
            }
        }
        for prefix in ["订单１", "订单Ａ", "订单ｚ", "订单\u{200b}"] {
            assert!(describe_damage("prefix", prefix).is_some(), "{prefix}");
        }
    }

    #[test]
    fn unusual_values_are_not_damaged() {
        for prefix in ["", "shop:", "V$SESSION", "{orders}", "~shop", "nullable", "caf\u{e9}"] {
            assert_eq!(describe_damage("prefix", prefix), None, "{prefix}");
        }
        for path in ["/run/lock/a~b", "/srv/MSSQL$EXPRESS/locks", "/srv/$5", "/run/my app"] {
            assert_eq!(describe_damage("directory", path), None, "{path}");
        }
    }
}

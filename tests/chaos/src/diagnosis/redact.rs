//! Removes passwords and control characters from an explanation.
//!
//! The proxies already omit the arguments of commands such as `AUTH`. A client can still send a password as data.

use super::Explanation;
use super::operation::UNKNOWN;
use crate::text::is_control;

const MASK: &str = "***";
/// The shortest start of a password that is masked where an excerpt ends.
const MIN_PREFIX: usize = 3;

pub(super) struct Redactor {
    /// The passwords of the nodes, in lower case, because the names of commands change their case.
    passwords: Vec<String>,
}

impl Redactor {
    pub(super) fn new(urls: &[String]) -> Self {
        let written =
            |url: &String| Some(url.split_once("://")?.1.rsplit_once('@')?.0.split_once(':')?.1.to_owned());
        let decoded = |url: &String| fred::types::config::Config::from_url(url).ok()?.password;
        let passwords = urls.iter().flat_map(|url| [written(url), decoded(url)]).flatten();
        Self {
            passwords: passwords.filter(|one| !one.is_empty()).map(|one| one.to_ascii_lowercase()).collect(),
        }
    }

    pub(super) fn clean(&self, explanation: &mut Explanation) {
        let Explanation { cause, notes, faults, blocking_keys, steps, scripts } = explanation;
        let mut texts: Vec<&mut String> = notes.iter_mut().collect();
        texts.extend(cause.iter_mut().map(|cause| &mut cause.text));
        texts.extend(faults.iter_mut().map(|fault| &mut fault.detail));
        texts.extend(scripts.iter_mut().map(|script| &mut script.source));
        for key in blocking_keys {
            texts.extend([&mut key.key].into_iter().chain(&mut key.value));
        }
        for step in steps {
            texts.extend(step.command.iter_mut().chain(&mut step.note));
            texts.extend(step.replies.iter_mut().filter_map(|reply| reply.reply.as_mut()));
        }
        for text in texts {
            let masked = self.passwords.iter().fold(mask_urls(text), |text, password| mask(&text, password));
            *text = escape(&masked);
        }
    }
}

fn mask(text: &str, password: &str) -> String {
    let lower = text.to_ascii_lowercase();
    let (mut masked, mut index) = (String::new(), 0);
    while let Some(character) = text[index..].chars().next() {
        let rest = &lower[index..];
        let cut = rest.split_once(UNKNOWN).map(|(start, _)| start);
        let cut = cut.filter(|start| start.len() >= MIN_PREFIX && password.starts_with(start));
        if let Some(found) = rest.starts_with(password).then_some(password).or(cut) {
            masked.push_str(MASK);
            index += found.len();
        } else {
            masked.push(character);
            index += character.len_utf8();
        }
    }
    masked
}

/// Masks the password in each `scheme://user:password@host`, also if an excerpt ends before the `@`.
fn mask_urls(text: &str) -> String {
    let mut parts = text.split("://");
    let mut masked = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let word = part.split(char::is_whitespace).next().unwrap_or_default();
        let end = word.rfind('@').or_else(|| word.find(UNKNOWN));
        match end.and_then(|end| Some((word[..end].find(':')?, end))) {
            Some((colon, end)) => masked.extend(["://", &part[..=colon], MASK, &part[end..]]),
            None => masked.extend(["://", part]),
        }
    }
    masked
}

fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        if is_control(character) || matches!(character, '\u{2028}' | '\u{2029}') {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    escaped
}

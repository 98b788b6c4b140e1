//! Removes passwords and control characters from an explanation.
//!
//! The proxies already omit the arguments of commands such as `AUTH`. A client can still send a
//! password as data.

use std::ops::Range;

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
        let mut passwords = Vec::new();
        for url in urls {
            passwords.extend(written_password(url).map(str::to_ascii_lowercase));
            passwords.extend(decoded_password(url).map(|password| password.to_ascii_lowercase()));
        }

        passwords.retain(|password| !password.is_empty());
        Self { passwords }
    }

    pub(super) fn clean(&self, explanation: &mut Explanation) {
        for text in texts(explanation) {
            let mut masked = mask_urls(text);
            for password in &self.passwords {
                masked = mask(&masked, password);
            }

            *text = escape(&masked);
        }
    }
}

/// The password as the URL has it, with its percent-encoding.
fn written_password(url: &str) -> Option<&str> {
    let (_, after_scheme) = url.split_once("://")?;
    let (credentials, _) = after_scheme.rsplit_once('@')?;
    let (_, password) = credentials.split_once(':')?;
    Some(password)
}

fn decoded_password(url: &str) -> Option<String> {
    fred::types::config::Config::from_url(url).ok()?.password
}

/// All texts that can contain the data of a client.
fn texts(explanation: &mut Explanation) -> Vec<&mut String> {
    // The pattern names every field, so that a new one cannot be forgotten.
    let Explanation { cause, notes, faults, blocking_keys, steps, scripts } = explanation;

    let mut texts: Vec<&mut String> = notes.iter_mut().collect();
    texts.extend(cause.iter_mut().map(|cause| &mut cause.text));
    texts.extend(faults.iter_mut().map(|fault| &mut fault.detail));
    texts.extend(scripts.iter_mut().map(|script| &mut script.source));

    for key in blocking_keys {
        texts.push(&mut key.key);
        texts.extend(&mut key.value);
    }

    for step in steps {
        texts.extend(&mut step.command);
        texts.extend(&mut step.note);
        texts.extend(step.replies.iter_mut().filter_map(|reply| reply.reply.as_mut()));
    }

    texts
}

fn mask(text: &str, password: &str) -> String {
    // Only ASCII letters change, so an index is valid in both texts.
    let lower = text.to_ascii_lowercase();
    let mut masked = String::new();
    let mut index = 0;

    while let Some(character) = text[index..].chars().next() {
        if let Some(length) = leading_password_length(&lower[index..], password) {
            masked.push_str(MASK);
            index += length;
        } else {
            masked.push(character);
            index += character.len_utf8();
        }
    }

    masked
}

/// The length of the password at the start of a text, also if an excerpt ends within it.
fn leading_password_length(text: &str, password: &str) -> Option<usize> {
    if text.starts_with(password) {
        return Some(password.len());
    }

    let (excerpt, _) = text.split_once(UNKNOWN)?;
    if excerpt.len() < MIN_PREFIX || !password.starts_with(excerpt) {
        return None;
    }

    Some(excerpt.len())
}

/// Masks the password in each `scheme://user:password@host`, also if an excerpt ends before the
/// `@`.
fn mask_urls(text: &str) -> String {
    let mut parts: Vec<_> = text.split("://").map(str::to_owned).collect();

    for after_scheme in parts.iter_mut().skip(1) {
        if let Some(password) = password_range(after_scheme) {
            after_scheme.replace_range(password, MASK);
        }
    }

    parts.join("://")
}

fn password_range(after_scheme: &str) -> Option<Range<usize>> {
    let word = after_scheme.split(char::is_whitespace).next()?;
    let end = word.rfind('@').or_else(|| word.find(UNKNOWN))?;
    let colon = word[..end].find(':')?;
    Some(colon + 1..end)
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

//! Recognises text that a template or an environment file has probably damaged.

/// Describes what is probably wrong with a name, a prefix or a path, in words that follow it.
pub(crate) fn describe(text: &str) -> Option<&'static str> {
    if text.contains(['\r', '\n']) {
        return Some("contains a carriage return or a line break");
    }
    if text != text.trim() {
        return Some("begins or ends with white space");
    }
    if is_quoted(text) {
        return Some("includes its quotation marks");
    }
    if has_variable(text) {
        return Some("contains a variable that was not expanded");
    }
    if is_in_full_width(text) {
        return Some("has full-width characters, which only look like ASCII");
    }

    None
}

/// Whether the text is ASCII, but was typed at least partly in the full-width mode of an East Asian
/// keyboard.
fn is_in_full_width(text: &str) -> bool {
    !text.is_ascii() && text.chars().all(|c| c.is_ascii() || matches!(c, '\u{ff01}'..='\u{ff5e}'))
}

/// Whether one pair of quotes encloses the whole text.
pub(crate) fn is_quoted(text: &str) -> bool {
    let is_within = |quote| {
        let inner = text.strip_prefix(quote).and_then(|rest| rest.strip_suffix(quote));
        inner.is_some_and(|inner| !inner.contains(quote))
    };
    is_within('"') || is_within('\'')
}

/// Whether the text contains `${X}`, `$(X)`, `{{ x }}` or `%X%`.
pub(crate) fn has_variable(text: &str) -> bool {
    // A dollar sign alone is common in real names, such as `V$SESSION`.
    if text.contains("${") || text.contains("$(") {
        return true;
    }

    let has_template = text.split_once("{{").is_some_and(|(_, rest)| rest.contains("}}"));
    has_template || has_windows_variable(text)
}

fn has_windows_variable(text: &str) -> bool {
    let mut pieces = text.split('%').skip(1).peekable();
    while let Some(name) = pieces.next() {
        let Some(following) = pieces.peek() else { break };

        // Percent-encoded text, such as `%C3%A9`, has the same shape.
        let is_encoded = begins_with_hex_byte(name) && begins_with_hex_byte(following);
        if is_variable_name(name) && !is_encoded {
            return true;
        }
    }

    false
}

fn begins_with_hex_byte(text: &str) -> bool {
    matches!(text.as_bytes(), [high, low, ..] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit())
}

/// Whether the text is spelled like the name of an environment variable, such as `APP_ENV`.
pub(crate) fn is_variable_name(text: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_';
    text.starts_with(|c: char| c.is_ascii_uppercase()) && text.chars().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_of_each_syntax_are_recognised() {
        for text in
            ["${APP}", "a-$(APP)", "{{ app }}", "{{.Values.app}}:lock", "%APP_ENV%", "%DB%:lock", "5%-%X%"]
        {
            assert_eq!(describe(text), Some("contains a variable that was not expanded"), "{text}");
        }
    }

    #[test]
    fn ordinary_text_is_not_damaged() {
        for text in ["", "due:lock", "{orders}", "o'brien", "V$SESSION", "'a' or 'b'", "5$", "/run/my app"] {
            assert_eq!(describe(text), None, "{text}");
        }
        for text in ["caf%C3%A9", "%E2%80%93", "a%2Fb%2Fc", "%smith%", "50%-75%", r#"{"a":{"b":1}}"#] {
            assert_eq!(describe(text), None, "{text}");
        }
    }
}

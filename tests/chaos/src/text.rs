//! Formats numbers, durations and reasons for the terminal and the report.

use std::time::Duration;

use textwrap::{Options, WordSplitter};

/// The width at which sentences wrap.
const WIDTH: usize = 100;

/// Breaks a text that starts at a column into lines with that indent.
pub(crate) fn wrap(text: &str, indent: usize) -> String {
    let width = WIDTH.saturating_sub(indent);
    let options = Options::new(width).break_words(false).word_splitter(WordSplitter::NoHyphenation);
    textwrap::wrap(text, options).join(&format!("\n{:indent$}", ""))
}

/// A duration with about three digits.
pub(crate) fn readable(time: Duration) -> String {
    let seconds = time.as_secs_f64();
    match time.as_nanos() {
        0 => "0".to_owned(),
        1..1_000_000 => format!("{} µs", time.as_micros()),
        1_000_000..10_000_000 => format!("{:.1} ms", seconds * 1e3),
        10_000_000..1_000_000_000 => format!("{:.0} ms", seconds * 1e3),
        1_000_000_000..10_000_000_000 => format!("{seconds:.2} s"),
        10_000_000_000..60_000_000_000 => format!("{seconds:.1} s"),
        _ => format!("{} min {} s", time.as_secs() / 60, time.as_secs() % 60),
    }
}

/// A duration as the value of an option, such as `1m30s`.
pub(crate) fn option_value(time: Duration) -> String {
    humantime::format_duration(time).to_string().replace(' ', "")
}

/// The duration between two times of a history, which are in nanoseconds.
pub(crate) fn between(from: u64, to: u64) -> String {
    readable(Duration::from_nanos(to.saturating_sub(from)))
}

/// A number with its noun in the singular or plural.
pub(crate) fn count(number: usize, one: &str, many: &str) -> String {
    let noun = if number == 1 { one } else { many };
    format!("{} {noun}", grouped(number))
}

/// Names the first few of some locks, if there are any.
pub(crate) fn locks<'a>(mut names: impl Iterator<Item = &'a str>) -> Option<String> {
    const MAX_NAMED: usize = 5;

    let named: Vec<_> = names.by_ref().take(MAX_NAMED).collect();
    let (last, others) = named.split_last()?;
    let more = names.count();

    if others.is_empty() {
        return Some(format!("the lock {last}"));
    }
    if more == 0 {
        return Some(format!("the locks {} and {last}", others.join(", ")));
    }

    Some(format!("the locks {} and {} more", named.join(", "), grouped(more)))
}

/// A number with commas between its thousands.
pub(crate) fn grouped(number: usize) -> String {
    let digits = number.to_string();
    let mut text = String::new();

    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }

        text.push(digit);
    }
    text
}

/// Shortens a random value, because a few digits tell it from others. An empty word becomes
/// visible. Binary data, whose control characters are already escaped, is cut off.
pub(crate) fn abbreviate(word: &str) -> String {
    let binary_start = ["\\u{", "\u{fffd}"].into_iter().filter_map(|sign| word.find(sign)).min();
    if let Some(start) = binary_start {
        return format!("{}‹binary›", &word[..start]);
    }
    if word.is_empty() {
        return "\"\"".to_owned();
    }
    if looks_random(word) {
        return shorten(word, 9);
    }

    word.to_owned()
}

/// Whether a word is hexadecimal or a UUID, possibly in quotes, and too long for a 64-bit number.
fn looks_random(word: &str) -> bool {
    const LONGEST_NUMBER: usize = 20;

    word.len() > LONGEST_NUMBER
        && word.chars().all(|character| character.is_ascii_hexdigit() || "-\"".contains(character))
}

/// Keeps the start and the end of a text, because owner values often differ only at one of them.
pub(crate) fn shorten(text: &str, limit: usize) -> String {
    let length = text.chars().count();
    if length <= limit {
        return text.to_owned();
    }

    let mut start = String::new();
    let mut end = String::new();
    let mut rest = text;
    let mut position = 0;

    while !rest.is_empty() {
        let (symbol, after) = rest.split_at(symbol_length(rest));
        let next = position + symbol.chars().count();
        if next <= limit * 2 / 3 {
            start.push_str(symbol);
        } else if position >= length - limit / 4 {
            end.push_str(symbol);
        }

        rest = after;
        position = next;
    }

    format!("{start}…{end}")
}

/// The bytes of the first character, or of a whole escape sequence such as `\n` or `\u{1b}`.
fn symbol_length(text: &str) -> usize {
    if let Some(rest) = text.strip_prefix("\\u{") {
        let digits = rest.bytes().take_while(u8::is_ascii_hexdigit).count();
        if rest[digits..].starts_with('}') {
            return "\\u{}".len() + digits;
        }
    }
    if matches!(text.as_bytes(), [b'\\', b'n' | b'r' | b't', ..]) {
        return 2;
    }

    text.chars().next().map_or(0, char::len_utf8)
}

/// A `LostReason` in words. The history has the name of the variant.
pub(crate) fn loss_reason(variant: &str) -> &str {
    match variant {
        "Expired" => "expired",
        "RenewLimit" => "expired at the renewal limit",
        "Superseded" => "taken by another client",
        "Missing" => "missing on the nodes",
        "ClockMoved" => "invalidated by a clock jump",
        "Revoked" => "revoked",
        "Forked" => "invalidated by a fork",
        "OtherFleet" => "invalidated by another fleet",
        "MaxTtlLowered" => "invalidated by a smaller maxExpiration",
        other => other,
    }
}

/// Includes the bidirectional controls, which reorder the text around them.
pub(crate) fn is_control(character: char) -> bool {
    let is_bidirectional = matches!(
        character,
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
    );
    character.is_control() || is_bidirectional
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_data_is_cut_off() {
        assert_eq!(abbreviate(r"\u{1}\u{0}a\u{7}"), "‹binary›");
        assert_eq!(abbreviate("job:\u{fffd}x"), "job:‹binary›");
        assert_eq!(abbreviate("größe"), "größe");
    }

    #[test]
    fn shortening_keeps_escape_sequences_whole() {
        assert_eq!(shorten("abcdefghijklmnop", 12), "abcdefgh…nop");
        assert_eq!(shorten(r"abcd\u{1b}efgh\u{9b}x", 12), "abcd…x");
        assert_eq!(shorten(r"ä\u{1b}\nbcdefgh\r\n", 12), r"ä\u{1b}…\n");
    }
}

//! Properties of the parsers that backends share, for the fuzzer.

use super::marker::marker_text::{floor, head, is_of_a_later_version, parse, tail};

/// Panics unless an accepted marker is safe inside a Lua string and survives being written again.
pub fn marker(input: &str) {
    let is_later = is_of_a_later_version(input);
    let Some(text) = parse(input) else { return };
    assert!(!is_later);
    assert!(!input.contains(['\'', '"', '\\', '\n']));
    let written = format!(
        "{} {} {} {} {}",
        head(text.marker.incarnation, &text.marker.node_set),
        text.born,
        text.marker.until,
        floor(text.marker.floor),
        tail(text.durable, &text.process, &text.history)
    );
    assert_eq!(parse(&written), Some(text));
}

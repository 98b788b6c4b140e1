//! Builds the text of a script from Lua files, line by line.
//!
//! * A line `-- include: lib/name.lua` is replaced with that file. Lua recreates local functions on
//!   every call, so scripts put their includes after the fast path.
//! * The name of a constant is replaced with its value, even inside a string. Such names start with
//!   a capital letter.
//! * A line that ends with `-- safeguard: name` is left out if that switch of [`Protections`] is
//!   off.
//! * Comment lines and indentation are not sent.
//!
//! Simply concatenating the files, with all definitions at the top, is 7 % slower with one task and
//! 14 % slower with four (benchmark `throughput`).
//!
//! `check.lua`, `echo.lua`, `roster.lua`, `sign.lua` and `lib/redis_6_0.lua` are not assembled but
//! sent with their comments, so editing even a comment in them changes a script's hash.

use crate::protections::Protections;

/// Separates a line of Lua from the name of its safeguard.
pub(super) const SAFEGUARD: &str = " -- safeguard: ";

/// Names and values, both as Lua text.
pub(super) type Constants = Vec<(&'static str, String)>;

/// The definitions in `lib/constants.lua`.
pub(super) fn lua_constants() -> Constants {
    let lines = include_str!("lib/constants.lua").lines();
    let definitions = lines.filter_map(|line| line.strip_prefix("local ")?.split_once(" = "));
    definitions.map(|(name, value)| (name, value.to_owned())).collect()
}

/// Appends `source` to `script`, applying the rules in the module documentation.
pub(super) fn append(script: &mut String, source: &str, constants: &Constants, protections: &Protections) {
    for line in source.lines().map(str::trim) {
        if let Some(file) = included(line) {
            append(script, file, constants, protections);
        } else if let Some(code) = code(line, protections) {
            substitute(script, code, constants);
            script.push('\n');
        }
    }
}

/// Appends `code`, with each constant replaced by its value. Every client process runs this, so for
/// speed it only looks at words that contain a capital letter.
fn substitute(script: &mut String, mut code: &str, constants: &Constants) {
    while let Some(start) = code.as_bytes().iter().position(u8::is_ascii_uppercase) {
        let (before, rest) = code.split_at(start);
        let (word, after) = rest.split_at(rest.find(is_separator).unwrap_or(rest.len()));
        script.push_str(before);

        let is_whole_word = before.is_empty() || before.ends_with(is_separator);
        if is_whole_word && let Some((_, value)) = constants.iter().find(|(name, _)| *name == word) {
            script.push_str(value);
        } else {
            script.push_str(word);
        }
        code = after;
    }
    script.push_str(code);
}

fn included(line: &str) -> Option<&'static str> {
    match line.strip_prefix("-- include: ")? {
        "lib/bulk.lua" => Some(include_str!("lib/bulk.lua")),
        "lib/counter.lua" => Some(include_str!("lib/counter.lua")),
        "lib/holder.lua" => Some(include_str!("lib/holder.lua")),
        "lib/permissions.lua" => Some(include_str!("lib/permissions.lua")),
        "lib/queue.lua" => Some(include_str!("lib/queue.lua")),
        "lib/readers.lua" => Some(include_str!("lib/readers.lua")),
        "lib/token.lua" => Some(include_str!("lib/token.lua")),
        _ => None,
    }
}

/// Returns the part of a line that is sent to the server, if any.
fn code<'a>(line: &'a str, protections: &Protections) -> Option<&'a str> {
    if line.is_empty() || line.starts_with("--") {
        return None;
    }

    // Most lines have no colon, and checking for one is much cheaper than searching for
    // `SAFEGUARD`.
    if !line.contains(':') {
        return Some(line);
    }

    let Some((code, safeguard)) = line.split_once(SAFEGUARD) else { return Some(line) };
    is_on(protections, safeguard).then_some(code)
}

pub(super) fn is_separator(character: char) -> bool {
    !character.is_ascii_alphanumeric() && character != '_'
}

fn is_on(protections: &Protections, safeguard: &str) -> bool {
    match safeguard {
        "stale_deadline" => protections.stale_deadline(),
        "marker_check" => protections.marker_check(),
        "release_owner_check" => protections.release_owner_check(),
        "extend_owner_check" => protections.extend_owner_check(),
        "never_shorten" => protections.never_shorten(),
        "fence_clamp" => protections.fence_clamp(),
        "fence_once" => protections.fence_once(),
        "revoke_seen" => protections.revoke_seen(),
        "reader_exclusion" => protections.reader_exclusion(),
        "reader_expiry" => protections.reader_expiry(),
        "reader_release" => protections.reader_release(),
        "reader_clock_shift" => protections.reader_clock_shift(),
        _ => true,
    }
}

//! Cleans up values that users have typed, and explains mistakes that are hard to spot.

use unicode_normalization::UnicodeNormalization as _;

/// The error message for a list of addresses where a single address was expected.
pub(crate) const SEVERAL: &str = "it looks like several addresses; write [\"A\", \"B\"] in a file, A,B in a variable or option, and \
     `list.split(',')` in a program";

/// The advice for a list of nodes with a blank item.
pub(crate) const BLANK_ITEM_ADVICE: &str = "look for a doubled comma or an unset variable. Delete a spare comma. To add a \
     missing node, stop every client that has this setting first";

/// Removes spaces, line breaks and a byte order mark around a value. Never use it on a secret, or
/// on a part of a key.
pub(crate) fn trim(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_ascii_whitespace() || c == '\u{feff}')
}

/// Drops the blank item that a trailing comma leaves in a split list.
///
/// Other blank items are kept, and rejected later. They may come from unset variables, and dropping
/// them would be unsafe: a majority of a list that lacks two nodes need not overlap a majority of
/// the full list.
pub(crate) fn without_last_comma<T: AsRef<str>>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut items: Vec<T> = items.into_iter().collect();
    if matches!(&items[..], [_, .., last] if trim(last.as_ref()).is_empty()) {
        items.pop();
    }
    items
}

/// Describes the ASCII text that `c` is easily mistaken for.
pub(crate) fn looks_like(c: char) -> Option<String> {
    if c.is_ascii() {
        return None;
    }
    if let Some(name) = resembled_mark(c) {
        return Some(name.to_owned());
    }

    // This covers full-width and mathematical letters and digits, and ligatures.
    let normalised: String = c.nfkc().collect();
    normalised.is_ascii().then(|| format!("{normalised:?}"))
}

/// Names the punctuation mark that `c` resembles. Normalisation leaves most of these unchanged.
pub(crate) fn resembled_mark(c: char) -> Option<&'static str> {
    Some(match c {
        '\u{201c}'..='\u{201f}' | '\u{ab}' | '\u{bb}' | '\u{2033}' | '\u{ff02}' => "the quotation mark \"",
        '\u{2018}'..='\u{201b}' | '\u{2032}' | '\u{ff07}' => "the quotation mark '",
        '\u{2010}'..='\u{2015}' | '\u{2212}' | '\u{ff0d}' => "the hyphen -",
        '\u{a0}' | '\u{2000}'..='\u{200a}' | '\u{202f}' | '\u{3000}' => "a space",
        '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' | '\u{ad}' => "nothing",
        '\u{ff1a}' => "the colon :",
        '\u{ff0c}' | '\u{3001}' => "the comma ,",
        '\u{ff1d}' => "the sign =",
        '\u{ff0e}' => "the dot .",
        '\u{ff3b}' | '\u{ff3d}' => "a bracket [ ]",
        _ => return None,
    })
}

/// Describes the first character of a text that only resembles an ASCII one, or is invisible.
pub(crate) fn look_alike(text: &str) -> Option<String> {
    let (character, meant) = text.chars().find_map(|c| Some((c, looks_like(c)?)))?;
    Some(format!("U+{:04X} only looks like {meant}", u32::from(character)))
}

/// Explains the mistake if a value begins or ends with a quotation mark. Docker's environment
/// files, for example, do not strip quotes.
pub(crate) fn quotation_marks(text: &str) -> Option<String> {
    const QUOTES: [char; 3] = ['"', '\'', '`'];
    if !text.starts_with(QUOTES) && !text.ends_with(QUOTES) {
        return None;
    }

    Some("it includes a quotation mark, which only a shell would strip; remove it".to_owned())
}

/// Whether a URL with this scheme names all members of an ensemble.
pub(crate) fn is_ensemble(scheme: &str) -> bool {
    ["etcd", "etcds", "zookeeper", "zookeepers"].iter().any(|known| scheme.eq_ignore_ascii_case(known))
}

/// Advice on how to write the URL of an ensemble with this scheme.
fn ensemble(scheme: &str) -> String {
    let scheme = scheme.to_ascii_lowercase();
    let path = if scheme.starts_with("zookeeper") { "/PATH" } else { "" };
    format!("the members of one ensemble share one URL, without spaces: {scheme}://A,B,C{path}")
}

/// Explains how to write an ensemble's URL, if the invalid `item` has no scheme and follows such a
/// URL in the list.
pub(crate) fn torn_ensemble(earlier: &[&str], item: &str) -> Option<String> {
    let (scheme, _) = earlier.iter().rev().find_map(|url| trim(url).split_once("://"))?;
    if !is_ensemble(scheme) || item.contains("://") {
        return None;
    }

    Some(format!("expected host:port; {}", ensemble(scheme)))
}

/// Decides whether `B` in `etcd://A, B` is another member of the ensemble (`true`) or a Redis node
/// (`false`).
///
/// Fails if the port does not settle the question, because clients that guessed differently would
/// count different quorums.
pub(crate) fn is_next_member(url: &str, address: &str) -> Result<bool, String> {
    let (scheme, members) = url.split_once("://").unwrap_or_default();
    match port(address) {
        Some(6379) => Ok(false),
        // The default ports of ZooKeeper and etcd.
        Some(2181 | 2379) => Ok(true),
        Some(own) if port(members) == Some(own) => Ok(true),
        _ => Err(format!(
            "an address after a comma and a space could be either an ensemble member or a Redis server; {}, \
             and a Redis server needs redis://",
            ensemble(scheme)
        )),
    }
}

/// The port of the last address.
fn port(addresses: &str) -> Option<u16> {
    let (_, port) = addresses.split('/').next()?.rsplit_once(':')?;
    port.parse().ok()
}

/// Suggests our equivalent of a URL scheme that other libraries use.
fn foreign_scheme(scheme: &str) -> Option<String> {
    let spelling = match scheme.to_ascii_lowercase().as_str() {
        "zk" => "zookeeper://A,B,C/PATH",
        "etcd3" | "etcdv3" => "etcd://A,B,C",
        "memcache" => "memcached://A,memcached://B,memcached://C",
        _ => return None,
    };
    Some(format!("its scheme belongs to another library; write {spelling}"))
}

/// Explains what to write for a node that has no scheme, but is or has a path.
fn path_without_scheme(text: &str) -> Option<&'static str> {
    if text.ends_with(".toml") {
        return Some("it looks like a configuration file; name that with --config or REDLOCK_CONFIG");
    }
    if text.starts_with(['/', '.', '~']) && !text.starts_with("//") {
        return Some(
            "it looks like a path; write file:///PATH for a directory of locks, or unix:///PATH for the socket of a \
             Redis. A configuration file is named with --config or REDLOCK_CONFIG",
        );
    }

    // A number after the slash would be the database of a Redis.
    let (_, path) = text.split_once('/')?;
    if port(text).is_none() || text.contains('@') || path.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    Some("it looks like the address of a ZooKeeper; write zookeeper://A,B,C/PATH")
}

/// Explains a common mistake in a URL that failed to parse. The message does not quote the URL,
/// which may contain a password.
pub(crate) fn mistake_in_url(url: &str) -> Option<String> {
    let url = trim(url);
    if url.is_empty() {
        return Some(format!("it is empty; {BLANK_ITEM_ADVICE}"));
    }
    if let Some(marks) = quotation_marks(url) {
        return Some(marks);
    }
    if let Some(character) = look_alike(url) {
        return Some(format!("one of its characters is wrong: {character}"));
    }

    let scheme = url.split_once("://").map_or("", |(scheme, _)| scheme);
    if let Some(spelling) = foreign_scheme(scheme) {
        return Some(spelling);
    }

    if scheme.is_empty()
        && let Some(advice) = path_without_scheme(url)
    {
        return Some(advice.to_owned());
    }

    // A separator before the last `@` may belong to a password.
    let after_login = url.rsplit('@').next()?;
    let may_have_commas = !scheme.is_empty() && !scheme.starts_with("redis");
    let has_separator = after_login.contains(';') || (after_login.contains(',') && !may_have_commas);
    let has_several_addresses = url.matches("://").count() > 1 || has_separator;
    if has_several_addresses {
        return Some(if is_ensemble(scheme) { ensemble(scheme) } else { SEVERAL.to_owned() });
    }

    let Some((_, rest)) = url.split_once("://") else {
        let has_scheme = [":/", "//", ":\\"].iter().any(|separator| url.contains(separator));
        return has_scheme.then(|| "its scheme must be followed by ://".to_owned());
    };

    let (login, _) = rest.rsplit_once('@')?;

    // On ZooKeeper, a slash may also begin the path. Its own error has the advice for both cases.
    if scheme.to_ascii_lowercase().starts_with("zookeeper") && login.contains('/') {
        return None;
    }

    let mark = login.chars().find(|c| matches!(c, '#' | '?' | '/' | '@'))?;
    Some(format!(
        "its user or password has the character {mark:?}, which means something else in a URL: write \
         %{:02X} for it, or give the password separately",
        u32::from(mark)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_mistakes_are_named_without_the_password() {
        for (url, cause) in [
            ("redis://:pa#ss@h", "write %23 for it"),
            ("redis://u:pa/ss@h:1/2", "write %2F for it"),
            ("redis://u:p@ss@h", "write %40 for it"),
            ("\"redis://h", "includes a quotation mark"),
            ("redis://h'", "includes a quotation mark"),
            ("redis://\u{201c}h", "U+201C only looks like the quotation mark \""),
            ("redis://h\u{200b}", "U+200B only looks like nothing"),
        ] {
            let said = mistake_in_url(url).unwrap();
            assert!(said.contains(cause) && !said.contains("ss@"), "{url}: {said}");
        }
        for url in ["redis://h:x", "redis://u:p@h:x", "redis://u:p%23w@h:x", "h", "redis://h/a#b"] {
            assert_eq!(mistake_in_url(url), None, "{url}");
        }
    }
}

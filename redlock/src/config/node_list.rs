//! Splits a list of nodes that is given as one text, such as `REDLOCK_NODES`.
//!
//! Errors never quote the text, because it may contain passwords.

use std::net::Ipv6Addr;

use toml::de::DeValue;

use crate::backend::settings::typos;

const QUOTES: [char; 2] = ['"', '\''];

const INVALID_ARRAY: &str = "it begins like an array of strings, but is not one; expected [\"A\", \"B\"] without \
                             escaped slashes, or A,B";
const TORN_LOGIN: &str = "a user or password has a space or a comma, which separate nodes: write %20 or %2C for \
                          it, or give the password separately";
const COMMENT: &str =
    "it is followed by a comment, which is read as more nodes; move the comment to a line of its own";
const YAML_LIST: &str =
    "it looks like a YAML list; remove the dashes, and separate the nodes by commas: A,B,C";

/// A list without the quotes and brackets around it.
enum List<'a> {
    /// An array of strings, with its brackets.
    Array(&'a str),
    /// Items between commas or spaces.
    Plain(&'a str),
}

impl<'a> List<'a> {
    fn of(text: &'a str) -> Self {
        let text = without_quotes(typos::trim(text));
        match within_brackets(text) {
            Some(items) if items.starts_with(QUOTES) => Self::Array(text),
            // Helm prints a list as `[A B C]`, and YAML has `[A, B, C]`.
            Some(items) => Self::Plain(items),
            None => Self::Plain(text),
        }
    }

    fn split(self) -> Result<Vec<String>, String> {
        match self {
            Self::Array(text) => parse_array(text).ok_or_else(|| INVALID_ARRAY.to_owned()),
            Self::Plain(items) => split_plain(items),
        }
    }
}

/// Returns the URL or address of each node.
///
/// Refuses a list from which a node seems to be missing, because a majority of the rest need not
/// overlap a majority of the full list.
pub(super) fn split(text: &str) -> Result<Vec<String>, String> {
    let list = List::of(text);
    if let List::Plain(items) = list
        && items.contains(',')
        && typos::without_last_comma(items.split(',')).iter().any(|piece| typos::trim(piece).is_empty())
    {
        return Err(format!("an item is empty; {}", typos::BLANK_ITEM_ADVICE));
    }

    list.split()
}

/// Removes the quotes around a whole list. Docker's environment files, for example, keep them.
fn without_quotes(text: &str) -> &str {
    for quote in QUOTES {
        if let Some(inner) = text.strip_prefix(quote).and_then(|rest| rest.strip_suffix(quote)) {
            return typos::trim(inner);
        }
    }

    text
}

/// The text between the brackets that enclose a whole list.
fn within_brackets(text: &str) -> Option<&str> {
    let inner = text.strip_prefix('[')?.strip_suffix(']')?;

    // In `[::1],[::2]`, the brackets belong to the addresses.
    let first = inner.split(']').next()?;
    if first.parse::<Ipv6Addr>().is_ok() {
        return None;
    }

    Some(typos::trim(inner))
}

/// Reads a JSON array of strings, which TOML writes in the same way. Each string is one node.
fn parse_array(text: &str) -> Option<Vec<String>> {
    let array = DeValue::parse(text).ok()?;

    let mut items = Vec::new();
    for item in array.get_ref().as_array()?.iter() {
        items.push(item.get_ref().as_str()?.to_owned());
    }

    Some(items)
}

/// Splits a list without quotes or brackets, unless its pieces would not be nodes.
fn split_plain(text: &str) -> Result<Vec<String>, String> {
    // Splitting such a text into nodes would turn its password into a host name.
    #[cfg(feature = "redis")]
    crate::backend::redis::RedisConfig::refuse_foreign_format(text).map_err(|error| error.to_string())?;

    let urls = split_at_separators(text)?;

    // Only a URL has a login, so a later piece with an `@` is the rest of one.
    let mut after_url = urls.iter().skip_while(|url| !url.contains("://"));
    if after_url.any(|piece| piece.contains('@') && !piece.contains("://")) {
        return Err(TORN_LOGIN.to_owned());
    }

    if urls.iter().any(|url| url.starts_with('#')) {
        return Err(COMMENT.to_owned());
    }
    if urls.len() > 1 && urls.iter().step_by(2).all(|url| url == "-") {
        return Err(YAML_LIST.to_owned());
    }

    Ok(urls)
}

/// Splits at commas and spaces. Commas also separate the members of an ensemble, which have no
/// scheme.
fn split_at_separators(text: &str) -> Result<Vec<String>, String> {
    let mut urls: Vec<String> = Vec::new();
    let mut follows_comma = false;

    for word in text.split_whitespace() {
        follows_comma |= word.starts_with(',');
        for (index, piece) in word.split(',').filter(|piece| !piece.is_empty()).enumerate() {
            if let Some(url) = urls.last_mut()
                && is_ensemble_url(url)
                && !piece.contains("://")
                && (index > 0 || (follows_comma && typos::is_next_member(url, piece)?))
            {
                url.push(',');
                url.push_str(piece);
                continue;
            }

            urls.push(piece.to_owned());
        }
        follows_comma = word.ends_with(',');
    }

    Ok(urls)
}

fn is_ensemble_url(url: &str) -> bool {
    typos::trim(url).split_once("://").is_some_and(|(scheme, _)| typos::is_ensemble(scheme))
}

#[cfg(test)]
mod tests {
    use super::split;

    #[test]
    fn commas_separate_nodes_and_the_members_of_an_ensemble() {
        assert_eq!(split("a:1,redis://b, c\td,").unwrap(), ["a:1", "redis://b", "c", "d"]);
        assert_eq!(
            split("redis://a,etcd://b:1,c:2,zookeeper://d,e f,redis://g").unwrap(),
            ["redis://a", "etcd://b:1,c:2", "zookeeper://d,e", "f", "redis://g"]
        );
    }

    #[test]
    fn member_may_follow_a_space_if_its_port_shows_the_store() {
        for list in ["etcd://u:p@a:1, b:1 , c:1", "etcd://a, b:2379", "zookeeper://a:1,\n[::1]:2181/app"] {
            assert_eq!(split(list).unwrap(), [list.replace([' ', '\n'], "")]);
        }
        assert_eq!(split("etcd://a, b:6379, c").unwrap(), ["etcd://a", "b:6379", "c"]);
        assert_eq!(split("etcd://a, redis://b").unwrap(), ["etcd://a", "redis://b"]);
    }

    #[test]
    fn address_that_may_be_a_member_or_a_redis_is_refused() {
        for list in ["etcd://a, b", "etcd://a:1, b:2"] {
            let problem = split(list).unwrap_err();
            assert!(problem.contains("etcd://A,B,C") && problem.contains("redis://"), "{problem}");
        }
    }
}

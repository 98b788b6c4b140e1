//! Parses server URLs. Unlike standard URLs, these may list several hosts.

use percent_encoding::percent_decode_str;

/// The parts of `scheme://[user[:password]@]host[:port][,host[:port]...][/path]`, still
/// percent-encoded.
pub(crate) struct ServerUrl<'a> {
    /// The scheme, in lower case.
    pub(crate) scheme: String,
    /// User and password.
    pub(crate) login: Option<(&'a str, Option<&'a str>)>,
    pub(crate) endpoints: &'a str,
    /// The path, including its leading slash.
    pub(crate) path: &'a str,
    /// Says whether a query or a fragment follows the path, for error messages.
    pub(crate) trailing: Option<&'static str>,
}

/// The reason why a text cannot be parsed as a URL at all.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum UrlError {
    /// The text has a control character within it, such as a line break.
    #[error("it has a control character")]
    ControlCharacter,
    /// The text does not begin with a valid scheme and a colon.
    #[error("the scheme is missing")]
    NoScheme,
}

impl<'a> ServerUrl<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self, UrlError> {
        let text = super::typos::trim(text);
        if text.contains(char::is_control) {
            return Err(UrlError::ControlCharacter);
        }

        let (scheme, rest) = text.split_once(':').ok_or(UrlError::NoScheme)?;
        if !is_scheme(scheme) {
            return Err(UrlError::NoScheme);
        }

        // Without the slashes, all further parts count as empty.
        let rest = rest.strip_prefix("//").unwrap_or_default();
        let (authority, rest) = split_before(rest, &['/', '?', '#']);
        let (path, rest) = split_before(rest, &['?', '#']);
        let trailing = match rest.chars().next() {
            Some('?') => Some("query (?)"),
            Some(_) => Some("fragment (#)"),
            None => None,
        };

        let (login, endpoints) = match authority.rsplit_once('@') {
            Some((login, endpoints)) => (Some(split_login(login)), endpoints),
            None => (None, authority),
        };

        Ok(Self { scheme: scheme.to_ascii_lowercase(), login, endpoints, path, trailing })
    }

    /// Whether the scheme is repeated, as in `etcd://a,etcd://b`. The second `//` is then parsed as
    /// the start of the path.
    pub(crate) fn repeats_scheme(&self) -> bool {
        self.endpoints.ends_with(':') && self.path.starts_with("//")
    }
}

fn is_scheme(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
}

/// Splits before the first delimiter. Without one, the second part is empty.
fn split_before<'a>(text: &'a str, delimiters: &[char]) -> (&'a str, &'a str) {
    text.split_at(text.find(delimiters).unwrap_or(text.len()))
}

/// Splits `user[:password]`.
fn split_login(login: &str) -> (&str, Option<&str>) {
    match login.split_once(':') {
        Some((user, password)) => (user, Some(password)),
        None => (login, None),
    }
}

/// Decodes `%XX`. Returns `None` if a `%` lacks its two hexadecimal digits.
pub(crate) fn decode_strictly(text: &str) -> Option<Vec<u8>> {
    let bytes: Vec<u8> = percent_decode_str(text).collect();

    // Each valid escape shortens the text by two bytes.
    let valid_escapes = (text.len() - bytes.len()) / 2;
    if valid_escapes != text.matches('%').count() {
        return None;
    }

    Some(bytes)
}

/// Decodes a user or a password. A stray `%` stays as it is. Returns `None` if the result is not
/// UTF-8.
pub(crate) fn decode(text: &str) -> Option<String> {
    percent_decode_str(text).decode_utf8().ok().map(String::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_part_of_a_url_is_found() {
        let url = ServerUrl::parse("Etcds://u:p:@[::1]:7,h/a/b?c#d").unwrap();
        assert_eq!((url.scheme.as_str(), url.login), ("etcds", Some(("u", Some("p:")))));
        assert_eq!((url.endpoints, url.path, url.trailing), ("[::1]:7,h", "/a/b", Some("query (?)")));
        let url = ServerUrl::parse(" redis://u@h#/ ").unwrap();
        assert_eq!((url.login, url.endpoints, url.path), (Some(("u", None)), "h", ""));
        assert_eq!(url.trailing, Some("fragment (#)"));
        assert_eq!(ServerUrl::parse("redis:h").unwrap().endpoints, "");
        for text in ["", "h", "10.0.0.1:6379", "://h", "a b://h"] {
            assert_eq!(ServerUrl::parse(text).err(), Some(UrlError::NoScheme), "{text}");
        }
        assert_eq!(ServerUrl::parse("redis://h\n:1").err(), Some(UrlError::ControlCharacter));
    }

    #[test]
    fn only_strict_decoding_refuses_stray_percent_signs() {
        assert_eq!(decode_strictly("a%20b%C3%a9%2F%25").unwrap(), "a b\u{e9}/%".as_bytes());
        for text in ["100%", "%zz", "%+1", "%2"] {
            assert_eq!((decode(text).as_deref(), decode_strictly(text)), (Some(text), None));
        }
        assert_eq!((decode("%%41").as_deref(), decode_strictly("%%41")), (Some("%A"), None));
        assert_eq!(decode("%ff"), None);
    }
}

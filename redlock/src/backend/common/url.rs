//! URLs of servers. Unlike other URLs they may name several hosts.

use percent_encoding::percent_decode_str;

/// The parts of `scheme://[user[:password]@]host[:port][,host[:port]...][/path]`, still percent-encoded.
pub(crate) struct ServerUrl<'a> {
    /// In lower case.
    pub(crate) scheme: String,
    /// User and password.
    pub(crate) login: Option<(&'a str, Option<&'a str>)>,
    pub(crate) endpoints: &'a str,
    /// With its first slash.
    pub(crate) path: &'a str,
    /// The kind of part that follows the path, for errors.
    pub(crate) trailing: Option<&'static str>,
}

/// Why a text is no URL at all.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum UrlError {
    #[error("it has a control character")]
    ControlCharacter,
    #[error("the scheme is missing")]
    NoScheme,
}

impl<'a> ServerUrl<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self, UrlError> {
        let text = super::spelling::trim(text);
        if text.contains(char::is_control) {
            return Err(UrlError::ControlCharacter);
        }
        let (scheme, rest) = text.split_once(':').ok_or(UrlError::NoScheme)?;
        let is_scheme = |c: char| c.is_ascii_alphanumeric() || "+-.".contains(c);
        if !scheme.starts_with(|c: char| c.is_ascii_alphabetic()) || !scheme.chars().all(is_scheme) {
            return Err(UrlError::NoScheme);
        }
        let rest = rest.strip_prefix("//").unwrap_or_default();
        let (authority, rest) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        let (path, rest) = rest.split_at(rest.find(['?', '#']).unwrap_or(rest.len()));
        let trailing = rest.chars().next().map(|c| if c == '?' { "query (?)" } else { "fragment (#)" });
        let (login, endpoints) =
            authority.rsplit_once('@').map_or((None, authority), |(login, rest)| (Some(login), rest));
        let login = login.map(|login| {
            login.split_once(':').map_or((login, None), |(user, password)| (user, Some(password)))
        });
        Ok(Self { scheme: scheme.to_ascii_lowercase(), login, endpoints, path, trailing })
    }

    /// Whether a later host has a scheme too, whose slashes look like the start of the path.
    pub(crate) fn repeats_scheme(&self) -> bool {
        self.endpoints.ends_with(':') && self.path.starts_with("//")
    }
}

/// Decodes `%XX`. Returns `None` if a `%` lacks its two hexadecimal digits.
pub(crate) fn decode_strictly(text: &str) -> Option<Vec<u8>> {
    let bytes: Vec<u8> = percent_decode_str(text).collect();
    // Each valid escape shortens the text by two bytes.
    (text.len() - bytes.len() == 2 * text.matches('%').count()).then_some(bytes)
}

/// Decodes a user or a password. A stray `%` stays as it is. Returns `None` if the result is not UTF-8.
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

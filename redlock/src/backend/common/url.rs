//! URLs of servers. Unlike other URLs they may name several hosts.

/// The parts of `scheme://[user[:password]@]host[:port][,host[:port]...][/path]`, still percent-encoded.
pub(crate) struct ServerUrl<'a> {
    /// In lower case.
    pub(crate) scheme: String,
    /// User and password.
    pub(crate) login: Option<(&'a str, Option<&'a str>)>,
    pub(crate) endpoints: &'a str,
    /// With its first slash.
    pub(crate) path: &'a str,
    /// What follows the path, for errors.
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
        if text.contains(char::is_control) {
            return Err(UrlError::ControlCharacter);
        }
        let (scheme, rest) = text.trim_matches(' ').split_once(':').ok_or(UrlError::NoScheme)?;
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
}

/// Decodes `%XX`. A `%` without two hexadecimal digits stays as it is, and the second value is false.
pub(crate) fn percent_decode(text: &str) -> (Vec<u8>, bool) {
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let (mut bytes, mut is_valid) = (Vec::with_capacity(text.len()), true);
    let mut rest = text.as_bytes();
    while let [first, behind @ ..] = rest {
        let decoded = match behind {
            [high, low, ..] if *first == b'%' => {
                digit(*high).zip(digit(*low)).map(|(high, low)| high * 16 + low)
            }
            _ => None,
        };
        is_valid &= *first != b'%' || decoded.is_some();
        bytes.push(decoded.map_or(*first, |byte| byte as u8));
        rest = if decoded.is_some() { &behind[2..] } else { behind };
    }
    (bytes, is_valid)
}

/// The text that a user or a password stands for. `None`: it is not UTF-8.
pub(crate) fn decode(text: &str) -> Option<String> {
    String::from_utf8(percent_decode(text).0).ok()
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
        assert_eq!(ServerUrl::parse("redis://h\n").err(), Some(UrlError::ControlCharacter));
    }

    #[test]
    fn what_is_not_encoded_stays_as_it_is() {
        assert_eq!(percent_decode("a%20b%C3%a9%2F"), ("a b\u{e9}/".as_bytes().to_vec(), true));
        for text in ["100%", "%zz", "%+1", "%2"] {
            assert_eq!(percent_decode(text), (text.as_bytes().to_vec(), false));
        }
        assert_eq!(percent_decode("%%41"), (b"%A".to_vec(), false));
        assert_eq!(decode("%ff"), None);
    }
}

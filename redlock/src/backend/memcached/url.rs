//! `memcached://` URLs.

use super::config::{MemcachedConfig, MemcachedConfigError, TlsFiles};
use crate::backend::common::access::Access;
use crate::backend::common::endpoint::Endpoint;
use crate::backend::common::login::Login;
use crate::backend::common::url::{ServerUrl, decode};

/// Parses a URL. Errors never quote the input, because any malformed part could be a password.
pub(super) fn parse(text: &str) -> Result<MemcachedConfig, MemcachedConfigError> {
    let bad = |reason: &str| MemcachedConfigError::Url { reason: reason.to_owned() };
    let url = ServerUrl::parse(text).map_err(|error| bad(&error.to_string()))?;
    let tls = match url.scheme.as_str() {
        "memcached" => None,
        "memcacheds" => Some(TlsFiles::platform()),
        _ => return Err(bad("it does not begin with memcached:// or memcacheds://")),
    };

    let server = Endpoint::parse(url.endpoints, MemcachedConfig::DEFAULT_PORT).map_err(bad)?;
    if !matches!(url.path, "" | "/") || url.trailing.is_some() {
        return Err(bad("there is unexpected text after the host and port"));
    }

    let (user, password) = url.login.unwrap_or_default();
    let login = parse_login(user, password.unwrap_or_default()).map_err(bad)?;
    let access = Access { login, tls, ..Access::default() };
    Ok(MemcachedConfig { access, ..MemcachedConfig::of(vec![server]) })
}

/// Decodes user and password. Both are empty if the URL has no login.
fn parse_login(user: &str, password: &str) -> Result<Login, &'static str> {
    if user.is_empty() && password.is_empty() {
        return Ok(Login::default());
    }
    if user.is_empty() || password.is_empty() {
        return Err("user and password must be given together");
    }

    match (decode(user), decode(password)) {
        (Some(user), Some(password)) => Ok(Login::new(user, password)),
        _ => Err("user or password is not percent-encoded UTF-8"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_sets_what_it_names_and_nothing_else() {
        let read = |url| MemcachedConfig::from_url(url).unwrap();
        assert_eq!(read("memcached://H"), MemcachedConfig::new("h"));
        assert_eq!(read("memcached://h:7/"), MemcachedConfig::new("h").port(7));
        assert_eq!(read("memcached://[::1]:7").address(), "[::1]:7");
        let login = MemcachedConfig::new("h").login("a@b", "/:#é");
        assert_eq!(read("memcached://a%40b:%2F%3A%23%C3%A9@h"), login);
        assert_eq!(read("memcacheds://h"), MemcachedConfig::new("h").tls(TlsFiles::platform()));
        let sharded = MemcachedConfig::sharded(["a", "b:7", "[::1]:8"]).unwrap();
        assert_eq!(sharded.address(), "a:11211,b:7,[::1]:8");
        assert!(sharded.is_sharded());
    }

    #[test]
    fn mistakes_are_refused_and_no_error_repeats_a_password() {
        for url in [
            "",
            "h",
            "http://hunter2@h",
            "memcached://",
            "memcached://u:hunter2@",
            "memcached://u:hunter2@h:port",
            "memcached://u:hunter2@h:0",
            "memcached://u:hunter2@h/db",
            "memcached://u:hunter2@h?x",
            "memcached://u:x#hunter2@h",
            "memcached://u:hunter2%ff@h",
            "memcached://:hunter2@h",
            "memcached://hunter2@h",
            "memcached://a b",
            "memcached://h\n:1",
        ] {
            let error = MemcachedConfig::from_url(url).unwrap_err();
            assert!(!format!("{error} {error:?}").contains("hunter2"), "{error:?}");
        }

        let config = MemcachedConfig::from_url("memcached://u:hunter2@h").unwrap();
        assert!(!format!("{config:?}").contains("hunter2"));

        for addresses in [&[][..], &["a", "a:11211"], &["u:hunter2@h"], &["a", "b:x"], &["a/b"]] {
            let error = MemcachedConfig::sharded(addresses).unwrap_err();
            assert!(!error.to_string().contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn invalid_configuration_is_refused() {
        let good = || MemcachedConfig::new("h");
        assert_eq!(good().validate(), Ok(()));
        for bad in [
            good().prefix("x".repeat(129)),
            good().connect_timeout(std::time::Duration::ZERO),
            good().login("", "p"),
            good().login("u", "p p"),
            good().login("u:v", "p"),
            good().login("u", "p\r\nflush_all"),
            good().tls(TlsFiles::platform().cert("c")),
            good().tls(TlsFiles::platform().key("c")),
        ] {
            assert!(bad.validate().is_err(), "{bad:?}");
        }
    }
}

//! Parses `redis://` URLs and `host:port`.

mod foreign;

use std::path::Path;

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use super::{RedisConfig, RedisConfigError, TlsFiles};
use crate::backend::common::access::Access;
use crate::backend::common::endpoint::{Endpoint, MISSING_HOST};
use crate::backend::common::login::{Login, Password};
use crate::backend::common::typos;
use crate::backend::common::url::{self, ServerUrl};

/// Parses a Redis URL. Errors never quote the input, because any misplaced part of it may be a
/// password.
pub(crate) fn parse(text: &str) -> Result<RedisConfig, RedisConfigError> {
    let url = ServerUrl::parse(text).map_err(|error| malformed(&error.to_string()))?;
    let tls = match url.scheme.as_str() {
        "redis" | "valkey" => None,
        "rediss" | "valkeys" => Some(TlsFiles::platform()),
        "unix" | "redis+unix" | "redis+socket" => return socket(text, &url),
        _ => return Err(RedisConfigError::Scheme),
    };

    let endpoint = match Endpoint::parse(url.endpoints, RedisConfig::DEFAULT_PORT) {
        Ok(endpoint) => endpoint,
        Err(MISSING_HOST) => return Err(RedisConfigError::MissingHost),
        Err(reason) => return Err(malformed(reason)),
    };
    if let Some(part) = url.trailing {
        return Err(RedisConfigError::Trailing { part });
    }

    let db = database(url.path)?;
    let access = Access { login: login(&url)?, tls, ..Access::default() };
    Ok(RedisConfig { db, access, port: endpoint.port, ..RedisConfig::new(endpoint.host) })
}

fn malformed(reason: &str) -> RedisConfigError {
    RedisConfigError::Malformed { reason: reason.to_owned() }
}

/// Parses `unix://[user[:password]@]/path[?db=N]`.
fn socket(text: &str, url: &ServerUrl<'_>) -> Result<RedisConfig, RedisConfigError> {
    // An `@` in the path suggests a password that contains a slash. Reject it, so that the password
    // does not end up in the node's address.
    let is_path = url.endpoints.is_empty() && url.path.len() > 1 && !url.path.contains('@');
    if !is_path {
        return Err(RedisConfigError::UnixSocket);
    }

    let path = url::decode(url.path).ok_or(RedisConfigError::UnixSocket)?;
    let access = Access { login: login(url)?, ..Access::default() };
    Ok(RedisConfig { db: socket_database(text)?, access, ..RedisConfig::unix(path) })
}

/// Parses `?db=N`, the only option that a socket's URL may have.
fn socket_database(text: &str) -> Result<Option<u32>, RedisConfigError> {
    let Some(start) = text.find(['?', '#']) else { return Ok(None) };

    let number = text[start..].trim_end().strip_prefix("?db=").ok_or(RedisConfigError::UnixSocket)?;
    number.parse().map(Some).map_err(|_| RedisConfigError::UnixSocket)
}

/// The URL of a Unix socket.
pub(crate) fn of_socket(path: &Path) -> String {
    const RESERVED: &AsciiSet = &CONTROLS.add(b' ').add(b'#').add(b'%').add(b',').add(b'?').add(b'@');
    format!("unix://{}", utf8_percent_encode(&path.to_string_lossy(), RESERVED))
}

fn login(url: &ServerUrl<'_>) -> Result<Login, RedisConfigError> {
    let (user, password) = url.login.unzip();
    let username = decode_login_part(user, "user")?;
    let password = decode_login_part(password.flatten(), "password")?;
    Ok(Login { username, password: password.map(Password::Text) })
}

/// An empty user or password counts as none.
fn decode_login_part(text: Option<&str>, part: &'static str) -> Result<Option<String>, RedisConfigError> {
    match text {
        None | Some("") => Ok(None),
        Some(text) => url::decode(text).map(Some).ok_or(RedisConfigError::Encoding { part }),
    }
}

impl RedisConfig {
    /// Parses an item of a list of nodes: a URL, or an address without a scheme.
    pub(crate) fn from_url_or_address(text: &str) -> Result<Self, RedisConfigError> {
        let reason = match Endpoint::parse(text, Self::DEFAULT_PORT) {
            Ok(endpoint) => return Ok(Self::new(endpoint.host).port(endpoint.port)),
            Err(_) if text.contains("://") => return Self::from_url(text),
            Err(_) if text.contains(['@', '/']) => "a login, database or path needs a scheme",
            Err(reason) => reason,
        };
        Self::refuse_foreign_format(text)?;
        Err(RedisConfigError::Malformed {
            reason: typos::mistake_in_url(text).unwrap_or_else(|| reason.to_owned()),
        })
    }

    /// Parses `host`, `host:port` or `[IPv6]:port`. `None` for anything else.
    #[cfg(feature = "config")]
    pub(crate) fn from_address(text: &str) -> Option<Self> {
        let endpoint = Endpoint::parse(text, RedisConfig::DEFAULT_PORT).ok()?;
        Some(Self::new(endpoint.host).port(endpoint.port))
    }
}

fn database(path: &str) -> Result<Option<u32>, RedisConfigError> {
    match path.strip_prefix('/').unwrap_or(path) {
        "" => Ok(None),
        digits if digits.bytes().all(|byte| byte.is_ascii_digit()) => {
            digits.parse().map(Some).map_err(|_| RedisConfigError::Database)
        }
        _ => Err(RedisConfigError::Database),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bad(url: &str) -> RedisConfigError {
        parse(url).unwrap_err()
    }

    #[test]
    fn a_url_sets_what_it_names_and_nothing_else() {
        assert_eq!(parse("redis://h").unwrap(), RedisConfig::new("h"));
        assert_eq!(parse("redis://h:7/").unwrap(), RedisConfig::new("h").port(7));
        let full = RedisConfig::new("h").port(7).db(3).username("u").password("p");
        assert_eq!(parse("redis://u:p@h:7/3").unwrap(), full);
        assert_eq!(parse("redis://:p@h").unwrap(), RedisConfig::new("h").password("p"));
        assert_eq!(parse("redis://:@h").unwrap(), RedisConfig::new("h"));
        assert_eq!(parse("redis://u@h").unwrap(), RedisConfig::new("h").username("u"));
        assert_eq!(parse("rediss://h").unwrap(), RedisConfig::new("h").tls(TlsFiles::platform()));
    }

    #[test]
    fn ipv6_host_has_brackets_only_before_a_port() {
        let config = parse("redis://[::1]:7000/1").unwrap();
        assert_eq!(config.host, "::1");
        assert_eq!(config.address(), "[::1]:7000/1");
        assert_eq!(parse("redis://127.0.0.1").unwrap().address(), "127.0.0.1:6379");
    }

    #[test]
    fn a_socket_has_a_path_a_login_and_a_database() {
        let config = parse("unix://u:p@/run/a%20b.sock?db=2").unwrap();
        assert_eq!(config, RedisConfig::unix("/run/a b.sock").login("u", "p").db(2));
        assert_eq!(config.address(), "unix:///run/a%20b.sock?db=2");
    }

    #[test]
    fn one_server_has_one_spelling() {
        for (url, address) in [
            ("redis://Redis-1.Example.COM", "redis-1.example.com:6379"),
            ("redis://redis_1:7000/0", "redis_1:7000"),
            ("redis://[0:0:0:0:0:0:0:1]:7000", "[::1]:7000"),
        ] {
            assert_eq!(parse(url).unwrap().address(), address);
        }
    }

    #[test]
    fn explicit_database_differs_from_none() {
        assert_eq!(parse("redis://h").unwrap().db, None);
        assert_eq!(parse("redis://h/").unwrap().db, None);
        assert_eq!(parse("redis://h/0").unwrap().db, Some(0));
    }

    #[test]
    fn user_and_password_are_percent_decoded() {
        let config = parse("redis://a%40b:%2F%3A%23%C3%A9@h").unwrap();
        assert_eq!(config, RedisConfig::new("h").username("a@b").password("/:#é"));
        assert_eq!(bad("redis://u:%ff@h"), RedisConfigError::Encoding { part: "password" });
    }

    #[test]
    fn each_mistake_has_an_error_of_its_own() {
        for (url, error) in [
            ("http://h", RedisConfigError::Scheme),
            ("unix://tmp/redis.sock", RedisConfigError::UnixSocket),
            ("unix:///tmp/redis.sock?password=x", RedisConfigError::UnixSocket),
            ("redis:///tmp/redis.sock", RedisConfigError::MissingHost),
            ("redis://:6379", RedisConfigError::MissingHost),
            ("redis:h", RedisConfigError::MissingHost),
            ("redis://u:p@", RedisConfigError::MissingHost),
            ("redis://::1", RedisConfigError::MissingHost),
            ("redis://h/x", RedisConfigError::Database),
            ("redis://h/-1", RedisConfigError::Database),
            ("redis://h/+1", RedisConfigError::Database),
            ("redis://h/1/2", RedisConfigError::Database),
            ("redis://h/4294967296", RedisConfigError::Database),
            ("redis://h?db=1", RedisConfigError::Trailing { part: "query (?)" }),
            ("redis://h/1#x", RedisConfigError::Trailing { part: "fragment (#)" }),
        ] {
            assert_eq!(bad(url), error, "{url}");
        }

        for url in [
            "",
            "h",
            "redis://h:0",
            "redis://h:+1",
            "redis://h:65536",
            "redis://h:x",
            "redis://u:p",
            "redis://2001:db8::1",
            "redis://[::1",
            "redis://[::1]6379",
            "redis://[h]:1",
            "redis://a b",
            "redis://a\tb",
            "redis://a%1bb",
            "redis://\u{e9}",
        ] {
            assert!(matches!(bad(url), RedisConfigError::Malformed { .. }), "{url}: {:?}", bad(url));
        }
    }

    #[test]
    fn no_error_and_no_debug_output_repeats_a_password() {
        for url in [
            "redis://u:hunter2@",
            "redis://u:hunter2@h:port",
            "redis://u:hunter2@h/db",
            "redis://u:hunter2/x@h",
            "redis://u:x/hunter2@h",
            "redis://u:x#hunter2@h",
            "redis://u:x?hunter2@h",
            "hunter2:x@h",
            "redis://u:hunter2%ff@h",
        ] {
            let error = bad(url);
            assert!(!format!("{error} {error:?}").contains("hunter2"), "{error:?}");
        }
        assert!(!format!("{:?}", parse("redis://u:hunter2@h").unwrap()).contains("hunter2"));
    }
}

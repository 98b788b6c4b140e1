//! Parses `redis://` URLs and `host:port`.

mod foreign;

use std::path::Path;

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use super::{REDIS, RedisConfig, TlsFiles};
use crate::backend::settings::config_error::StoreConfigError;
use crate::backend::settings::endpoint::Endpoint;
use crate::backend::settings::typos;
use crate::backend::settings::url::{self, ServerUrl};

/// Parses a Redis URL. Errors never quote the input, because any misplaced part of it may be a
/// password.
pub(crate) fn parse(text: &str) -> Result<RedisConfig, StoreConfigError> {
    let url = ServerUrl::parse(text).map_err(|error| REDIS.bad_url(error.to_string()))?;
    let tls = match url.scheme.as_str() {
        "redis" | "valkey" => None,
        "rediss" | "valkeys" => Some(TlsFiles::platform()),
        "unix" | "redis+unix" | "redis+socket" => return socket(text, &url),
        _ => return Err(bad_scheme()),
    };

    let endpoint = Endpoint::parse(url.endpoints, RedisConfig::DEFAULT_PORT).map_err(RedisConfig::bad_url)?;
    if let Some(part) = url.trailing {
        let problem = format!(
            "a Redis URL takes no {part}; remove it. Write rediss:// for TLS, and /2 for database 2. Certificates \
             are always verified: name a private authority or a self-signed certificate in caFile (REDLOCK_CA_FILE)"
        );
        return Err(StoreConfigError::setting("nodes", problem));
    }

    let mut config =
        RedisConfig { db: database(url.path)?, ..RedisConfig::new(endpoint.host).port(endpoint.port) };
    config.server.access.login = REDIS.login_in(&url)?;
    config.server.access.tls = tls;
    Ok(config)
}

fn bad_scheme() -> StoreConfigError {
    let problem = "its scheme is not redis:// or rediss://. For etcd, write etcd://A,B,C in place of http://, or \
                   etcds:// in place of https://. The other stores have zookeeper://, memcached:// and file://";
    StoreConfigError::setting("nodes", problem)
}

pub(super) fn bad_socket() -> StoreConfigError {
    let problem = "expected a Unix socket as unix://[user[:password]@]/absolute/path[?db=N], without TLS";
    StoreConfigError::setting("nodes", problem)
}

/// Parses `unix://[user[:password]@]/path[?db=N]`.
fn socket(text: &str, url: &ServerUrl<'_>) -> Result<RedisConfig, StoreConfigError> {
    // An `@` in the path suggests a password that contains a slash. Reject it, so that the password
    // does not end up in the node's address.
    let is_path = url.endpoints.is_empty() && url.path.len() > 1 && !url.path.contains('@');
    if !is_path {
        return Err(bad_socket());
    }

    let path = url::decode(url.path).ok_or_else(bad_socket)?;
    let mut config = RedisConfig { db: socket_database(text)?, ..RedisConfig::unix(path) };
    config.server.access.login = REDIS.login_in(url)?;
    Ok(config)
}

/// Parses `?db=N`, the only option that a socket's URL may have.
fn socket_database(text: &str) -> Result<Option<u32>, StoreConfigError> {
    let Some(start) = text.find(['?', '#']) else { return Ok(None) };

    let number = text[start..].trim_end().strip_prefix("?db=").ok_or_else(bad_socket)?;
    number.parse().map(Some).map_err(|_| bad_socket())
}

/// The URL of a Unix socket.
pub(crate) fn of_socket(path: &Path) -> String {
    const RESERVED: &AsciiSet = &CONTROLS.add(b' ').add(b'#').add(b'%').add(b',').add(b'?').add(b'@');
    format!("unix://{}", utf8_percent_encode(&path.to_string_lossy(), RESERVED))
}

impl RedisConfig {
    /// Parses an item of a list of nodes: a URL, or an address without a scheme.
    pub(crate) fn from_url_or_address(text: &str) -> Result<Self, StoreConfigError> {
        let reason = match Endpoint::parse(text, Self::DEFAULT_PORT) {
            Ok(endpoint) => return Ok(Self::new(endpoint.host).port(endpoint.port)),
            Err(_) if text.contains("://") => return Self::from_url(text),
            Err(_) if text.contains(['@', '/']) => "a login, database or path needs a scheme",
            Err(reason) => reason,
        };
        Self::refuse_foreign_format(text)?;
        Err(Self::bad_url(typos::mistake_in_url(text).unwrap_or_else(|| reason.to_owned())))
    }

    /// Parses `host`, `host:port` or `[IPv6]:port`. `None` for anything else.
    #[cfg(feature = "config")]
    pub(crate) fn from_address(text: &str) -> Option<Self> {
        let endpoint = Endpoint::parse(text, RedisConfig::DEFAULT_PORT).ok()?;
        Some(Self::new(endpoint.host).port(endpoint.port))
    }
}

fn database(path: &str) -> Result<Option<u32>, StoreConfigError> {
    let refused = || {
        let problem = "what follows the host in a Redis URL must be the number of a database, as in redis://host:6379/2";
        StoreConfigError::setting("db", problem)
    };

    match path.strip_prefix('/').unwrap_or(path) {
        "" => Ok(None),
        digits if digits.bytes().all(|byte| byte.is_ascii_digit()) => {
            digits.parse().map(Some).map_err(|_| refused())
        }
        _ => Err(refused()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bad(url: &str) -> StoreConfigError {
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
        assert_eq!(config.endpoint().host, "::1");
        assert_eq!(config.address(), "[::1]:7000/1");
        assert_eq!(parse("redis://Host/0").unwrap().address(), "host:6379");
    }

    #[test]
    fn a_socket_has_a_path_a_login_and_a_database() {
        let config = parse("unix://u:p@/run/a%20b.sock?db=2").unwrap();
        assert_eq!(config, RedisConfig::unix("/run/a b.sock").login("u", "p").db(2));
        assert_eq!(config.address(), "unix:///run/a%20b.sock?db=2");
    }

    #[test]
    fn explicit_database_differs_from_none() {
        assert_eq!(parse("redis://h").unwrap().db, None);
        assert_eq!(parse("redis://h/").unwrap().db, None);
        assert_eq!(parse("redis://h/0").unwrap().db, Some(0));
    }

    #[test]
    fn each_mistake_has_an_error_of_its_own() {
        for (url, error) in [
            ("http://h", "its scheme is not"),
            ("unix://tmp/redis.sock", "expected a Unix socket"),
            ("unix:///tmp/redis.sock?password=x", "expected a Unix socket"),
            ("redis:///tmp/redis.sock", "the host is missing"),
            ("redis://:6379", "the host is missing"),
            ("redis:h", "the host is missing"),
            ("redis://u:p@", "the host is missing"),
            ("redis://::1", "the host is missing"),
            ("redis://h/x", "the number of a database"),
            ("redis://h/-1", "the number of a database"),
            ("redis://h/+1", "the number of a database"),
            ("redis://h/1/2", "the number of a database"),
            ("redis://h/4294967296", "the number of a database"),
            ("redis://h?db=1", "query (?)"),
            ("redis://h/1#x", "fragment (#)"),
            ("redis://u:%ff@h", "the password is not"),
        ] {
            assert!(bad(url).to_string().contains(error), "{url}");
        }

        for url in ["", "h", "redis://h:0", "redis://u:p", "redis://a\tb", "redis://a%1bb"] {
            assert!(matches!(bad(url), StoreConfigError::Url { .. }), "{url}: {:?}", bad(url));
        }
    }
}

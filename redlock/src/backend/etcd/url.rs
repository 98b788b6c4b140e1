//! Parses `etcd://` URLs, which can list several hosts.

use super::config::{EtcdConfig, EtcdConfigError, TlsFiles};
use crate::backend::common::url::{ServerUrl, UrlError, decode};

/// Parses a URL. Errors never quote the input, because any malformed part could be a password.
pub(super) fn parse(text: &str) -> Result<EtcdConfig, EtcdConfigError> {
    let url = ServerUrl::parse(text).map_err(|error| match error {
        UrlError::ControlCharacter => EtcdConfigError::ControlCharacter,
        UrlError::NoScheme => EtcdConfigError::Scheme,
    })?;
    let tls = match url.scheme.as_str() {
        "etcd" => None,
        "etcds" => Some(TlsFiles::platform()),
        _ => return Err(EtcdConfigError::Scheme),
    };

    if url.repeats_scheme() {
        return Err(EtcdConfigError::Trailing {
            part: "second scheme (members share one, as in etcd://A,B,C)",
        });
    }
    if let Some(part) = url.trailing {
        return Err(EtcdConfigError::Trailing { part });
    }
    if !matches!(url.path, "" | "/") {
        return Err(EtcdConfigError::Trailing { part: "path (/)" });
    }
    if url.endpoints.is_empty() {
        return Err(EtcdConfigError::NoEndpoints);
    }

    let mut config = EtcdConfig::new(url.endpoints.split(','))?;
    config.access.tls = tls;

    let (user, password) = url.login.unwrap_or_default();
    let password = password.unwrap_or_default();
    if user.is_empty() && password.is_empty() {
        return Ok(config);
    }
    if user.is_empty() || password.is_empty() {
        return Err(EtcdConfigError::LoginIncomplete);
    }

    let user = decode(user).ok_or(EtcdConfigError::Encoding { part: "user" })?;
    let password = decode(password).ok_or(EtcdConfigError::Encoding { part: "password" })?;
    Ok(config.login(user, password))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bad(url: &str) -> EtcdConfigError {
        parse(url).unwrap_err()
    }

    #[test]
    fn a_url_sets_what_it_names_and_nothing_else() {
        assert_eq!(parse("etcd://h").unwrap(), EtcdConfig::new(["h:2379"]).unwrap());
        assert_eq!(parse("ETCD://H:7,[::1],i_2:8/").unwrap().address(), "h:7,[::1]:2379,i_2:8");
        let full = EtcdConfig::new(["h"]).unwrap().username("u@").password("p/:é");
        assert_eq!(parse("etcd://u%40:p%2F:%C3%A9@h").unwrap(), full);
        assert_eq!(parse("etcds://h").unwrap(), EtcdConfig::new(["h"]).unwrap().tls(TlsFiles::platform()));
    }

    #[test]
    fn each_mistake_has_an_error_of_its_own() {
        for (url, error) in [
            ("h", EtcdConfigError::Scheme),
            ("http://h", EtcdConfigError::Scheme),
            ("etcd://", EtcdConfigError::NoEndpoints),
            ("etcd://u:p@", EtcdConfigError::NoEndpoints),
            ("etcd://h,,i", EtcdConfigError::Endpoint { number: 2 }),
            ("etcd://h,h:0", EtcdConfigError::Endpoint { number: 2 }),
            ("etcd://h:+1", EtcdConfigError::Endpoint { number: 1 }),
            ("etcd://::1", EtcdConfigError::Endpoint { number: 1 }),
            ("etcd://[h]:1", EtcdConfigError::Endpoint { number: 1 }),
            ("etcd://h,H:2379", EtcdConfigError::Duplicate { number: 2 }),
            ("etcd://u@h", EtcdConfigError::LoginIncomplete),
            ("etcd://u:@h", EtcdConfigError::LoginIncomplete),
            ("etcd://h/x", EtcdConfigError::Trailing { part: "path (/)" }),
            ("etcd://h?x", EtcdConfigError::Trailing { part: "query (?)" }),
            ("etcd://h\n:1", EtcdConfigError::ControlCharacter),
            ("etcd://u:%ff@h", EtcdConfigError::Encoding { part: "password" }),
        ] {
            assert_eq!(bad(url), error, "{url}");
        }
    }

    #[test]
    fn no_error_and_no_debug_output_repeats_a_password() {
        for url in [
            "etcd://u:hunter2@",
            "etcd://u:hunter2@h:port",
            "etcd://u:hunter2@h,,",
            "etcd://u:hunter2@h/x",
            "etcd://u:x/hunter2@h",
            "etcd://u:hunter2%ff@h",
            "etcd://hunter2@h",
            "hunter2:x@h",
        ] {
            let error = bad(url);
            assert!(!format!("{error} {error:?}").contains("hunter2"), "{error:?}");
        }
        assert!(!format!("{:?}", parse("etcd://u:hunter2@h").unwrap()).contains("hunter2"));
    }
}

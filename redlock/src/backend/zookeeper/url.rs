//! Parses `zookeeper://` URLs. Errors never quote the input, because any malformed part could be a
//! password.

use super::config::{ZooKeeperConfig, ZooKeeperConfigError};
use crate::backend::common::login::Login;
use crate::backend::common::tls_files::TlsFiles;
use crate::backend::common::url::{ServerUrl, UrlError, decode_strictly};

pub(super) fn parse(text: &str) -> Result<ZooKeeperConfig, ZooKeeperConfigError> {
    let url = ServerUrl::parse(text).map_err(|error| match error {
        UrlError::ControlCharacter => ZooKeeperConfigError::Encoding { part: "address" },
        UrlError::NoScheme => ZooKeeperConfigError::Scheme,
    })?;
    let tls = match url.scheme.as_str() {
        "zookeeper" => None,
        "zookeepers" => Some(TlsFiles::platform()),
        _ => return Err(ZooKeeperConfigError::Scheme),
    };
    if let Some(part) = url.trailing {
        return Err(ZooKeeperConfigError::Trailing { part });
    }

    // Reject members that are listed after the path. They would become part of the path, and the
    // client would use a different set of locks.
    if url.path.contains([',', ';', ' ']) || url.repeats_scheme() {
        let reason = "it follows the path or repeats the scheme; write each once, as in zookeeper://A,B,C/PATH (in a \
                      path, %2C is a comma, %3B a semicolon and %20 a space)";
        let members = url.endpoints.split(',').count();
        let position = if url.repeats_scheme() { members } else { members + 1 };
        return Err(ZooKeeperConfigError::Member { position, reason });
    }

    // A slash ends the list of members, so `user:/secret@host` would name the member `user`, and
    // store the password as a znode that anybody can list.
    if url.path.contains('@') {
        return Err(ZooKeeperConfigError::AtSignInPath);
    }

    let login = match url.login {
        None => Login::default(),
        Some((_, None)) => return Err(ZooKeeperConfigError::Login),
        Some((user, Some(password))) => Login::new(decode(user, "user")?, decode(password, "password")?),
    };
    let folder = decode(url.path.trim_end_matches('/'), "path")?;

    let mut config = ZooKeeperConfig::new(url.endpoints.split(','))?;
    config.folder = folder;
    config.access.login = login;
    config.access.tls = tls;

    match config.validate() {
        // A URL cannot name the CA file, so it may still be set later.
        Err(ZooKeeperConfigError::TlsWithoutCa) | Ok(()) => Ok(config),
        Err(error) => Err(error),
    }
}

fn decode(text: &str, part: &'static str) -> Result<String, ZooKeeperConfigError> {
    let decoded = decode_strictly(text).and_then(|bytes| String::from_utf8(bytes).ok());
    match decoded {
        Some(text) if !text.contains(char::is_control) => Ok(text),
        _ => Err(ZooKeeperConfigError::Encoding { part }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_sets_what_it_names_and_nothing_else() {
        let plain = parse("zookeeper://ZK1,10.0.0.2:7,[0:0::1]").unwrap();
        assert_eq!(plain, ZooKeeperConfig::new(["zk1:2181", "10.0.0.2:7", "[::1]:2181"]).unwrap());
        assert_eq!(plain.address(), "zk1:2181,10.0.0.2:7,[::1]:2181");
        let full = parse("zookeepers://u%40b:p%2F%3A@h/a/b/").unwrap();
        assert_eq!(full.address(), "h:2181/a/b");
        assert_eq!(full.access.login, Login::new("u@b", "p/:"));
        assert!(full.access.tls.is_some());
    }

    #[test]
    fn each_mistake_has_an_error_of_its_own() {
        use ZooKeeperConfigError::{Encoding, Login, Member, Path, Scheme, Trailing};
        let member = |position, reason| Member { position, reason };

        for (url, error) in [
            ("h:2181", Scheme),
            ("http://h", Scheme),
            ("zookeeper://", member(1, "the host is missing")),
            ("zookeeper://a,,b", member(2, "the host is missing")),
            ("zookeeper://a,a:2181", member(2, "it is named twice")),
            ("zookeeper://a:0", member(1, "the port is out of range")),
            ("zookeeper://a:+1", member(1, "the port is not a number")),
            ("zookeeper://::1", member(1, "the host is missing")),
            ("zookeeper://a!b", member(1, "the host has an invalid character")),
            ("zookeeper://u@h", Login),
            ("zookeeper://u:@h", Login),
            ("zookeeper://u%3A:p@h", Login),
            ("zookeeper://u:%ff@h", Encoding { part: "password" }),
            ("zookeeper://h/a//b", Path { part: "path" }),
            ("zookeeper://h?x", Trailing { part: "query (?)" }),
        ] {
            assert_eq!(parse(url).unwrap_err(), error, "{url}");
        }
    }

    #[test]
    fn no_error_and_no_debug_output_repeats_a_password() {
        for url in [
            "zookeeper://u:hunter2@",
            "zookeeper://u:hunter2/x@h",
            "zookeeper://u:hunter2%zz@h",
            "zookeeper://hunter2:x@h:port",
            "zookeeper://u:x#hunter2@h",
            "hunter2:x@h",
        ] {
            let error = parse(url).unwrap_err();
            assert!(!format!("{error} {error:?}").contains("hunter2"), "{error:?}");
        }
        assert!(!format!("{:?}", parse("zookeeper://u:hunter2@h").unwrap()).contains("hunter2"));
    }

    #[test]
    fn path_that_may_be_a_password_is_refused() {
        for url in ["u:/secret@h:7/app", "u:12/se@cret@h", "u:p@ss/secret@h/", "h/app@prod"] {
            let refused = parse(&format!("zookeeper://{url}"));
            assert_eq!(refused, Err(ZooKeeperConfigError::AtSignInPath), "{url}");
        }
        assert_eq!(parse("zookeeper://h:7/app%40prod").unwrap().folder, "/app@prod");
    }

    #[test]
    fn a_configuration_that_cannot_work_is_refused() {
        let config = || ZooKeeperConfig::new(["h"]).unwrap();
        assert_eq!(config().validate(), Ok(()));
        assert!(config().session_timeout(std::time::Duration::MAX).validate().is_err());
        assert!(config().touch_delay(std::time::Duration::ZERO).validate().is_err());
        assert_eq!(config().prefix("a//b").validate(), Err(ZooKeeperConfigError::Path { part: "prefix" }));
        assert_eq!(config().prefix("").validate(), Ok(()));
        let (part, len) = ("prefix", ZooKeeperConfig::MAX_PREFIX + 1);
        let long = config().prefix("a".repeat(len)).validate();
        assert_eq!(long, Err(ZooKeeperConfigError::PathTooLong { part, len }));
        assert_eq!(config().login("a:b", "c").validate(), Err(ZooKeeperConfigError::Login));
    }
}

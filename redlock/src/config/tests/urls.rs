//! The parts of a URL that mean the same for every kind of server.

use super::*;
use crate::backend::access::login::Login;

const SCHEMES: [&str; 4] = ["redis", "memcached", "etcd", "zookeeper"];

#[test]
fn login_and_tls_are_read_alike() {
    for scheme in SCHEMES {
        let access = |rest: &str| {
            NodeConfig::from_url(&format!("{scheme}{rest}")).unwrap().server().unwrap().access.clone()
        };

        assert_eq!(access("://u%40:%2F:%3A%23%C3%A9@h").login, Login::new("u@", "/::#é"), "{scheme}");
        assert_eq!(access("://u:100%@h").login, Login::new("u", "100%"), "{scheme}");
        assert_eq!(NodeConfig::from_url(&format!("{scheme}://:@h/")).is_ok(), scheme != "zookeeper");
        assert!(access("s://h").tls.is_some() && access("://h").tls.is_none(), "{scheme}");
    }
}

#[test]
fn mistakes_are_refused_without_the_password() {
    let everywhere = [
        "u:hunter2@",
        "u:hunter2@h:port",
        "u:hunter2@h:0",
        "u:hunter2@h:+1",
        "u:hunter2@::1",
        "u:hunter2@[h]:1",
        "u:hunter2@h,,i",
        "u:hunter2@h,H",
        "u:hunter2@h/a//b",
        "u:hunter2@h?x",
        "u:hunter2@h\n:1",
        "u:x/hunter2@h",
        "u:hunter2/x@h",
        "u:x#hunter2@h",
        "u:x?hunter2@h",
        "u:hunter2%ff@h",
    ];
    for scheme in SCHEMES {
        let halves = if scheme == "redis" { &[][..] } else { &["hunter2@h", "hunter2:@h", ":hunter2@h"] };
        for rest in everywhere.iter().chain(halves) {
            let error = NodeConfig::from_url(&format!("{scheme}://{rest}")).expect_err(rest);
            assert!(!format!("{error} {error:?}").contains("hunter2"), "{error}");
        }

        let config = NodeConfig::from_url(&format!("{scheme}://u:hunter2@h")).unwrap();
        assert!(!format!("{config:?}").contains("hunter2"));
    }
}

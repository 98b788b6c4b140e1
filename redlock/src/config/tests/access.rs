//! Password files and the connect timeout, in every table of servers.

use std::time::Duration;

use super::*;
use crate::backend::access::Access;
use crate::backend::access::login::{Password, PasswordFile};

const TABLES: &[&str] = &[
    "[lock.redlock]\nnodes = ['redis://u@h']",
    "[lock.redis]\naddrs = ['h:1']\nusername = 'u'",
    #[cfg(feature = "memcached")]
    "[lock.memcache]\nusername = 'u'",
    #[cfg(feature = "etcd")]
    "[lock.etcd]\nusername = 'u'",
    #[cfg(feature = "etcd")]
    "[lock.redlock]\nnodes = ['etcd://u@h']",
    #[cfg(feature = "zookeeper")]
    "[lock.zookeeper]\nusername = 'u'",
];

/// Reads the text beside a password file called `pw`. Also returns that file.
fn read(table: &str, keys: &str) -> Result<(Access, PasswordFile), ConfigError> {
    let folder = folder_with(&["pw"]);
    let mut config = load_in(&folder, &format!("{table}\nprefix = 'a'\n{keys}"))?;
    assert!(!format!("{config:?}").contains("hunter2"));
    Ok((config.nodes[0].access_mut().unwrap().clone(), PasswordFile::new(folder.path().join("pw"))))
}

#[test]
fn the_keys_reach_the_node() {
    for table in TABLES {
        let (access, file) = read(table, "passwordFile = 'pw'\nconnectTimeout = '7s'").unwrap();
        assert_eq!(access.login.username.as_deref(), Some("u"), "{table}");
        assert_eq!(access.login.password, Some(Password::File(file)), "{table}");
        assert_eq!(access.connect_timeout, Duration::from_secs(7), "{table}");
    }
}

#[test]
fn invalid_values_are_refused_without_showing_a_password() {
    for table in TABLES {
        for (keys, expected) in [
            ("passwordFile = 'hunter2'", "cannot use the file"),
            ("passwordFile = 'pw'\npassword = 'hunter2'", "password is set too"),
            ("passwordFile = 'pw'\nconnectTimeout = 5", "expected 10 ms to 1 h"),
        ] {
            let error = read(table, keys).err().unwrap().to_string();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
        }
    }
}

//! Replies that real servers have sent, one file for each supported version.
//!
//! | section | reply |
//! |---|---|
//! | `cache` | `INFO` with `volatile-lru`, at 95 % of `maxmemory`. One of 2,002 keys has a TTL |
//! | `master` | `INFO replication` of a master whose only replica is up to date |
//! | `replica` | The same of that replica |
//! | `promoted` | The same after `REPLICAOF NO ONE` |
//! | `errors` | One error in each line, after the name of its cause |
//!
//! The fields `os`, `executable` and `listener0` describe the machine, and are left out.

use crate::backend::redis::codec::server_info::Server;
use crate::backend::redis::session::aof::dropped_commands;

/// The replies of one version.
#[derive(Clone, Copy)]
pub(crate) struct Recording {
    pub(crate) name: &'static str,
    text: &'static str,
}

macro_rules! recordings {
    ($($name:literal),+) => {
        [$(Recording { name: $name, text: include_str!(concat!("recorded/", $name, ".txt")) }),+]
    };
}

pub(crate) const RECORDINGS: [Recording; 9] = recordings!(
    "redis-6.2",
    "redis-7.0",
    "redis-7.2",
    "redis-7.4",
    "redis-8.8",
    "redis-8.12",
    "valkey-9.0",
    "valkey-9.1",
    "valkey-9.2"
);

impl Recording {
    /// One section, with the line endings of the protocol.
    pub(crate) fn section(self, name: &str) -> String {
        let (_, rest) = self.text.split_once(&format!("--- {name}\n")).unwrap();
        rest.split("--- ").next().unwrap().replace('\n', "\r\n")
    }
}

#[test]
fn every_version_is_identified() {
    for recording in RECORDINGS {
        let name = recording.name;
        let info = recording.section("cache");
        let with_role = |section| Server::from_info(&info, &recording.section(section));

        let server = with_role("master").unwrap();
        let product = if server.is_valkey { "valkey" } else { "redis" };
        assert!(format!("{product}-{}", server.version).starts_with(name), "{server:?}");
        assert!(server.accepts_batches() && server.process().is_some() && !server.was_promoted, "{server:?}");

        assert!(with_role("promoted").unwrap().was_promoted, "{name}");
        assert!(with_role("replica").unwrap_err().to_string().contains("a replica of 127.0.0.1:"), "{name}");
    }
}

#[test]
fn every_version_reports_its_dropped_commands() {
    for recording in RECORDINGS {
        assert_eq!(dropped_commands(&recording.section("cache")), Some(0), "{}", recording.name);
    }
}

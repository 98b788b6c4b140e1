//! Warns of settings that are probably mistakes, but may be intended.
//!
//! The warnings are only logged, because `strict` must accept them. Damaged values are
//! [refused](super::location) instead.

use std::collections::BTreeSet;
use std::num::NonZeroU16;

use super::location::NO_VALUE;
use super::{LocksBuilder, NodeConfig};
use crate::node::{Code, Finding};
use crate::telemetry::events;

impl LocksBuilder {
    /// The warnings about settings that are valid, but probably mistakes, such as a host name that
    /// looks like a port. It needs no connection, and each warning appears once.
    ///
    /// The library also logs them. They do not stop a [strict](Self::strict) client.
    pub fn warnings(&self) -> Vec<Finding> {
        let mut warnings: Vec<Finding> = Vec::new();
        for warning in self.node_configs().flat_map(|node| find(&node)) {
            let is_new = warnings.iter().all(|known| known.text() != warning.text());
            if is_new {
                warnings.push(warning);
            }
        }
        warnings
    }

    /// Logs the warnings now, instead of each time that the builder connects.
    #[cfg(feature = "config")]
    pub(crate) fn with_warnings_logged(mut self) -> Self {
        self.logged_warnings = self.log_warnings();
        self
    }

    /// Logs the warnings that were not logged in advance. Returns the texts of all warnings.
    pub(super) fn log_warnings(&self) -> BTreeSet<String> {
        let mut logged = self.logged_warnings.clone();
        for warning in self.warnings() {
            let is_new = logged.insert(warning.text().to_owned());
            if is_new {
                events::preflight_warning(
                    "",
                    warning.code(),
                    warning.text(),
                    warning.advice().unwrap_or_default(),
                );
            }
        }
        logged
    }
}

/// The warnings about one node's address, prefix and directory.
fn find(node: &NodeConfig) -> Vec<Finding> {
    let mut found: Vec<_> =
        node.endpoints().iter().filter_map(|server| suspicious_host(&server.host)).collect();
    for (setting, text) in node.location() {
        let warning = match setting {
            "directory" => unexpanded_path(text),
            _ if may_share_keys(node) => trailing_separator(text),
            _ => None,
        };
        found.extend(warning);
    }
    found
}

fn suspicious_host(host: &str) -> Option<Finding> {
    let (resemblance, advice) = if host.parse::<NonZeroU16>().is_ok() {
        ("a port", "repeat the host for each port, as in HOST:7001,HOST:7002")
    } else if NO_VALUE.contains(&host) {
        ("a value that was not set", "check the variable or template that supplies the nodes")
    } else if host.ends_with(".toml") {
        ("a configuration file", "name such a file with --config or REDLOCK_CONFIG")
    } else if host == "-" {
        ("the dash of a YAML list", "remove it, and separate the nodes by commas")
    } else {
        return None;
    };

    let what = format!("{host} is used as a host name, but looks like {resemblance}");
    Some(Code::SuspiciousHost.warning(what).with_advice(advice))
}

/// The warning for a path such as `/~/locks`, which comes from `file:///~/locks`. A `~` at the
/// start of a path is refused.
fn unexpanded_path(path: &str) -> Option<Finding> {
    let folder = path.split('/').skip(1).find(|folder| folder.starts_with('~'))?;

    let what = format!(
        "the directory {path:?} has a folder named {folder:?}, because only a shell would expand that"
    );
    let advice = "clients that write it elsewhere use other locks. Stop the clients that have it, and write the full path";
    Some(Code::SuspiciousLocation.warning(what).with_advice(advice))
}

/// Whether the node has keys of the form `PREFIX:NAME` that another library could use too. On
/// ZooKeeper the prefix is a path, and no other library reads the files of a directory.
fn may_share_keys(node: &NodeConfig) -> bool {
    match node {
        #[cfg(feature = "file")]
        NodeConfig::File(_) => false,
        #[cfg(feature = "zookeeper")]
        NodeConfig::ZooKeeper(_) => false,
        _ => true,
    }
}

/// The warning for a prefix from a library that puts the name directly behind it.
fn trailing_separator(prefix: &str) -> Option<Finding> {
    let remedy = match prefix.chars().last()? {
        ':' => "remove the last colon",
        '/' | '_' | '-' | '.' => "set an empty prefix, and begin each name with this one",
        _ => return None,
    };

    let what = format!(
        "the prefix {prefix:?} gives the keys \"{}:NAME\", because a colon is added",
        prefix.escape_debug()
    );
    let advice = format!(
        "a library with the keys \"{}NAME\" does not share these locks. If it should, stop the clients that have this prefix, and {remedy}",
        prefix.escape_debug()
    );
    Some(Code::SuspiciousLocation.warning(what).with_advice(advice))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_settings_are_not_suspicious() {
        for path in ["/run/lock/a~b", "/srv/MSSQL$EXPRESS/locks", "/srv/$5"] {
            assert!(unexpanded_path(path).is_none(), "{path}");
        }
        for prefix in ["", "due:lock", "{orders}"] {
            assert!(trailing_separator(prefix).is_none(), "{prefix}");
        }
        for host in ["0", "10.0.0.1", "::1", "2001:db8::1", "null.example.com"] {
            assert!(suspicious_host(host).is_none(), "{host}");
        }
    }

    #[cfg(all(feature = "redis", feature = "file", feature = "zookeeper"))]
    #[test]
    fn only_hosts_are_checked_as_hosts() {
        use crate::backend::redis::RedisConfig;

        let urls =
            ["redis://10.0.0.1:7001/2", "file:///7001", "file:///jobs/02:30", "zookeeper://a:2181/02:30"];
        let sentinel = |master, address| RedisConfig::sentinel(master, [address]).unwrap();
        let builder = LocksBuilder::new().nodes(urls).redis(sentinel("none", "a:26379"));
        assert!(builder.warnings().is_empty(), "{:?}", builder.warnings());

        let builder =
            builder.nodes(["7002", "zookeeper://a,null", "zookeeper://null"]).redis(sentinel("m", "nil"));
        let warnings = builder.warnings();
        let hosts: Vec<_> = warnings.iter().filter_map(|found| found.text().split(' ').next()).collect();
        assert_eq!(hosts, ["7002", "null", "nil"]);
    }
}

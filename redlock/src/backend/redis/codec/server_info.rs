//! Parses a server's identity from `INFO`, and checks that the server can be a node.
//!
//! Valkey reports the Redis version that it is compatible with as `redis_version`. It uses separate
//! fields for its own version and mode.

mod refusals;

use std::time::Duration;

use crate::backend::fault::Fault;
use crate::node::{Identity, Incarnation};

/// The oldest version that is accepted.
const MIN_VERSION: (u32, u32) = (6, 0);

/// Stands for an id that the server does not report.
const NO_ID: &str = "";

/// A server that can be a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Server {
    pub(crate) run_id: String,
    /// The version of Redis, or of Valkey itself.
    pub(crate) version: String,
    /// The version of Redis that it is compatible with.
    pub(crate) compatible: String,
    pub(crate) is_valkey: bool,
    /// The replication id (`master_replid`), which identifies the history of the data. It changes
    /// if the server has been a replica.
    pub(crate) history: String,
    /// Whether the server was promoted from a replica, and so has its former master's data.
    pub(crate) was_promoted: bool,
    /// Whether the server is a member of a Cluster.
    pub(crate) is_member: bool,
    /// The uptime that the process reports.
    pub(crate) uptime: Duration,
}

impl Server {
    /// Parses the `server` and `replication` sections of `INFO`. Fails unless the server is a
    /// supported master.
    pub(crate) fn from_info(server: &str, replication: &str) -> Result<Self, Fault> {
        // These servers speak the Redis protocol, but cannot hold locks safely.
        if field(server, "garnet_version").is_some() {
            return Err(refusals::garnet());
        }
        if field(server, "kvrocks_version").is_some() {
            return Err(refusals::kvrocks());
        }

        let mode = field(server, "server_mode").or(field(server, "redis_mode"));
        if mode == Some("sentinel") {
            return Err(refusals::sentinel());
        }

        let compatible = field(server, "redis_version").ok_or_else(|| refusals::missing("redis_version"))?;
        if !is_at_least(compatible, MIN_VERSION) {
            return Err(refusals::old_version(compatible));
        }

        let run_id = id(server, "run_id")?;
        require_master(replication)?;

        let uptime = field(server, "uptime_in_seconds").and_then(|seconds| seconds.parse().ok());
        // This id is all zeros unless the server took over the replication history of another
        // master.
        let previous_history = field(replication, "master_replid2").unwrap_or_default();
        Ok(Self {
            run_id,
            version: version(server).unwrap_or(compatible).to_owned(),
            history: id(replication, "master_replid")?,
            is_member: mode == Some("cluster"),
            compatible: compatible.to_owned(),
            is_valkey: field(server, "valkey_version").is_some(),
            was_promoted: previous_history.bytes().any(|byte| byte != b'0'),
            uptime: Duration::from_secs(uptime.unwrap_or(0)),
        })
    }

    /// The name of the first id field that is missing from the server's `INFO`, if any.
    pub(crate) fn missing_id(&self) -> Option<&'static str> {
        if self.run_id == NO_ID {
            return Some("run_id");
        }
        if self.history == NO_ID {
            return Some("master_replid");
        }
        None
    }

    /// Fails unless the server reports the ids that a marker contains.
    pub(crate) fn require_ids(&self) -> Result<(), Fault> {
        self.missing_id().map_or(Ok(()), |field| Err(refusals::unguardable(field)))
    }

    /// Whether one script may access the keys of several locks. That rules out Cluster members, and
    /// servers without ids, which may be sharding proxies.
    pub(crate) fn accepts_batches(&self) -> bool {
        !self.is_member && self.missing_id().is_none()
    }

    /// Whether the ids of both show the same process with the same data.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.run_id == other.run_id && self.history == other.history
    }

    /// Whether `info`, the `server` section of an `INFO` reply, comes from this process.
    pub(crate) fn is_described_by(&self, info: &str) -> bool {
        field(info, "run_id").unwrap_or(NO_ID) == self.run_id
    }

    /// Whether the server may have scripts that were loaded into another process. Before Redis 7.0,
    /// they are replicated and persisted.
    pub(crate) fn may_inherit_scripts(&self) -> bool {
        !is_at_least(&self.compatible, (7, 0))
    }

    /// Adapts a script to this server process. From Redis 7.0 on, the script is returned unchanged.
    ///
    /// Behind a proxy, another process can take over while the client stays connected. Usually that
    /// process does not have our scripts, so calls fail. Before Redis 7.0, however, it may have
    /// inherited them, so for those versions this adds a check that makes the script refuse to run
    /// in any other process.
    pub(crate) fn bind(&self, script: String) -> String {
        let mut prelude = String::from("\n");
        // Skip the check for services that report no ids. They hide their failovers anyway, and
        // forbid INFO in scripts.
        if self.may_inherit_scripts() && self.missing_id().is_none() {
            prelude += &format!(
                "if not string.find(redis.call('INFO','server'),'run_id:{}',1,true) then \
                 return redis.error_reply('NOSCRIPT The script is for another process') end\n",
                self.run_id
            );
        }
        // Emulate the PXAT and GET options of SET, which were only added in Redis 6.2.
        if !is_at_least(&self.compatible, (6, 2)) {
            prelude += include_str!("scripts/lib/redis_6_0.lua");
        }
        // Insert the prelude after the first line, which is a comment.
        script.replacen('\n', &prelude, 1)
    }

    /// Identifies the process, if the server reports its id.
    pub(crate) fn process(&self) -> Option<Incarnation> {
        let digits = self.run_id.get(..16).unwrap_or(&self.run_id);
        u64::from_str_radix(digits, 16).ok().map(Incarnation::new)
    }

    pub(crate) fn identity(&self) -> Identity {
        let instance = Some(self.run_id.clone()).filter(|id| id != NO_ID);
        Identity {
            instance,
            processes: Vec::from_iter(self.process()),
            version: Some(self.version.clone()),
            ..Identity::default()
        }
    }
}

/// Reads an id field. The id is embedded in scripts and in the marker, so only digits and lowercase
/// letters are accepted.
fn id(info: &str, name: &str) -> Result<String, Fault> {
    let id = field(info, name).unwrap_or(NO_ID);
    let is_plain = id.bytes().all(|byte| byte.is_ascii_digit() || byte.is_ascii_lowercase());
    if id.len() > 64 || !is_plain {
        return Err(refusals::missing(name));
    }

    Ok(id.to_owned())
}

fn require_master(replication: &str) -> Result<(), Fault> {
    match field(replication, "role") {
        Some("master") => Ok(()),
        Some(role @ ("slave" | "replica")) => Err(refusals::replica(role, replication)),
        Some("active-replica") => Err(refusals::active_replica()),
        _ => Err(refusals::missing("role")),
    }
}

/// Returns the value of an `INFO` field, or `None` if it is missing or empty.
pub(crate) fn field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    // A new client reads dozens of fields, and a search is several times cheaper than splitting the
    // text into lines.
    for (start, _) in info.match_indices(name) {
        let (before, rest) = info.split_at(start);
        let starts_line = before.is_empty() || before.ends_with('\n');

        if starts_line && let Some(after_colon) = rest[name.len()..].strip_prefix(':') {
            let value = after_colon.lines().next()?.trim();
            return Some(value).filter(|value| !value.is_empty());
        }
    }
    None
}

/// The server's own version in its INFO.
pub(crate) fn version(info: &str) -> Option<&str> {
    field(info, "valkey_version").or_else(|| field(info, "redis_version"))
}

pub(crate) fn is_at_least(version: &str, minimum: (u32, u32)) -> bool {
    let mut numbers = version.split(['.', '-']).map(str::parse::<u32>);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(major)), Some(Ok(minor))) => (major, minor) >= minimum,
        _ => false,
    }
}

/// Whether this process has ever received data from a master, by its `INFO all`. `None` if that is
/// unknown: Redis 6 does not count those bytes, and `CONFIG RESETSTAT` clears the count.
pub(crate) fn has_replicated(info: &str) -> Option<bool> {
    if field(info, "total_net_repl_input_bytes")? != "0" {
        return Some(true);
    }
    if were_statistics_reset(info) { None } else { Some(false) }
}

/// `CONFIG RESETSTAT` is counted after it has run, so it always leaves its own entry.
pub(crate) fn were_statistics_reset(info: &str) -> bool {
    field(info, "cmdstat_config|resetstat").is_some_and(|counts| !counts.starts_with("calls=0,"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::NodeErrorKind;

    const MASTER: &str = "# Replication\r\nrole:master\r\nmaster_replid:77aa\r\nmaster_replid2:00\r\n";

    fn server(version: &str) -> String {
        format!(
            "# Server\r\nredis_version:{version}\r\nredis_mode:standalone\r\nrun_id:0a1b\r\nuptime_in_seconds:7\r\n"
        )
    }

    #[test]
    fn a_master_from_6_0_on_can_be_a_node() {
        for version in ["6.0.16", "6.2.0", "7.0.15", "7.2.4", "10.0.0-rc1", "255.255.255"] {
            let judged = Server::from_info(&server(version), MASTER).unwrap();
            let (run_id, history) = ("0a1b".to_owned(), "77aa".to_owned());
            let uptime = Duration::from_secs(7);
            let version = version.to_owned();
            let compatible = version.clone();
            let is_member = false;
            let is_valkey = false;
            let was_promoted = false;
            assert_eq!(
                judged,
                Server { run_id, version, history, was_promoted, is_member, compatible, is_valkey, uptime }
            );
        }
    }

    #[test]
    fn field_matches_only_a_whole_name_at_the_start_of_a_line() {
        let info = "first:1\r\nasync_loading:2\r\nloading_eta:3\r\npath:/é/loading:4\r\nloading:5\nloading:6\r\n\
                    empty:\r\nlast:a:b";

        assert_eq!(field(info, "first"), Some("1"));
        assert_eq!(field(info, "loading"), Some("5"));
        assert_eq!(field(info, "last"), Some("a:b"));
        for name in ["empty", "eta", "async", "a", "b"] {
            assert_eq!(field(info, name), None, "{name}");
        }
    }

    #[test]
    fn valkey_has_fields_of_its_own() {
        let valkey = "redis_version:7.2.4\r\nvalkey_version:9.1.2\r\nserver_mode:cluster\r\nrun_id:0a1b\r\n";
        let judged = Server::from_info(valkey, MASTER).unwrap();
        assert_eq!((judged.version.as_str(), judged.is_member, judged.is_valkey), ("9.1.2", true, true));
    }

    #[test]
    fn script_checks_the_run_id_before_redis_7() {
        let bound = |version| {
            Server::from_info(&server(version), MASTER).unwrap().bind("-- redlock\nreturn 1".to_owned())
        };
        assert_eq!(bound("7.0.0"), "-- redlock\nreturn 1");
        let old = bound("6.2.5");
        assert!(old.starts_with("-- redlock\nif not ") && old.contains("'run_id:0a1b'"), "{old}");
        assert!(old.ends_with("process') end\nreturn 1"), "{old}");
    }

    #[test]
    fn promoted_replica_is_detected_by_replication_history() {
        let promoted = MASTER.replace("replid2:00", "replid2:0c");
        assert!(Server::from_info(&server("7.0.0"), &promoted).unwrap().was_promoted);
    }

    #[test]
    fn an_old_server_is_refused_by_its_version() {
        for version in ["5.9.103", "5.0.14", "x", "6", "6.x"] {
            let failure = Server::from_info(&server(version), MASTER).unwrap_err();
            assert_eq!(failure.kind, NodeErrorKind::Unsupported);
            assert!(failure.to_string().contains(version), "{}", failure.to_string());
        }
    }

    #[test]
    fn a_replica_is_refused_and_its_master_named() {
        let replica = "role:slave\r\nmaster_host:10.0.0.1\r\nmaster_port:6379\r\n";
        let failure = Server::from_info(&server("7.0.0"), replica).unwrap_err();
        assert_eq!(failure.kind, NodeErrorKind::ReadOnly);
        assert!(failure.to_string().contains("10.0.0.1:6379"), "{}", failure.to_string());
    }

    #[test]
    fn incomplete_or_unsafe_info_is_refused() {
        let odd = "redis_version:7.0.0\r\nrun_id:a b\r\n";
        for (server, replication) in [("", MASTER), (odd, MASTER), (&server("7.0.0")[..], "")] {
            assert_eq!(Server::from_info(server, replication).unwrap_err().kind, NodeErrorKind::Protocol);
        }
    }
}

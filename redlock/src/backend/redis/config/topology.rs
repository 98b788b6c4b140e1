//! How a node finds its server: at a fixed address, through sentinels, or through the members of a
//! Cluster.

use std::sync::Arc;

use super::RedisConfig;
use crate::backend::settings::config_error::StoreConfigError;
use crate::backend::settings::typos;
use crate::env::Env;
use crate::node::Node;
use crate::protections::Protections;

/// How the server is found from the configured endpoints.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Topology {
    /// The only endpoint is the master.
    Fixed,
    /// The endpoints are sentinels, which name the master.
    Sentinel { master_name: String, start: Starter },
    /// The master of each slot is found by asking the endpoints, and the other members that they report.
    Cluster,
}

/// Creates a node behind sentinels. A builder only reaches Sentinel's code through this pointer, so
/// the linker can drop that code from a program that never configures sentinels.
#[derive(Debug, Clone, Copy, Eq)]
pub(crate) struct Starter(pub(crate) fn(RedisConfig, Arc<dyn Env>, Protections) -> Started);

pub(crate) type Started = Result<Arc<dyn Node>, StoreConfigError>;

impl PartialEq for Starter {
    /// There is only one such function, but its address can differ between code units.
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Topology {
    pub(crate) fn sentinel(master_name: &str, start: Starter) -> Result<Self, StoreConfigError> {
        let master_name = typos::trim(master_name).to_owned();
        if !is_master_name(&master_name) {
            let problem = "the name of the master is empty, is a URL, or has an invisible character; expected the \
                           name in the sentinels' own configuration (`sentinel monitor NAME ...`)";
            return Err(StoreConfigError::setting("masterName", problem));
        }
        Ok(Self::Sentinel { master_name, start })
    }

    pub(crate) fn has_sentinels(&self) -> bool {
        matches!(self, Self::Sentinel { .. })
    }
}

/// Sentinel accepts any name without control characters. The name is printed as part of the node's
/// address, so a URL is refused as well, which may contain a password.
fn is_master_name(name: &str) -> bool {
    let is_unprintable = name.contains(char::is_control) || name.ends_with(char::is_whitespace);
    !name.is_empty() && !is_unprintable && !name.contains("://")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_address_is_complete_and_hides_secrets() {
        let config =
            RedisConfig::sentinel("my.master-1", ["10.0.0.1", "Redis-2:7000", "[::1]:26380"]).unwrap();
        let config = config.password("s3cret").sentinel_username("watcher").sentinel_password("s3cret");
        let address = "sentinel:my.master-1@10.0.0.1:26379,redis-2:7000,[::1]:26380";
        assert_eq!(config.address(), address);
        assert_eq!(config.clone().db(2).address(), format!("{address}/2"));
        assert!(!format!("{config:?}").contains("s3cret"));
        let config = RedisConfig::cluster(["10.0.0.1:7000", "10.0.0.2"]).unwrap();
        assert_eq!(config.address(), "cluster:10.0.0.1:7000,10.0.0.2:6379");
    }

    #[test]
    fn addresses_that_cannot_be_used_are_refused_by_their_number() {
        let cluster = |addresses: &[&str]| RedisConfig::cluster(addresses.to_vec()).unwrap_err();
        assert_eq!(cluster(&[]), StoreConfigError::NoAddresses { of: "Cluster members" });
        for bad in ["redis://:s3cret@h", "u:s3cret@h:1", ":1", "A:6379"] {
            let error = cluster(&["a", bad]);
            assert!(matches!(error, StoreConfigError::Address { number: 2, .. }), "{bad}");
            assert!(!error.to_string().contains("s3cret"));
        }
    }

    #[test]
    fn master_may_have_any_printable_name_but_a_url() {
        for name in ["orders+shard1+east", "a b", "a:b/c@d", "ä", &"a".repeat(129)] {
            assert!(RedisConfig::sentinel(name, ["h"]).is_ok(), "{name}");
        }
        for name in ["", "a\nb", "a\u{a0}", "redis://:s3cret@h"] {
            let result = RedisConfig::sentinel(name, ["h"]);
            assert!(matches!(result, Err(StoreConfigError::Setting { key: "masterName", .. })), "{name}");
        }
    }

    #[test]
    fn conflicting_settings_are_refused() {
        let refused = |config: RedisConfig| match config.validate() {
            Err(StoreConfigError::Setting { key, .. }) => key,
            other => panic!("{other:?}"),
        };
        assert_eq!(refused(RedisConfig::new("h").sentinel_password("x")), "sentinelPassword");
        let cluster = RedisConfig::cluster(["h"]).unwrap();
        assert_eq!(refused(cluster.clone().db(1)), "db");
        assert_eq!(refused(cluster.clone().restart_guard(true)), "restartGuard");
        assert!(cluster.db(0).validate().is_ok());
    }
}

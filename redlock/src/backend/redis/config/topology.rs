//! How a node finds its server: at a fixed address, through sentinels, or through the members of a
//! Cluster.

use super::RedisConfigError;
use crate::backend::common::endpoint::{Endpoint, ListError};
use crate::backend::common::typos;

/// How the server is found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Topology {
    /// The master is at the configuration's own host and port.
    Fixed,
    /// The master is found by asking these sentinels.
    Sentinel { master_name: String, sentinels: Vec<Endpoint> },
    /// The master of each slot is found by asking these Cluster members, and the other members that
    /// they report.
    Cluster { seeds: Vec<Endpoint> },
}

impl Topology {
    pub(crate) fn has_sentinels(&self) -> bool {
        matches!(self, Self::Sentinel { .. })
    }

    /// The listed sentinels.
    pub(crate) fn sentinels(&self) -> &[Endpoint] {
        if let Self::Sentinel { sentinels, .. } = self { sentinels } else { &[] }
    }

    /// The sentinels or seeds that are given as a host name rather than an IP address.
    pub(crate) fn named_hosts(&self) -> impl Iterator<Item = &Endpoint> {
        let hosts = match self {
            Self::Fixed => &[][..],
            Self::Sentinel { sentinels: hosts, .. } | Self::Cluster { seeds: hosts } => hosts,
        };
        hosts.iter().filter(|host| host.is_name())
    }

    pub(crate) fn sentinel(
        master_name: String,
        sentinels: Vec<impl AsRef<str>>,
    ) -> Result<Self, RedisConfigError> {
        let master_name = typos::trim(&master_name).to_owned();
        if !is_master_name(&master_name) {
            return Err(RedisConfigError::MasterName);
        }
        const PORT: u16 = 26379;
        Ok(Self::Sentinel { master_name, sentinels: addresses(&sentinels, "sentinels", PORT)? })
    }

    pub(crate) fn cluster(seeds: Vec<impl AsRef<str>>) -> Result<Self, RedisConfigError> {
        const PORT: u16 = 6379;
        Ok(Self::Cluster { seeds: addresses(&seeds, "Cluster members", PORT)? })
    }
}

/// Sentinel accepts any name without control characters. The name is printed as part of the node's
/// address, so a URL is refused as well, which may contain a password.
fn is_master_name(name: &str) -> bool {
    let is_unprintable = name.contains(char::is_control) || name.ends_with(char::is_whitespace);
    !name.is_empty() && !is_unprintable && !name.contains("://")
}

fn addresses(
    texts: &[impl AsRef<str>],
    of: &'static str,
    port: u16,
) -> Result<Vec<Endpoint>, RedisConfigError> {
    Endpoint::parse_list(typos::without_last_comma(texts), port).map_err(|error| match error {
        ListError::Empty => RedisConfigError::NoAddresses { of },
        ListError::TooLong => RedisConfigError::TooManyAddresses { of },
        ListError::Invalid { number, .. } => RedisConfigError::Address { number, of },
        ListError::Duplicate { endpoint, .. } => {
            RedisConfigError::DuplicateAddress { address: endpoint.to_string(), of }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::super::RedisConfig;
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
        let of = "Cluster members";
        assert_eq!(cluster(&[]), RedisConfigError::NoAddresses { of });
        for bad in
            ["redis://:s3cret@h", "u:s3cret@h:1", "h:0", "h:x", "h:1/2", "h h", ":1", "h?x", "h#x", "::1"]
        {
            let error = cluster(&["a:1", bad]);
            assert_eq!(error, RedisConfigError::Address { number: 2, of }, "{bad}");
            assert!(!error.to_string().contains("s3cret"));
        }
        let address = "a:6379".to_owned();
        assert_eq!(cluster(&["a", "A:6379"]), RedisConfigError::DuplicateAddress { address, of });
    }

    #[test]
    fn master_may_have_any_printable_name_but_a_url() {
        for name in ["orders+shard1+east", "a b", "a:b/c@d", "ä", &"a".repeat(129)] {
            assert!(RedisConfig::sentinel(name, ["h"]).is_ok(), "{name}");
        }
        for name in ["", "a\nb", "a\u{a0}", "redis://:s3cret@h"] {
            assert_eq!(
                RedisConfig::sentinel(name, ["h"]).unwrap_err(),
                RedisConfigError::MasterName,
                "{name}"
            );
        }
    }

    #[test]
    fn conflicting_settings_are_refused() {
        let refused = |config: RedisConfig| config.validate().unwrap_err();
        assert_eq!(refused(RedisConfig::new("h").sentinel_password("x")), RedisConfigError::NoSentinels);
        let cluster = RedisConfig::cluster(["h"]).unwrap();
        assert_eq!(refused(cluster.clone().db(1)), RedisConfigError::ClusterDatabase { db: 1 });
        assert_eq!(refused(cluster.clone().restart_guard(true)), RedisConfigError::ClusterGuard);
        assert!(cluster.db(0).validate().is_ok());
    }
}

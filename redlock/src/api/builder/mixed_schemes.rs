//! Protects against a mistake in lists such as `rediss://A,B,C`, where B and C have no scheme and
//! therefore mean Redis without TLS.
//!
//! Such a list is not rejected, because the mix may be intended. Instead, the client warns of it,
//! and suggests the scheme if a server does not reply.

use super::{LocksBuilder, NodeConfig};
use crate::api::preflight::Report;
use crate::node::Code;

impl LocksBuilder {
    /// Guesses the scheme that the user may have forgotten on some nodes. This is a TLS scheme if
    /// any node uses TLS. Otherwise it is the first node's scheme, unless that is plain Redis.
    pub(super) fn likely_scheme(&self) -> Option<&'static str> {
        if let Some(scheme) = self.tls_scheme() {
            return Some(scheme);
        }

        match self.node_configs().next()?.scheme()? {
            "redis" => None,
            other_store => Some(other_store),
        }
    }

    /// The scheme of the first server with TLS.
    fn tls_scheme(&self) -> Option<&'static str> {
        self.node_configs().find_map(|node| if node.has_tls() { node.scheme() } else { None })
    }

    /// Applies [`NodeConfig::refuse_omitted_database`] to each URL of the list.
    #[cfg(feature = "redis")]
    pub(super) fn refuse_omitted_database(&self) -> Result<(), super::BuildError> {
        use crate::backend::redis::RedisConfig;

        let mut earlier = Vec::new();
        for (index, source) in self.nodes.iter().enumerate() {
            let super::Source::Url(url) = source else { continue };
            // An invalid URL is reported when its node starts.
            let Ok(node) = self.config_of_url(url) else { continue };

            if let Err(reason) = node.refuse_omitted_database(url, &earlier) {
                return Err(super::BuildError::from(RedisConfig::bad_url(reason)).at_node(index));
            }
            earlier.push(node);
        }

        Ok(())
    }

    /// Adds a warning for each Redis without TLS, if another node of the list has TLS.
    pub(super) fn add_plain_text_warnings(&self, report: &mut Report) {
        let Some(scheme) = self.tls_scheme() else { return };
        for node in self.node_configs() {
            if node.scheme() == Some("redis") {
                let what = "is configured without TLS, although other nodes of the list have it";
                let advice =
                    format!("enable TLS on every server, and repeat the scheme: {scheme}://A,{scheme}://B");
                let finding = Code::MixedSchemes.warning(what).with_advice(advice);
                report.add(finding.about(node.address().into()));
            }
        }
    }
}

impl NodeConfig {
    /// Records the scheme that the user may have meant for this node, for the error if its server
    /// does not reply. Only Redis needs that, because it is the store of an address without a scheme.
    pub(super) fn with_likely_scheme(mut self, scheme: Option<&'static str>) -> Self {
        if self.scheme() == Some("redis")
            && let Some(access) = self.access_mut()
        {
            access.likely_scheme = scheme;
        }
        self
    }

    /// Rejects a list such as `redis://A/2,B,C`. B and C would use database 0, so this client would
    /// not share their locks with clients that write `/2` for every node.
    #[cfg(feature = "redis")]
    pub(crate) fn refuse_omitted_database(&self, text: &str, earlier: &[Self]) -> Result<(), String> {
        let Some(db) = earlier.first().and_then(Self::named_database) else { return Ok(()) };
        let is_explicit = text.contains("://") || self.named_database().is_some();
        if db == 0 || is_explicit {
            return Ok(());
        }

        Err(format!(
            "it would use database 0, but the first node has database {db}; write a URL for each node: \
             redis://A/{db},redis://B/{db}, or redis://B/0 if that is intended"
        ))
    }

    #[cfg(feature = "redis")]
    fn named_database(&self) -> Option<u32> {
        match self {
            Self::Redis(config) => config.db,
            _ => None,
        }
    }
}

//! Guards lists such as `rediss://A,B,C`, in which B and C mean Redis in plain text.
//!
//! Such a list is not refused, because it may really mix servers. The rule for every store is: if any setting asks for
//! TLS, a server without TLS gets its password only after it has replied in plain text.

use super::{LocksBuilder, NodeConfig};
use crate::api::preflight::{Finding, FindingKind, Report, Severity};

impl LocksBuilder {
    /// The scheme that plain nodes may lack: one with TLS, or else that of another store at the start of the list.
    pub(super) fn likely_scheme(&self) -> Option<&'static str> {
        let expected = || self.node_configs().find_map(|mut node| node.access_mut()?.likely_scheme);
        let first = || self.node_configs().next()?.scheme().filter(|&scheme| scheme != "redis");
        self.tls_scheme().or_else(expected).or_else(first)
    }

    fn tls_scheme(&self) -> Option<&'static str> {
        self.node_configs().find_map(|mut node| node.scheme().filter(|_| node.has_tls()))
    }

    #[cfg(feature = "redis")]
    pub(super) fn refuse_omitted_database(&self) -> Result<(), super::BuildError> {
        use crate::backend::redis::RedisConfigError::Malformed;

        let mut earlier = Vec::new();
        for (index, source) in self.nodes.iter().enumerate() {
            // An invalid URL is reported when its node starts.
            if let super::Source::Url(url) = source
                && let Ok(node) = self.config_of_url(url)
            {
                let refused = |reason| super::BuildError::from(Malformed { reason }).at_node(index);
                node.refuse_omitted_database(url, &earlier).map_err(refused)?;
                earlier.push(node);
            }
        }
        Ok(())
    }

    pub(super) fn add_plain_text_warnings(&self, report: &mut Report) {
        let Some(scheme) = self.tls_scheme() else { return };
        for mut node in self.node_configs() {
            if node.scheme() == Some("redis") {
                let what = "is configured without TLS, although other nodes of the list have it".to_owned();
                let advice =
                    format!("give every server TLS, and repeat the scheme: {scheme}://A,{scheme}://B");
                let kind = FindingKind::Other { severity: Severity::Warning, what, advice: Some(advice) };
                report.add(Finding::new(Some(node.address().into()), kind));
            }
        }
    }
}

impl NodeConfig {
    /// Records that a setting asks for TLS, although it does not apply to this node.
    #[cfg(feature = "config")]
    pub(crate) fn expect_tls(&mut self) {
        let scheme = self.schemes().filter(|_| !self.has_tls()).map(|(_, tls)| tls);
        if let Some(access) = self.access_mut() {
            access.likely_scheme = scheme;
        }
    }

    pub(super) fn with_likely_scheme(mut self, scheme: Option<&'static str>) -> Self {
        let (own, own_tls) = (self.scheme(), self.schemes().map(|(_, tls)| tls));
        let greeting = own.and_then(greeting);
        let Some(access) = self.access_mut() else { return self };
        let scheme = scheme.or(access.likely_scheme);
        if own == Some("redis") {
            access.likely_scheme = scheme;
        } else {
            let expects_tls = scheme.is_some_and(|scheme| scheme.ends_with('s'));
            access.greeting = greeting.filter(|_| expects_tls && access.login.password.is_some());
            access.likely_scheme = access.greeting.and(own_tls);
        }
        self
    }

    /// Refuses `redis://A/2,B,C`, which would have other locks on B and C than the URLs with `/2` for each node.
    #[cfg(feature = "redis")]
    pub(crate) fn refuse_omitted_database(&self, text: &str, earlier: &[Self]) -> Result<(), String> {
        let named = earlier.first().and_then(Self::named_database).filter(|&db| db != 0);
        match named.filter(|_| !text.contains("://") && self.named_database().is_none()) {
            Some(db) => Err(format!(
                "it would use database 0, but the first node has database {db}; write a URL for each node: \
                 redis://A/{db},redis://B/{db}, or redis://B/0 if that is meant"
            )),
            None => Ok(()),
        }
    }

    #[cfg(feature = "redis")]
    fn named_database(&self) -> Option<u32> {
        match self {
            Self::Redis(config) => config.db,
            _ => None,
        }
    }
}

/// A request to which a server with this plain scheme replies without a login.
fn greeting(scheme: &str) -> Option<&'static [u8]> {
    match scheme {
        "memcached" => Some(b"version\r\n"),
        // The preface of HTTP/2, with an empty SETTINGS frame.
        "etcd" => Some(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0"),
        // A server that does not allow this command replies too.
        "zookeeper" => Some(b"ruok\n"),
        _ => None,
    }
}

//! Guards lists such as `rediss://A,B,C`, in which B and C mean Redis in plain text.
//!
//! Such a list is not refused, because it may really mix servers.

use super::{LocksBuilder, NodeConfig};
use crate::api::preflight::{Finding, FindingKind, Report, Severity};

impl LocksBuilder {
    /// The scheme that plain Redis nodes may lack: one with TLS, or else that of another store at the start of the list.
    pub(super) fn likely_scheme(&self) -> Option<&'static str> {
        self.tls_scheme().or_else(|| self.node_configs().next()?.scheme().filter(|&scheme| scheme != "redis"))
    }

    fn tls_scheme(&self) -> Option<&'static str> {
        self.node_configs().find_map(|mut node| node.scheme().filter(|_| node.has_tls()))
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
    pub(super) fn with_likely_scheme(mut self, scheme: Option<&'static str>) -> Self {
        let is_plain_redis = self.scheme() == Some("redis");
        if let Some(access) = self.access_mut() {
            access.likely_scheme = scheme.or(access.likely_scheme).filter(|_| is_plain_redis);
        }
        self
    }
}

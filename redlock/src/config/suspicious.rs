//! Warns of settings that are valid, but were probably damaged by a template or an environment
//! file.
//!
//! They are neither rejected nor corrected, because running clients may hold locks with them. The
//! warnings are not preflight findings either, because `strict` must accept them.

use std::collections::BTreeSet;
use std::num::NonZeroU16;

use crate::api::builder::NodeConfig;
use crate::node::Code;
use crate::telemetry::events;

const PORT_ADVICE: &str = "repeat the host for each port, as in HOST:7001,HOST:7002";
const LOCATION_ADVICE: &str = "it is used as it is, so clients with the intended value use other locks. Stop \
                               the clients that have this one, and correct it";

/// Logs each problem once, even if several nodes have it.
pub(super) fn warn(nodes: &[NodeConfig]) {
    let mut warnings = BTreeSet::new();
    for node in nodes {
        for port in ports_as_hosts(&node.address()) {
            let finding = format!("{port} is used as a host name, but looks like a port");
            warnings.insert((finding, Code::SuspiciousHost, PORT_ADVICE));
        }
        for (setting, text) in node.location() {
            if let Some(damage) = damage(text) {
                warnings.insert((
                    format!("the {setting} {text:?} {damage}"),
                    Code::SuspiciousLocation,
                    LOCATION_ADVICE,
                ));
            }
        }
    }

    for (finding, code, advice) in warnings {
        events::preflight_warning("", code.name(), &finding, advice);
    }
}

/// The hosts in a node's address that are port numbers, as after `HOST:7001,7002`.
fn ports_as_hosts(address: &str) -> Vec<NonZeroU16> {
    // A path can have numbers and colons too.
    let without_scheme = address.split_once("://").map_or(address, |(_, rest)| rest);
    let endpoints = without_scheme.split_once('/').map_or(without_scheme, |(endpoints, _)| endpoints);

    let mut ports = Vec::new();
    for endpoint in endpoints.split([',', '@']) {
        let Some((before_port, _)) = endpoint.rsplit_once(':') else { continue };

        // The address of a Cluster begins with a label.
        let host = before_port.strip_prefix("cluster:").unwrap_or(before_port);
        ports.extend(host.parse::<NonZeroU16>().ok());
    }

    ports
}

/// Describes what is probably wrong with a text. The command has the same rules for lock names, in
/// its `names.rs`.
fn damage(text: &str) -> Option<&'static str> {
    if text.contains(['\r', '\n']) {
        return Some("contains a carriage return or a line break");
    }
    if text != text.trim() {
        return Some("begins or ends with white space");
    }
    if is_quoted(text, '"') || is_quoted(text, '\'') {
        return Some("includes its quotation marks");
    }
    // A dollar sign alone is common in real names, such as `V$SESSION`.
    if text.contains("${") || text.contains("$(") {
        return Some("contains a variable that was not expanded");
    }

    None
}

/// Whether one pair of quotes encloses the whole text.
fn is_quoted(text: &str, quote: char) -> bool {
    let inner = text.strip_prefix(quote).and_then(|rest| rest.strip_suffix(quote));
    inner.is_some_and(|inner| !inner.contains(quote))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_settings_are_not_suspicious() {
        for text in
            ["", "due:lock", "{orders}", "o'brien", "V$SESSION", "'a' or 'b'", "5$", "/run/lock/my app"]
        {
            assert_eq!(damage(text), None, "{text}");
        }
        for address in [
            "0:6379",
            "10.0.0.1:7001/2",
            "[::1]:7001",
            "[2001:db8::1]:1",
            "file:///7001",
            "file:///jobs/02:30",
            "zookeeper://a:2181/02:30",
            "memory",
        ] {
            assert_eq!(ports_as_hosts(address), [], "{address}");
        }
    }
}

//! Merges the findings of a node whose keys are sharded across several servers.

use crate::node::{Detail, Finding, Severity};

/// Merges the servers' findings, without duplicates. A check passes only if all servers pass it. If
/// only some servers have a problem, an extra note names them.
pub(crate) fn merge(servers: &[(impl AsRef<str>, Vec<Finding>)]) -> Vec<Finding> {
    let mut merged: Vec<Finding> = Vec::new();
    for finding in servers.iter().flat_map(|(_, findings)| findings) {
        let text = finding.text();
        let is_known =
            merged.iter().any(|known| known.text() == text && cannot_grant(known) == cannot_grant(finding));
        if is_known {
            continue;
        }

        let affected = servers_with(finding, servers);
        if affected.len() == servers.len() {
            merged.push(finding.clone());
        } else if finding.severity() != Severity::Good {
            let what = format!("only on {}: {text}", affected.join(", "));
            merged.push(finding.clone());
            merged.push(Finding::new(finding.code(), Severity::Note, what));
        }
    }
    merged
}

/// Whether the finding means that the server cannot grant locks. The text of a finding about memory
/// cannot show this, because its numbers are rounded.
fn cannot_grant(finding: &Finding) -> bool {
    matches!(finding.detail, Detail::CannotGrant { .. })
}

/// The addresses of the servers with a finding like this one.
fn servers_with<'a>(finding: &Finding, servers: &'a [(impl AsRef<str>, Vec<Finding>)]) -> Vec<&'a str> {
    let affected =
        servers.iter().filter(|(_, findings)| findings.iter().any(|other| is_alike(finding, other)));
    affected.map(|(address, _)| address.as_ref()).collect()
}

fn is_alike(one: &Finding, other: &Finding) -> bool {
    one.code() == other.code() && one.severity() == other.severity()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::{Code, NodeErrorKind};

    #[test]
    fn one_evicting_server_fails_the_check_and_is_named() {
        let durable = Code::Durable.good("syncs");
        let merged = merge(&[
            ("a:1", vec![durable.clone(), Finding::never_evicts()]),
            ("b:1", vec![durable, Code::Eviction.error("evicts locks")]),
        ]);

        let found: Vec<_> =
            merged.iter().map(|found| (found.code(), found.severity(), found.text())).collect();
        let expected = [
            ("durable", Severity::Good, "syncs"),
            ("eviction", Severity::Error, "evicts locks"),
            ("eviction", Severity::Note, "only on b:1: evicts locks"),
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn nearly_full_server_does_not_hide_a_full_one() {
        let nearly_full = Code::MemoryNearlyFull.warning("uses 16.0 MiB of 16.0 MiB");
        let full = nearly_full.clone().blocking(NodeErrorKind::ReadOnly);

        let merged = merge(&[("a:1", vec![nearly_full]), ("b:1", vec![full])]);

        assert!(merged.iter().any(cannot_grant), "{merged:?}");
    }
}

//! Merges the findings of a Cluster's masters into those of one node.

use std::mem::discriminant;

use crate::node::{FindingKind, Severity};

/// Returns each finding once. A check passes only if all masters pass it. A note names the masters with a problem
/// that others do not have.
pub(super) fn merge(masters: &[(&str, Vec<FindingKind>)]) -> Vec<FindingKind> {
    let mut merged: Vec<FindingKind> = Vec::new();
    for finding in masters.iter().flat_map(|(_, findings)| findings) {
        let text = finding.to_string();
        let is_known = merged.iter().any(|known| known.to_string() == text);
        if is_known || matches!(finding, FindingKind::ClusterMember) {
            continue;
        }

        let affected = masters_with(finding, masters);
        if affected.len() == masters.len() {
            merged.push(finding.clone());
        } else if finding.severity() != Severity::Good {
            let what = format!("only on {}: {text}", affected.join(", "));
            merged.push(finding.clone());
            merged.push(FindingKind::Other { severity: Severity::Note, what, advice: None });
        }
    }
    merged
}

/// The addresses of the masters with a finding like this one.
fn masters_with<'a>(finding: &FindingKind, masters: &[(&'a str, Vec<FindingKind>)]) -> Vec<&'a str> {
    let affected =
        masters.iter().filter(|(_, findings)| findings.iter().any(|other| is_alike(finding, other)));
    affected.map(|(address, _)| *address).collect()
}

fn is_alike(one: &FindingKind, other: &FindingKind) -> bool {
    discriminant(one) == discriminant(other) && one.severity() == other.severity()
}

/// The note that every Cluster gets, in place of [`FindingKind::ClusterMember`].
pub(super) fn no_restart_guard() -> FindingKind {
    FindingKind::Other {
        severity: Severity::Note,
        what: "is a Cluster, which has no restart guard: after a failover or restart it can grant \
               a held lock again"
            .to_owned(),
        advice: Some("use independent masters if two holders would do harm".to_owned()),
    }
}

#[test]
fn one_evicting_master_fails_the_check_and_is_named() {
    let evicts = FindingKind::Evicts { policy: "volatile-lru".to_owned(), maxmemory: 1 };
    let merged = merge(&[
        ("a:1", vec![FindingKind::Durable, FindingKind::NeverEvicts]),
        ("b:1", vec![FindingKind::Durable, evicts]),
    ]);
    let [FindingKind::Durable, FindingKind::Evicts { .. }, note] = &merged[..] else { panic!("{merged:?}") };
    assert!(note.to_string().starts_with("only on b:1: "), "{note}");
}

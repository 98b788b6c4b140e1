//! Merges the findings of a Cluster's masters into those of one node.

use std::mem::discriminant;

use crate::node::{FindingKind, Severity};

/// Returns each finding once. A check passes only if all masters pass it. A note names the masters with a problem
/// that others do not have.
pub(super) fn merge(masters: &[(&str, Vec<FindingKind>)]) -> Vec<FindingKind> {
    let mut merged: Vec<FindingKind> = Vec::new();
    for finding in masters.iter().flat_map(|(_, findings)| findings) {
        let text = finding.to_string();
        if matches!(finding, FindingKind::ClusterMember)
            || merged.iter().any(|known| known.to_string() == text)
        {
            continue;
        }
        let is_alike = |other: &FindingKind| {
            discriminant(other) == discriminant(finding) && other.severity() == finding.severity()
        };
        let affected: Vec<&str> = masters
            .iter()
            .filter(|(_, findings)| findings.iter().any(is_alike))
            .map(|(address, _)| *address)
            .collect();
        if affected.len() == masters.len() {
            merged.push(finding.clone());
        } else if finding.severity() != Severity::Good {
            let what = format!("only on {}: {text}", affected.join(", "));
            merged.extend([
                finding.clone(),
                FindingKind::Other { severity: Severity::Note, what, advice: None },
            ]);
        }
    }
    merged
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

//! Merges the findings of a node whose keys are sharded across several servers.

use crate::node::{CodedKind, FindingKind, Severity};

/// Merges the servers' findings, without duplicates. A check passes only if all servers pass it. If
/// only some servers have a problem, an extra note names them.
pub(crate) fn merge(servers: &[(impl AsRef<str>, Vec<CodedKind>)]) -> Vec<CodedKind> {
    let mut merged: Vec<CodedKind> = Vec::new();
    for finding in servers.iter().flat_map(|(_, findings)| findings) {
        let text = finding.to_string();
        let is_known =
            merged.iter().any(|known| known.to_string() == text && is_full(known) == is_full(finding));
        if is_known {
            continue;
        }

        let affected = servers_with(finding, servers);
        if affected.len() == servers.len() {
            merged.push(finding.clone());
        } else if finding.severity() != Severity::Good {
            let what = format!("only on {}: {text}", affected.join(", "));
            merged.push(finding.clone());
            merged.push(finding.code.note(what));
        }
    }
    merged
}

/// Whether the finding means that the server is too full to grant locks. The finding's text cannot
/// show this, because its numbers are rounded.
fn is_full(finding: &CodedKind) -> bool {
    matches!(finding.kind, FindingKind::MemoryNearlyFull { used, maxmemory } if used >= maxmemory)
}

/// The addresses of the servers with a finding like this one.
fn servers_with<'a>(finding: &CodedKind, servers: &'a [(impl AsRef<str>, Vec<CodedKind>)]) -> Vec<&'a str> {
    let affected =
        servers.iter().filter(|(_, findings)| findings.iter().any(|other| is_alike(finding, other)));
    affected.map(|(address, _)| address.as_ref()).collect()
}

fn is_alike(one: &CodedKind, other: &CodedKind) -> bool {
    one.code == other.code && one.severity() == other.severity()
}

#[test]
fn one_evicting_server_fails_the_check_and_is_named() {
    let evicts = FindingKind::Evicts { policy: "volatile-lru".to_owned(), maxmemory: 1 };
    let merged = merge(&[
        ("a:1", vec![FindingKind::Durable.into(), FindingKind::NeverEvicts.into()]),
        ("b:1", vec![FindingKind::Durable.into(), evicts.into()]),
    ]);
    let [durable, evicts, note] = &merged[..] else { panic!("{merged:?}") };
    assert!(
        matches!(durable.kind, FindingKind::Durable) && matches!(evicts.kind, FindingKind::Evicts { .. })
    );
    assert_eq!(note.code, evicts.code);
    assert!(note.to_string().starts_with("only on b:1: "), "{note}");
}

#[test]
fn nearly_full_server_does_not_hide_a_full_one() {
    let maxmemory = 16 << 20;
    let usage = |used| vec![FindingKind::MemoryNearlyFull { used, maxmemory }.into()];

    let merged = merge(&[("a:1", usage(maxmemory - 1)), ("b:1", usage(maxmemory + 1))]);

    assert!(merged.iter().any(is_full), "{merged:?}");
}

//! Released messages, alert rules and deployment files cite the manual. Users keep them, so each
//! citation must still lead to its topic.
//!
//! The lists cover the commits of `tests/compat/released`, and only grow. If a topic moves, leave a
//! link in its place.

use std::fs;
use std::path::Path;

use redlock_testkit::markdown;

/// The cited pages, each with the heading of the cited topic.
const TOPICS: &[(&str, &str)] = &[
    // The alert rules and the dashboard.
    ("monitoring.md", "Metrics"),
    // The compose file, and the files for Redis, systemd and Kubernetes.
    ("kubernetes.md", "A new password"),
    ("kubernetes.md", "Adding or removing a node"),
    ("operations.md", "Persistence"),
    ("operations.md", "Setting up"),
    // The scenarios of `redlock-chaos`.
    ("guarantees.md", "A node lost its data"),
    ("operations.md", "Restarts and upgrades"),
    ("protocol.md", "Changing the node set"),
    ("protocol.md", "Membership"),
    ("protocol.md", "Once per period"),
    ("protocol.md", "Shared locks"),
    ("protocol.md", "The floor after a quarantine"),
    ("protocol.md", "Verdicts"),
    // The API reference.
    ("configuration.md", "Cargo features"),
    ("configuration.md", "TLS providers"),
];

/// The pages that alert rules cite for metrics or alerts, each with a link that leads on to them.
const FORWARDS: &[(&str, &str)] = &[
    ("monitoring.md", "runbook.md#alerts"),
    ("operations.md", "monitoring.md"),
    ("operations.md", "runbook.md"),
    ("runbook.md", "monitoring.md#alerts"),
];

const ALERTS: &[&str] = &[
    "RedlockCampaignsFail",
    "RedlockClientOverloaded",
    "RedlockLeaderFlaps",
    "RedlockLeaderOverran",
    "RedlockLeaderStalled",
    "RedlockLeaderWorkFails",
    "RedlockLeadershipLost",
    "RedlockLockLost",
    "RedlockNoLeader",
    "RedlockNoNodeToSpare",
    "RedlockNoQuorum",
    "RedlockNodeClockJumped",
    "RedlockNodeDown",
    "RedlockNodeForgot",
    "RedlockNodeLags",
    "RedlockNodeUnfit",
    "RedlockNodeUnreachable",
    "RedlockNodeUnsafe",
    "RedlockNotHeldAtRelease",
    "RedlockOnlyTwoNodes",
    "RedlockOwnClockJumped",
    "RedlockReleasesPileUp",
    "RedlockRenewalsFail",
    "RedlockSeveralLeaders",
    "RedlockUnavailable",
    "RedlockWaitsLong",
];

fn read_page(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs").join(name);
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{name}: {error}"))
}

#[test]
fn cited_pages_keep_their_topics() {
    for (name, heading) in TOPICS {
        assert!(read_page(name).contains(&format!("## {heading}\n")), "{name} lacks {heading:?}");
    }
}

#[test]
fn cited_pages_begin_with_links_to_moved_topics() {
    for (name, link) in FORWARDS {
        let page = read_page(name);
        let (introduction, _) = page.split_once("\n## ").unwrap();
        assert!(introduction.contains(&format!("]({link})")), "{name} does not lead to {link}");
    }
}

#[test]
fn released_alerts_lead_to_advice() {
    let page = read_page("runbook.md");
    let rows = markdown::table(&page, "| alert |");

    for alert in ALERTS {
        let row = rows.iter().find(|row| row[0].trim_matches('`') == *alert);
        let advice = row.and_then(|row| row.last());
        let has_link = advice.is_some_and(|cell| cell.contains("](#") || cell.contains(".md#"));
        assert!(has_link, "{alert} has no link to a section");
    }
}

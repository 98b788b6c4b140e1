//! The further wait of a client whose TTL exceeds the stored `maxExpiration`.

use super::*;
use crate::protocol::safety::tests::at;

const EXTRA: Duration = Duration::from_secs(30);

/// At second 100, the client has probed a first node with this marker, at this time of the node.
fn probed(marker: Marker, time: Option<u64>) -> Client {
    let mut client = Client::after_probes(3, OURS);
    let roster = RosterCopy::of(Some(format!("1 1\n{OURS}").as_bytes()));
    let status = (MemoryStatus::Unknown, MemoryStatus::Marked(marker));
    client
        .verdicts
        .record_probe(0, Probe { status, roster, counter_bound: Some(0), sent: client.now(), time });

    client.seen[0].status = status.1;
    client.verdicts.extra_quarantine = EXTRA;
    client
}

fn end(client: &Client) -> Option<Instant> {
    client.verdicts.longer_quarantine(0, client.seen[0].status, client.now()).map(|(_, end)| end)
}

#[test]
fn quarantine_is_prolonged_to_cover_the_ttl() {
    let extra = |seconds| {
        let ttl = Ttl::from_const(Duration::from_secs(seconds));
        Client::after_probes(0, OURS)
            .verdicts
            .covering(ttl, DriftFactor::DEFAULT)
            .extra_quarantine
            .as_millis()
    };
    assert_eq!([10, 30, 60].map(extra), [0, 0, 30_300]);
}

#[test]
fn node_votes_only_after_the_further_wait() {
    let mut client = probed(admitted(0, 1, 90), Some(100 * SECOND));
    client.second = 105;
    client.see(0, client.seen[0].status);

    for (second, left) in [(105, 15), (119, 1)] {
        client.second = second;
        assert_eq!(client.verdict(0), Membership::LongerQuarantine(Duration::from_secs(left)));
    }
    for second in [120, 121] {
        client.second = second;
        assert_eq!(client.verdict(0), MEMBER);
    }
}

#[test]
fn init_needs_no_further_wait() {
    let marker = Marker { skipped_quarantine: true, ..admitted(0, 1, 90) };
    assert_eq!(end(&probed(marker, Some(100 * SECOND))), None);
}

#[test]
fn without_the_nodes_time_only_an_admission_shortens_the_wait() {
    let marker = admitted(0, 1, 90);
    assert_eq!(end(&probed(Marker { floor: None, ..marker }, None)), Some(at(160_302)));
    assert_eq!(end(&probed(marker, None)), Some(at(130_000)));
}

#[test]
fn wait_for_one_incarnation_never_grows() {
    for (server, earlier, expected) in [(0, 110_000, 110_000), (0, 125_000, 120_000), (7, 110_000, 120_000)] {
        let mut client = probed(admitted(0, 1, 90), Some(100 * SECOND));
        client.verdicts.nodes[0].longer_quarantine = Some((Incarnation::new(server), at(earlier)));
        assert_eq!(end(&client), Some(at(expected)));
    }
}

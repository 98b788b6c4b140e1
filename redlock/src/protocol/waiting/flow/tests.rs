use super::*;
use crate::id::OwnerToken;

const MS: Duration = Duration::from_millis(1);
const TIMEOUT: Duration = Duration::from_millis(500);

struct Fixture {
    flow: Flow<&'static str>,
    now: Instant,
}

fn owner(byte: u8) -> OwnerToken {
    OwnerToken::from_bytes([byte; OwnerToken::BYTES])
}

impl Fixture {
    fn new(nodes: usize) -> Self {
        Self { flow: Flow::new(Quorum::majority(nodes).unwrap()), now: Instant::from_nanos(1 << 50) }
    }

    fn pass(&mut self, time: Duration) {
        self.now = self.now.saturating_add(time);
    }

    fn fill(&mut self, node: usize, kind: RequestKind) -> Vec<Sent> {
        let envelope = Envelope::new(kind, TIMEOUT, self.now);
        std::iter::from_fn(|| self.flow.try_send(node, &envelope, self.now)).collect()
    }

    fn end(&mut self, node: usize, all: Vec<Sent>, end: RequestEnd) -> Departures<&'static str> {
        all.into_iter().flat_map(|sent| self.flow.on_end(node, sent, end, self.now)).collect()
    }

    fn push(&mut self, name: &str, kind: RequestKind, request: &'static str) -> Vec<&'static str> {
        let envelope = Envelope::new(kind, TIMEOUT, self.now);
        let dropped = self.flow.push(0, &LockName::new(name).unwrap(), envelope, request);
        dropped.into_iter().map(|(request, _)| request).collect()
    }

    fn sent(&mut self) -> Vec<&'static str> {
        let departures = self.flow.advance(0, self.now).into_iter();
        departures.filter_map(|(request, sent)| sent.map(|_| request)).collect()
    }

    fn ask_once(&mut self, round_trip: Duration) {
        let sent = self.flow.try_send(0, &Envelope::new(RequestKind::Query, TIMEOUT, self.now), self.now);
        self.pass(round_trip);
        self.end(0, Vec::from_iter(sent), RequestEnd::Replied);
    }

    /// Fills the window ten times, on a node that takes `cost` for each request. Returns its last
    /// size.
    fn saturate(&mut self, distance: Duration, cost: Duration) -> u32 {
        let mut size = 0;
        for _ in 0..10 {
            let all = self.fill(0, RequestKind::Query);
            size = all.len() as u32;
            self.pass(distance);
            for sent in all {
                self.pass(cost);
                self.end(0, vec![sent], RequestEnd::Replied);
            }
        }
        size
    }
}

#[test]
fn saturated_node_keeps_a_short_queue() {
    for cost in [MS / 50, MS / 5, 2 * MS] {
        let queueing = Fixture::new(1).saturate(MS, cost) * cost;
        assert!((50 * MS..100 * MS).contains(&queueing), "{queueing:?} at {cost:?}");
    }
}

#[test]
fn distance_does_not_shrink_the_window() {
    let mut fixture = Fixture::new(1);
    fixture.saturate(MS, MS / 5);
    // Ten round trips suffice to drain, and to pass the first window of a new client.
    assert!(fixture.saturate(100 * MS, Duration::ZERO) > 200);
    assert_eq!(fixture.saturate(100 * MS, Duration::ZERO), 4_096);
    assert!(Fixture::new(1).saturate(400 * MS, Duration::ZERO) > 100);
}

#[test]
fn lone_requests_show_a_route_that_has_slowly_become_longer() {
    let mut fixture = Fixture::new(1);
    for step in 1..=10 {
        fixture.ask_once(step * 10 * MS);
    }

    let burst = fixture.fill(0, RequestKind::Query);
    fixture.pass(100 * MS);
    fixture.end(0, burst, RequestEnd::Replied);
    assert!(fixture.flow.capacity_for_calls(fixture.now) > 64);
}

#[test]
fn fast_reply_leaves_the_peak() {
    let size_after = |pause: Duration| {
        let mut fixture = Fixture::new(1);
        for took in [MS, 100 * MS, MS] {
            fixture.ask_once(took);
        }
        fixture.pass(pause);
        fixture.ask_once(MS);
        for sent in fixture.fill(0, RequestKind::Query) {
            fixture.pass(3 * MS);
            fixture.end(0, vec![sent], RequestEnd::Replied);
        }
        fixture.flow.capacity_for_calls(fixture.now)
    };
    assert!(size_after(2 * TIMEOUT) > 64);
    assert!(size_after(22 * TIMEOUT) <= 32, "the peak has not expired");
}

#[test]
fn stall_allows_a_queue_of_half_a_timeout_at_most() {
    let mut fixture = Fixture::new(1);
    fixture.ask_once(MS);
    fixture.ask_once(TIMEOUT);
    assert!(fixture.saturate(MS, MS) * MS <= TIMEOUT / 2 + 10 * MS);
}

#[test]
fn releases_widen_the_window_half_as_much() {
    let sizes = [RequestKind::Acquire(owner(1)), RequestKind::Release(owner(1))].map(|kind| {
        let mut fixture = Fixture::new(1);
        fixture.flow.on_probe(0, Some(80 * MS), fixture.now);
        let all = fixture.fill(0, kind);
        fixture.pass(80 * MS);
        fixture.end(0, all, RequestEnd::Replied);
        fixture.flow.capacity_for_calls(fixture.now)
    });
    assert_eq!(sizes, [508, 258]);
}

#[test]
fn shortest_timeout_bounds_the_queue() {
    let mut fixture = Fixture::new(1);
    let _short =
        fixture.flow.try_send(0, &Envelope::new(RequestKind::Renewal, 50 * MS, fixture.now), fixture.now);
    assert!(fixture.saturate(MS, MS / 5) * (MS / 5) < 25 * MS);
}

#[test]
fn short_wait_limit_bounds_the_queue() {
    let mut fixture = Fixture::new(1);
    let budget = Budget { started: fixture.now, deadline: fixture.now.saturating_add(50 * MS), locks: 1 };
    let envelope = Envelope::new(RequestKind::Query, TIMEOUT, fixture.now).within(Some(budget));
    let _hasty = fixture.flow.try_send(0, &envelope, fixture.now);
    assert!(fixture.saturate(MS, MS / 5) * (MS / 5) < 25 * MS);
}

#[test]
fn short_timeout_leaves_a_distant_node_room_for_jitter() {
    let mut fixture = Fixture::new(1);
    fixture.saturate(90 * MS, Duration::ZERO);
    let _short =
        fixture.flow.try_send(0, &Envelope::new(RequestKind::Renewal, 100 * MS, fixture.now), fixture.now);
    assert!(fixture.saturate(130 * MS, Duration::ZERO) > 4_000);
}

#[test]
fn only_a_distant_node_starts_with_a_large_window() {
    let mut fixture = Fixture::new(3);
    fixture.flow.on_probe(0, Some(2 * MS), fixture.now);
    fixture.flow.on_probe(1, Some(100 * MS), fixture.now);
    assert_eq!([0, 1, 2].map(|node| fixture.fill(node, RequestKind::Query).len()), [32, 200, 32]);
}

#[test]
fn idle_window_starts_over() {
    let mut fixture = Fixture::new(1);
    assert_eq!(fixture.saturate(MS, Duration::ZERO), 4_096);
    fixture.pass(3 * TIMEOUT);
    assert_eq!(fixture.fill(0, RequestKind::Query).len(), 32);
}

#[test]
fn silence_halves_the_window() {
    let mut fixture = Fixture::new(1);
    // The target is close to the timeout here, so a timeout alone would hardly shrink the window.
    fixture.saturate(400 * MS, Duration::ZERO);
    let all = fixture.fill(0, RequestKind::Query);
    let before = all.len();
    fixture.pass(TIMEOUT);
    fixture.end(0, all, RequestEnd::TimedOut);
    assert_eq!(fixture.flow.nodes[0].outbox.window.size(), before / 2);
}

#[test]
fn renewals_go_first() {
    let mut fixture = Fixture::new(1);
    fixture.push("a", RequestKind::Acquire(owner(1)), "acquire");
    fixture.push("b", RequestKind::Release(owner(2)), "release");
    fixture.push("c", RequestKind::Renewal, "renewal");
    assert_eq!(fixture.sent(), ["renewal", "release", "acquire"]);
}

#[test]
fn call_passes_all_releases_but_that_of_its_name() {
    let mut fixture = Fixture::new(1);
    let _full = fixture.fill(0, RequestKind::FollowUp);
    fixture.push("a", RequestKind::Release(owner(1)), "release a");
    fixture.push("b", RequestKind::Release(owner(2)), "release b");
    assert!(fixture.sent().is_empty() && fixture.flow.capacity_for_calls(fixture.now) > 0);
    fixture.push("b", RequestKind::Acquire(owner(3)), "acquire b");
    assert_eq!(fixture.sent(), ["release b", "acquire b"]);
}

#[test]
fn release_cancels_only_its_own_acquire() {
    let mut fixture = Fixture::new(1);
    fixture.push("a", RequestKind::Acquire(owner(1)), "first");
    fixture.push("a", RequestKind::Acquire(owner(2)), "second");
    assert_eq!(fixture.push("a", RequestKind::Release(owner(1)), "release"), ["first", "release"]);
    assert_eq!(fixture.sent(), ["second"]);
}

#[test]
fn expired_request_is_dropped() {
    let mut fixture = Fixture::new(1);
    fixture.push("a", RequestKind::Renewal, "renewal");
    fixture.now = fixture.flow.next_expiry().unwrap();
    assert!(matches!(fixture.flow.advance(0, fixture.now)[..], [("renewal", None)]));
    assert_eq!((fixture.flow.next_expiry(), fixture.flow.link(0)), (None, Link::Replying));
}

#[test]
fn silent_node_fails_its_releases() {
    let mut fixture = Fixture::new(1);
    let all = fixture.fill(0, RequestKind::FollowUp);
    fixture.push("a", RequestKind::Release(owner(1)), "release");
    fixture.pass(TIMEOUT);
    assert!(matches!(fixture.end(0, all, RequestEnd::TimedOut)[..], [("release", None)]));
    assert!(fixture.flow.has_outage());
}

#[test]
fn only_voters_add_capacity() {
    let mut fixture = Fixture::new(3);
    let _slow = fixture.fill(2, RequestKind::Query);
    fixture.flow.on_abstention(0, fixture.now);
    assert_eq!(fixture.flow.capacity_for_calls(fixture.now), 0);
    fixture.pass(ABSTENTION_TIME);
    assert_eq!(fixture.flow.capacity_for_calls(fixture.now), 32);
    let all = fixture.fill(0, RequestKind::Query);
    fixture.end(0, all, RequestEnd::Failed);
    assert_eq!(fixture.flow.capacity_for_calls(fixture.now), 0);
}

#[test]
fn shortcut_agrees_with_the_capacity_for_calls() {
    // Each node has one of four loads, and votes or abstains.
    for case in 0..8_usize.pow(3) {
        let mut fixture = Fixture::new(3);
        let envelope = Envelope::new(RequestKind::Query, TIMEOUT, fixture.now);
        for node in 0..3 {
            let state = case >> (3 * node);
            for _ in 0..[0, 1, 20, 64][state % 4] {
                let _sent = fixture.flow.try_send(node, &envelope, fixture.now);
            }
            if state & 4 != 0 {
                fixture.flow.on_abstention(node, fixture.now);
            }
        }

        let capacity = fixture.flow.capacity_for_calls(fixture.now);
        for reserved in 0..=64 {
            let has_capacity = fixture.flow.has_capacity_beyond(reserved, fixture.now);
            assert_eq!(has_capacity, capacity > reserved, "case {case:o}, {reserved} reserved");
        }
    }
}

#[test]
fn lag_is_reported_once() {
    let mut fixture = Fixture::new(1);
    let reports =
        [MS, 2 * MIN_LAG_TIME, TIMEOUT, TIMEOUT, TIMEOUT, LAG_RESET_TIME, MIN_LAG_TIME].map(|pause| {
            fixture.pass(pause);
            fixture.flow.on_skip(0, fixture.now)
        });
    assert_eq!(reports, [false, false, false, true, false, false, true]);
}

#[test]
fn failure_restores_skipped_locks_once() {
    let mut fixture = Fixture::new(3);
    let all = fixture.fill(0, RequestKind::Query);
    fixture.end(0, all, RequestEnd::Failed);
    assert!(!fixture.flow.must_restore(0, fixture.now));
    fixture.flow.on_skip(2, fixture.now);
    assert_eq!([1, 0, 0].map(|node| fixture.flow.must_restore(node, fixture.now)), [false, true, false]);
}

//! Drives the rule through every order of the events of one planned failover.
//!
//! The model has a master, a replica, the sentinel that leads the failover, and two others. Each
//! query can be answered, refused or lost. A renewal that the promoted replica lacks must not
//! count, except within a [`Limit`] of the manual. The limits are defined by the events alone, so a
//! wrong rule cannot excuse itself.

use std::collections::{BTreeSet, HashSet, VecDeque};

use super::*;

const REPLICA: u8 = 1;
const TTL: Duration = Duration::from_secs(3);
/// A sixth of the TTL.
const PROMISED_WAIT: Duration = Duration::from_millis(500);
const LONGEST_FAILOVER: Duration = Duration::from_secs(60);
/// The clock takes these values, so it passes each timeout of the rule.
const TIMES: [Duration; 4] = [Duration::ZERO, PROMISED_WAIT, Duration::from_secs(11), LONGEST_FAILOVER];

/// The cases in which the manual promises no protection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Limit {
    SlowReplica,
    LostLink,
    SilentLeader,
    RefusingLeader,
    LongFailover,
}

#[derive(Debug, Clone, Copy)]
enum Event {
    FailoverAdvances,
    LinkBreaks,
    MasterDropsReplica,
    ReplicaRestarts,
    TimePasses,
    MasterRenews,
    ReplicaAcknowledges,
    ClientLists,
    ReplicaReplies,
    InquiryFails(Inquiry),
    Leader(Query),
    OtherSentinels(Query),
    ClientWaitsForSentinels,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Query {
    Answered,
    Refused,
    Lost,
}

const EVENTS: [Event; 19] = [
    Event::FailoverAdvances,
    Event::LinkBreaks,
    Event::MasterDropsReplica,
    Event::ReplicaRestarts,
    Event::TimePasses,
    Event::MasterRenews,
    Event::ReplicaAcknowledges,
    Event::ClientLists,
    Event::ReplicaReplies,
    Event::InquiryFails(Inquiry::Stopped),
    Event::InquiryFails(Inquiry::Silent),
    Event::InquiryFails(Inquiry::Unreachable),
    Event::Leader(Query::Answered),
    Event::Leader(Query::Refused),
    Event::Leader(Query::Lost),
    Event::OtherSentinels(Query::Answered),
    Event::OtherSentinels(Query::Refused),
    Event::OtherSentinels(Query::Lost),
    Event::ClientWaitsForSentinels,
];

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Hash)]
enum Phase {
    #[default]
    Idle,
    /// The leader flags the replica, and later names it.
    Chosen,
    Promoted,
    /// The other sentinels name it too.
    Announced,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Link {
    #[default]
    Up,
    /// The master still lists the replica.
    Broken,
    Dropped,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Renewal {
    #[default]
    Unsent,
    OnMaster,
    Replicated,
}

/// The most telling result of the client's queries so far, in rising order.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Knowledge {
    #[default]
    Nothing,
    LeaderWasSilent,
    LeaderRefused,
    /// The leader has replied after the replica had left, but before the failover began.
    LeftBeforeFailover,
    Failover,
    /// The replica itself has replied after it had left, but before its promotion.
    LeftAsReplica,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct World {
    elapsed: Duration,
    phase: Phase,
    link: Link,
    has_restarted: bool,
    renewal: Renewal,
    knowledge: Knowledge,
    rule: ReplicaSet<u8>,
}

impl World {
    fn with_running_client() -> Self {
        let mut world = Self::default();
        world.list();
        world
    }

    /// This client knows the replica only from the sentinels.
    fn with_new_client() -> Self {
        let mut world = Self::default();
        world.rule.announce(REPLICA, Duration::ZERO);
        world
    }

    fn now(&self) -> Instant {
        Instant::default().saturating_add(self.elapsed)
    }

    fn allows(&self, event: Event) -> bool {
        match event {
            Event::FailoverAdvances => self.phase != Phase::Announced,
            Event::LinkBreaks => self.link == Link::Up,
            Event::MasterDropsReplica => self.link == Link::Broken,
            Event::ReplicaRestarts => self.phase >= Phase::Promoted,
            // The clock starts with the renewal.
            Event::TimePasses => self.renewal == Renewal::OnMaster && self.elapsed < LONGEST_FAILOVER,
            Event::MasterRenews => self.renewal == Renewal::Unsent,
            Event::ReplicaAcknowledges => self.renewal == Renewal::OnMaster && self.link == Link::Up,
            Event::ClientLists => true,
            Event::ReplicaReplies
            | Event::InquiryFails(_)
            | Event::Leader(_)
            | Event::OtherSentinels(_)
            | Event::ClientWaitsForSentinels => !self.rule.suspects.is_empty(),
        }
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::FailoverAdvances => self.advance_failover(),
            Event::LinkBreaks => self.link = Link::Broken,
            Event::MasterDropsReplica => self.link = Link::Dropped,
            Event::ReplicaRestarts => self.has_restarted = true,
            Event::TimePasses => self.elapsed = TIMES.into_iter().find(|&time| time > self.elapsed).unwrap(),
            Event::MasterRenews => self.renewal = Renewal::OnMaster,
            Event::ReplicaAcknowledges => self.renewal = Renewal::Replicated,
            Event::ClientLists => self.list(),
            Event::ReplicaReplies => self.ask_replica(),
            Event::InquiryFails(inquiry) => self.rule.record_inquiry(&REPLICA, inquiry),
            Event::Leader(query) => self.ask_leader(query),
            Event::OtherSentinels(query) => self.ask_other_sentinels(query),
            Event::ClientWaitsForSentinels => {
                self.learn(Knowledge::LeaderWasSilent);
                self.rule.record_sentinels(&REPLICA, &[SentinelReport::Pending; 3], PROMISED_WAIT);
            }
        }
    }

    fn advance_failover(&mut self) {
        self.phase = match self.phase {
            Phase::Idle => Phase::Chosen,
            Phase::Chosen => Phase::Promoted,
            Phase::Promoted | Phase::Announced => Phase::Announced,
        };

        if self.phase == Phase::Promoted && self.link == Link::Up {
            self.link = Link::Broken;
        }
    }

    fn list(&mut self) {
        let mut replicas = Vec::new();
        if self.link != Link::Dropped {
            let acknowledged = Some(u64::from(self.renewal == Renewal::Replicated));
            replicas.push(ListedReplica { address: REPLICA, acknowledged, lag: Duration::ZERO });
        }

        self.rule.update(Listing { requested_at: self.now(), replicas }, self.now());
    }

    fn ask_replica(&mut self) {
        let (inquiry, knowledge) = match self.phase {
            Phase::Idle | Phase::Chosen => (Inquiry::NotPromoted, Knowledge::LeftAsReplica),
            _ if self.has_restarted => (Inquiry::Restarted, Knowledge::Nothing),
            _ => (Inquiry::Promoted, Knowledge::Failover),
        };

        self.learn(knowledge);
        self.rule.record_inquiry(&REPLICA, inquiry);
    }

    fn ask_leader(&mut self, query: Query) {
        let report = report_of(query, self.phase >= Phase::Chosen);
        self.learn(match report {
            SentinelReport::Failover => Knowledge::Failover,
            SentinelReport::NoFailover => Knowledge::LeftBeforeFailover,
            SentinelReport::Stopped => Knowledge::LeaderRefused,
            SentinelReport::Unknown | SentinelReport::Pending => Knowledge::LeaderWasSilent,
        });

        let reports = [report, SentinelReport::Pending, SentinelReport::Pending];
        self.rule.record_sentinels(&REPLICA, &reports, Duration::ZERO);
    }

    fn ask_other_sentinels(&mut self, query: Query) {
        let report = report_of(query, self.phase == Phase::Announced);
        if report == SentinelReport::Failover {
            self.learn(Knowledge::Failover);
        }

        self.rule.record_sentinels(&REPLICA, &[SentinelReport::Pending, report, report], Duration::ZERO);
    }

    fn learn(&mut self, knowledge: Knowledge) {
        self.knowledge = self.knowledge.max(knowledge);
    }

    /// The gaps with which a renewal counts although the promoted replica lacks it. `None` if the
    /// decision is safe.
    fn unsafe_count(&self, protections: &Protections) -> Option<Vec<Gap<u8>>> {
        if self.renewal != Renewal::OnMaster || self.phase < Phase::Promoted {
            return None;
        }

        let position = Position { offset: 1, reached_at: Instant::default() };
        let grant = PendingGrant { ttl: TTL, node_timeout: TTL / 20, position: Some(position) };
        match self.rule.decide(&grant, protections, self.now()) {
            Decision::Count(gaps) => Some(gaps),
            Decision::Wait | Decision::Refuse(_) => None,
        }
    }

    /// The limit that covers an unsafe count. Two of them promise a warning.
    fn limit(&self, gaps: &[Gap<u8>]) -> Option<Limit> {
        if self.link != Link::Dropped {
            let is_covered = self.elapsed >= PROMISED_WAIT && gaps == [Gap::Lagging(REPLICA)];
            return is_covered.then_some(Limit::SlowReplica);
        }

        match self.knowledge {
            _ if self.elapsed >= LONGEST_FAILOVER => Some(Limit::LongFailover),
            Knowledge::LeftBeforeFailover | Knowledge::LeftAsReplica => Some(Limit::LostLink),
            Knowledge::LeaderRefused => Some(Limit::RefusingLeader),
            Knowledge::LeaderWasSilent if gaps == [Gap::Unexplained(REPLICA)] => Some(Limit::SilentLeader),
            Knowledge::LeaderWasSilent | Knowledge::Nothing | Knowledge::Failover => None,
        }
    }
}

fn report_of(query: Query, knows_failover: bool) -> SentinelReport {
    match query {
        Query::Answered if knows_failover => SentinelReport::Failover,
        Query::Answered => SentinelReport::NoFailover,
        Query::Refused => SentinelReport::Stopped,
        Query::Lost => SentinelReport::Unknown,
    }
}

/// Visits every state. Returns the limits that were needed, or the shortest order of events that
/// none covers.
fn explore(protections: &Protections) -> Result<BTreeSet<Limit>, Vec<Event>> {
    let starts = [World::with_running_client(), World::with_new_client()];
    let mut queue = VecDeque::from(starts.map(|world| (world, Vec::new())));
    let mut visited = HashSet::new();
    let mut limits = BTreeSet::new();

    while let Some((world, history)) = queue.pop_front() {
        for event in EVENTS.into_iter().filter(|&event| world.allows(event)) {
            let mut next = world.clone();
            next.apply(event);
            let next_history = || [&history[..], &[event]].concat();

            // The client decides after each listing.
            if let Event::ClientLists = event
                && let Some(gaps) = next.unsafe_count(protections)
            {
                limits.insert(next.limit(&gaps).ok_or_else(next_history)?);
            }

            if next != world && !visited.contains(&next) {
                visited.insert(next.clone());
                queue.push_back((next, next_history()));
            }
        }
    }
    Ok(limits)
}

#[test]
fn every_order_is_safe_or_refused_or_a_stated_limit() {
    let limits = explore(&Protections::default()).expect("an unprotected renewal counts after these events");

    let stated = [
        Limit::SlowReplica,
        Limit::LostLink,
        Limit::SilentLeader,
        Limit::RefusingLeader,
        Limit::LongFailover,
    ];
    assert_eq!(limits, BTreeSet::from(stated), "each stated limit is needed by some order");
}

#[test]
#[cfg(feature = "testing")]
fn model_fails_without_the_rule() {
    assert!(explore(&Protections::without("planned_failover").unwrap()).is_err());
}

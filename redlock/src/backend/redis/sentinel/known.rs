//! The replicas of a master, and whether one of them may have replaced it. Pure code without I/O.

use std::mem::take;
use std::time::Duration;

use crate::backend::common::endpoint::Endpoint;
use crate::backend::common::failure::Failure;
use crate::backend::redis::identity::field;
use crate::id::Instant;
use crate::node::NodeErrorKind;

/// A replica that the sentinels do not name within this time was detached by hand. Sentinels can pause for 30 s (TILT).
const LONGEST_FAILOVER: Duration = Duration::from_secs(60);
/// A replica that is silent for this long is not being promoted: sentinels choose none that has been silent for 5 s.
const LONGEST_SILENCE: Duration = Duration::from_secs(10);
/// The most replicas that are tracked.
const MAX_REPLICAS: usize = 64;

/// Outlasts a connection, so that a reconnect to the old master forgets no promotion.
#[derive(Debug, Default)]
pub(super) struct Known {
    master: Option<Endpoint>,
    /// The master's latest listing, with the replicas that the sentinels have listed since.
    listing: Listing,
    suspects: Vec<Suspect>,
    /// The number of replicas that confirmed a renewal when others did not, and the time until which it is enough.
    pub(super) prompt: Option<(usize, Instant)>,
}

/// A replica that has left its master, and may be the next one.
#[derive(Debug)]
struct Suspect {
    replica: Endpoint,
    since: Instant,
    had_stalled: bool,
    standing: Standing,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Standing {
    Unreachable,
    Silent,
    Promoted,
}

/// The result of asking a suspect for `INFO`.
#[derive(Debug)]
pub(super) enum Inquiry {
    Replied(String),
    /// Nothing listens at its address.
    Stopped,
    /// It accepts connections, but has not replied in time.
    Silent,
    Unreachable,
}

/// A master's `INFO replication`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Listing {
    /// The master's replication id.
    history: String,
    replicas: Vec<Endpoint>,
    /// The replicas that have been silent for long. The master drops them after a while.
    stalled: Vec<Endpoint>,
    /// The number of replicas that have finished their first copy, and have not stalled.
    online: usize,
}

impl Known {
    /// Adds the replicas that the sentinels list. A new client must know of one that has left already.
    pub(super) fn expect(&mut self, master: &Endpoint, listed: Vec<Endpoint>) {
        if self.master.as_ref() != Some(master) {
            *self = Self { master: Some(master.clone()), ..Self::default() };
        }
        let known = &mut self.listing.replicas;
        for replica in listed {
            if replica != *master && !known.contains(&replica) && known.len() < MAX_REPLICAS {
                known.push(replica);
            }
        }
    }

    /// Records a listing, and returns the new suspects.
    pub(super) fn update(&mut self, listing: Listing, now: Instant) -> Vec<Endpoint> {
        self.suspects
            .retain(|one| one.age(now) < LONGEST_FAILOVER && !listing.replicas.contains(&one.replica));
        let mut left = take(&mut self.listing.replicas);
        left.retain(|replica| !listing.replicas.contains(replica) && !self.suspects().contains(replica));
        self.suspects.extend(left.iter().map(|replica| Suspect {
            replica: replica.clone(),
            since: now,
            had_stalled: self.listing.stalled.contains(replica),
            standing: Standing::Silent,
        }));
        self.listing = listing;
        left
    }

    pub(super) fn judge(&mut self, replica: &Endpoint, inquiry: &Inquiry) {
        let Some(index) = self.suspects.iter().position(|suspect| suspect.replica == *replica) else {
            return;
        };
        let standing = &mut self.suspects[index].standing;
        match inquiry {
            Inquiry::Replied(info) if is_successor(info, &self.listing.history) => {
                *standing = Standing::Promoted;
            }
            Inquiry::Stopped | Inquiry::Silent | Inquiry::Unreachable if *standing == Standing::Promoted => {}
            Inquiry::Replied(_) | Inquiry::Stopped => drop(self.suspects.remove(index)),
            Inquiry::Silent => *standing = Standing::Silent,
            Inquiry::Unreachable => *standing = Standing::Unreachable,
        }
    }

    /// The number of replicas that must confirm a renewal.
    pub(super) fn expected(&self, now: Instant) -> usize {
        let prompt = self.prompt.filter(|&(_, until)| now < until);
        prompt.map_or(self.listing.online, |(prompt, _)| prompt.min(self.listing.online))
    }

    pub(super) fn suspects(&self) -> Vec<Endpoint> {
        self.suspects.iter().map(|suspect| suspect.replica.clone()).collect()
    }

    /// The time since the latest suspect has left, if there is one.
    pub(super) fn suspected_for(&self, now: Instant) -> Option<Duration> {
        self.suspects.iter().map(|suspect| suspect.age(now)).min().filter(|&age| age < LONGEST_FAILOVER)
    }

    /// The reason why no grant may count now, if there is one.
    pub(super) fn objection(&self, now: Instant) -> Option<String> {
        self.suspects.iter().find_map(|one| match one.standing {
            Standing::Promoted => Some(format!("a failover is under way: {} was promoted", one.replica)),
            Standing::Silent if !one.had_stalled && one.age(now) < LONGEST_SILENCE => Some(format!(
                "a failover may be under way: {} has left its master, and does not reply",
                one.replica
            )),
            Standing::Silent | Standing::Unreachable => None,
        })
    }
}

/// A promotion keeps the old master's id as the second one. From Redis 7.0 a restart from a snapshot does that too,
/// but such a process has received nothing from a master.
fn is_successor(info: &str, history: &str) -> bool {
    field(info, "master_replid2") == Some(history) && field(info, "total_net_repl_input_bytes") != Some("0")
}

impl Suspect {
    fn age(&self, now: Instant) -> Duration {
        now.saturating_since(self.since)
    }
}

impl Listing {
    pub(super) fn read(info: &str) -> Result<Self, Failure> {
        if field(info, "role") != Some("master") {
            return Err(Failure::new(NodeErrorKind::NotReady, "the server is no master any more"));
        }
        let history = field(info, "master_replid").unwrap_or_default().to_owned();
        let mut listing = Self { history, ..Self::default() };
        for line in (0..MAX_REPLICAS).map_while(|number| field(info, &format!("slave{number}"))) {
            let value = |name| line.split(',').find_map(|pair| pair.strip_prefix(name));
            // A backup appears as a replica with port 0.
            let Some(replica) = super::endpoint(value("ip="), value("port=")) else { continue };
            if value("lag=").and_then(|lag| lag.parse().ok()) >= Some(LONGEST_SILENCE.as_secs()) {
                listing.stalled.push(replica.clone());
            } else if value("state=") == Some("online") {
                listing.online += 1;
            }
            listing.replicas.push(replica);
        }
        Ok(listing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Instant = Instant::from_nanos(0);

    fn address(port: u16) -> Endpoint {
        Endpoint { host: "h".to_owned(), port }
    }

    fn listing(ports: &[u16]) -> Listing {
        let replicas = ports.iter().copied().map(address).collect();
        Listing { history: "old".to_owned(), replicas, stalled: Vec::new(), online: ports.len() }
    }

    fn replied(info: &str) -> Inquiry {
        Inquiry::Replied(info.to_owned())
    }

    /// Replica 2 has left, and was asked.
    fn after(inquiry: &Inquiry) -> Known {
        let mut known = Known::default();
        assert_eq!(known.update(listing(&[1, 2]), START), []);
        assert_eq!(known.update(listing(&[1]), START), [address(2)]);
        known.judge(&address(2), inquiry);
        known
    }

    #[test]
    fn only_a_successor_or_silence_stops_grants() {
        for (inquiry, stops, is_asked_again) in [
            (replied("role:master\r\nmaster_replid2:old"), true, true),
            (replied("role:master\r\nmaster_replid:older\r\nmaster_replid2:000"), false, false),
            (replied("role:slave\r\nmaster_replid:old\r\nmaster_replid2:older"), false, false),
            (replied("role:master\r\nmaster_replid2:old\r\ntotal_net_repl_input_bytes:0"), false, false),
            (Inquiry::Stopped, false, false),
            (Inquiry::Silent, true, true),
            (Inquiry::Unreachable, false, true),
        ] {
            let known = after(&inquiry);
            let found = (known.objection(START).is_some(), known.suspected_for(START).is_some());
            assert_eq!(found, (stops, is_asked_again), "{inquiry:?}");
        }
    }

    #[test]
    fn promotion_ends_when_the_replica_returns_or_is_never_named() {
        for (ports, later, stops) in [
            (&[1][..], LONGEST_FAILOVER / 2, true),
            (&[1], LONGEST_FAILOVER, false),
            (&[1, 2], Duration::ZERO, false),
        ] {
            let (mut known, now) = (after(&replied("master_replid2:old")), START.saturating_add(later));
            known.judge(&address(2), &Inquiry::Unreachable);
            known.update(listing(ports), now);
            assert_eq!(known.objection(now).is_some(), stops, "{ports:?} after {later:?}");
        }
    }

    #[test]
    fn long_silence_stops_no_grant() {
        assert_eq!(after(&Inquiry::Silent).objection(START.saturating_add(LONGEST_SILENCE)), None);
        let mut known = Known::default();
        known.update(Listing { stalled: vec![address(2)], ..listing(&[2]) }, START);
        assert_eq!(known.update(listing(&[]), START), [address(2)]);
        assert_eq!(known.objection(START), None);
    }

    #[test]
    fn listing_skips_backups_and_counts_online_replicas() {
        let info = "role:master\r\nslave0:ip=h,port=1,state=online,lag=0\r\nslave1:ip=h,port=0,state=online\r\n\
                    slave2:ip=h,port=2,state=wait_bgsave\r\nslave3:ip=h,port=3,state=online,lag=40\r\nmaster_replid:old";
        let expected = Listing { online: 1, stalled: vec![address(3)], ..listing(&[1, 2, 3]) };
        assert_eq!(Listing::read(info), Ok(expected));
        assert!(Listing::read("role:slave\r\n").is_err());
    }
}

//! Once a majority of the sentinels confirms the master, every client is admitted, whatever it has
//! seen before.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

const LIMIT: Duration = Duration::from_secs(15);
/// The longest pause between two connection attempts, and the timeout of a query.
const PAUSE: Duration = Duration::from_secs(2);
const BRIEF_HEARING: Duration = Duration::from_millis(500);

/// The run id that a sentinel reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Id {
    Current,
    /// It cannot read the id of the restarted master.
    Stale,
    /// Its address leads it to another server.
    Misled,
    /// It has just restarted.
    Missing,
}

#[derive(Debug, Clone, Copy)]
struct Sentinel {
    id: Id,
    /// `None` if it hangs.
    delay: Option<Duration>,
}

struct Client {
    history: AddressHistory,
    now: Instant,
    is_behind_tunnel: bool,
}

impl Client {
    /// One connection attempt to the process `run_id`. Returns whether it is admitted.
    fn connect(&mut self, run_id: &str, sentinels: &[Sentinel]) -> bool {
        let mut replying: Vec<_> =
            sentinels.iter().filter(|sentinel| sentinel.delay.is_some()).copied().collect();
        replying.sort_by_key(|sentinel| sentinel.delay);
        self.now = self.now.saturating_add(PAUSE);
        if replying.is_empty() {
            return false;
        }

        let first_majority = &replying[..replying.len().min(sentinels.len() / 2 + 1)];
        let mut recognition = self.recognize(run_id, first_majority, sentinels.len());
        if let Some(hearing) = Hearing::after(recognition) {
            let limit = if hearing == Hearing::Brief { BRIEF_HEARING } else { PAUSE };
            let heard = replying.partition_point(|sentinel| sentinel.delay <= Some(limit));
            self.now = self.now.saturating_add(limit);
            if heard >= first_majority.len() {
                recognition = self.recognize(run_id, &replying[..heard], sentinels.len());
            }
        }

        self.history.record(run_id, recognition, self.now);
        !recognition.is_refused()
    }

    fn recognize(&mut self, run_id: &str, heard: &[Sentinel], listed: usize) -> Recognition {
        let known_for = self.history.reach(run_id, self.now);
        let sighting = |sentinel: &Sentinel| {
            let (run_id, age) = match sentinel.id {
                Id::Current => (Some(run_id), Duration::ZERO),
                Id::Stale => (Some("former"), known_for + PAUSE),
                Id::Misled => (Some("stranger"), Duration::ZERO),
                Id::Missing => (None, Duration::ZERO),
            };
            Sighting { run_id, age, is_remote_loopback: self.is_behind_tunnel }
        };

        let master = ReachedMaster {
            run_id: Some(run_id),
            uptime: known_for + PAUSE,
            was_promoted: false,
            known_for,
            confirmed: self.history.confirmed(),
            was_refused: self.history.refused_for(self.now).is_some(),
        };
        master.recognize(&heard.iter().map(sighting).collect::<Vec<_>>(), listed)
    }
}

fn delay() -> impl Strategy<Value = Duration> {
    prop_oneof![0..5_u64, 0..2_000_u64].prop_map(Duration::from_millis)
}

fn any_sentinel() -> impl Strategy<Value = Sentinel> {
    let id = prop_oneof![Just(Id::Current), Just(Id::Stale), Just(Id::Misled), Just(Id::Missing)];
    (id, proptest::option::weighted(0.8, delay())).prop_map(|(id, delay)| Sentinel { id, delay })
}

/// Earlier states of the sentinels, each with whether the master has restarted, and a last state in
/// which a majority confirms it.
fn history() -> impl Strategy<Value = (Vec<(bool, Vec<Sentinel>)>, Vec<Sentinel>)> {
    (1..=5_usize).prop_flat_map(|listed| {
        let healthy = delay().prop_map(|delay| Sentinel { id: Id::Current, delay: Some(delay) });
        let last = (vec(healthy, listed / 2 + 1), vec(any_sentinel(), listed - listed / 2 - 1));
        let earlier = vec((any::<bool>(), vec(any_sentinel(), listed)), 0..6);
        (earlier, last.prop_map(|(majority, others)| [others, majority].concat()))
    })
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 4_096,
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn majority_that_confirms_the_master_admits_every_client(
        (earlier, last) in history(),
        is_behind_tunnel: bool,
    ) {
        let mut client = Client { history: AddressHistory::default(), now: Instant::default(), is_behind_tunnel };
        let mut process = 0;
        for (has_restarted, sentinels) in &earlier {
            process += u8::from(*has_restarted);
            client.connect(&process.to_string(), sentinels);
        }

        let deadline = client.now.saturating_add(LIMIT);
        while !client.connect(&process.to_string(), &last) {
            prop_assert!(client.now < deadline);
        }
    }
}

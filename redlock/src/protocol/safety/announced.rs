//! Decides whether the server at an announced address is the one that was announced.
//!
//! Sentinels and Cluster members announce the addresses at which they reach a master. From another
//! machine, `127.0.0.1` or a container's address can lead to an unrelated Redis. That *stranger*
//! would grant locks that are held on the real master.
//!
//! Different ids alone prove nothing. Sentinels report a restarted master's former run id for up to
//! 10 s, and a slot map is out of date after a Cluster was recreated. A server is therefore refused
//! only if the evidence rules these out. Without evidence, it is used. But after a refusal, an
//! address needs the sentinels' confirmation for as long as they keep naming it, and the silence of
//! a Cluster's seeds no longer excuses other ids.

#[cfg(test)]
mod recovery;

use std::time::Duration;

use crate::id::Instant;

/// A server reports its uptime as the difference of two whole seconds.
const UPTIME_ROUNDING: Duration = Duration::from_secs(1);
/// How long a reply of the master may take until a sentinel has processed it.
const REPLY_DELAY: Duration = Duration::from_secs(1);
/// How long a Cluster may take to replace a dead master. Its default node timeout is 15 s.
const FAILOVER_TIME: Duration = Duration::from_secs(60);

/// Whether a server is the announced one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Recognition {
    Confirmed,
    /// The server is used, although an id is missing or may be out of date.
    Unconfirmed,
    /// Some evidence is against the server, so the caller should ask again. If that changes
    /// nothing, the server is used.
    AskAgain,
    /// The server is refused, but that may end without a change of any setting.
    RefusedForNow,
    /// The server is refused until somebody corrects the announced address.
    RefusedPermanently,
}

impl Recognition {
    pub(crate) fn is_refused(self) -> bool {
        matches!(self, Self::RefusedForNow | Self::RefusedPermanently)
    }
}

/// How long a client listens to all sentinels before it acts on the first majority's replies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hearing {
    /// The server is used in any case of doubt, so a hung sentinel must not delay each connection.
    Brief,
    /// The sentinels that reply first may always be the same, and outvote a slower majority.
    Complete,
}

impl Hearing {
    pub(crate) fn after(recognition: Recognition) -> Option<Self> {
        match recognition {
            Recognition::Confirmed | Recognition::Unconfirmed => None,
            Recognition::AskAgain => Some(Self::Brief),
            Recognition::RefusedForNow | Recognition::RefusedPermanently => Some(Self::Complete),
        }
    }
}

/// The servers that one client has found at an announced address, and its verdicts on them.
#[derive(Debug, Clone, Default)]
pub(crate) struct AddressHistory {
    /// The run id that the client has last found there, and when it first did.
    reached: Option<(String, Instant)>,
    /// The run id that was last confirmed.
    confirmed: Option<String>,
    /// Since when every server there has been refused.
    refused_since: Option<Instant>,
}

impl AddressHistory {
    /// Records that the address leads to this process, and returns for how long it has done so.
    pub(crate) fn reach(&mut self, run_id: &str, now: Instant) -> Duration {
        self.reached.take_if(|(known, _)| known != run_id);
        let (_, first_reached) = self.reached.get_or_insert_with(|| (run_id.to_owned(), now));
        now.saturating_since(*first_reached)
    }

    /// Records a final verdict.
    pub(crate) fn record(&mut self, run_id: &str, recognition: Recognition, now: Instant) {
        self.refused_since = recognition.is_refused().then(|| self.refused_since.unwrap_or(now));
        if recognition == Recognition::Confirmed {
            self.confirmed = Some(run_id.to_owned());
        }
    }

    pub(crate) fn confirmed(&self) -> Option<&str> {
        self.confirmed.as_deref()
    }

    pub(crate) fn refused_for(&self, now: Instant) -> Option<Duration> {
        self.refused_since.map(|since| now.saturating_since(since))
    }
}

/// The server that this client has reached at the address that sentinels announce.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReachedMaster<'a> {
    pub(crate) run_id: Option<&'a str>,
    pub(crate) uptime: Duration,
    /// Whether the server has been a replica.
    pub(crate) was_promoted: bool,
    /// The time since this client first reached this process at this address.
    pub(crate) known_for: Duration,
    /// The run id that the sentinels have last confirmed at this address.
    pub(crate) confirmed: Option<&'a str>,
    /// Whether this client has refused a server at this address, and confirmed none since.
    pub(crate) was_refused: bool,
}

/// What one sentinel has last seen at the address that it announces.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Sighting<'a> {
    pub(crate) run_id: Option<&'a str>,
    /// The longest time that may have passed since the sentinel read that id.
    pub(crate) age: Duration,
    /// Whether the address is a loopback address, and the sentinel is on another machine.
    pub(crate) is_remote_loopback: bool,
}

impl ReachedMaster<'_> {
    /// Judges the server by the sightings of all sentinels that have named its address. More than
    /// half of them must object, because one sentinel may be the one that is misled. To refute
    /// a confirmed process, that must be more than half of all `listed` sentinels.
    pub(crate) fn recognize(&self, sightings: &[Sighting<'_>], listed: usize) -> Recognition {
        let count = |wanted| sightings.iter().filter(|sighting| self.compare(sighting) == wanted).count();
        let proofs = count(Recognition::RefusedPermanently);
        let objections = proofs + count(Recognition::RefusedForNow);

        let is_confirmed = self.run_id.is_some() && self.run_id == self.confirmed;
        if is_confirmed && !self.was_refused && objections * 2 <= listed {
            return Recognition::Confirmed;
        }
        if proofs * 2 > sightings.len() {
            return Recognition::RefusedPermanently;
        }
        if objections * 2 > sightings.len() {
            return Recognition::RefusedForNow;
        }
        if count(Recognition::Confirmed) > objections {
            return Recognition::Confirmed;
        }

        // A stranger must not be admitted just because it has restarted.
        if self.was_refused {
            return Recognition::RefusedForNow;
        }
        if objections > 0 { Recognition::AskAgain } else { Recognition::Unconfirmed }
    }

    fn compare(&self, sighting: &Sighting<'_>) -> Recognition {
        let Some(ours) = self.run_id else { return Recognition::Unconfirmed };
        let Some(theirs) = sighting.run_id else { return Recognition::Unconfirmed };
        if ours == theirs {
            return Recognition::Confirmed;
        }

        // The sentinel has seen another process at the address while this one was serving us there.
        let age = sighting.age.saturating_add(REPLY_DELAY);
        if age <= self.known_for {
            return Recognition::RefusedPermanently;
        }
        if self.confirmed.is_some() {
            return Recognition::Unconfirmed;
        }

        // Each of these has one harmless explanation: a proxy has just switched to a server that
        // was already running, or a tunnel leads to the loopback address of another machine.
        let is_no_restart = !self.was_promoted && age <= self.uptime.saturating_sub(UPTIME_ROUNDING);
        match (is_no_restart, sighting.is_remote_loopback) {
            (true, true) => Recognition::RefusedPermanently,
            (true, false) | (false, true) => Recognition::RefusedForNow,
            (false, false) => Recognition::Unconfirmed,
        }
    }
}

/// The server that this client has reached at the address that a Cluster announces.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReachedMember<'a> {
    pub(crate) mode: ClusterMode,
    /// The node ids in its own slot map. Empty if it has not reported any.
    pub(crate) ids: &'a [String],
    /// Whether this address has led this client to the announced Cluster before.
    pub(crate) was_confirmed: bool,
    /// Whether the announced address is a loopback address.
    pub(crate) is_loopback: bool,
    /// The time since this client first refused a server at this address, unless it has accepted
    /// one since.
    pub(crate) refused_for: Option<Duration>,
}

/// Whether a server runs as a member of a Cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClusterMode {
    /// The server is a member of a Cluster that has all slots.
    Enabled,
    /// The server has said that it does not support a Cluster's commands.
    Disabled,
    /// The server may be a proxy, which can invent its ids. Or it lacks some slots, like a new
    /// member that has yet to meet the others.
    Unclear,
}

impl ReachedMember<'_> {
    /// Judges the server by the node ids in the slot map that has `announced` it. `latest` has
    /// those that a seed reports now, if one was asked.
    ///
    /// One id in common is enough. A replaced member has a new id, but knows the others, and the
    /// wrong member of the right Cluster only redirects requests.
    pub(crate) fn recognize(&self, announced: &[String], latest: Option<&[String]>) -> Recognition {
        if self.mode == ClusterMode::Disabled {
            return self.refusal();
        }
        if have_common_id(self.ids, announced) {
            return Recognition::Confirmed;
        }
        if self.mode == ClusterMode::Unclear || self.ids.is_empty() || announced.is_empty() {
            return Recognition::Unconfirmed;
        }

        // The whole Cluster may have been recreated since it announced this address.
        let Some(latest) = latest else { return Recognition::AskAgain };
        if have_common_id(self.ids, latest) {
            return Recognition::Confirmed;
        }
        if have_common_id(announced, latest) { self.refusal() } else { Recognition::Unconfirmed }
    }

    /// Judges a disputed server if no seed has replied. That silence must not admit a stranger.
    pub(crate) fn without_seeds(&self) -> Recognition {
        if self.refused_for.is_some() { Recognition::RefusedForNow } else { Recognition::AskAgain }
    }

    fn refusal(&self) -> Recognition {
        // Another server may have got the address of a dead master, which a failover will replace.
        // That happens to the address of a pod, but hardly to a loopback address.
        let is_lasting = self.is_loopback || self.refused_for.is_some_and(|time| time >= FAILOVER_TIME);
        if is_lasting && !self.was_confirmed {
            Recognition::RefusedPermanently
        } else {
            Recognition::RefusedForNow
        }
    }
}

fn have_common_id(one: &[String], other: &[String]) -> bool {
    one.iter().any(|id| other.contains(id))
}

#[cfg(test)]
mod tests {
    use super::Recognition::{AskAgain, Confirmed, RefusedForNow, RefusedPermanently, Unconfirmed};
    use super::*;
    use crate::protocol::safety::tests::at;

    const SECOND: Duration = Duration::from_secs(1);

    /// A server that has run for 10 s, and that the client has just reached for the first time.
    const MASTER: ReachedMaster<'_> = ReachedMaster {
        run_id: Some("ours"),
        uptime: Duration::from_secs(10),
        was_promoted: false,
        known_for: Duration::ZERO,
        confirmed: None,
        was_refused: false,
    };

    /// A server outside any Cluster, at an address that is new to the client.
    const STANDALONE: ReachedMember<'_> = ReachedMember {
        mode: ClusterMode::Disabled,
        ids: &[],
        was_confirmed: false,
        is_loopback: false,
        refused_for: None,
    };

    const SAME: Sighting<'_> = Sighting { run_id: Some("ours"), age: SECOND, is_remote_loopback: false };
    const UNSEEN: Sighting<'_> = Sighting { run_id: None, ..SAME };
    const OTHER: Sighting<'_> = Sighting { run_id: Some("other"), age: Duration::from_secs(8), ..SAME };
    /// This one may be from before the server started.
    const STALE: Sighting<'_> = Sighting { age: Duration::from_millis(8_001), ..OTHER };
    const REMOTE: Sighting<'_> = Sighting { is_remote_loopback: true, ..STALE };
    /// Neither a restart nor a tunnel alone explains this one.
    const PROOF: Sighting<'_> = Sighting { is_remote_loopback: true, ..OTHER };

    #[test]
    fn only_a_sighting_during_its_uptime_casts_doubt_on_a_master() {
        assert_eq!(MASTER.recognize(&[SAME], 3), Confirmed);
        assert_eq!(MASTER.recognize(&[OTHER], 3), RefusedForNow);
        assert_eq!(MASTER.recognize(&[STALE], 3), Unconfirmed);
    }

    #[test]
    fn missing_run_id_refutes_nothing() {
        assert_eq!(MASTER.recognize(&[], 3), Unconfirmed);
        assert_eq!(MASTER.recognize(&[Sighting { is_remote_loopback: true, ..UNSEEN }], 3), Unconfirmed);
        assert_eq!(ReachedMaster { run_id: None, ..MASTER }.recognize(&[OTHER], 3), Unconfirmed);
    }

    #[test]
    fn loopback_of_another_machine_needs_the_same_id_once() {
        assert_eq!(MASTER.recognize(&[REMOTE], 3), RefusedForNow);
        assert_eq!(MASTER.recognize(&[Sighting { is_remote_loopback: true, ..SAME }], 3), Confirmed);
        assert_eq!(
            ReachedMaster { confirmed: Some("earlier"), ..MASTER }.recognize(&[REMOTE], 3),
            Unconfirmed
        );
    }

    #[test]
    fn server_that_may_have_taken_over_is_refuted_only_by_a_later_sighting() {
        let promoted = ReachedMaster { was_promoted: true, ..MASTER };
        let at_known_address = ReachedMaster { confirmed: Some("earlier"), ..MASTER };
        let just_started = ReachedMaster { uptime: Duration::ZERO, ..MASTER };

        for master in [promoted, at_known_address, just_started] {
            assert_eq!(ReachedMaster { known_for: 8 * SECOND, ..master }.recognize(&[OTHER], 3), Unconfirmed);
            assert_eq!(
                ReachedMaster { known_for: 9 * SECOND, ..master }.recognize(&[OTHER], 3),
                RefusedPermanently
            );
        }
    }

    #[test]
    fn refused_address_needs_a_confirmation() {
        let master = ReachedMaster { was_refused: true, ..MASTER };
        for sightings in [&[][..], &[STALE], &[OTHER, SAME]] {
            assert_eq!(master.recognize(sightings, 3), RefusedForNow, "{sightings:?}");
        }
        assert_eq!(master.recognize(&[SAME, STALE], 3), Confirmed);

        assert_eq!(STANDALONE.without_seeds(), AskAgain);
        assert_eq!(
            ReachedMember { refused_for: Some(Duration::ZERO), ..STANDALONE }.without_seeds(),
            RefusedForNow
        );
    }

    #[test]
    fn mismatch_in_a_cluster_becomes_an_error_after_a_minute() {
        let after = |time| ReachedMember { refused_for: Some(time), ..STANDALONE }.recognize(&[], None);
        assert_eq!(after(59 * SECOND), RefusedForNow);
        assert_eq!(after(60 * SECOND), RefusedPermanently);
    }

    #[test]
    fn no_minority_refutes_a_confirmed_process() {
        let master = ReachedMaster { confirmed: MASTER.run_id, known_for: 60 * SECOND, ..MASTER };
        assert_eq!(master.recognize(&[OTHER], 3), Confirmed);
        assert_eq!(master.recognize(&[OTHER, OTHER], 3), RefusedPermanently);
    }

    #[test]
    fn half_of_the_sentinels_do_not_refute_a_confirmed_process() {
        let master = ReachedMaster { confirmed: MASTER.run_id, known_for: 60 * SECOND, ..MASTER };
        assert_eq!(master.recognize(&[OTHER], 2), Confirmed);
        assert_eq!(master.recognize(&[OTHER, OTHER], 4), Confirmed);
    }

    #[test]
    fn confirmation_from_before_a_refusal_does_not_count() {
        let master = ReachedMaster { confirmed: MASTER.run_id, was_refused: true, ..MASTER };
        assert_eq!(master.recognize(&[UNSEEN], 3), RefusedForNow);
    }

    #[test]
    fn doubt_gets_a_brief_hearing_and_a_refusal_a_complete_one() {
        for (recognition, hearing) in [
            (Confirmed, None),
            (Unconfirmed, None),
            (AskAgain, Some(Hearing::Brief)),
            (RefusedForNow, Some(Hearing::Complete)),
            (RefusedPermanently, Some(Hearing::Complete)),
        ] {
            assert_eq!(Hearing::after(recognition), hearing, "{recognition:?}");
        }
    }

    #[test]
    fn process_is_known_since_it_took_over_the_address() {
        let mut history = AddressHistory::default();
        assert_eq!(history.reach("first", at(1_000)), Duration::ZERO);
        assert_eq!(history.reach("first", at(3_000)), 2 * SECOND);

        assert_eq!(history.reach("second", at(4_000)), Duration::ZERO);
        assert_eq!(history.reach("second", at(5_000)), SECOND);
    }

    #[test]
    fn only_a_confirmation_replaces_the_confirmed_run_id() {
        let mut history = AddressHistory::default();
        history.record("first", Confirmed, at(0));

        for recognition in [Unconfirmed, AskAgain, RefusedForNow, RefusedPermanently] {
            history.record("second", recognition, at(0));
            assert_eq!(history.confirmed(), Some("first"), "{recognition:?}");
        }

        history.record("second", Confirmed, at(0));
        assert_eq!(history.confirmed(), Some("second"));
    }

    #[test]
    fn address_counts_as_refused_from_the_first_refusal_until_a_server_is_accepted() {
        let mut history = AddressHistory::default();
        history.record("first", RefusedForNow, at(1_000));
        history.record("second", RefusedPermanently, at(2_000));
        assert_eq!(history.refused_for(at(3_000)), Some(2 * SECOND));

        history.record("second", Confirmed, at(4_000));
        assert_eq!(history.refused_for(at(4_000)), None);
    }

    #[test]
    fn most_sentinels_must_object() {
        for (sightings, expected) in [
            (&[PROOF, PROOF, SAME][..], RefusedPermanently),
            (&[PROOF, REMOTE], RefusedForNow),
            (&[PROOF, OTHER, SAME], RefusedForNow),
            (&[OTHER, SAME], AskAgain),
            (&[REMOTE, UNSEEN], AskAgain),
            (&[OTHER, SAME, SAME], Confirmed),
            (&[STALE, STALE, SAME], Confirmed),
        ] {
            let recognition = MASTER.recognize(sightings, 3);
            assert_eq!(recognition, expected, "{sightings:?}");
            assert_eq!(recognition.is_refused(), [RefusedPermanently, RefusedForNow].contains(&expected));
        }
    }

    #[test]
    fn member_is_refused_only_outside_a_cluster_that_still_exists() {
        use ClusterMode::{Disabled, Enabled, Unclear};
        let ids = |text: &str| text.chars().map(String::from).collect::<Vec<_>>();

        for (case, mode, own, announced, latest, expected) in [
            ("healthy", Enabled, "ab", "ab", None, Confirmed),
            ("replaced member", Enabled, "bc", "ab", None, Confirmed),
            ("proxy", Unclear, "ab", "ab", None, Confirmed),
            ("other ids of a proxy or a newcomer", Unclear, "x", "ab", Some("ab"), Unconfirmed),
            ("member without ids", Enabled, "", "ab", Some("ab"), Unconfirmed),
            ("announced without ids", Enabled, "x", "", None, Unconfirmed),
            ("no second reply", Enabled, "x", "ab", None, AskAgain),
            ("recreated", Enabled, "xy", "ab", Some("xy"), Confirmed),
            ("new ids in each reply", Enabled, "x", "a", Some("b"), Unconfirmed),
            ("another Cluster", Enabled, "xy", "ab", Some("bc"), RefusedPermanently),
            ("standalone", Disabled, "", "ab", None, RefusedPermanently),
        ] {
            let member = ReachedMember { mode, ids: &ids(own), is_loopback: true, ..STANDALONE };
            assert_eq!(member.recognize(&ids(announced), latest.map(ids).as_deref()), expected, "{case}");
        }
    }

    #[test]
    fn stranger_at_an_address_that_may_be_reused_may_pass() {
        for (was_confirmed, is_loopback) in [(true, true), (true, false), (false, false)] {
            let member = ReachedMember { was_confirmed, is_loopback, ..STANDALONE };
            assert_eq!(member.recognize(&[], None), RefusedForNow, "{member:?}");
        }
    }
}

//! Applies the [rule for sentinels that name different
//! masters](crate::protocol::safety::failover::claims), both before connecting and while connected.

use std::sync::Mutex;

use tokio::sync::Notify;

use super::{Naming, Replies, SentinelState, WaitFor, brief_timeout, claims, query_all, query_one};
use crate::backend::connection::addresses::{StrayLog, Wording};
use crate::backend::fault::Fault;
use crate::backend::settings::endpoint::Endpoint;
use crate::compact::join_all;
use crate::env::lock;
use crate::node::NodeErrorKind;
use crate::protocol::safety::addresses::Agreement;
use crate::protocol::safety::addresses::overruled::Overruled;
use crate::protocol::safety::failover::claims::{Choice, Claim};

pub(super) const WORDING: Wording = Wording {
    stores: "Redis masters",
    remedy: "list only the sentinels of one master, or correct their `sentinel monitor` lines",
};

/// Tracks the sentinels that may disagree with the others, by their index in the configured list.
#[derive(Default)]
pub(super) struct Dissent {
    /// The sentinels that had not named our master by the time we connected.
    unconfirmed: Mutex<Vec<usize>>,
    strays: Mutex<Overruled<Endpoint>>,
    log: StrayLog,
    /// Notified when a sentinel may be naming a different master than ours.
    pub(super) seen: Notify,
}

/// Chooses the master for a new connection, and records its replicas.
pub(super) async fn choose(state: &SentinelState) -> Result<Endpoint, Fault> {
    let sentinels = state.sentinels();

    // A new client does not wait long for unlisted sentinels, which it may be unable to reach. If
    // they overrule the listed ones later, it connects again, and must then hear them out.
    let is_first = state.failover.current().is_none();
    let wait = if is_first { WaitFor::ListedMajority(brief_timeout(state)) } else { WaitFor::Majority(None) };

    let chosen_at = state.node.env.now();
    let mut replies = query_all(state, true, wait).await;
    leave_out_strays(state, &mut replies);

    let named = match replies.named_by_majority().or_else(|| replies.undisputed()) {
        Some(named) => Some(replies.master_in_group_of(&named).unwrap_or(named)),
        None if replies.namings.is_empty() => {
            state.failover.current().and_then(|current| replies.master_in_group_of(&current))
        }
        None => None,
    };
    let (master, aliases, replaced) = match named {
        Some(master) => (master, Vec::new(), Vec::new()),
        None if replies.namings.is_empty() => {
            return Err(Box::pin(replies.rest.explain(state)).await);
        }
        None => {
            let comparison = Box::pin(Comparison::run(state, &replies)).await;
            let chosen = comparison.chosen(sentinels)?;
            (chosen.master.clone(), comparison.aliases_of(chosen), comparison.outdated_by(chosen))
        }
    };

    let unconfirmed = (0..sentinels.len()).filter(|&sentinel| replies.master_of(sentinel) != Some(&master));
    *lock(&state.failover.dissent.unconfirmed) = unconfirmed.collect();

    let descriptions = replies.descriptions_of(&master);

    // Leave out masters that are known to have been replaced, which only outdated sentinels still
    // name. If such a server became a suspect, it would look like a promoted replica.
    let mut replicas: Vec<_> =
        replies.ballots_for(&master).flat_map(|ballot| ballot.replicas.clone()).collect();
    let dissenting = replies.namings.into_iter().filter(|naming| naming.master != master);
    replicas.extend(dissenting.flat_map(|naming| naming.replicas));
    replicas.retain(|replica| !replaced.contains(&replica.address));
    state.failover.follow(&master, replicas);
    let addresses = [vec![master.clone()], aliases].concat();
    state.failover.succession().evidence.follow(addresses, chosen_at);
    state.failover.master().identity.descriptions = descriptions;
    Ok(master)
}

/// Completes when the sentinels contradict each other, or only strays name the `current` master.
pub(super) async fn until_contradicted(state: &SentinelState, current: &Endpoint) -> Fault {
    let sentinels = state.sentinels();
    let dissent = &state.failover.dissent;

    // We connected without waiting for these sentinels, so ask them again now.
    let unconfirmed = lock(&dissent.unconfirmed).clone();
    let queries = unconfirmed.into_iter().map(|index| query_one(state, &sentinels[index], false));
    let late_replies = join_all(queries).await;
    if late_replies.iter().flatten().any(|reply| reply.names_other_than(current)) {
        dissent.seen.notify_one();
    }

    loop {
        dissent.seen.notified().await;

        let mut replies = query_all(state, true, WaitFor::Listed(None)).await;
        leave_out_strays(state, &mut replies);
        if replies.undisputed().is_some() {
            continue;
        }

        let comparison = Comparison::run(state, &replies).await;
        if comparison.strays().iter().any(|(_, master)| master == current) {
            return Fault::not_applied(NodeErrorKind::Unreachable, "most sentinels monitor another master");
        }
        if let Some(claim) = comparison.claims.iter().flatten().find(|claim| claim.master == *current) {
            state.failover.succession().evidence.record_aliases(current, comparison.aliases_of(claim));
        }
        if replies.named_by_majority().is_none()
            && let Some(conflict) = comparison.conflict(sentinels)
        {
            return conflict;
        }
    }
}

/// Turns the replies of known strays into failures, unless a majority now names their master too.
fn leave_out_strays(state: &SentinelState, replies: &mut Replies) {
    let mut strays = lock(&state.failover.dissent.strays);
    if let Some(agreed) = replies.named_by_majority() {
        strays.readmit(&agreed);
    }

    let is_stray = |naming: &mut Naming| strays.contains(naming.sentinel, &naming.master);
    for stray in replies.namings.extract_if(.., is_stray) {
        let detail =
            format!("left out, because most sentinels do not agree that the master is {}", stray.master);
        let failure = Fault::not_applied(NodeErrorKind::Unreachable, detail);
        replies.rest.failed.push((state.sentinels()[stray.sentinel].clone(), failure));
    }
}

/// The claims of all sentinels, and the resulting choice of a master.
struct Comparison {
    claims: Vec<Option<Claim<Endpoint>>>,
    choice: Choice,
}

impl Comparison {
    /// Collects the claims and compares them. Records and logs the strays.
    async fn run(state: &SentinelState, replies: &Replies) -> Self {
        let sentinels = state.sentinels();
        let claims = sentinels.iter().enumerate().map(|(index, sentinel)| async move {
            let naming = replies.namings.iter().find(|naming| naming.sentinel == index)?;
            let addresses = state.node.dialer.resolve(sentinel).await.unwrap_or_default();
            Some(claims::collect(state, sentinel, addresses, &naming.master, &naming.replicas).await)
        });
        let claims = join_all(claims).await;
        let choice = Choice::of(&claims, state.node.protections);
        let comparison = Self { claims, choice };

        let dissent = &state.failover.dissent;
        lock(&dissent.strays).record(&comparison.claims, comparison.strays());
        dissent.log.record(&state.node.config.address(), &WORDING, sentinels, &comparison.choice.agreement);
        comparison
    }

    fn chosen(&self, sentinels: &[Endpoint]) -> Result<&Claim<Endpoint>, Fault> {
        if let Some(conflict) = self.conflict(sentinels) {
            return Err(conflict);
        }
        if let Some(chosen) = self.choice.chosen.and_then(|sentinel| self.claims[sentinel].as_ref()) {
            return Ok(chosen);
        }

        let named: Vec<_> = self.claims.iter().flatten().map(|claim| claim.master.to_string()).collect();
        let detail = format!(
            "the sentinels name different masters ({}), and the current one is down",
            named.join(", ")
        );
        Err(Fault::not_applied(NodeErrorKind::Unreachable, detail))
    }

    fn conflict(&self, sentinels: &[Endpoint]) -> Option<Fault> {
        let Agreement::Conflict { first, second } = self.choice.agreement else { return None };
        let one = self.claims[first].as_ref()?;
        let other = self.claims[second].as_ref()?;

        let mut failure = WORDING.conflict(
            &format!("{} (master {})", sentinels[first], one.master),
            &format!("{} (master {})", sentinels[second], other.master),
        );

        // Only two running, unrelated masters prove a misconfiguration. Any other conflict may
        // resolve itself, so it is transient.
        if !one.is_running() || !other.is_running() || one.is_related(other) {
            failure.kind = NodeErrorKind::Unreachable;
        }
        Some(failure)
    }

    fn strays(&self) -> Vec<(usize, Endpoint)> {
        let Agreement::Agreed { strays, .. } = &self.choice.agreement else { return Vec::new() };
        strays
            .iter()
            .filter_map(|&stray| Some((stray, self.claims[stray].as_ref()?.master.clone())))
            .collect()
    }

    /// The addresses whose claims have the run id of the chosen master.
    fn aliases_of(&self, chosen: &Claim<Endpoint>) -> Vec<Endpoint> {
        let is_same = |claim: &&Claim<Endpoint>| claim.run_id.is_some() && claim.run_id == chosen.run_id;
        self.claims.iter().flatten().filter(is_same).map(|claim| claim.master.clone()).collect()
    }

    /// The masters whose lower epoch proves that they preceded the chosen one.
    fn outdated_by(&self, chosen: &Claim<Endpoint>) -> Vec<Endpoint> {
        let is_outdated = |claim: &&Claim<Endpoint>| claim.epoch.is_some() && claim.epoch < chosen.epoch;
        self.claims.iter().flatten().filter(is_outdated).map(|claim| claim.master.clone()).collect()
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::backend::redis::tests::server::*;

    /// Two independent masters, and a list of sentinels. The sentinel at index `i` names
    /// `masters[named[i]]`.
    struct Fixture {
        masters: [FakeRedis; 2],
        sentinels: Vec<FakeRedis>,
        state: SentinelState,
    }

    impl Fixture {
        async fn start(named: &[usize]) -> Self {
            let masters = [FakeRedis::start().await, FakeRedis::start().await];
            masters[1].set(&[("run_id", "a2"), ("master_replid", "b2")]);

            let mut sentinels = Vec::new();
            for &master in named {
                sentinels.push(FakeRedis::sentinel_of(&masters[master].address).await);
            }

            Self { state: idle_state(behind(&sentinels)), masters, sentinels }
        }

        async fn choose(&self) -> Result<Endpoint, Fault> {
            choose(&self.state).await
        }

        async fn compare(&self) {
            let mut replies = query_all(&self.state, true, WaitFor::Listed(None)).await;
            leave_out_strays(&self.state, &mut replies);
            Comparison::run(&self.state, &replies).await;
        }

        fn fail(&self, sentinel: usize) {
            self.sentinels[sentinel].reply("SENTINEL get-master-addr-by-name", "-ERR failed\r\n");
        }
    }

    #[tokio::test]
    async fn stray_does_not_win_while_the_others_fail() {
        let fixture = Fixture::start(&[0, 0, 1]).await;
        fixture.compare().await;
        fixture.compare().await;
        assert_eq!(fixture.choose().await.as_ref(), Ok(&fixture.masters[0].address));

        fixture.fail(0);
        fixture.fail(1);
        assert!(fixture.choose().await.is_err());
    }

    #[tokio::test]
    async fn late_sentinels_end_a_connection_by_a_tie_or_a_majority() {
        for named in [&[0, 1][..], &[0, 1, 1], &[0, 0, 1, 1]] {
            let fixture = Fixture::start(named).await;
            for sentinel in 1..named.len() {
                fixture.fail(sentinel);
            }
            let current = fixture.choose().await.unwrap();

            for (sentinel, &master) in fixture.sentinels.iter().zip(named) {
                sentinel.name_master(&fixture.masters[master].address);
            }
            in_time(until_contradicted(&fixture.state, &current)).await;
            assert_ne!(fixture.choose().await, Ok(current));
        }
    }

    #[test]
    fn only_a_lower_epoch_spares_a_master_the_inquiry() {
        use crate::protocol::safety::failover::claims::Role;

        let claims = [(1, Some(5)), (2, Some(4)), (3, Some(5)), (4, None)].map(|(port, epoch)| {
            Some(Claim {
                master: local(port),
                replicas: Vec::new(),
                epoch,
                is_reached: None,
                run_id: None,
                role: Role::Unknown,
            })
        });
        let comparison =
            Comparison { choice: Choice::of(&claims, Default::default()), claims: claims.to_vec() };

        assert_eq!(comparison.outdated_by(claims[0].as_ref().unwrap()), [local(2)]);
    }
}

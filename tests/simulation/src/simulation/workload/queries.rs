//! Queries and revocations. Their results are translated into [`Claim`]s.

use std::time::Duration;

use redlock::node::Inspection;
use redlock::{
    BuildError, Disconnected, DriftFactor, Leader, LeaderError, ListError, LockName, LockView, Observation,
    Obstacle, Readiness, Ttl,
};

use super::locking::MAX_PERMITS;
use super::process::START_TIMEOUT;
use super::{Feature, Process};
use crate::simulation::call::{Action, CallResult, Claim, Kind, Target};
use crate::simulation::faults::Trouble;
use crate::simulation::scene::Role;
use crate::simulation::spy::Group;

impl Process {
    async fn query<T>(
        &self,
        action: Action,
        query: impl Future<Output = T>,
        translate: impl FnOnce(T) -> CallResult,
    ) {
        let caller = self.begin(action);
        if let Some(output) = caller.drive(Box::pin(query)).await {
            caller.end(&translate(output));
        }
    }

    /// The name of a lock, or of one permit.
    pub(super) fn draw_key(&self) -> LockName {
        let name = self.draw_name();
        match self.world.sometimes(Feature::Semaphores, 3) {
            true => name.with_slot(self.world.below(2) as u32).expect("a short name"),
            false => name.clone(),
        }
    }

    pub(super) async fn look_at(&self, key: LockName) {
        self.query(Action::Look(key.clone()), self.locks.look(key), |view| {
            result_of_look(&view.expect("a valid name"))
        })
        .await;
    }

    pub(super) async fn list(&self) {
        self.query(Action::List, self.locks.list(), |list| self.result_of_list(list)).await;
    }

    /// A complete list also claims that every name which it omits is not held.
    fn result_of_list(&self, list: Result<Vec<LockView>, ListError>) -> CallResult {
        let views = match list {
            Ok(views) => views,
            // No node is blamed: a revocation is in progress.
            Err(error) if error.nodes.is_empty() => return CallResult::Claims(Vec::new()),
            Err(error) => return unavailable(error),
        };
        let names = self.world.names.iter();
        let permits = names.clone().flat_map(|name| Target::new(name, Kind::Semaphore(MAX_PERMITS)).keys);
        let omitted = names.cloned().chain(permits).filter(|key| views.iter().all(|view| view.name != *key));
        CallResult::Claims(views.iter().flat_map(claims_of).chain(omitted.map(Claim::NotHeld)).collect())
    }

    /// Returns `None` if the caller cancels.
    pub(crate) async fn readiness(&self) -> Option<Readiness> {
        let caller = self.begin(Action::Readiness);
        let readiness = caller.drive(Box::pin(self.check_nodes())).await?;
        caller.promise(readiness.ready_in().filter(|_| !readiness.is_ready()));
        caller.end(&result_of_readiness(&readiness));
        Some(readiness)
    }

    /// Runs the check that a client repeats periodically. A warning needs the same finding in
    /// several checks, which would outlast most runs. So not even one check may blame a correct
    /// clock.
    async fn check_nodes(&self) -> Readiness {
        let report = self.locks.preflight().await;
        let ledger = &self.world.ledger;
        let are_clocks_right = ledger.now().scene.are_clocks_right(self.client);

        let profile = self.profile();
        let drift = DriftFactor::new(profile.drift_factor).expect("a valid factor");
        let whole_allowance = drift.allowance(Ttl::new(profile.usual_ttl).expect("a valid TTL"));

        let strict_limit = format!("the nodes' median; {whole_allowance:.1?} are allowed");

        for finding in report.findings() {
            match finding.code() {
                // This is the limit of strict mode, which ignores the client's own drift and begins
                // no warning.
                "clock-offset" if finding.text().contains(&strict_limit) => {}
                "clock-offset" if are_clocks_right => ledger.violate("true warnings", finding.to_string()),
                "clock-offset" => ledger.count("a wrong clock is reported"),
                "clock-agrees" => ledger.count("a clock passes its check"),
                _ => {}
            }
        }
        report.readiness()
    }

    /// The nodes whose votes this process does not count.
    pub(crate) async fn obstacles(&self) -> Vec<Obstacle> {
        Box::pin(self.locks.readiness()).await.obstacles
    }

    /// Inspects the fleet from a process of its own, as `redlock status` and `redlock list` do.
    pub(super) async fn view(&self) {
        let world = &self.world;
        let reader = world.spawn(self.client, Role::Reader).await;
        let builder = world.builder(reader, self.client, Group::Main);
        let caller = world.begin(reader, Action::View);
        let read = async {
            if world.dice().coin() {
                let view = builder.view(&world.names).await?;
                let ready = view.readiness.is_ready().then_some(Claim::Ready);
                return Ok(CallResult::Claims(view.locks.iter().flat_map(claims_of).chain(ready).collect()));
            }
            Ok(self.result_of_list(builder.inspector().await?.list().await))
        };
        if let Some(result) = self.within(START_TIMEOUT, Box::pin(read)).await {
            caller.end(&result.unwrap_or_else(|error: BuildError| CallResult::Rejected(error.to_string())));
        }
    }

    pub(super) async fn revoke(&self) {
        let world = &self.world;
        if world.setting.suffers(Trouble::Partition) && !world.is_calm() && world.dice().coin() {
            world.confine_revocations(self.client);
        }
        let key = self.draw_key();
        let is_forced = world.setting.has(Feature::ForceRevoke) && world.below(4) > 0;

        let caller = self.begin(Action::Revoke(key.clone()));
        world.ledger.now().scene.calls[caller.number()].is_forced = is_forced;
        let revocation = async {
            if is_forced { self.locks.force_revoke(&key).await } else { self.locks.revoke(&key).await }
        };
        let Some(revoked) = caller.drive(Box::pin(revocation)).await else { return };

        caller.end(&match revoked {
            Ok(Some(_)) => CallResult::Claims(vec![Claim::Ended(key)]),
            Ok(None) => CallResult::Claims(vec![Claim::NotHeld(key)]),
            Err(error) => unavailable(error),
        });
    }

    /// Asks who leads, and then follows the changes for a while.
    pub(super) async fn observe(&self) {
        let name = self.draw_name();
        let election = self.locks.election(name).poll_interval(Duration::from_millis(100));
        let claim = |leader: Option<Leader>| {
            CallResult::Claims(vec![match leader {
                Some(leader) => Claim::Leader(name.clone(), leader.epoch, leader.candidate),
                None => Claim::NoLeader(name.clone()),
            }])
        };
        let action = Action::Leader(name.clone());
        self.query(action, election.leader(), |leader| match leader {
            Ok(leader) => claim(leader),
            Err(LeaderError::Disconnected(why)) => unknown_leader(&why),
            Err(error) => panic!("{error}"),
        })
        .await;
        let (mut observer, mut latest) = (election.observe().expect("a valid name"), None);
        let follow = async {
            loop {
                let caller = self.begin(Action::Observe(name.clone(), latest));
                caller.end(&match observer.next().await {
                    Observation::Leader(leader) => {
                        latest = Some(leader.epoch);
                        claim(Some(leader))
                    }
                    Observation::NoLeader => claim(None),
                    Observation::Disconnected(why) => unknown_leader(&why),
                    other => panic!("no claim is defined for {other:?}"),
                });
            }
        };
        self.within(self.world.millis(1_000), follow).await;
    }
}

fn unavailable(reason: impl ToString) -> CallResult {
    CallResult::Unavailable(reason.to_string())
}

fn result_of_readiness(readiness: &Readiness) -> CallResult {
    if readiness.is_ready() { CallResult::Claims(vec![Claim::Ready]) } else { unavailable(readiness) }
}

fn result_of_look(view: &LockView) -> CallResult {
    match claims_of(view) {
        claims if claims.is_empty() && !view.is_known() => unavailable("too few replies"),
        claims => CallResult::Claims(claims),
    }
}

/// The leader is unknown on healthy nodes too, during a revocation or before the winner's
/// announcement.
fn unknown_leader(why: &Disconnected) -> CallResult {
    if why.view.is_known() { CallResult::Claims(Vec::new()) } else { unavailable(why) }
}

fn claims_of(view: &LockView) -> Vec<Claim> {
    let named = |reply: &Inspection| match &reply.readers[..] {
        [] => Vec::from_iter(reply.owner),
        readers => readers.iter().map(|reader| reader.owner).collect(),
    };
    let mut owners: Vec<_> = view.nodes.iter().flat_map(|node| &node.answer).flat_map(named).collect();
    // A view does not show the ids of its holders. They must be those that most nodes name.
    let held = (0..view.readers().len().max(view.holder().iter().len())).map(|_| {
        let owner = owners.iter().max_by_key(|owner| owners.iter().filter(|other| other == owner).count());
        let owner = *owner.expect("a holder is named by a node");
        owners.retain(|other| *other != owner);
        Claim::Held(view.name.clone(), owner)
    });
    let not_held = (view.is_free() || view.is_held_by_nobody()).then(|| Claim::NotHeld(view.name.clone()));
    held.chain(not_held).collect()
}

//! Leaders that are killed, cut off, step down, or have won too late.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::thread::JoinHandle;
use std::time::Duration;

use futures::executor::block_on;
use redlock::testing::faulty::{Fault, FaultyNode, Op};
use redlock::{AcquireError, CampaignError, Election, Instant, Locks, Term};
use redlock_testkit::network::Direction;
use redlock_testkit::support::LIMIT;

use super::processes::Process;
use super::scene::{NAME, PATIENCE, arrivals};
use super::{Result, Scenario, Scene, Unplayed, bad, bad_if, scenario};
use crate::fleet::Action;
use crate::worker::{DELAY, Habit, name_of};

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("leader-killed", leader_killed)
        .about("a leader dies, and the next one starts before the takeover delay has passed")
        .source("Chubby's and Consul's lock-delay")
        .ttl(2_000)
        .kills(&["takeover_delay"]),
    scenario("zookeeper-candidate-killed", leader_killed)
        .about("a leader dies, and the next one starts before the takeover delay has passed")
        .source("Chubby's and Consul's lock-delay")
        .on("zookeeper")
        .ttl(2_000),
    scenario("leader-cut-off", leader_cut_off)
        .about("a leader that no node answers any more works on while the next one leads")
        .source("Kubernetes; Chubby (sessions in jeopardy)")
        .ttl(1_000)
        .kills(&["stop_in_time"]),
    scenario("leader-steps-down", leader_steps_down)
        .about("a leader that steps down resigns first and ends its work later, beside the next leader's")
        .source("client-go's release on cancel (the work may go on behind it)")
        .ttl(1_000)
        .kills(&["await_work"]),
    scenario("leader-kept", leader_kept)
        .about("two of five nodes die, and the leader changes, or there is none")
        .source("elections on one server, or on one with a replica")
        .nodes(5)
        .ttl(2_000),
    scenario("phantom-win", phantom_win)
        .about("a campaign returns a leadership that has ended already")
        .source("callbacks of elections that do not look at the time again")
        .ttl(300)
        .kills(&["campaign_recheck"]),
];

fn leader_killed(scene: &Scene) -> Result {
    let others = [scene.locks(1)?, scene.locks(2)?];
    let leader = Process::start(scene, Habit::Leads)?;
    let terms = thread::scope(|scope| {
        let campaigns = others
            .each_ref()
            .map(|locks| scope.spawn(move || lead_once(&locks.election(name_of(0)).wait_at_most(LIMIT))));
        let killed = leader.kill();
        let terms = campaigns
            .map(|campaign| campaign.join().unwrap_or_else(|_| Err("a candidate has panicked".into())));
        (killed, terms)
    });
    let (killed, [one, other]) = terms;
    let (epoch, promised) = killed?;
    let (one, other) = (one?, other?);
    let (first, second) = if one.from < other.from { (one, other) } else { (other, one) };
    let waited = Duration::from_nanos(first.from.as_nanos().saturating_sub(promised));
    if waited < DELAY {
        return bad(format!(
            "somebody leads {waited:.1?} after the end of a leader that asked for {DELAY:?}"
        ));
    }
    if second.from < first.until {
        return bad("two candidates lead at once");
    }
    let rise = epoch < Some(first.epoch) && first.epoch < second.epoch;
    bad_if(!rise, "epochs do not rise from one leader to the next")
}

fn leader_cut_off(scene: &Scene) -> Result {
    let (locks, other) = (scene.locks(0)?, scene.locks(1)?);
    let leader = Leader::start(scene, &locks, locks.election(NAME))?;
    scene.cut(0, Direction::Both);
    let next = block_on(other.election(NAME).wait_at_most(LIMIT).campaign())?;
    // This is read first, as close as possible to the start of the next term.
    let worked = leader.works();
    let rises = next.epoch() > leader.term.epoch();
    leader.may_end();
    scene.mend(0)?;
    drop((leader, next));
    if worked {
        return bad("a leader that was cut off works on beside the next one");
    }
    bad_if(!rises, "the epoch of the next leader is not greater")
}

fn leader_steps_down(scene: &Scene) -> Result {
    let (locks, other) = (scene.locks(0)?, scene.locks(1)?);
    let leader = Leader::start(scene, &locks, locks.election(NAME))?;
    leader.election.set_eligible(false);
    // The wait outlasts a term that is not renewed.
    let impatient = other.election(NAME).wait_at_most(scene.ttl() * 2);
    match block_on(impatient.campaign()) {
        Err(CampaignError::Acquire(AcquireError::Busy { .. })) if leader.works() => {}
        Ok(_) if leader.works() => {
            return bad("a leader that steps down works on beside the next one");
        }
        _ => return Err(Unplayed::TooSlow("the next candidate had timed out").into()),
    }
    leader.may_end();
    let _next = block_on(other.election(NAME).wait_at_most(LIMIT).campaign())?;
    bad_if(leader.works(), "a leader works on that has resigned")
}

fn leader_kept(scene: &Scene) -> Result {
    let (locks, other) = (scene.locks(0)?, scene.locks(1)?);
    let leader = Leader::start(scene, &locks, locks.election(NAME))?;
    scene.act_on(0..2, Action::Kill)?;
    // The wait outlasts a term that is not renewed.
    let impatient = other.election(NAME).wait_at_most(scene.ttl() * 3 / 2);
    match block_on(impatient.campaign()) {
        Err(CampaignError::Acquire(AcquireError::Busy { .. } | AcquireError::Unavailable { .. })) => {}
        Ok(_) => return bad("the leader has changed"),
        Err(error) => return Err(error.into()),
    }
    let leads = leader.works() && !leader.term.remaining().is_zero();
    bad_if(!leads, "nobody leads any more")
}

fn phantom_win(scene: &Scene) -> Result {
    let (locks, links) = scene.locks_over_links(0)?;
    let hold_up = Fault::delay(Duration::ZERO, PATIENCE * 10);
    links.iter().for_each(|link| link.set_for(Op::Extend, hold_up.clone()));
    thread::scope(|scope| {
        let campaign = scope.spawn(|| {
            let leadership = block_on(locks.election(NAME).wait_at_most(LIMIT).campaign())?;
            Ok(leadership.remaining().is_zero())
        });
        let long_ago = |link: &Arc<FaultyNode>| {
            let announced = arrivals(link, Op::Extend).first().copied();
            announced.is_some_and(|at| Instant::now().saturating_since(at) > scene.ttl() * 2)
        };
        let is_held_up = scene.eventually("what a candidate has won is over", || {
            Ok(campaign.is_finished() || links.iter().any(long_ago))
        });
        // Later renewals reach the nodes.
        links.iter().for_each(|link| link.set_for(Op::Extend, Fault::none()));
        let is_past: Result<bool> =
            campaign.join().unwrap_or_else(|_| Err("a candidate has panicked".into()));
        is_held_up?;
        bad_if(is_past?, "a campaign returns a term that has ended")
    })
}

/// A leader that goes on working as long as its future is not dropped.
pub(super) struct Leader {
    pub(super) election: Election,
    pub(super) term: Term,
    works: Arc<AtomicBool>,
    over: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Leader {
    pub(super) fn start(scene: &Scene, locks: &Locks, election: Election) -> Result<Self> {
        let (works, over) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicBool::new(false)));
        let terms = Arc::new(Mutex::new(None));
        let thread = {
            let (election, env, terms) = (election.clone(), Arc::clone(locks.env()), Arc::clone(&terms));
            let (works, over) = (Arc::clone(&works), Arc::clone(&over));
            let work = move |term: Term| {
                terms.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(term);
                let (env, over, work) = (Arc::clone(&env), Arc::clone(&over), Work::begins(&works));
                async move {
                    while !over.load(Ordering::SeqCst) {
                        env.sleep_until(env.now().saturating_add(Duration::from_millis(5))).await;
                    }
                    drop(work);
                    ControlFlow::<()>::Continue(())
                }
            };
            let run = move || drop(block_on(election.run(work)));
            thread::Builder::new().name("leader".to_owned()).spawn(run)?
        };
        let mut leader = None;
        scene.eventually("a candidate leads", || {
            leader = terms.lock().unwrap_or_else(PoisonError::into_inner).clone();
            Ok(leader.is_some())
        })?;
        let term = leader.ok_or("nobody leads")?;
        Ok(Self { election, term, works, over, thread: Some(thread) })
    }

    pub(super) fn works(&self) -> bool {
        self.works.load(Ordering::SeqCst)
    }

    pub(super) fn may_end(&self) {
        self.over.store(true, Ordering::SeqCst);
    }
}

impl Drop for Leader {
    fn drop(&mut self) {
        self.may_end();
        self.election.retire();
        if let Some(thread) = self.thread.take() {
            // A panic of the thread has already been printed.
            let _ = thread.join();
        }
    }
}

/// A short term that ended with a resignation.
#[derive(Debug, Clone, Copy)]
pub(super) struct Short {
    pub(super) epoch: u64,
    pub(super) from: Instant,
    pub(super) until: Instant,
}

pub(super) fn lead_once(election: &Election) -> Result<Short> {
    let mut leadership = block_on(election.campaign())?;
    let (epoch, from) = (leadership.epoch().get(), Instant::now());
    let until = leadership.valid_until().min(Instant::now());
    block_on(leadership.resign())?;
    Ok(Short { epoch, from, until })
}

/// Keeps a flag set until the work returns or is dropped.
pub(crate) struct Work(Arc<AtomicBool>);

impl Work {
    pub(crate) fn begins(flag: &Arc<AtomicBool>) -> Self {
        flag.store(true, Ordering::SeqCst);
        Self(Arc::clone(flag))
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        self.0.store(false, Ordering::SeqCst);
    }
}

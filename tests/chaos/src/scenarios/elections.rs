//! Leaders that are killed, cut off, step down, or have won too late.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle, ScopedJoinHandle};
use std::time::Duration;

use futures::executor::block_on;
use redlock::env::Env;
use redlock::testing::faulty::{Fault, FaultyNode, Op};
use redlock::{AcquireError, CampaignError, Election, Instant, Locks, Term};
use redlock_testkit::network::Direction;
use redlock_testkit::support::LIMIT;

use super::fixture::{NAME, NODE_TIMEOUT, arrivals};
use super::processes::Process;
use super::{Fixture, Result, Scenario, Unplayed, bad, bad_if, scenario};
use crate::fleet::Action;
use crate::worker::{DELAY, Habit, name_of};

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("leader-killed", leader_killed)
        .about("a leader dies, and the next one starts before the takeover delay has passed")
        .source("Chubby's and Consul's lock-delay")
        .ttl(2_000)
        .kills(&["takeover_delay"])
        .needs_real_time(),
    scenario("zookeeper-candidate-killed", leader_killed)
        .about("a leader dies, and the next one starts before the takeover delay has passed")
        .source("Chubby's and Consul's lock-delay")
        .on("zookeeper")
        .ttl(2_000)
        .needs_real_time(),
    scenario("leader-cut-off", leader_cut_off)
        .about("a leader that no node answers any more works on while the next one leads")
        .source("Kubernetes; Chubby (sessions in jeopardy)")
        .ttl(1_000)
        .kills(&["stop_in_time"])
        .needs_real_time(),
    scenario("leader-steps-down", leader_steps_down)
        .about("a leader that steps down resigns first and ends its work later, beside the next leader's")
        .source("client-go's release on cancel (the work may go on behind it)")
        .ttl(1_000)
        .kills(&["await_work"])
        .needs_real_time(),
    scenario("leader-kept", leader_kept)
        .about("two of five nodes die, and the leader changes, or there is none")
        .source("elections on one server, or on one with a replica")
        .nodes(5)
        .ttl(2_000)
        .needs_real_time(),
    scenario("phantom-win", phantom_win)
        .about("a campaign returns a leadership that has ended already")
        .source("callbacks of elections that do not look at the time again")
        .ttl(300)
        .kills(&["campaign_recheck"])
        .needs_real_time(),
];

fn leader_killed(fixture: &Fixture) -> Result {
    let others = [fixture.client(1)?, fixture.client(2)?];
    let leader = Process::start(fixture, Habit::Leads)?;

    let (killed, [one, other]) = thread::scope(|scope| {
        let campaigns = others
            .each_ref()
            .map(|locks| scope.spawn(move || lead_once(&locks.election(name_of(0)).wait_at_most(LIMIT))));
        let killed = leader.kill();
        (killed, campaigns.map(join_candidate))
    });
    let last_term = killed?;
    let one = one?;
    let other = other?;
    let (first, second) = if one.from < other.from { (one, other) } else { (other, one) };

    let waited = Duration::from_nanos(first.from.as_nanos().saturating_sub(last_term.valid_until));
    if waited < DELAY {
        return bad(format!(
            "somebody leads {waited:.1?} after the end of a leader that asked for {DELAY:?}"
        ));
    }
    if second.from < first.until {
        return bad("two candidates lead at once");
    }

    let epochs_rise = last_term.token < Some(first.epoch) && first.epoch < second.epoch;
    bad_if(!epochs_rise, "epochs do not rise from one leader to the next")
}

fn join_candidate<T>(candidate: ScopedJoinHandle<'_, Result<T>>) -> Result<T> {
    candidate.join().map_err(|_| "a candidate has panicked")?
}

fn leader_cut_off(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let leader = Leader::start(fixture, &locks, locks.election(NAME))?;

    fixture.cut(0, Direction::Both);
    let next = block_on(other.election(NAME).wait_at_most(LIMIT).campaign())?;

    // This is read first, as close as possible to the start of the next term.
    let was_working = leader.is_working();
    let epoch_rises = next.epoch() > leader.term.epoch();

    leader.end_work();
    fixture.mend(0)?;
    drop(leader);
    drop(next);

    if was_working {
        return bad("a leader that was cut off works on beside the next one");
    }

    bad_if(!epoch_rises, "the epoch of the next leader is not greater")
}

fn leader_steps_down(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let leader = Leader::start(fixture, &locks, locks.election(NAME))?;

    leader.election.set_eligible(false);

    // The wait outlasts a term that is not renewed.
    let impatient = other.election(NAME).wait_at_most(fixture.ttl() * 2);
    match block_on(impatient.campaign()) {
        Err(CampaignError::Acquire(AcquireError::Busy { .. })) if leader.is_working() => {}
        Ok(_) if leader.is_working() => {
            return bad("a leader that steps down works on beside the next one");
        }
        _ => return Err(Unplayed::TooSlow("the next candidate had timed out").into()),
    }

    leader.end_work();
    let _next = block_on(other.election(NAME).wait_at_most(LIMIT).campaign())?;
    bad_if(leader.is_working(), "a leader works on that has resigned")
}

fn leader_kept(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let leader = Leader::start(fixture, &locks, locks.election(NAME))?;

    fixture.act_on(0..2, Action::Kill)?;

    // The wait outlasts a term that is not renewed.
    let impatient = other.election(NAME).wait_at_most(fixture.ttl() * 3 / 2);
    match block_on(impatient.campaign()) {
        Err(CampaignError::Acquire(
            AcquireError::Busy { .. } | AcquireError::Unavailable { .. } | AcquireError::Overloaded { .. },
        )) => {}
        Ok(_) => return bad("the leader has changed"),
        Err(error) => return Err(error.into()),
    }

    let is_leading = leader.is_working() && !leader.term.remaining().is_zero();
    bad_if(!is_leading, "nobody leads any more")
}

fn phantom_win(fixture: &Fixture) -> Result {
    let (locks, links) = fixture.client_over_links(0)?;

    // A winner announces its term with an extension, whose reply arrives after the end of that
    // term.
    let late_reply = Fault::delay(Duration::ZERO, NODE_TIMEOUT * 10);
    for link in &links {
        link.set_for(Op::Extend, late_reply.clone());
    }

    thread::scope(|scope| {
        let campaign = scope.spawn(|| {
            let leadership = block_on(locks.election(NAME).wait_at_most(LIMIT).campaign())?;
            Ok(leadership.remaining().is_zero())
        });
        let waited = fixture.eventually("what a candidate has won is over", || {
            Ok(campaign.is_finished() || links.iter().any(|link| is_first_term_over(link, fixture.ttl())))
        });

        // Later renewals reach the nodes.
        for link in &links {
            link.set_for(Op::Extend, Fault::none());
        }

        let has_ended = join_candidate(campaign);

        waited?;
        bad_if(has_ended?, "a campaign returns a term that has ended")
    })
}

/// Whether the first term was announced on this link more than two TTLs ago.
fn is_first_term_over(link: &FaultyNode, ttl: Duration) -> bool {
    let Some(announced) = arrivals(link, Op::Extend).first().copied() else { return false };
    Instant::now().saturating_since(announced) > ttl * 2
}

/// A leader that goes on working as long as its future is not dropped.
struct Leader {
    election: Election,
    term: Term,
    state: Arc<WorkState>,
    thread: Option<JoinHandle<()>>,
}

/// The state that a leader's work shares with the scenario.
#[derive(Default)]
struct WorkState {
    first_term: Mutex<Option<Term>>,
    is_working: AtomicBool,
    should_end: AtomicBool,
}

impl Leader {
    /// Campaigns on a new thread, and waits for the first term.
    fn start(fixture: &Fixture, locks: &Locks, election: Election) -> Result<Self> {
        let state = Arc::new(WorkState::default());
        let thread = thread::Builder::new().name("leader".to_owned()).spawn({
            let election = election.clone();
            let env = Arc::clone(locks.env());
            let state = Arc::clone(&state);
            move || {
                let running = election.run(move |term| Work::begin(&state, term).run(Arc::clone(&env)));
                drop(block_on(running));
            }
        })?;

        let mut term = None;
        fixture.eventually("a candidate leads", || {
            term = state.first_term.lock().unwrap_or_else(PoisonError::into_inner).clone();
            Ok(term.is_some())
        })?;

        let term = term.ok_or("nobody leads")?;
        Ok(Self { election, term, state, thread: Some(thread) })
    }

    fn is_working(&self) -> bool {
        self.state.is_working.load(Ordering::SeqCst)
    }

    fn end_work(&self) {
        self.state.should_end.store(true, Ordering::SeqCst);
    }
}

impl Drop for Leader {
    fn drop(&mut self) {
        self.end_work();
        self.election.retire();

        if let Some(thread) = self.thread.take() {
            // A panic of the thread has already been printed.
            let _ = thread.join();
        }
    }
}

/// A short term that ended with a resignation.
#[derive(Debug, Clone, Copy)]
struct ShortTerm {
    epoch: u64,
    from: Instant,
    until: Instant,
}

fn lead_once(election: &Election) -> Result<ShortTerm> {
    let mut leadership = block_on(election.campaign())?;
    let epoch = leadership.epoch().get();
    let from = Instant::now();
    let until = leadership.valid_until().min(Instant::now());

    block_on(leadership.resign())?;
    Ok(ShortTerm { epoch, from, until })
}

/// The work of one term. It counts as running until it returns or is dropped.
struct Work(Arc<WorkState>);

impl Work {
    fn begin(state: &Arc<WorkState>, term: Term) -> Self {
        state.first_term.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(term);
        state.is_working.store(true, Ordering::SeqCst);
        Self(Arc::clone(state))
    }

    /// Ignores the term's stop signal, and returns only when the scenario allows it.
    async fn run(self, env: Arc<dyn Env>) -> ControlFlow<()> {
        while !self.0.should_end.load(Ordering::SeqCst) {
            env.sleep_until(env.now().saturating_add(Duration::from_millis(5))).await;
        }

        drop(self);
        ControlFlow::Continue(())
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        self.0.is_working.store(false, Ordering::SeqCst);
    }
}

//! What leaders are promised, and those who watch them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use redlock::node::Reply;
use redlock::testing::faulty::Op;
use redlock::{FencingToken, LeadershipState, Observation};

use super::{Rule, Verdict, forbid};
use crate::simulation::event::Event;
use crate::simulation::scene::Scene;

/// There are never two leaders, nobody is given a leadership that has ended, and epochs rise.
pub(super) fn leaders(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Event::Led { office } = event else { return Ok(()) };
    let (new, others) = (&scene.offices[*office], &scene.offices[..*office]);
    let client = new.client;
    forbid(!new.is_valid(), || format!("client {client} was given a leadership that has ended"))?;
    forbid(others.iter().any(|other| other.is_valid()), || format!("client {client} leads beside another"))?;
    let highest = others.iter().map(|other| other.term.epoch()).max();
    forbid(highest >= Some(new.term.epoch()), || {
        format!("client {client} leads with epoch {}, after {highest:?}", new.term.epoch())
    })
}

/// The work of a leader ends before its leadership does, and before the next one's begins.
pub(super) fn work() -> Rule {
    // When leaderships were found to be over while their work went on.
    let mut over = BTreeMap::new();
    Box::new(move |scene, event| {
        // A process that got no CPU drops its work when it goes on; in the meantime it does not work.
        let had_cpu = |client: usize| scene.now > scene.paused[client] && !scene.crashed[client];
        let working = scene.offices.iter().enumerate().filter(|(_, one)| one.works && had_cpu(one.client));
        for (number, office) in working {
            let works_on = |is_wrong, what: &str| {
                forbid(is_wrong, || format!("client {} works on {what}", office.client))
            };
            match office.term.state() {
                LeadershipState::Resigned => works_on(true, "when it has resigned")?,
                LeadershipState::Lost(_) if office.is_past() => works_on(true, "beyond its validity")?,
                // Whoever hears of it does so in the same moment.
                LeadershipState::Lost(_) => {
                    works_on(*over.entry(number).or_insert(scene.now) < scene.now, "after its loss")?;
                }
                _ => {}
            }
            works_on(matches!(event, Event::Led { office } if *office != number), "beside the next leader")?;
        }
        Ok(())
    })
}

/// Others are kept out for the delay that a leader has asked for, if it has not let go of its leadership.
pub(super) fn takeover(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Event::Led { office } = event else { return Ok(()) };
    let Some(last) = scene.offices[..*office].last() else { return Ok(()) };
    // Whoever died has let go of nothing.
    let has_kept = last.left.is_none() && (scene.crashed[last.client] || last.has_expired());
    // By its own clock. Those of nodes may be faster, by less than was set aside for drift.
    let waited = last.env.now().saturating_since(last.term.valid_until());
    let is_early = waited.saturating_add(Duration::from_millis(2)) < last.delay * 99 / 100;
    forbid(has_kept && is_early, || {
        format!(
            "somebody leads {waited:?} after client {}, which has asked for {:?}",
            last.client, last.delay
        )
    })
}

/// Whoever watches an election hears of leaders that there are, and never of an earlier one after a later one.
pub(super) fn observers() -> Rule {
    // What each client was told last.
    let mut latest = BTreeMap::<usize, (FencingToken, String)>::new();
    // Of whom somebody was told before anybody has led with that epoch: it may be about to.
    let mut early = Vec::new();
    // The tokens that nodes have given.
    let mut given = BTreeSet::new();
    Box::new(move |scene, event| match event {
        Event::Ran(ran) if ran.op != Op::Extend && matches!(ran.reply, Reply::Granted(_)) => {
            given.extend(ran.after.counter);
            Ok(())
        }
        Event::Led { office } => {
            let term = &scene.offices[*office].term;
            let (epoch, candidate) = (term.epoch(), term.candidate().as_str());
            let is_wrong = early.iter().any(|(told, other)| *told == epoch && other != candidate);
            forbid(is_wrong, || format!("somebody was told that another one leads with epoch {epoch}"))
        }
        Event::Observed { client, observation: Observation::Leader(leader) } => {
            let (epoch, candidate) = (leader.epoch, leader.candidate.as_str());
            let told = |is_wrong, what: &str| {
                forbid(is_wrong, || {
                    format!("client {client} was told that {candidate} leads with epoch {epoch}, {what}")
                })
            };
            let now = (epoch, candidate.to_owned());
            let before = latest.insert(*client, now.clone());
            let goes_back = before
                .is_some_and(|(before, other)| before > epoch || (before == epoch && other != candidate));
            told(goes_back, "after a later one")?;
            told(!given.contains(&epoch.get()), "which no node has given")?;
            match scene.offices.iter().find(|office| office.term.epoch() == epoch) {
                Some(office) => {
                    told(office.term.candidate().as_str() != candidate, "which was another one's")
                }
                None => {
                    early.push(now);
                    Ok(())
                }
            }
        }
        _ => Ok(()),
    })
}

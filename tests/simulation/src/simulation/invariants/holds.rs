//! What holders are promised.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use redlock::node::{RefusalReason, Reply};
use redlock::testing::faulty::Op;
use redlock::{FencingToken, Instant, LockName, LockState, LostReason};

use super::{Rule, Verdict, forbid};
use crate::simulation::event::{Asked, Event};
use crate::simulation::scene::{Hold, Scene};

/// The hold that begins with this event.
fn begun<'a>(scene: &'a Scene, event: &Event<'_>) -> Option<(usize, &'a Hold)> {
    match event {
        Event::Acquired { hold } => Some((*hold, &scene.holds[*hold])),
        _ => None,
    }
}

/// Nobody holds what somebody else holds. An overlap begins when the second one acquires; each holder is asked by its own clock
/// whether it may act.
pub(super) fn exclusion(scene: &Scene, event: &Event<'_>) -> Verdict {
    let holds = |hold: &Hold| hold.held.is_valid() && !scene.is_excused(hold);
    let Some((number, new)) = begun(scene, event).filter(|(_, new)| holds(new)) else { return Ok(()) };
    let mut others = scene.open_holds().filter(|(other, _)| *other != number).map(|(_, other)| other);
    match others.find(|other| other.name == new.name && holds(other)) {
        None => Ok(()),
        Some(other) => Err(format!(
            "client {} acquired {:?}, which client {} holds for another {:?}",
            new.client,
            new.name,
            other.client,
            other.held.remaining()
        )),
    }
}

/// Fencing tokens rise in the order of holding.
pub(super) fn tokens() -> Rule {
    let mut largest = BTreeMap::<LockName, FencingToken>::new();
    Box::new(move |scene, event| {
        // Whoever was held up until its validity had ended is not a holder any more.
        let holds = |hold: &Hold| hold.held.is_valid() && !scene.is_excused(hold);
        let Some((_, hold)) = begun(scene, event).filter(|(_, hold)| holds(hold)) else { return Ok(()) };
        let (client, name) = (hold.client, &hold.name);
        let token = hold.held.fencing_token();
        let token = token.ok_or_else(|| format!("client {client} holds {name:?} without a fencing token"))?;
        let earlier = largest.get(name).copied();
        largest.insert(name.clone(), earlier.map_or(token, |earlier| earlier.max(token)));
        forbid(earlier >= Some(token), || {
            format!("client {client} acquired {name:?} with token {token}, after {earlier:?}")
        })
    })
}

/// A lock is valid at the moment at which its caller gets it: no time passes between the look at the clock and the return.
pub(super) fn validity(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Some((_, hold)) = begun(scene, event) else { return Ok(()) };
    // That the clock has moved, another task may have found out in the same moment.
    let is_valid = hold.held.is_valid() || hold.held.state() == LockState::Lost(LostReason::ClockMoved);
    forbid(!is_valid, || {
        format!("client {} was handed {:?}, which is {:?}", hold.client, hold.name, hold.held.state())
    })
}

pub(super) fn return_of_the_lost() -> Rule {
    let mut ended = BTreeSet::new();
    Box::new(move |scene, _| {
        for (number, hold) in scene.open_holds() {
            if !hold.held.is_valid() {
                ended.insert(number);
            } else if ended.contains(&number) {
                return Err(format!("client {} believes in {:?} again", hold.client, hold.name));
            }
        }
        Ok(())
    })
}

/// Whoever waits for the loss is told before the validity has ended; a process that got no CPU then, when it goes on.
pub(super) fn told_in_time(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Event::Told { hold, reason: LostReason::Expired | LostReason::RenewLimit } = event else {
        return Ok(());
    };
    let hold = &scene.holds[*hold];
    let had_cpu = scene.now > scene.paused[hold.client] && !scene.is_excused(hold);
    forbid(had_cpu && hold.is_past(), || {
        format!("client {} heard of the loss of {:?} at its end only", hold.client, hold.name)
    })
}

/// Says which of these holds is still believed in behind its time.
fn overdue(scene: &Scene, must_end: &[(Instant, usize)], why: &str) -> Verdict {
    let mut past = must_end.iter().filter(|(by, _)| *by < scene.now).map(|(_, hold)| &scene.holds[*hold]);
    match past.find(|hold| hold.held.is_valid()) {
        None => Ok(()),
        Some(hold) => Err(format!("client {} believes in {:?} {why}", hold.client, hold.name)),
    }
}

/// A holder that was told by a majority that the lock is not its own ends it at once.
pub(super) fn heard() -> Rule {
    let round = |asked: &Asked| (asked.client, asked.sent, *asked.owner.as_bytes());
    let (mut sent, mut refused) = (BTreeMap::<_, Vec<usize>>::new(), BTreeMap::<_, BTreeSet<usize>>::new());
    let mut must_end = Vec::new();
    Box::new(move |scene, event| {
        match event {
            Event::Asked(asked) if asked.op == Op::Extend => {
                sent.entry(round(asked)).or_default().push(asked.node);
            }
            Event::Heard(asked, Ok(Reply::Refused(refusal)))
                if asked.op == Op::Extend
                    && matches!(refusal.reason, RefusalReason::Held | RefusalReason::Missing) =>
            {
                let round = round(asked);
                // Two rounds of one moment cannot be told apart.
                let is_one = |nodes: &Vec<usize>| nodes.iter().collect::<BTreeSet<_>>().len() == nodes.len();
                if sent.get(&round).is_some_and(is_one) {
                    let refused = refused.entry(round).or_default();
                    refused.insert(asked.node);
                    if refused.len() > scene.promises.len() - scene.quorum {
                        let own = scene.open_holds().filter(|(_, hold)| hold.owner == asked.owner);
                        must_end.extend(own.map(|(hold, _)| (scene.now, hold)));
                    }
                }
            }
            _ => {}
        }
        let verdict = overdue(scene, &must_end, "although a majority has told it otherwise");
        must_end.retain(|(at, _)| *at >= scene.now);
        verdict
    })
}

/// A lock whose keys were deleted on a majority has ended within its TTL. Nodes that keep their memory give nothing back, so that no
/// renewal begun later can succeed.
pub(super) fn deletion() -> Rule {
    let mut must_end = Vec::new();
    Box::new(move |scene, event| {
        if let Event::Deleted { name, .. } = event {
            for (number, hold) in scene.open_holds().filter(|(_, hold)| hold.name == **name) {
                let left = scene.nodes_of(name, hold.owner);
                if hold.held.is_valid() && left + scene.quorum <= scene.promises.len() && left < scene.quorum
                {
                    let ttl = hold.held.ttl().get();
                    must_end
                        .push((scene.now.saturating_add(ttl + ttl / 50 + Duration::from_millis(5)), number));
                }
            }
        }
        overdue(scene, &must_end, "long after its keys were deleted")
    })
}

/// A holder whose clock stood still gives up what it held.
pub(super) fn standstill(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Event::Stood { client, until } = event else { return Ok(()) };
    let had = |hold: &Hold| hold.client == *client && hold.acquired < *until;
    let keeps = scene.open_holds().any(|(_, hold)| had(hold) && hold.held.is_valid());
    forbid(keeps, || format!("client {client} believes in a lock long after its clock had stood still"))
}

/// Whoever was revoked has until the end of its validity to stop.
pub(super) fn revoked(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Some((_, new)) = begun(scene, event) else { return Ok(()) };
    let is_stopping = |old: &Hold| {
        let is_revoked = old.held.state() == LockState::Lost(LostReason::Revoked);
        is_revoked && old.let_go.is_none() && !old.is_past() && !scene.is_excused(old)
    };
    let mut others = scene.open_holds().map(|(_, old)| old).filter(|old| old.name == new.name);
    match others.find(|old| is_stopping(old)) {
        None => Ok(()),
        Some(old) => Err(format!(
            "client {} acquired {:?}, which client {} has to give up, and has time left for it",
            new.client, new.name, old.client
        )),
    }
}

/// Nobody gets a lock before the least time of its holder before has passed, however early that one has let go.
pub(super) fn least_time(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Some((number, new)) = begun(scene, event).filter(|_| !scene.least.is_zero()) else { return Ok(()) };
    let Some(old) = scene.holds[..number].iter().rev().find(|old| old.name == new.name) else {
        return Ok(());
    };
    let apart = new.acquired.saturating_since(old.asked);
    // Clocks may run at other rates.
    forbid(apart < scene.least - scene.least / 50 && !scene.is_excused(old), || {
        format!("client {} acquired {:?} only {apart:?} after client {}", new.client, new.name, old.client)
    })
}

/// Whoever has let go does not hold, whoever has the lease now.
pub(super) fn former(scene: &Scene, _: &Event<'_>) -> Verdict {
    match scene.open_holds().find(|(_, hold)| hold.let_go.is_some() && hold.held.is_valid()) {
        None => Ok(()),
        Some((_, hold)) => Err(format!("client {} has let go of {:?}, and holds it", hold.client, hold.name)),
    }
}

/// Who waits in the line of one process is served before those who came later, unless its time is up.
pub(super) fn line(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Some((_, hold)) = begun(scene, event) else { return Ok(()) };
    let Some(place) = hold.place else { return Ok(()) };
    let mut line = scene.lines.iter().filter(|one| one.client == hold.client && one.name == hold.name);
    forbid(line.any(|one| one.place < place && !one.is_late()), || {
        format!("in client {} number {place} got {:?} before its turn", hold.client, hold.name)
    })
}

/// A lease goes from hand to hand so many times, and for so long, and then others get their turn.
pub(super) fn turns(scene: &Scene, event: &Event<'_>) -> Verdict {
    /// What a lease may be handed over in, by a clock that is somewhat slow.
    const LONGEST: Duration = Duration::from_millis(101);
    let Some((number, new)) = begun(scene, event) else { return Ok(()) };
    let bound = scene.bounds[new.client];
    forbid(new.handed > bound, || format!("client {} hands {:?} on too often", new.client, new.name))?;
    let of_lease = |hold: &&Hold| hold.client == new.client && hold.owner == new.owner;
    let before: Vec<_> = scene.holds[..number].iter().rev().filter(of_lease).take(new.handed).collect();
    let (Some(last), Some(first)) = (before.first(), before.last()) else { return Ok(()) };
    // A clock that stands still tells no end.
    let tenure = last.let_go.map_or(Duration::ZERO, |let_go| let_go.saturating_since(first.acquired));
    forbid(tenure >= LONGEST && !scene.is_excused(new), || {
        format!("client {} has handed {:?} over after {tenure:?}", new.client, new.name)
    })
}

/// Whoever is handed a lock has time to use it: half of the TTL that it asked for, at least.
pub(super) fn worth(scene: &Scene, event: &Event<'_>) -> Verdict {
    let Some((_, hold)) = begun(scene, event) else { return Ok(()) };
    let (left, ttl) = (hold.held.remaining(), hold.held.ttl().get());
    forbid(hold.handed > 0 && hold.held.is_valid() && left < ttl / 2, || {
        format!("client {} was handed {:?} for {left:?}, of a TTL of {ttl:?}", hold.client, hold.name)
    })
}

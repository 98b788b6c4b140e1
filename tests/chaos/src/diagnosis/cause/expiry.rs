//! The reason why a client still worked after its key had expired.

use super::{Finding, elapsed, nodes, validity};
use crate::diagnosis::CauseKind;
use crate::diagnosis::attempt::{Acquisition, Round, Votes, applied, rounds};
use crate::diagnosis::operation::{Effect, Ttl};
use crate::diagnosis::ownership::{End, Loss};
use crate::diagnosis::trace::{Access, Status, Trace};
use crate::text::{between, count};

pub(super) fn ttl(access: &Access<'_>) -> Option<u64> {
    if let Some(Ttl::Nanos(ttl)) = access.operation.ttl() { Some(ttl) } else { None }
}

/// Whether an access asks for the lock anew. A script with the holder's value can be a renewal.
fn is_new_attempt(holder: &Acquisition<'_>, access: &Access<'_>) -> bool {
    let is_renewal = access.is_script() && access.operation.value == holder.value();
    matches!(access.operation.effect, Effect::Create(_)) && !is_renewal
}

/// A holder whose key has expired on too many nodes.
struct Expiry<'a, 't> {
    trace: &'t Trace<'t>,
    holder: &'a Acquisition<'t>,
    /// The command that started the last TTL.
    last_write: &'t Access<'t>,
    ttl: u64,
    at: u64,
    /// The end of the validity, if the holder reported it.
    claim: Option<u64>,
    /// The holder's writes after that command.
    renewals: Vec<Round<'t>>,
}

pub(super) fn find<'t>(
    trace: &'t Trace<'t>,
    holder: &Acquisition<'t>,
    loss: &Loss<'t>,
    violated: u64,
) -> Option<Finding> {
    let End::Expired(last_write) = loss.end else { return None };
    let (hold, ttl) = (holder.hold, ttl(last_write)?);
    if loss.at > hold.ended.max(hold.valid_until) {
        return None;
    }
    let is_renewal = |access: &&Access<'_>| {
        let is_write = access.operation.ttl().is_some() || access.operation.effect == Effect::Unknown;
        access.client == hold.client
            && is_write
            && !is_new_attempt(holder, access)
            && access.key() == holder.key
    };
    // Later renewals cannot have led to this violation, unless the client was paused until then.
    let resumed =
        trace.timeline.pause(hold.client, loss.at, violated).map_or(violated, |(_, to)| to.max(violated));
    let until = hold.ended.min(resumed.saturating_add(3 * trace.timeline.ttl));
    let mut renewals = rounds(trace.between(hold.entered, until).iter().filter(is_renewal));
    renewals.retain(|round| {
        round.iter().all(|access| access.index != last_write.index) && round[0].sent > last_write.sent
    });
    if renewals.iter().flatten().any(|access| access.status == Status::Unknown) {
        return None;
    }
    let claim = trace.timeline.claim(&hold);
    let expiry = Expiry { trace, holder, last_write, ttl, at: loss.at, claim, renewals };
    let mut finding = expiry
        .long_validity()
        .or_else(|| expiry.write_after_expiry())
        .or_else(|| expiry.late_grant())
        .or_else(|| expiry.second_acquire())
        .or_else(|| expiry.late_renewal())
        .or_else(|| expiry.failed_renewal())
        .unwrap_or_else(|| expiry.no_renewal());
    finding.evidence.insert(last_write.index);
    if claim.is_some_and(|claim| claim < hold.ended && claim <= loss.at) {
        let (client, late) = (hold.client, between(hold.valid_until, hold.ended));
        finding.notes.push(format!("client {client} worked on for {late} after the end of its own validity"));
    }
    Some(finding)
}

impl<'t> Expiry<'_, 't> {
    /// The time at which the holder could first read a reply.
    fn seen(&self, access: &Access<'_>) -> Option<u64> {
        let delivered = access.delivered?;
        Some(self.trace.timeline.pause(access.client, delivered, delivered).map_or(delivered, |(_, to)| to))
    }

    /// The time at which the holder could first see a majority in a round.
    fn majority_seen(&self, round: &[&'t Access<'t>]) -> Option<u64> {
        let mut times: Vec<_> = applied(round).into_iter().filter_map(|access| self.seen(access)).collect();
        times.sort_unstable();
        times.get(self.holder.majority() - 1).copied()
    }

    /// Whether the holder's validity reaches as far as a TTL that started at this time.
    fn counts_from(&self, time: u64) -> bool {
        self.claim.is_some_and(|claim| claim >= time.saturating_add(self.ttl / 8 * 7))
    }

    fn long_validity(&self) -> Option<Finding> {
        let (claim, write) = (self.claim.filter(|&claim| claim > self.at)?, self.last_write);
        // A validity that reaches even further has started too late, or has grown after a failed renewal.
        let excess = validity::usual_excess(self.trace, self.holder)?;
        if claim - self.at > excess.saturating_add(self.ttl / 4) {
            return None;
        }
        let text = format!(
            "client {} claimed a validity that is longer than the TTL: {} from its write at {}, which gave {} a TTL of {}",
            write.client,
            elapsed(write.sent, claim)?,
            self.trace.timeline.time(write.sent),
            self.holder.key,
            between(0, self.ttl)
        );
        Some(Finding::new(CauseKind::ValidityTooLong, text, []))
    }

    fn late_grant(&self) -> Option<Finding> {
        let Acquisition { hold, key, grants, .. } = self.holder;
        let (client, sent, ttl) = (hold.client, self.last_write.sent, between(0, self.ttl));
        let delay = elapsed(sent, hold.entered)?;
        let is_slow =
            sent < hold.entered && hold.entered - sent > self.ttl / 4 && self.counts_from(hold.entered);
        let text = if hold.entered >= self.at {
            let is_reply_late = self.majority_seen(grants).is_some_and(|seen| seen >= self.at);
            let event = if is_reply_late { "got its grants and started work" } else { "started work" };
            format!(
                "client {client} {event} {delay} after it had set {key}, when the TTL of {ttl} had already ended"
            )
        } else if is_slow && self.renewals.is_empty() {
            format!(
                "client {client} started work {delay} after it had set {key}, but counted the TTL of {ttl} from the start of the work"
            )
        } else {
            return None;
        };
        Some(Finding::new(CauseKind::LateGrant, text, grants.iter().copied()))
    }

    /// A write that succeeded although the key was no longer the holder's.
    fn write_after_expiry(&self) -> Option<Finding> {
        let (client, key) = (self.holder.hold.client, self.holder.key);
        let succeeds = |round: &&Round<'t>| {
            let late = applied(round).into_iter().filter(|access| access.executed() > self.at);
            late.count() >= self.holder.majority()
        };
        let round = self.renewals.iter().find(succeeds)?;
        let write = applied(round).into_iter().find(|access| access.executed() > self.at)?;
        let (means, late) = (write.means(), between(self.at, write.executed()));
        let is_grant =
            |one: &&Access<'_>| Some(one.client) == write.owner && one.key() == key && one.is_grant();
        let owner = self.trace.between(0, write.executed()).iter().rfind(is_grant);
        let owner = owner.filter(|owner| owner.client != client);
        let place = nodes(applied(round).iter().map(|access| access.node));
        let (kind, text) = match (write.operation.effect, owner) {
            (Effect::Expire(_), Some(owner)) if !write.operation.checks_owner => (
                CauseKind::RenewalWithoutCheck,
                format!(
                    "client {client} renewed with {means} and no owner check {late} after its key had expired, which extended client {}'s key {key} on {place}",
                    owner.client
                ),
            ),
            (Effect::Expire(_), Some(owner)) if owner.operation.value == write.operation.value => (
                CauseKind::SameValue,
                format!(
                    "clients {client} and {0} use the same value, so client {client} renewed client {0}'s key {key} on {place}",
                    owner.client
                ),
            ),
            (Effect::Overwrite(_), _) => (
                CauseKind::RenewalOverwrites,
                format!(
                    "client {client} renewed with {means} and no owner check {late} after its key had expired, which set {key} again on {place}"
                ),
            ),
            (Effect::Create(_), _) => (
                CauseKind::Reacquired,
                format!(
                    "client {client} acquired {key} again {late} after it had expired, and continued the same hold"
                ),
            ),
            _ => return None,
        };
        Some(Finding::new(kind, text, round.iter().copied().chain(owner)))
    }

    fn second_acquire(&self) -> Option<Finding> {
        let Acquisition { hold, key, .. } = self.holder;
        let (client, timeline) = (hold.client, &self.trace.timeline);
        let is_attempt = |access: &&Access<'_>| {
            access.client == client && access.key() == *key && is_new_attempt(self.holder, access)
        };
        let attempts = rounds(self.trace.between(self.at, hold.ended).iter().filter(is_attempt));
        let round = attempts.into_iter().find(|round| applied(round).len() >= self.holder.majority())?;
        // Another task of the process may have acquired the lock for a hold of its own.
        let is_only_hold =
            timeline.hold_before(client, hold.ended).is_some_and(|last| last.entered == hold.entered);
        (is_only_hold && hold.valid_until > round[0].sent).then(|| {
            let late = between(self.at, round[0].sent);
            let text = format!("client {client} acquired {key} again {late} after it had expired, and continued the same hold");
            Finding::new(CauseKind::Reacquired, text, round)
        })
    }

    fn late_renewal(&self) -> Option<Finding> {
        let (hold, write) = (self.holder.hold, self.last_write);
        let is_same = |access: &&Access<'_>| {
            access.client == hold.client && access.key() == write.key() && access.operation.ttl().is_some()
        };
        let all = rounds(self.trace.between(hold.entered, hold.ended).iter().filter(is_same));
        let round = all.into_iter().find(|round| round.iter().any(|access| access.index == write.index))?;
        let seen = self.majority_seen(&round).filter(|&seen| seen > write.sent + self.ttl / 4)?;
        // The failure of a later renewal explains more, if the validity grew after it.
        let is_renewed_later = self
            .renewals
            .iter()
            .any(|round| round[0].sent > seen + self.ttl / 8 && self.counts_from(round[0].sent));
        (self.counts_from(seen) && !is_renewed_later).then(|| {
            let (client, delay, ttl) = (hold.client, between(write.sent, seen), between(0, self.ttl));
            let text = format!("client {client} got the replies to its renewal {delay} after it had sent it, and counted the TTL of {ttl} from the replies");
            Finding::new(CauseKind::LateRenewal, text, round)
        })
    }

    fn failed_renewal(&self) -> Option<Finding> {
        let Acquisition { hold, key, voters, .. } = self.holder;
        let failed = || self.renewals.iter().filter(|round| applied(round).len() < self.holder.majority());
        // The validity shows which renewals the client took for a success.
        let trusted =
            failed().filter(|round| self.counts_from(round[0].sent)).min_by_key(|round| applied(round).len());
        // A client that claims a longer validity has another bug: it did not notice the expiry.
        let ignored = || failed().next().filter(|_| self.claim.is_none_or(|claim| claim <= self.at));
        let round = trusted.or_else(ignored)?;
        let (client, renewed, time) =
            (hold.client, applied(round).len(), self.trace.timeline.time(round[0].sent));
        let timeout = round[0].sent.saturating_add(self.ttl / 4);
        let others = Votes::count(self.trace, round, *voters, timeout).others();
        let reach = match renewed {
            0 => "no node".to_owned(),
            _ => format!("only {renewed} of {voters} nodes"),
        };
        let renewal = format!("its renewal at {time} had succeeded on {reach} ({others})");
        let expired = self.trace.timeline.time(self.at);
        let text = if trusted.is_some() {
            let claim = self.trace.timeline.time(hold.valid_until);
            format!(
                "client {client} extended its validity to {claim} after {renewal}, but {key} expired at {expired}"
            )
        } else {
            let work = elapsed(round[0].sent, hold.ended)?;
            format!(
                "client {client} worked on for {work} after {renewal}, although {key} expired at {expired}"
            )
        };
        let is_minority = trusted.is_some() && renewed > 0;
        let kind = if is_minority { CauseKind::MinorityRenewal } else { CauseKind::FailedRenewal };
        Some(Finding::new(kind, text, round.iter().copied()))
    }

    fn no_renewal(&self) -> Finding {
        let Acquisition { hold, key, .. } = self.holder;
        let (client, ttl, timeline) = (hold.client, between(0, self.ttl), &self.trace.timeline);
        let (set, expired) = (timeline.time(self.last_write.sent), timeline.time(self.at));
        let pause = timeline.pause(client, self.last_write.sent, self.at).filter(|(_, to)| *to > self.at);
        let failures = self.renewals.iter().filter(|round| round[0].sent < self.at).count();
        let reason = match (pause, failures) {
            (Some((from, to)), _) => format!("during a pause of {}", between(from, to)),
            (None, 0) => "without a renewal".to_owned(),
            (None, _) => format!("after {}", count(failures, "failed renewal", "failed renewals")),
        };
        let (kind, claim) = match self.claim.filter(|&claim| claim > self.at) {
            Some(claim) => {
                (CauseKind::ValidityTooLong, format!("treated it as valid until {}", timeline.time(claim)))
            }
            None => (CauseKind::NoRenewal, format!("worked on until {}", timeline.time(hold.ended))),
        };
        let text = format!(
            "client {client}'s key {key} (TTL {ttl} from {set}) expired at {expired} {reason}, but the client {claim}"
        );
        Finding::new(kind, text, [])
    }
}

//! The reason why a client still worked after its key had expired.

use super::{Finding, elapsed, nodes, validity};
use crate::diagnosis::CauseKind;
use crate::diagnosis::attempt::{Acquisition, Round, Votes, applied, rounds};
use crate::diagnosis::operation::Effect;
use crate::diagnosis::ownership::{End, Loss};
use crate::diagnosis::trace::{Access, Status, Trace};
use crate::text::{between, count};

/// A holder whose key has expired on too many nodes.
struct Expiry<'a, 't> {
    trace: &'t Trace<'t>,
    holder: &'a Acquisition<'t>,
    /// The command that started the last TTL.
    last_write: &'t Access<'t>,
    ttl: u64,
    expired_at: u64,
    /// The end of the validity, if the holder reported it.
    claim: Option<u64>,
    /// The holder's writes after that command.
    renewals: Vec<Round<'t>>,
}

pub(super) fn find<'t>(
    trace: &'t Trace<'t>,
    holder: &Acquisition<'t>,
    loss: &Loss<'t>,
    violated_at: u64,
) -> Option<Finding> {
    let End::Expired(last_write) = loss.end else { return None };
    let ttl = last_write.operation.ttl_nanos()?;
    let hold = holder.hold;

    // An expiry after both the work and the validity is harmless.
    if loss.at > hold.ended.max(hold.valid_until) {
        return None;
    }

    // Later renewals cannot have led to this violation, unless the client was paused until then.
    let pause = trace.timeline.pause(hold.client, loss.at, violated_at);
    let resumed_at = pause.map_or(violated_at, |(_, end)| end.max(violated_at));
    let until = hold.ended.min(resumed_at.saturating_add(3 * trace.timeline.ttl));

    // Each cause below depends on whether the renewals succeeded.
    let renewals = renewals_after(trace, holder, last_write, until);
    if renewals.iter().flatten().any(|access| access.status == Status::Unknown) {
        return None;
    }

    let claim = trace.timeline.claim(&hold);
    let expiry = Expiry { trace, holder, last_write, ttl, expired_at: loss.at, claim, renewals };

    let mut finding = expiry.cause();
    finding.add_evidence([last_write]);
    finding.notes.extend(expiry.note_on_late_work());
    Some(finding)
}

fn renewals_after<'t>(
    trace: &'t Trace<'t>,
    holder: &Acquisition<'t>,
    write: &Access<'_>,
    until: u64,
) -> Vec<Round<'t>> {
    let accesses = trace.on_key(holder.hold.client, holder.key, holder.hold.entered, until);

    let mut renewals = rounds(accesses.filter(|access| may_renew(holder, access)));
    renewals.retain(|round| round[0].sent > write.sent);
    renewals
}

fn may_renew(holder: &Acquisition<'_>, access: &Access<'_>) -> bool {
    let may_set_ttl = access.operation.ttl().is_some() || access.operation.effect == Effect::Unknown;
    may_set_ttl && !is_new_attempt(holder, access)
}

/// Whether an access asks for the lock anew. A script with the holder's value can be a renewal.
fn is_new_attempt(holder: &Acquisition<'_>, access: &Access<'_>) -> bool {
    let is_renewal = access.is_script() && access.operation.value == holder.value();
    matches!(access.operation.effect, Effect::Create(_)) && !is_renewal
}

impl<'t> Expiry<'_, 't> {
    /// The first cause that fits.
    fn cause(&self) -> Finding {
        self.long_validity()
            .or_else(|| self.write_after_expiry())
            .or_else(|| self.late_grant())
            .or_else(|| self.second_acquire())
            .or_else(|| self.late_renewal())
            .or_else(|| self.trusted_failed_renewal())
            .or_else(|| self.ignored_failed_renewal())
            .unwrap_or_else(|| self.no_renewal())
    }

    fn long_validity(&self) -> Option<Finding> {
        let claim = self.claim_beyond_expiry()?;

        // A validity that reaches even further has started too late, or has grown after a failed
        // renewal.
        let usual_excess = validity::usual_excess(self.trace, self.holder)?;
        if claim - self.expired_at > usual_excess.saturating_add(self.ttl / 4) {
            return None;
        }

        let write = self.last_write;
        let text = format!(
            "client {} claimed a validity that is longer than the TTL: {} from its write at {}, which gave \
             {} a TTL of {}",
            write.client,
            elapsed(write.sent, claim)?,
            self.trace.timeline.time(write.sent),
            self.holder.key,
            between(0, self.ttl)
        );
        Some(Finding::new(CauseKind::ValidityTooLong, text, []))
    }

    /// A write that succeeded although the key was no longer the holder's.
    fn write_after_expiry(&self) -> Option<Finding> {
        let majority = self.holder.majority();
        let round = self.renewals.iter().find(|round| self.applied_after_expiry(round).len() >= majority)?;
        let write = self.applied_after_expiry(round)[0];
        let foreign_grant = self.foreign_grant(write);

        let client = self.holder.hold.client;
        let key = self.holder.key;
        let place = nodes(applied(round).iter().map(|access| access.node));
        let unchecked_renewal = format!(
            "client {client} renewed with {} and no owner check {} after its key had expired",
            write.command_name(),
            between(self.expired_at, write.executed())
        );

        let (kind, text) = match (write.operation.effect, foreign_grant) {
            (Effect::Expire(_), Some(grant)) if !write.operation.checks_owner => {
                let victim = grant.client;
                let text =
                    format!("{unchecked_renewal}, which extended client {victim}'s key {key} on {place}");
                (CauseKind::RenewalWithoutCheck, text)
            }
            (Effect::Expire(_), Some(grant)) if grant.operation.value == write.operation.value => {
                let victim = grant.client;
                let text = format!(
                    "clients {client} and {victim} use the same value, so client {client} renewed client \
                     {victim}'s key {key} on {place}"
                );
                (CauseKind::SameValue, text)
            }
            (Effect::Overwrite(_), _) => {
                let text = format!("{unchecked_renewal}, which set {key} again on {place}");
                (CauseKind::RenewalOverwrites, text)
            }
            (Effect::Create(_), _) => (CauseKind::Reacquired, self.describe_second_acquire(write.executed())),
            _ => return None,
        };

        Some(Finding::new(kind, text, round.iter().copied().chain(foreign_grant)))
    }

    fn applied_after_expiry(&self, round: &[&'t Access<'t>]) -> Round<'t> {
        let mut writes = applied(round);
        writes.retain(|write| write.executed() > self.expired_at);
        writes
    }

    /// The grant of the other client whose key a write of the holder found.
    fn foreign_grant(&self, write: &Access<'_>) -> Option<&'t Access<'t>> {
        let owner = write.owner?;
        if owner == self.holder.hold.client {
            return None;
        }

        self.trace.on_key(owner, self.holder.key, 0, write.executed()).rfind(|access| access.is_grant())
    }

    fn late_grant(&self) -> Option<Finding> {
        let Acquisition { hold, key, grants, .. } = self.holder;
        let client = hold.client;
        let ttl = between(0, self.ttl);
        let delay = elapsed(self.last_write.sent, hold.entered)?;

        if hold.entered >= self.expired_at {
            let is_reply_late =
                self.majority_seen_at(grants).is_some_and(|seen_at| seen_at >= self.expired_at);
            let event = if is_reply_late { "got its grants and started work" } else { "started work" };
            let text = format!(
                "client {client} {event} {delay} after it had set {key}, when the TTL of {ttl} had already \
                 ended"
            );
            return Some(Finding::new(CauseKind::LateGrant, text, grants.iter().copied()));
        }

        let is_slow = hold.entered - self.last_write.sent > self.ttl / 4;
        if !is_slow || !self.counts_from(hold.entered) || !self.renewals.is_empty() {
            return None;
        }

        let text = format!(
            "client {client} started work {delay} after it had set {key}, but counted the TTL of {ttl} from \
             the start of the work"
        );
        Some(Finding::new(CauseKind::LateGrant, text, grants.iter().copied()))
    }

    fn second_acquire(&self) -> Option<Finding> {
        let hold = self.holder.hold;
        let accesses = self.trace.on_key(hold.client, self.holder.key, self.expired_at, hold.ended);
        let attempts = rounds(accesses.filter(|access| is_new_attempt(self.holder, access)));
        let attempt = attempts.into_iter().find(|attempt| self.has_majority(attempt))?;

        // Another task of the process may have acquired the lock for a hold of its own.
        let last_hold = self.trace.timeline.hold_before(hold.client, hold.ended)?;
        if last_hold.entered != hold.entered {
            return None;
        }

        // The hold went on under the new key only if its validity did.
        let sent = attempt[0].sent;
        if hold.valid_until <= sent {
            return None;
        }

        Some(Finding::new(CauseKind::Reacquired, self.describe_second_acquire(sent), attempt))
    }

    fn describe_second_acquire(&self, at: u64) -> String {
        format!(
            "client {} acquired {} again {} after it had expired, and continued the same hold",
            self.holder.hold.client,
            self.holder.key,
            between(self.expired_at, at)
        )
    }

    fn late_renewal(&self) -> Option<Finding> {
        let hold = self.holder.hold;
        let write = self.last_write;
        let accesses = self.trace.on_key(hold.client, write.key(), hold.entered, hold.ended);
        let renewals = rounds(accesses.filter(|access| access.operation.ttl().is_some()));
        let renewal =
            renewals.into_iter().find(|round| round.iter().any(|access| access.index == write.index))?;

        let seen_at = self.majority_seen_at(&renewal)?;
        let is_slow = seen_at > write.sent + self.ttl / 4;
        if !is_slow || !self.counts_from(seen_at) {
            return None;
        }

        // The failure of a later renewal explains more, if the validity grew after it.
        let mut later_renewals = self.renewals.iter().map(|round| round[0].sent);
        if later_renewals.any(|sent| sent > seen_at + self.ttl / 8 && self.counts_from(sent)) {
            return None;
        }

        let text = format!(
            "client {} got the replies to its renewal {} after it had sent it, and counted the TTL of {} \
             from the replies",
            hold.client,
            between(write.sent, seen_at),
            between(0, self.ttl)
        );
        Some(Finding::new(CauseKind::LateRenewal, text, renewal))
    }

    /// A failed renewal that the client took for a success, as its validity shows.
    fn trusted_failed_renewal(&self) -> Option<Finding> {
        let failed = self.renewals.iter().filter(|round| !self.has_majority(round));
        let trusted = failed.filter(|round| self.counts_from(round[0].sent));
        let renewal = trusted.min_by_key(|round| applied(round).len())?;

        let kind =
            if applied(renewal).is_empty() { CauseKind::FailedRenewal } else { CauseKind::MinorityRenewal };
        let text = format!(
            "client {} extended its validity to {} after {}, but {} expired at {}",
            self.holder.hold.client,
            self.trace.timeline.time(self.holder.hold.valid_until),
            self.describe_failed_renewal(renewal),
            self.holder.key,
            self.trace.timeline.time(self.expired_at)
        );
        Some(Finding::new(kind, text, renewal.iter().copied()))
    }

    /// A failed renewal after which the client did not stop.
    fn ignored_failed_renewal(&self) -> Option<Finding> {
        // A client that claims a longer validity has another bug: it did not notice the expiry.
        if self.claim_beyond_expiry().is_some() {
            return None;
        }

        let renewal = self.renewals.iter().find(|round| !self.has_majority(round))?;
        let text = format!(
            "{} expired at {}, but client {} worked on for {} after {}",
            self.holder.key,
            self.trace.timeline.time(self.expired_at),
            self.holder.hold.client,
            elapsed(renewal[0].sent, self.holder.hold.ended)?,
            self.describe_failed_renewal(renewal)
        );
        Some(Finding::new(CauseKind::FailedRenewal, text, renewal.iter().copied()))
    }

    fn describe_failed_renewal(&self, renewal: &[&'t Access<'t>]) -> String {
        let sent = renewal[0].sent;
        let voters = self.holder.voters;
        let result = match applied(renewal).len() {
            0 => "failed".to_owned(),
            renewed => format!("succeeded on only {renewed} of {voters} nodes"),
        };

        // A reply after a quarter of the TTL is too late for most clients.
        let timeout = sent.saturating_add(self.ttl / 4);
        let others = Votes::count(self.trace, renewal, voters, timeout).others();

        format!("its renewal at {} had {result} ({others})", self.trace.timeline.time(sent))
    }

    fn no_renewal(&self) -> Finding {
        let timeline = &self.trace.timeline;
        let (kind, behaviour, until) = match self.claim_beyond_expiry() {
            Some(claim) => (CauseKind::ValidityTooLong, "treated it as valid", claim),
            None => (CauseKind::NoRenewal, "worked on", self.holder.hold.ended),
        };

        let text = format!(
            "client {}'s key {} (TTL {} from {}) expired at {} {}, but the client {behaviour} until {}",
            self.holder.hold.client,
            self.holder.key,
            between(0, self.ttl),
            timeline.time(self.last_write.sent),
            timeline.time(self.expired_at),
            self.describe_circumstances(),
            timeline.time(until)
        );
        Finding::new(kind, text, [])
    }

    fn describe_circumstances(&self) -> String {
        let pause = self.trace.timeline.pause(self.holder.hold.client, self.last_write.sent, self.expired_at);
        if let Some((from, to)) = pause
            && to > self.expired_at
        {
            return format!("during a pause of {}", between(from, to));
        }

        match self.renewals.iter().filter(|round| round[0].sent < self.expired_at).count() {
            0 => "without a renewal".to_owned(),
            failures => format!("after {}", count(failures, "failed renewal", "failed renewals")),
        }
    }

    /// A note for a holder that computed its validity correctly, but worked past it.
    fn note_on_late_work(&self) -> Option<String> {
        let hold = self.holder.hold;
        let claim = self.claim?;
        if claim >= hold.ended || claim > self.expired_at {
            return None;
        }

        let late = between(claim, hold.ended);
        Some(format!("client {} worked on for {late} after the end of its own validity", hold.client))
    }

    fn claim_beyond_expiry(&self) -> Option<u64> {
        self.claim.filter(|&claim| claim > self.expired_at)
    }

    /// Whether the holder's validity reaches about as far as a TTL that started at this time.
    fn counts_from(&self, time: u64) -> bool {
        self.claim.is_some_and(|claim| claim >= time.saturating_add(self.ttl / 8 * 7))
    }

    fn has_majority(&self, round: &[&'t Access<'t>]) -> bool {
        applied(round).len() >= self.holder.majority()
    }

    /// The time at which the holder could first see a majority in a round.
    fn majority_seen_at(&self, round: &[&'t Access<'t>]) -> Option<u64> {
        let mut times: Vec<_> =
            applied(round).into_iter().filter_map(|access| self.seen_at(access)).collect();
        times.sort_unstable();
        times.get(self.holder.majority() - 1).copied()
    }

    /// The time at which the holder could first read a reply.
    fn seen_at(&self, access: &Access<'_>) -> Option<u64> {
        let delivered = access.delivered?;

        match self.trace.timeline.pause(access.client, delivered, delivered) {
            Some((_, resumed_at)) => Some(resumed_at),
            None => Some(delivered),
        }
    }
}

//! The reason why a key was free, although no command and no expiry accounts for that.

use super::overlap::{has_same_value, same_value};
use super::{Finding, nodes};
use crate::diagnosis::CauseKind;
use crate::diagnosis::attempt::{Acquisition, rounds};
use crate::diagnosis::ownership::Loss;
use crate::diagnosis::trace::{Access, Status, Trace};
use crate::fault::FaultKind;
use crate::text::{between, count};

/// `access` found the key free. The first loss is the one that left the holder without a majority.
pub(super) fn find<'t>(
    trace: &'t Trace<'t>,
    holder: &Acquisition<'t>,
    access: &'t Access<'t>,
    losses: &[&Loss<'t>],
) -> Option<Finding> {
    // Only a plain command shows for certain that the key was gone.
    if !access.is_script()
        && let Some(finding) = ineffective_script(trace, holder, losses)
    {
        return Some(finding);
    }

    lost_by_node(trace, holder, access, losses).or_else(|| mistaken_owner(holder, access))
}

/// A release or a renewal that does not do what its source suggests.
fn ineffective_script<'t>(
    trace: &'t Trace<'t>,
    holder: &Acquisition<'t>,
    losses: &[&Loss<'t>],
) -> Option<Finding> {
    // A fault on one node does not explain the same loss on the others.
    let unexplained: Vec<_> =
        losses.iter().copied().filter(|loss| loss.is_certain && fault(trace, loss).is_none()).collect();

    ineffective_owner_check(holder, &unexplained).or_else(|| ineffective_renewal(trace, holder, &unexplained))
}

/// The fault in which the node may have lost the key.
fn fault(trace: &Trace<'_>, loss: &Loss<'_>) -> Option<FaultKind> {
    trace.timeline.data_loss(loss.last_write.node, loss.last_write.executed(), loss.at)
}

fn ineffective_owner_check<'t>(holder: &Acquisition<'t>, losses: &[&Loss<'t>]) -> Option<Finding> {
    // A renewal without effect could explain the loss too.
    let unrenewed = losses.iter().filter(|loss| !loss.was_renewed());
    let mut releases: Vec<_> = unrenewed.filter_map(|loss| loss.foreign_release).collect();

    let client = releases.first()?.client;
    releases.retain(|release| release.client == client);

    let victim = holder.hold.client;
    let key = holder.key;
    let place = nodes(releases.iter().map(|release| release.node));
    let text = format!(
        "client {client}'s release script deleted client {victim}'s key {key} on {place}, although the key \
         had another value: the script's owner check has no effect"
    );
    Some(Finding::new(CauseKind::IneffectiveOwnerCheck, text, releases))
}

fn ineffective_renewal<'t>(
    trace: &'t Trace<'t>,
    holder: &Acquisition<'t>,
    losses: &[&Loss<'t>],
) -> Option<Finding> {
    let expired: Vec<_> =
        losses.iter().copied().filter(|loss| original_expiry(trace, loss).is_some()).collect();
    let first = *expired.first()?;
    let grant = first.grant;

    let client = holder.hold.client;
    let key = holder.key;
    let accesses = trace.on_node(grant.node, key, grant.sent, first.at);
    let renewals = rounds(accesses.filter(|access| renews(access, grant)));

    let text = format!(
        "client {client}'s key {key} expired at {} with its original TTL of {}, although {} had run {}: the \
         renewal does not extend the TTL",
        trace.timeline.time(original_expiry(trace, first)?),
        between(0, grant.operation.ttl_nanos()?),
        nodes(expired.iter().map(|loss| loss.grant.node)),
        count(renewals.len(), "renewal", "renewals"),
    );
    Some(Finding::new(CauseKind::IneffectiveRenewal, text, renewals.into_iter().flatten()))
}

fn renews(access: &Access<'_>, grant: &Access<'_>) -> bool {
    let sets_ttl = access.operation.ttl().is_some() && access.status == Status::Applied;
    sets_ttl && access.client == grant.client && access.index != grant.index
}

/// The end of the grant's own TTL, if the key seems to have expired then in spite of a renewal.
fn original_expiry(trace: &Trace<'_>, loss: &Loss<'_>) -> Option<u64> {
    if !loss.was_renewed() || loss.foreign_release.is_some() {
        return None;
    }

    let grant = loss.grant;
    let tolerance = trace.timeline.tolerance();
    let expiry = grant.expires_at()?;
    if expiry > loss.at.saturating_add(tolerance) {
        return None;
    }

    // A later refusal shows that the key outlived that TTL.
    let accesses = trace.on_node(grant.node, grant.key(), grant.sent, loss.at);
    let mut refusals = accesses.filter(|access| access.is_acquire() && access.status == Status::Refused);
    if refusals.any(|refusal| refusal.order() > expiry.saturating_add(tolerance)) {
        return None;
    }

    Some(expiry.min(loss.at))
}

fn lost_by_node(
    trace: &Trace<'_>,
    holder: &Acquisition<'_>,
    access: &Access<'_>,
    losses: &[&Loss<'_>],
) -> Option<Finding> {
    let kind = fault(trace, losses.first()?)?;
    let event = match kind {
        FaultKind::Amnesia => "a restart without data",
        FaultKind::Power => "a power loss",
        FaultKind::Flush => "a flush",
        FaultKind::Kill | FaultKind::Outage => "a restart",
        _ if kind.moves_clock() => "a change of the clock",
        _ => "a failover",
    };

    let client = access.client;
    let victim = holder.hold.client;
    let key = holder.key;
    let place =
        nodes(losses.iter().filter(|loss| fault(trace, loss) == Some(kind)).map(|loss| loss.grant.node));

    let text = format!(
        "{place} lost client {victim}'s key {key} in {event}, and client {client} found it free before its \
         TTL had ended"
    );
    Some(Finding::new(CauseKind::NodeLostKey, text, []))
}

/// The key was not free, but a script accepted it because both clients use the same value.
fn mistaken_owner(holder: &Acquisition<'_>, access: &Access<'_>) -> Option<Finding> {
    if !access.operation.checks_owner || !has_same_value(holder, access) {
        return None;
    }

    let consequence = format!("the script took client {} for the owner of {}", access.client, holder.key);
    Some(same_value(holder, access.client, &consequence))
}

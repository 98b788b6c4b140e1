//! The reason why a key was free, although no command and no expiry accounts for that.

use super::overlap::{has_same_value, same_value};
use super::{Finding, expiry, nodes};
use crate::diagnosis::CauseKind;
use crate::diagnosis::attempt::{Acquisition, rounds};
use crate::diagnosis::operation::Effect;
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
    // A fault on one node does not explain the same loss on the others.
    let mut spared: Vec<_> = losses.iter().copied().filter(|loss| fault(trace, loss).is_none()).collect();
    // Only a plain command shows for certain that the key was gone.
    spared.retain(|loss| loss.is_certain && !access.is_script());
    ineffective_owner_check(holder, &spared)
        .or_else(|| ineffective_renewal(trace, holder, &spared))
        .or_else(|| lost_by_node(trace, holder, access, losses))
        .or_else(|| {
            let effect = format!("the script took client {} for the owner of {}", access.client, holder.key);
            let is_same = access.operation.checks_owner && has_same_value(holder, access);
            is_same.then(|| same_value(holder, access.client, &effect))
        })
}

/// The fault in which the node may have lost the key.
fn fault(trace: &Trace<'_>, loss: &Loss<'_>) -> Option<FaultKind> {
    trace.timeline.data_loss(loss.last_write.node, loss.last_write.executed(), loss.at)
}

fn ineffective_owner_check<'t>(holder: &Acquisition<'t>, losses: &[&Loss<'t>]) -> Option<Finding> {
    // A renewal without effect could explain the loss too.
    let unrenewed = losses.iter().filter(|loss| loss.last_write.index == loss.grant.index);
    let mut releases: Vec<_> = unrenewed.filter_map(|loss| loss.foreign_release).collect();
    let (client, victim, key) = (releases.first()?.client, holder.hold.client, holder.key);
    releases.retain(|release| release.client == client);
    let place = nodes(releases.iter().map(|release| release.node));
    let text = format!(
        "client {client}'s release script deleted client {victim}'s key {key} on {place}, although the key had another value: the script's owner check has no effect"
    );
    Some(Finding::new(CauseKind::IneffectiveOwnerCheck, text, releases))
}

fn ineffective_renewal<'t>(
    trace: &'t Trace<'t>,
    holder: &Acquisition<'t>,
    losses: &[&Loss<'t>],
) -> Option<Finding> {
    let (client, key, tolerance) = (holder.hold.client, holder.key, trace.timeline.tolerance());
    let on_node = |loss: &Loss<'t>| {
        let node = loss.grant.node;
        let all = trace.between(loss.grant.sent, loss.at).iter();
        all.filter(move |access| access.node == node && access.key() == key)
    };
    let is_renewal = |access: &Access<'_>| {
        let extends = matches!(access.operation.effect, Effect::Expire(_)) || access.is_acquire();
        access.client == client && extends && access.status == Status::Applied
    };
    let original_expiry = |loss: &Loss<'t>| {
        let expiry = loss.grant.executed().saturating_add(expiry::ttl(loss.grant)?);
        let saw_key = |access: &Access<'_>| access.is_acquire() && access.status == Status::Refused;
        let outlived =
            on_node(loss).any(|one| saw_key(one) && one.order() > expiry.saturating_add(tolerance));
        let was_renewed = loss.foreign_release.is_none() && loss.last_write.index != loss.grant.index;
        (was_renewed && !outlived && expiry <= loss.at.saturating_add(tolerance))
            .then_some(expiry.min(loss.at))
    };
    let expired: Vec<_> = losses.iter().copied().filter(|loss| original_expiry(loss).is_some()).collect();
    let first = *expired.first()?;
    let renewals = rounds(on_node(first).filter(|one| is_renewal(one) && one.index != first.grant.index));
    let text = format!(
        "client {client}'s key {key} expired at {} with its original TTL of {}, although {} had run {}: the renewal does not extend the TTL",
        trace.timeline.time(original_expiry(first)?),
        between(0, expiry::ttl(first.grant)?),
        nodes(expired.iter().map(|loss| loss.grant.node)),
        count(renewals.len(), "renewal", "renewals"),
    );
    Some(Finding::new(CauseKind::IneffectiveRenewal, text, renewals.into_iter().flatten()))
}

fn lost_by_node(
    trace: &Trace<'_>,
    holder: &Acquisition<'_>,
    access: &Access<'_>,
    losses: &[&Loss<'_>],
) -> Option<Finding> {
    let (client, victim, key) = (access.client, holder.hold.client, holder.key);
    let kind = fault(trace, losses.first()?)?;
    let event = match kind {
        FaultKind::Amnesia => "a restart without data",
        FaultKind::Power => "a power loss",
        FaultKind::Flush => "a flush",
        FaultKind::Kill | FaultKind::Outage => "a restart",
        _ if kind.moves_clock() => "a change of the clock",
        _ => "a failover",
    };
    let place =
        nodes(losses.iter().filter(|loss| fault(trace, loss) == Some(kind)).map(|loss| loss.grant.node));
    let text = format!(
        "{place} lost client {victim}'s key {key} in {event}, and client {client} found it free before its TTL had ended"
    );
    Some(Finding::new(CauseKind::NodeLostKey, text, []))
}

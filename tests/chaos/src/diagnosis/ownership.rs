//! Follows a holder's key on each node, from its grant to the command or the expiry that ended it.

use redlock_testkit::network::Value;

use super::attempt::Acquisition;
use super::operation::{Effect, Ttl};
use super::trace::{Access, Status, Trace};

#[derive(Debug, Clone, Copy)]
pub(super) enum End<'t> {
    /// The access is the last one that set the TTL.
    Expired(&'t Access<'t>),
    Deleted(&'t Access<'t>),
    Overwritten(&'t Access<'t>),
    /// This access found the key free, although no command or expiry had freed it.
    FoundFree(&'t Access<'t>),
    /// A command with an unknown effect may have ended it.
    Unknown,
}

/// The end of a holder's key on one node.
#[derive(Debug, Clone, Copy)]
pub(super) struct Loss<'t> {
    pub(super) at: u64,
    pub(super) end: End<'t>,
    pub(super) grant: &'t Access<'t>,
    /// The holder's last successful write.
    pub(super) last_write: &'t Access<'t>,
    /// Whether all writes up to the end have a known effect.
    pub(super) is_certain: bool,
    /// A release with another owner's value that was not seen to be refused. The key was not seen after it.
    pub(super) foreign_release: Option<&'t Access<'t>>,
}

/// The losses of a holder up to a time. The first is the one that left it without a majority.
///
/// Returns `None` if the holder kept a majority, or never had one.
pub(super) fn losses<'t>(
    trace: &'t Trace<'t>,
    acquisition: &Acquisition<'t>,
    until: u64,
) -> Option<Vec<Loss<'t>>> {
    let mut grants = acquisition.grants.clone();
    // A grant also protects the holder if its reply came too late.
    let is_late_grant = |access: &&&Access<'_>| {
        access.is_grant() && access.delivered.is_none_or(|at| at > acquisition.hold.entered)
    };
    grants.extend(acquisition.attempt.iter().filter(is_late_grant));
    let mut losses: Vec<_> = grants.iter().filter_map(|grant| follow(trace, grant, until)).collect();
    // A paused node runs a command long after the proxy has forwarded it.
    losses.retain(|loss| loss.at <= until.saturating_add(trace.timeline.tolerance()));
    losses.sort_by_key(|loss| loss.at);
    let fatal = grants.len().checked_sub(acquisition.majority())? + 1;
    losses.get(fatal - 1)?;
    losses.swap(0, fatal - 1);
    Some(losses)
}

fn follow<'t>(trace: &'t Trace<'t>, grant: &'t Access<'t>, until: u64) -> Option<Loss<'t>> {
    let is_later = |access: &&Access<'_>| {
        let is_in_time = (grant.order()..=until).contains(&access.order());
        access.node == grant.node && access.index != grant.index && is_in_time && access.key() == grant.key()
    };
    let mut later: Vec<_> = trace.between(0, until).iter().filter(is_later).collect();
    later.sort_by_key(|access| access.order());
    let mut key = OwnedKey {
        grant,
        last_write: grant,
        last_expiry: grant,
        is_certain: grant.operation.ttl().is_some(),
        foreign_release: None,
    };
    for access in later {
        if let Some(loss) = key.expiry(trace, access.order()).filter(|_| !key.is_renewed_by(access)) {
            return Some(loss);
        }
        if let Some(end) = key.apply(access) {
            // The proxy sees a reply a moment after the node has started the TTL.
            let expired = key.expiry(trace, access.executed().saturating_add(trace.timeline.tolerance()));
            let expired = expired.filter(|_| matches!(end, End::FoundFree(_)));
            let at = access.executed();
            return Some(
                expired.map_or_else(|| key.loss(at, end), |loss| Loss { at: loss.at.min(at), ..loss }),
            );
        }
    }
    key.expiry(trace, until)
}

struct OwnedKey<'t> {
    grant: &'t Access<'t>,
    last_write: &'t Access<'t>,
    last_expiry: &'t Access<'t>,
    is_certain: bool,
    foreign_release: Option<&'t Access<'t>>,
}

impl<'t> OwnedKey<'t> {
    const fn loss(&self, at: u64, end: End<'t>) -> Loss<'t> {
        let Self { grant, last_write, is_certain, foreign_release, .. } = *self;
        Loss { at, end, grant, last_write, is_certain, foreign_release }
    }

    fn expiry(&self, trace: &Trace<'_>, now: u64) -> Option<Loss<'t>> {
        let (ttl, end) = match self.last_expiry.operation.ttl() {
            Some(Ttl::None) if self.is_certain => return None,
            Some(Ttl::Nanos(ttl)) if self.is_certain => (ttl, End::Expired(self.last_expiry)),
            _ => (trace.timeline.ttl, End::Unknown),
        };
        let at = self.last_expiry.executed().saturating_add(ttl);
        (at <= now).then(|| self.loss(at, end))
    }

    /// Whether the node confirmed that the key still had the holder's value.
    fn is_renewed_by(&self, access: &Access<'_>) -> bool {
        let is_renewal =
            matches!(access.operation.effect, Effect::Expire(_)) && access.operation.checks_owner;
        is_renewal && access.status == Status::Applied && self.is_own(access)
    }

    fn is_own(&self, access: &Access<'_>) -> bool {
        let value = access.operation.value;
        access.client == self.grant.client && (value.is_none() || value == self.grant.operation.value)
    }

    fn apply(&mut self, access: &'t Access<'t>) -> Option<End<'t>> {
        let (operation, is_own) = (access.operation, self.is_own(access));
        let is_other_owner = operation.checks_owner
            && access.client != self.grant.client
            && operation.value != self.grant.operation.value;
        let is_refusal = matches!(operation.effect, Effect::Create(_)) && access.status == Status::Refused;
        if is_refusal || self.is_renewed_by(access) {
            self.foreign_release = None;
        }
        match (operation.effect, access.status) {
            (Effect::Read, _) => {
                let is_gone =
                    !access.is_script() && access.command.name == "GET" && access.result == Some(&Value::Nil);
                return is_gone.then_some(End::FoundFree(access));
            }
            (_, Status::Refused | Status::Error) => {}
            (Effect::Delete, Status::Applied | Status::Unknown) if is_other_owner => {
                self.foreign_release.get_or_insert(access);
            }
            (Effect::Delete | Effect::Expire(_), _) if is_other_owner => {}
            (Effect::Create(_), Status::NoReply) if !is_own => {}
            (Effect::Delete, Status::Applied) => return Some(End::Deleted(access)),
            (Effect::Expire(_), Status::Applied) => {
                self.last_expiry = access;
                self.last_write = if is_own { access } else { self.last_write };
            }
            (Effect::Create(_) | Effect::Overwrite(_), Status::Applied) if is_own => {
                (self.last_write, self.last_expiry) = (access, access);
            }
            (Effect::Overwrite(_), Status::Applied) => return Some(End::Overwritten(access)),
            (Effect::Create(_), Status::Applied) => return Some(End::FoundFree(access)),
            _ => {
                self.is_certain = false;
                if is_own && access.reply.is_some() {
                    (self.last_write, self.last_expiry) = (access, access);
                }
            }
        }
        None
    }
}

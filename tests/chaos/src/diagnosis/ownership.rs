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

impl<'t> End<'t> {
    pub(super) const fn access(self) -> Option<&'t Access<'t>> {
        match self {
            Self::Expired(access)
            | Self::Deleted(access)
            | Self::Overwritten(access)
            | Self::FoundFree(access) => Some(access),
            Self::Unknown => None,
        }
    }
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
    /// A release with another owner's value that was not seen to be refused. The key was not seen
    /// after it.
    pub(super) foreign_release: Option<&'t Access<'t>>,
}

impl Loss<'_> {
    pub(super) const fn was_renewed(&self) -> bool {
        self.last_write.index != self.grant.index
    }
}

/// The losses of a holder up to a time. The first is the one that left it without a majority.
///
/// Returns `None` if the holder kept a majority, or never had one.
pub(super) fn losses<'t>(
    trace: &'t Trace<'t>,
    acquisition: &Acquisition<'t>,
    until: u64,
) -> Option<Vec<Loss<'t>>> {
    // A grant also protects the holder if its reply came too late.
    let mut grants = acquisition.grants.clone();
    for &access in &acquisition.attempt {
        if access.is_grant() && !access.is_delivered_by(acquisition.hold.entered) {
            grants.push(access);
        }
    }
    let spare_grants = grants.len().checked_sub(acquisition.majority())?;

    // A paused node runs a command long after the proxy has forwarded it.
    let mut losses: Vec<_> = grants.iter().filter_map(|grant| follow(trace, grant, until)).collect();
    losses.retain(|loss| loss.at <= until.saturating_add(trace.timeline.tolerance()));
    if losses.len() <= spare_grants {
        return None;
    }

    // The earliest losses cost only the spare grants. The next one ends the majority.
    losses.sort_by_key(|loss| loss.at);
    losses.swap(0, spare_grants);
    Some(losses)
}

/// The end of the key that one node granted. `None` if the key lasted up to the time `until`.
fn follow<'t>(trace: &'t Trace<'t>, grant: &'t Access<'t>, until: u64) -> Option<Loss<'t>> {
    let mut key = OwnedKey::new(grant);

    for access in later_accesses(trace, grant, until) {
        // A confirmed renewal shows that the key still existed, whatever the estimate says.
        if let Some(expiry) = key.expiry(trace, access.order())
            && !key.is_renewed_by(access)
        {
            return Some(expiry);
        }

        let Some(end) = key.apply(access) else { continue };
        let at = access.executed();

        // The proxy sees a reply a moment after the node has started the TTL, so a key seems to
        // expire early.
        if matches!(end, End::FoundFree(_))
            && let Some(expiry) = key.expiry(trace, at.saturating_add(trace.timeline.tolerance()))
        {
            return Some(Loss { at: expiry.at.min(at), ..expiry });
        }

        return Some(key.loss(at, end));
    }

    key.expiry(trace, until)
}

/// The accesses to the key of a grant that followed it, in the order of its node.
fn later_accesses<'t>(trace: &'t Trace<'t>, grant: &Access<'_>, until: u64) -> Vec<&'t Access<'t>> {
    let mut later = Vec::new();
    for access in trace.on_node(grant.node, grant.key(), 0, until) {
        if access.index != grant.index && (grant.order()..=until).contains(&access.order()) {
            later.push(access);
        }
    }

    later.sort_by_key(|access| access.order());
    later
}

/// A holder's key on one node, while it lasts. [`Loss`] describes the common fields.
struct OwnedKey<'t> {
    grant: &'t Access<'t>,
    last_write: &'t Access<'t>,
    /// The last command of any client that set the TTL.
    last_ttl_write: &'t Access<'t>,
    is_certain: bool,
    foreign_release: Option<&'t Access<'t>>,
}

impl<'t> OwnedKey<'t> {
    const fn new(grant: &'t Access<'t>) -> Self {
        let is_certain = grant.operation.ttl().is_some();
        Self { grant, last_write: grant, last_ttl_write: grant, is_certain, foreign_release: None }
    }

    const fn loss(&self, at: u64, end: End<'t>) -> Loss<'t> {
        Loss {
            at,
            end,
            grant: self.grant,
            last_write: self.last_write,
            is_certain: self.is_certain,
            foreign_release: self.foreign_release,
        }
    }

    /// The loss of the key, if its TTL has ended by `now`. The TTL of the run stands in for an
    /// unknown one.
    fn expiry(&self, trace: &Trace<'_>, now: u64) -> Option<Loss<'t>> {
        let (ttl, end) = match self.last_ttl_write.operation.ttl() {
            Some(Ttl::None) if self.is_certain => return None,
            Some(Ttl::Nanos(ttl)) if self.is_certain => (ttl, End::Expired(self.last_ttl_write)),
            _ => (trace.timeline.ttl, End::Unknown),
        };

        let expires_at = self.last_ttl_write.executed().saturating_add(ttl);
        if expires_at > now {
            return None;
        }

        Some(self.loss(expires_at, end))
    }

    /// Whether the node confirmed that the key still had the holder's value.
    fn is_renewed_by(&self, access: &Access<'_>) -> bool {
        let is_renewal =
            matches!(access.operation.effect, Effect::Expire(_)) && access.operation.checks_owner;
        is_renewal && access.status == Status::Applied && self.is_own(access)
    }

    fn is_own(&self, access: &Access<'_>) -> bool {
        access.client == self.grant.client && access.may_have_value_of(self.grant)
    }

    fn expects_other_owner(&self, access: &Access<'_>) -> bool {
        access.operation.checks_owner
            && access.client != self.grant.client
            && access.operation.value != self.grant.operation.value
    }

    /// Applies the node's next command, and returns the end of the key if the command causes or
    /// reveals it.
    fn apply(&mut self, access: &'t Access<'t>) -> Option<End<'t>> {
        let effect = access.operation.effect;
        let is_own = self.is_own(access);

        // The key still exists, so no earlier release has deleted it.
        let is_refusal = matches!(effect, Effect::Create(_)) && access.status == Status::Refused;
        if is_refusal || self.is_renewed_by(access) {
            self.foreign_release = None;
        }

        match (effect, access.status) {
            (Effect::Read, _) if reads_missing_key(access) => return Some(End::FoundFree(access)),
            (Effect::Read, _) | (_, Status::Refused | Status::Error) => {}

            // The conditions of these commands should leave the key alone.
            (Effect::Delete, Status::Applied | Status::Unknown) if self.expects_other_owner(access) => {
                self.foreign_release.get_or_insert(access);
            }
            (Effect::Delete | Effect::Expire(_), _) if self.expects_other_owner(access) => {}
            (Effect::Create(_), Status::NoReply) if !is_own => {}

            (Effect::Create(_) | Effect::Overwrite(_) | Effect::Expire(_), Status::Applied) if is_own => {
                self.renew(access);
            }
            (Effect::Expire(_), Status::Applied) => self.last_ttl_write = access,

            (Effect::Delete, Status::Applied) => return Some(End::Deleted(access)),
            (Effect::Overwrite(_), Status::Applied) => return Some(End::Overwritten(access)),
            (Effect::Create(_), Status::Applied) => return Some(End::FoundFree(access)),

            // The effect is unknown. The holder's own command may have been a renewal.
            _ => {
                self.is_certain = false;
                if is_own && access.reply.is_some() {
                    self.renew(access);
                }
            }
        }

        None
    }

    const fn renew(&mut self, write: &'t Access<'t>) {
        self.last_write = write;
        self.last_ttl_write = write;
    }
}

fn reads_missing_key(access: &Access<'_>) -> bool {
    !access.is_script() && access.command.name == "GET" && access.result == Some(&Value::Nil)
}

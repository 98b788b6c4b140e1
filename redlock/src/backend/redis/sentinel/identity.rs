//! Collects the evidence for [the rule](crate::protocol::safety::announced) that the server at the
//! master's address must be the one that the sentinels monitor.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use fred::interfaces::Resp3Frame;

use super::listing::read_info;
use super::{Replies, SentinelState, WaitFor, endpoint, query_all};
use crate::backend::connection::task::sleep;
use crate::backend::fault::Fault;
use crate::backend::redis::codec::reply::{self, value_of};
use crate::backend::redis::codec::server_info::has_replicated;
use crate::backend::redis::session::state::Session;
use crate::backend::settings::endpoint::Endpoint;
use crate::id::Instant;
use crate::node::{Code, Finding, NodeErrorKind, is_this_machine};
use crate::protocol::safety::announced::{AddressHistory, Hearing, ReachedMaster, Recognition, Sighting};

/// The bounds of the pause before an unconfirmed server is checked again. Sentinels read their
/// master's id every 10 s.
const MIN_PAUSE: Duration = Duration::from_secs(4);
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// The shortest time for which a brief hearing waits.
const MIN_HEARING: Duration = Duration::from_millis(125);

const UNKNOWN_ADVICE: &str = "allow +sentinel|master on the sentinels, and check again in 10 s; or make sure \
    that the address in `sentinel monitor` leads to the master from every client";

const UNCONFIRMED_AFTER_REFUSAL: &str = "a server at this address was refused before, and the sentinels do \
    not report their master's run id now; make sure that they can read the master's INFO, and allow \
    +sentinel|master on them";

/// A sentinel's reply to `SENTINEL MASTER`, as far as it identifies the master.
#[derive(Debug, Clone)]
pub(super) struct Description {
    /// `None` until the sentinel has had a reply from the master.
    run_id: Option<String>,
    /// The age of that id when the sentinel replied.
    age: Duration,
    asked_at: Instant,
    /// Whether the sentinel announces a loopback address, and is on another machine.
    is_remote_loopback: bool,
}

impl Description {
    /// Parses the reply of the sentinel at `addresses`, which names `master`. `is_remote` says
    /// whether an address belongs to another machine.
    pub(super) fn parse(
        frame: &Resp3Frame,
        master: &Endpoint,
        addresses: &[SocketAddr],
        asked_at: Instant,
        is_remote: fn(IpAddr) -> bool,
    ) -> Option<Self> {
        let fields = reply::texts(frame)?;
        let value = |name| value_of(&fields, name);

        // Until a failover ends, the sentinel that leads it still describes the old master.
        let is_of_master = endpoint(value("ip"), value("port")).as_ref() == Some(master);
        let run_id = value("runid").filter(|id| is_of_master && !id.is_empty()).map(str::to_owned);

        // Only the announced host counts. On the master's own machine, its name can resolve to a
        // loopback address too.
        let is_remote_loopback =
            is_this_machine(&master.host) && addresses.iter().all(|address| is_remote(address.ip()));

        let age = value("info-refresh").and_then(|age| age.parse().ok());
        Some(Self {
            run_id,
            age: age.map_or(Duration::MAX, Duration::from_millis),
            asked_at,
            is_remote_loopback,
        })
    }

    fn sighting(&self, now: Instant) -> Sighting<'_> {
        Sighting {
            run_id: self.run_id.as_deref(),
            age: self.age.saturating_add(now.saturating_since(self.asked_at)),
            is_remote_loopback: self.is_remote_loopback,
        }
    }
}

/// Whether the kernel denies that this is one of our own addresses. Nothing is sent.
pub(super) fn is_of_another_machine(ip: IpAddr) -> bool {
    is_foreign(ip, |ip| UdpSocket::bind((ip, 0)).map(drop))
}

/// Whether `bind` fails because the address is not ours. Any other failure proves nothing.
fn is_foreign(ip: IpAddr, bind: impl FnOnce(IpAddr) -> io::Result<()>) -> bool {
    !ip.is_loopback() && bind(ip).is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
}

/// What is known about the servers at the master's address.
#[derive(Default)]
pub(super) struct MasterIdentity {
    /// The latest description from each sentinel that names this address.
    pub(super) descriptions: Vec<Option<Description>>,
    history: AddressHistory,
    /// Whether the server of the latest connection has never received a master's data.
    was_never_replica: bool,
}

impl MasterIdentity {
    /// Judges the server by the latest descriptions, without recording the verdict.
    fn recognize(&mut self, session: &Session, listed: usize, now: Instant) -> Recognition {
        let server = &session.server;
        let known_for = self.history.reach(&server.run_id, now);

        let master = ReachedMaster {
            run_id: server.missing_id().is_none().then_some(&server.run_id),
            uptime: server.uptime,
            was_promoted: server.was_promoted && !self.was_never_replica,
            known_for,
            confirmed: self.history.confirmed(),
            was_refused: self.history.refused_for(now).is_some(),
        };
        let sightings: Vec<_> = self
            .descriptions
            .iter()
            .map(|described| described.as_ref().map(|described| described.sighting(now)).unwrap_or_default())
            .collect();
        master.recognize(&sightings, listed)
    }

    /// Whether the sentinels may yet confirm or refute the server of this session.
    fn is_open(&self, session: &Session) -> bool {
        let can_compare =
            session.server.missing_id().is_none() && self.descriptions.iter().any(Option::is_some);
        can_compare && !self.has_confirmed(session)
    }

    fn has_confirmed(&self, session: &Session) -> bool {
        self.history.confirmed() == Some(&session.server.run_id)
    }

    /// A run id that a sentinel reports, if it differs from that of this session's server.
    fn other_id(&self, session: &Session) -> Option<&str> {
        let mut ids = self.descriptions.iter().flatten().filter_map(|described| described.run_id.as_deref());
        ids.find(|&id| id != session.server.run_id)
    }

    fn mismatch(&self, session: &Session) -> String {
        let ours = &session.server.run_id;
        let Some(theirs) = self.other_id(session) else { return UNCONFIRMED_AFTER_REFUSAL.to_owned() };

        format!(
            "this address leads to another server here (run id {ours}) than at the sentinels (run id \
             {theirs}); give `sentinel monitor` an address that leads to the master from every client"
        )
    }
}

/// Fails if the server of a new session is not the master that the sentinels monitor.
pub(super) async fn verify_master(state: &SentinelState, session: &Session) -> Result<(), Fault> {
    let has_other_id = state.failover.master().identity.other_id(session).is_some();
    let was_never_replica =
        has_other_id && session.server.was_promoted && Box::pin(has_never_replicated(state, session)).await;
    state.failover.master().identity.was_never_replica = was_never_replica;

    let now = state.node.env.now();
    let first = state.failover.master().identity.recognize(session, state.sentinels().len(), now);
    let recognition = match Hearing::after(first) {
        Some(hearing) => Box::pin(hear_all(state, session, hearing)).await,
        None => {
            state.failover.master().identity.history.record(&session.server.run_id, first, now);
            first
        }
    };
    if !recognition.is_refused() {
        return Ok(());
    }

    let kind = if recognition == Recognition::RefusedPermanently {
        NodeErrorKind::Foreign
    } else {
        NodeErrorKind::NotReady
    };
    Err(Fault::not_applied(kind, state.failover.master().identity.mismatch(session)))
}

/// Completes if the sentinels refute a server that they could not identify when we connected.
pub(super) async fn until_refuted(state: &SentinelState) -> Fault {
    let mut pause = MIN_PAUSE;
    loop {
        sleep(&*state.node.env, pause).await;
        pause = MAX_PAUSE.min(pause * 2);

        let Some(session) = state.node.session() else { continue };
        let is_open = state.failover.master().identity.is_open(&session);

        // The error is transient, because our process may have died unnoticed. The next connection
        // shows which one has the address now.
        if is_open && hear_all(state, &session, Hearing::Complete).await.is_refused() {
            return Fault::not_applied(
                NodeErrorKind::NotReady,
                state.failover.master().identity.mismatch(&session),
            );
        }
    }
}

/// The finding for a server that is in use, although these replies do not confirm it.
pub(super) fn diagnose(state: &SentinelState, replies: &Replies) -> Option<Finding> {
    let session = state.node.session()?;
    let recognition = recognize_by(state, &session, replies).unwrap_or(Recognition::Unconfirmed);

    let master = session.config.endpoint();
    let identity = &state.failover.master().identity;
    let mismatch = || format!("master {master}: {}", identity.mismatch(&session));
    match recognition {
        Recognition::RefusedPermanently => Some(Code::WrongServer.error(mismatch())),
        Recognition::RefusedForNow | Recognition::AskAgain => Some(Code::WrongServer.warning(mismatch())),
        Recognition::Unconfirmed if !identity.has_confirmed(&session) => {
            let what = format!(
                "it is unknown whether {master} is the server that the sentinels monitor, because their run ids \
                 are missing or may be out of date"
            );
            Some(Code::ServerUnconfirmed.unknown(what).with_advice(UNKNOWN_ADVICE))
        }
        Recognition::Unconfirmed | Recognition::Confirmed => None,
    }
}

/// Whether the server reports that it has received no replication stream. A former history alone
/// does not prove a promotion, because a master that had a backup keeps one over a restart.
async fn has_never_replicated(state: &SentinelState, session: &Session) -> bool {
    let stats = state.node.dialer.timed("INFO", read_info(&session.connection, vec!["all".into()])).await;
    stats.is_ok_and(|stats| has_replicated(&stats) == Some(false))
}

/// Asks every sentinel, and records the verdict. If none names this address now, the earlier
/// descriptions decide.
async fn hear_all(state: &SentinelState, session: &Session, hearing: Hearing) -> Recognition {
    let limit =
        (hearing == Hearing::Brief).then(|| state.node.config.server.access.reply_timeout(MIN_HEARING));
    let replies = query_all(state, true, WaitFor::Listed(limit)).await;

    // A brief hearing can miss slow sentinels that have replied before.
    let known = state.failover.master().identity.descriptions.len();
    let is_poorer = hearing == Hearing::Brief && replies.votes(&session.config.endpoint()) < known;
    let latest = if is_poorer { None } else { recognize_by(state, session, &replies) };

    let now = state.node.env.now();
    let identity = &mut state.failover.master().identity;
    let recognition = latest.unwrap_or_else(|| identity.recognize(session, state.sentinels().len(), now));
    identity.history.record(&session.server.run_id, recognition, now);
    recognition
}

/// Returns `None` if none of these replies names the session's address.
fn recognize_by(state: &SentinelState, session: &Session, replies: &Replies) -> Option<Recognition> {
    let descriptions = replies.descriptions_of(&session.config.endpoint());
    if descriptions.is_empty() {
        return None;
    }

    let now = state.node.env.now();
    let identity = &mut state.failover.master().identity;
    identity.descriptions = descriptions;
    Some(identity.recognize(session, replies.queried, now))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::backend::connection::fixture::START;

    /// An address that is reserved for documentation. Nothing is sent to it.
    const REMOTE: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));
    const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    #[test]
    fn only_an_announced_loopback_address_is_suspicious() {
        let remote = SocketAddr::new(REMOTE, 26_379);
        let local = SocketAddr::new(LOOPBACK, 26_379);
        let frame = Resp3Frame::Array { data: Vec::new(), attributes: None };

        for (host, sentinel, expected) in [
            ("127.0.0.1", &[remote][..], true),
            ("localhost", &[remote], true),
            ("127.0.0.1", &[local], false),
            ("127.0.0.1", &[remote, local], false),
            ("db1", &[remote], false),
        ] {
            let master = Endpoint { host: host.to_owned(), port: 6379 };
            let description =
                Description::parse(&frame, &master, sentinel, START, |ip| ip == REMOTE).unwrap();
            assert_eq!(description.sighting(START).is_remote_loopback, expected, "{host} from {sentinel:?}");
        }
    }

    #[test]
    fn address_is_foreign_only_if_it_is_not_available() {
        let fails = |kind: ErrorKind| move |_| Err(kind.into());

        assert!(is_foreign(REMOTE, fails(ErrorKind::AddrNotAvailable)));
        assert!(!is_foreign(REMOTE, fails(ErrorKind::PermissionDenied)));
        assert!(!is_foreign(REMOTE, |_| Ok(())));
        assert!(!is_foreign(LOOPBACK, fails(ErrorKind::AddrNotAvailable)));
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn kernel_tells_our_addresses_from_others() {
        assert!(!is_of_another_machine(LOOPBACK));
        assert!(!is_of_another_machine(Ipv4Addr::UNSPECIFIED.into()));

        // With this setting, the kernel binds any address, so each one counts as ours.
        let setting = std::fs::read_to_string("/proc/sys/net/ipv4/ip_nonlocal_bind");
        let binds_any_address = setting.is_ok_and(|setting| setting.trim() == "1");
        assert_eq!(is_of_another_machine(REMOTE), !binds_any_address);
    }
}

//! Tells a slow member from a dead connection. The test uses `srvr`, because opening a session
//! would write to the disk that may be slow.
//!
//! A client stays with a member that has a backlog, and leaves a frozen one after about 1.5 s. Its
//! locks move to the new session with their next renewals, so it can have two connections for up to
//! one TTL.
//!
//! A follower that is cut off from its leader has a backlog too, and `srvr` cannot tell that from a
//! slow disk. So if another member looks healthier, the client requests one trial session there. If
//! the whole ensemble is merely slow, our earlier request is served before that session is granted.

use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Duration;

use futures::future::{FutureExt as _, pending};
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::watch;

use super::connect::{Target, grants_session, targets};
use super::four_letter_words::{Backlog, Load, load};
use super::session::Session;
use super::state::ZooKeeperState;
use crate::backend::connection::silence::{self, Ttls};
use crate::backend::connection::task::{sleep, within};
use crate::backend::fault::Fault;
use crate::backend::settings::endpoint::Endpoint;
use crate::compact::join_all;
use crate::env::lock;
use crate::id::Ttl;
use crate::node::{Cause, NodeErrorKind};

/// How long to wait for the session's own server before asking the other members.
const HEAD_START: Duration = Duration::from_millis(400);
/// The most disk flushes that one request waits for: the one in progress, and its own.
const MAX_FLUSHES: u32 = 2;
/// How long to keep waiting for our own reply after another member has granted a trial session. The
/// same flush may complete both.
const REPLY_GRACE: Duration = Duration::from_millis(250);
/// The pause before the next check, once the whole ensemble has turned out to be slow.
const TRIAL_PAUSE: Duration = Duration::from_secs(30);

/// A report that the server has a backlog and has made no progress on it.
#[derive(Clone, Copy, Default)]
struct Stall {
    zxid: u64,
    /// The number of replies that the session had received before the report.
    replies: u64,
}

/// The result of asking other members about a stall.
enum Search {
    /// This member seems unaffected. That is not proof, because an unused member of a slow ensemble
    /// looks the same.
    Spared(Target),
    MajorityStalls,
    Inconclusive,
}

/// Completes when the node should abandon the session. `resolved` lists the IP addresses of the
/// session's member.
pub(super) async fn until_silent(
    shared: &ZooKeeperState,
    session: &Session,
    resolved: &[SocketAddr],
) -> Fault {
    // If there are other addresses to try, cap the node timeout, so that it does not delay the
    // failover.
    let mut access = shared.config.server.access.clone();
    let has_other_address = resolved.len() > 1 && session.target.address.is_some();
    if shared.config.server.endpoints.len() > 1 || has_other_address {
        access.node_timeout = access.node_timeout.map(|timeout| timeout.min(access.connect_timeout));
    }

    let ttls = Ttls::default();
    let progress = Mutex::new(Progress::default());
    let ping = || {
        // How long a silence is tolerated depends on the TTL. Use the session timeout for that,
        // because our znodes last as long as the session.
        if let Ok(ttl) = Ttl::new(session.timeout) {
            ttls.note(ttl);
        }

        // Ignore errors. They mean that the server has replied, or that the connection has ended.
        session.client.check_stat(&session.marker).map(|_| {
            session.count_reply();
            Ok(())
        })
    };

    let has_waiting = || session.has_running_requests();
    let stalls = watch::Sender::new(Stall::default());
    let pings = (ping, || is_overtaken(shared, session, &progress, &stalls).boxed());
    let silent =
        silence::until_silent(&*shared.env, &access, &ttls, has_waiting, || session.replies(), pings);
    tokio::select! {
        biased;
        failure = silent => failure,
        failure = until_cut_off(shared, session, stalls.subscribe()).boxed() => failure,
    }
}

/// Completes when another member has served a later write, while the session's own member is still
/// stalled.
async fn until_cut_off(
    shared: &ZooKeeperState,
    session: &Session,
    mut stalls: watch::Receiver<Stall>,
) -> Fault {
    let env = &*shared.env;
    while stalls.changed().await.is_ok() {
        let stall = *stalls.borrow_and_update();
        let has_ended = || session.replies() != stall.replies;
        if has_ended() {
            continue;
        }

        let other = match find_spared(shared, session, stall).await {
            Search::Spared(other) => other,
            Search::Inconclusive => continue,
            Search::MajorityStalls => {
                sleep(env, TRIAL_PAUSE).await;
                continue;
            }
        };
        if has_ended() {
            continue;
        }

        let is_granted = grants_session(shared, other).await;
        sleep(env, REPLY_GRACE).await;
        if is_granted && !has_ended() {
            let detail = format!(
                "the member {} seems cut off from its ensemble; trying another one",
                session.target.member
            );
            return Fault::not_applied(NodeErrorKind::Unreachable, detail).with_cause(Cause::Silent);
        }

        sleep(env, TRIAL_PAUSE).await;
    }
    pending().await
}

/// Looks for a member that is not affected by the stall. Asks one at a time and stops as early as
/// possible, because the whole ensemble may be overloaded.
async fn find_spared(shared: &ZooKeeperState, session: &Session, stall: Stall) -> Search {
    let env = &*shared.env;
    let timeout = shared.config.server.access.connect_timeout / 3;

    let lookups = shared
        .config
        .server
        .endpoints
        .iter()
        .map(|member| within(env, timeout, others(shared, session, member)));
    let others: Vec<Target> = join_all(lookups).await.into_iter().flatten().flatten().collect();

    // Estimate the ensemble's size. A host name can have several addresses, or none while DNS is
    // down.
    let members = (others.len() + 1).max(shared.config.server.endpoints.len());

    let mut stalled = 1;
    for other in others {
        match within(env, timeout, load(&shared.dialer, &other)).await {
            Some(Load::Busy(backlog)) if backlog.zxid <= stall.zxid => stalled += 1,
            Some(Load::Busy(_) | Load::Idle) => return Search::Spared(other),
            _ => continue,
        }

        if stalled > members / 2 {
            return Search::MajorityStalls;
        }
    }
    Search::Inconclusive
}

/// The addresses of a member, except the one that the session is connected to.
async fn others(shared: &ZooKeeperState, session: &Session, member: &Endpoint) -> Vec<Target> {
    let resolved = shared.dialer.resolve(member).await.unwrap_or_default();
    let mut others = targets(shared, member, &resolved);
    others.retain(|target| *target != session.target);
    others
}

/// Whether a new session would be served sooner than the current one.
///
/// If the server reports a backlog and shows no progress, the future stays pending instead of
/// returning `false`. That reduces the load, because the caller repeats a pending test less often
/// than one that returns `false`.
async fn is_overtaken(
    shared: &ZooKeeperState,
    session: &Session,
    progress: &Mutex<Progress>,
    stalls: &watch::Sender<Stall>,
) -> bool {
    let replies = session.replies();
    let pause = sleep(&*shared.env, HEAD_START);
    let mut own = load(&shared.dialer, &session.target).boxed();

    let own = match within(&*shared.env, HEAD_START, &mut own).await {
        Some(own) => own,
        None => tokio::select! {
            biased;
            own = own => own,
            true = is_any_other(shared, session, Load::is_serving) => {
                shared.attempts.note_silent(&session.target);
                return true;
            }
        },
    };

    match own {
        // The server does not have our request, or will never serve it.
        Load::Idle | Load::NoLeader | Load::Refused => true,
        Load::Busy(backlog) => {
            let pace =
                lock(progress).record(backlog, session.replies(), shared.config.server.endpoints.len());
            match pace {
                Pace::Stalled => {
                    stalls.send_replace(Stall { zxid: backlog.zxid, replies });
                    pending().await
                }
                Pace::Advancing => false,
                Pace::PastOurRequest => true,
            }
        }
        // A slow server at its connection limit gives the same result, so leave only if another
        // member is idle.
        Load::Unknown | Load::Silent => {
            if is_any_other(shared, session, |load| load == Load::Idle).await {
                return true;
            }
            pause.await;
            false
        }
    }
}

/// Whether any address other than the session's reports a load that satisfies `is_wanted`.
async fn is_any_other(shared: &ZooKeeperState, session: &Session, is_wanted: fn(Load) -> bool) -> bool {
    let mut lookups: FuturesUnordered<_> =
        shared.config.server.endpoints.iter().map(|member| others(shared, session, member)).collect();

    let mut loads = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some(load) = loads.next() => if is_wanted(load) { return true },
            Some(targets) = lookups.next() => {
                for target in targets {
                    loads.push(async move { load(&shared.dialer, &target).await });
                }
            }
            else => return false,
        }
    }
}

/// Tracks a busy server's progress while our connection is silent. A server with many clients is
/// never idle, so being busy does not prove that it still has our request.
#[derive(Default)]
struct Progress {
    /// The session's reply count when the silence began, and the first backlog reported since then.
    start: Option<(u64, Backlog)>,
    latest_zxid: u64,
    flushes: u32,
}

#[derive(Debug, PartialEq, Eq)]
enum Pace {
    Stalled,
    Advancing,
    PastOurRequest,
}

impl Progress {
    fn record(&mut self, backlog: Backlog, replies: u64, members: usize) -> Pace {
        let Some((_, first)) = self.start.filter(|&(replies_before, _)| replies_before == replies) else {
            *self = Self { start: Some((replies, backlog)), latest_zxid: backlog.zxid, flushes: 0 };
            return Pace::Stalled;
        };
        if backlog.zxid == self.latest_zxid {
            return Pace::Stalled;
        }

        self.latest_zxid = backlog.zxid;
        self.flushes += 1;

        // Estimate the writes ahead of our request, assuming that every member had the same
        // backlog.
        let ahead = first.requests.saturating_mul(members as u64);
        if self.flushes > MAX_FLUSHES && backlog.zxid.saturating_sub(first.zxid) > ahead {
            return Pace::PastOurRequest;
        }
        Pace::Advancing
    }
}

#[cfg(test)]
mod tests {
    use super::Pace::{Advancing, PastOurRequest, Stalled};
    use super::*;

    /// Records four reports, each a zxid and the session's reply count. Every report shows a
    /// backlog of ten requests, in an ensemble of three.
    fn paces(reports: [(u64, u64); 4]) -> [Pace; 4] {
        let mut progress = Progress::default();
        reports.map(|(zxid, replies)| progress.record(Backlog { requests: 10, zxid }, replies, 3))
    }

    #[test]
    fn server_that_works_past_its_backlog_has_lost_our_request() {
        assert_eq!(
            paces([(0, 0), (40, 0), (80, 0), (120, 0)]),
            [Stalled, Advancing, Advancing, PastOurRequest]
        );
    }

    #[test]
    fn slow_disk_or_long_queue_or_reply_excuses_the_silence() {
        assert_eq!(paces([(0, 0), (40, 0), (40, 0), (80, 0)]), [Stalled, Advancing, Stalled, Advancing]);
        assert_eq!(paces([(0, 0), (10, 0), (20, 0), (30, 0)])[3], Advancing);
        assert_eq!(paces([(0, 0), (40, 0), (80, 1), (120, 1)])[3], Advancing);
    }
}

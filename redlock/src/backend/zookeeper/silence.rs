//! Tells a slow member from a dead connection. The test is `srvr`, because a session would be a write to the slow disk.
//!
//! A client stays with a member that has a backlog, and leaves a frozen one after about 1.5 s. Its locks move with their
//! next renewals, so it can have two connections for one TTL.
//!
//! A follower that is cut off from its leader has a backlog too, and `srvr` cannot tell that from a slow disk. If another
//! member looks better, the client requests a single session there. A slow ensemble serves our earlier request first.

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
use crate::backend::common::endpoint::Endpoint;
use crate::backend::common::failure::Failure;
use crate::backend::common::silence::{self, Ttls};
use crate::backend::common::task::{sleep, within};
use crate::compact::join_all;
use crate::env::lock;
use crate::id::Ttl;
use crate::node::{Cause, NodeErrorKind};

/// The wait for the session's own server, before the others are asked.
const HEAD_START: Duration = Duration::from_millis(400);
/// A request waits for the flush that is under way, and for its own.
const MAX_FLUSHES: u32 = 2;
/// How long our own reply may trail a session at another member. One flush can complete both.
const REPLY_GRACE: Duration = Duration::from_millis(250);
/// The pause after a search or a trial session that has shown the whole ensemble to be slow.
const TRIAL_PAUSE: Duration = Duration::from_secs(30);

/// A report of a backlog that has not advanced.
#[derive(Clone, Copy, Default)]
struct Stall {
    zxid: u64,
    /// The session's number of replies before the report.
    replies: u64,
}

/// The result of asking other members about a stall.
enum Search {
    /// This member seems unaffected. An unused member of a slow ensemble does too.
    Spared(Target),
    MajorityStalls,
    Inconclusive,
}

/// Completes when the node should leave the session. `resolved` has the addresses of its member's name.
pub(super) async fn until_silent(
    shared: &ZooKeeperState,
    session: &Session,
    resolved: &[SocketAddr],
) -> Failure {
    // A long node timeout must not keep the node from its other members.
    let mut access = shared.config.access.clone();
    let has_other_address = resolved.len() > 1 && session.target.address.is_some();
    if shared.config.members.len() > 1 || has_other_address {
        access.node_timeout = access.node_timeout.map(|timeout| timeout.min(access.connect_timeout));
    }

    let ttls = Ttls::default();
    let progress = Mutex::new(Progress::default());
    let ping = || {
        // Znodes last as long as their session. So that is the TTL which excuses a slow member.
        if let Ok(ttl) = Ttl::new(session.timeout) {
            ttls.note(ttl);
        }

        // An error is a reply too, or the end of the connection.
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

/// Completes when another member has served a later write, while the session's own member is still stalled.
async fn until_cut_off(
    shared: &ZooKeeperState,
    session: &Session,
    mut stalls: watch::Receiver<Stall>,
) -> Failure {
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
            return Failure::new(NodeErrorKind::Unreachable, detail).with_cause(Cause::Silent);
        }

        sleep(env, TRIAL_PAUSE).await;
    }
    pending().await
}

/// Asks the other members one at a time, and no more of them than needed, because the whole ensemble may be struggling.
async fn find_spared(shared: &ZooKeeperState, session: &Session, stall: Stall) -> Search {
    let env = &*shared.env;
    let timeout = shared.config.access.connect_timeout / 3;

    let lookups =
        shared.config.members.iter().map(|member| within(env, timeout, others(shared, session, member)));
    let others: Vec<Target> = join_all(lookups).await.into_iter().flatten().flatten().collect();

    // A name can have several addresses, or none while DNS is down.
    let members = (others.len() + 1).max(shared.config.members.len());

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

/// The addresses of a member, without that of the session.
async fn others(shared: &ZooKeeperState, session: &Session, member: &Endpoint) -> Vec<Target> {
    let resolved = shared.dialer.resolve(member).await.unwrap_or_default();
    let mut others = targets(shared, member, &resolved);
    others.retain(|target| *target != session.target);
    others
}

/// Whether a new session would be served sooner. The caller repeats a test that hangs less often than one that fails.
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
            let pace = lock(progress).record(backlog, session.replies(), shared.config.members.len());
            match pace {
                Pace::Stalled => {
                    stalls.send_replace(Stall { zxid: backlog.zxid, replies });
                    pending().await
                }
                Pace::Advancing => false,
                Pace::PastOurRequest => true,
            }
        }
        // A slow server at its connection limit looks like this too. So only an idle member is a reason to leave.
        Load::Unknown | Load::Silent => {
            if is_any_other(shared, session, |load| load == Load::Idle).await {
                return true;
            }
            pause.await;
            false
        }
    }
}

/// Whether any address but that of the session reports such a load.
async fn is_any_other(shared: &ZooKeeperState, session: &Session, is_wanted: fn(Load) -> bool) -> bool {
    let mut lookups: FuturesUnordered<_> =
        shared.config.members.iter().map(|member| others(shared, session, member)).collect();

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

/// The work of a busy server during one silence. A server with many clients is never idle, also if our connection is dead.
#[derive(Default)]
struct Progress {
    /// The session's number of replies before the silence, and the first report in it.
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

        // Each member may have had as many writes ahead of our request.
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

    /// Each report has a zxid, and the session's number of replies. Ten requests wait at each of three members.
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

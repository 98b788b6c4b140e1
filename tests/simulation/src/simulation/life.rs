//! What a client does.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, join_all, select};
use futures::poll;
use redlock::env::Env;
use redlock::node::NodeErrorKind;
use redlock::{AcquireError, BuildError, Held, Lock, LockGuard, Locks, NodeReport, NodeVote, Semaphore};

use super::event::Event;
use super::world::{SEMAPHORE, World};

/// Many more than nodes that come back, or an operator, keep a client waiting for.
const MOST_STARTS: usize = 2_000;

impl World {
    /// A life: joins, acquires, holds and lets go in all the ways there are, and when all is well again, once more.
    pub(crate) async fn live(self: Arc<Self>, client: usize, locks: Option<Locks>, calm: Calm) {
        let locks = match locks {
            Some(locks) => locks,
            None => self.join(client).await,
        };
        let task = |_| {
            let work = Arc::clone(&self).work(client, locks.clone(), calm.clone());
            self.clients[client].env.run(work)
        };
        let ends = join_all((0..self.setting.clients[client].tasks).map(task)).await;
        // All tasks of a client have the same.
        let locks = ends.into_iter().flatten().next().unwrap_or(locks);
        let report = locks.shutdown(Duration::from_secs(5)).await;
        if report.open_guards > 0 {
            let what = format!("client {client} has let go of all guards, and {report:?}");
            self.ledger.violate("nothing is left between holders", what);
        }
    }

    async fn work(self: Arc<Self>, client: usize, mut locks: Locks, calm: Calm) -> Locks {
        for _ in 0..self.setting.clients[client].rounds {
            // Nobody is promised a turn between others that want the lock again and again.
            if self.is_calm() {
                break;
            }
            locks = self.restarted(client, locks).await;
            self.hold_once(client, &locks).await;
        }
        // Who wants nothing more is restarted all the same: nodes are admitted by clients of their own set.
        while self.setting.spare > 0 && !self.is_calm() {
            self.rest(client, Duration::from_millis(300)).await;
            locks = self.restarted(client, locks).await;
        }
        calm.wait().await;
        locks = self.restarted(client, locks).await;
        let ttl = Duration::from_millis(500).min(self.setting.longest_ttl);
        let recovery = self.setting.recovery;
        let request = Request { ttl, wait: recovery, retries: None, renew_limit: None };
        let (asked, place) = (self.sim.now(), self.waits_in_line(client, 0, &request));
        match self.ask(&locks, 0, request).await {
            Ok((guard, name)) => {
                let hold = self.acquired(client, name, place, asked, guard.held());
                self.release(hold, guard).await;
            }
            Err(AcquireError::ShutDown) if self.is_shut_down(client) => {}
            Err(error) => self.ledger.violate("recovery", format!("client {client} starved: {error}")),
        }
        locks
    }

    /// A client that knows nothing of the nodes' clocks yet.
    async fn join(&self, client: usize) -> Locks {
        self.rest(client, self.millis(4_000)).await;
        self.start(client).await
    }

    pub(crate) async fn start(&self, client: usize) -> Locks {
        for _ in 0..MOST_STARTS {
            // Nobody answers a request that was lost: a backend gives up by itself.
            let patience = self.rest(client, Duration::from_secs(1));
            let built = match select(pin!(self.build(client, false)), pin!(patience)).await {
                Either::Left((built, _)) => built,
                Either::Right(_) => continue,
            };
            match built {
                Ok(locks) => return locks,
                Err(BuildError::NodeSetChanged { .. }) if self.setting.spare > 0 => self.sets.restart(client),
                Err(BuildError::Misconfigured { .. }) if self.setting.spare > 0 => {}
                Err(BuildError::Misconfigured { nodes }) => {
                    if nodes.iter().any(|error| error.kind == NodeErrorKind::Foreign) {
                        self.ledger
                            .violate("fleet", format!("client {client} took a node for another fleet's"));
                    }
                }
                Err(error) => panic!("{error}"),
            }
            self.rest(client, Duration::from_millis(100)).await;
        }
        panic!("client {client} cannot begin, and nothing changes any more");
    }

    /// Completes so much later by a client's clock.
    pub(crate) async fn rest(&self, client: usize, pause: Duration) {
        let env = &self.clients[client].env;
        env.sleep_until(env.now().saturating_add(pause)).await;
    }

    fn between(&self, range: &std::ops::Range<u64>) -> Duration {
        Duration::from_millis(range.start + self.below(range.end - range.start))
    }

    /// Asks for a lock once, and lets go of it in one way or another.
    pub(crate) async fn hold_once(&self, client: usize, locks: &Locks) {
        let profile = &self.setting.clients[client];
        self.rest(client, self.millis(50)).await;
        let name = match profile.name {
            Some(name) => name,
            None if self.below(4) == 0 => self.below(self.names.len() as u64) as usize,
            None => 0,
        };
        let (wait, ttl) = (self.between(&profile.wait), self.between(&profile.ttl));
        let request = Request { ttl, wait, retries: profile.retries, renew_limit: profile.renew_limit };
        let patience = if self.below(5) == 0 { self.millis(40) } else { Duration::from_secs(3_600) };
        let asked = self.sim.now();
        let place = self.waits_in_line(client, name, &request);
        let (upset, rest) = (pin!(self.upset(place)), pin!(self.rest(client, patience)));
        let impatience = select(upset, rest);
        let (guard, name) = match select(impatience, pin!(self.ask(locks, name, request))).await {
            Either::Right((Ok(acquired), _)) => acquired,
            Either::Right((Err(error), _)) => {
                self.leave(place);
                return self.look_at(client, &error);
            }
            Either::Left(_) => {
                self.leave(place);
                return;
            }
        };
        let hold = self.acquired(client, name, place, asked, guard.held());
        let (mostly, sometimes) = profile.hold;
        // Some hold on for long, so that nodes lose their memory meanwhile.
        let longest = if self.below(3) == 0 { sometimes } else { mostly };
        self.keep(client, hold, &guard, self.millis(longest)).await;
        if self.below(8) == 0 {
            self.upset_first(client, name);
        }
        self.let_go(client, hold, guard).await;
        self.ledger.tell(&Event::Look);
    }

    /// Acquires a lock, or any permit of the semaphore. Returns which name it was.
    async fn ask(
        &self,
        locks: &Locks,
        name: usize,
        request: Request,
    ) -> Result<(LockGuard, usize), AcquireError> {
        let Request { ttl, wait, retries, renew_limit } = request;
        if self.setting.has_permits {
            let semaphore = locks.semaphore(SEMAPHORE, self.names.len() as u32).ttl(ttl).wait_at_most(wait);
            let semaphore = retries.into_iter().fold(semaphore, Semaphore::retries);
            let semaphore = renew_limit.into_iter().fold(semaphore, Semaphore::renew_at_most);
            let permit = semaphore.acquire().await?;
            let slot = permit.slot() as usize;
            return Ok((permit.into_guard(), slot));
        }
        let lock = locks.lock(self.names[name].as_bytes()).ttl(ttl).wait_at_most(wait);
        let lock = retries.into_iter().fold(lock.hold_at_least(self.setting.least), Lock::retries);
        let lock = renew_limit.into_iter().fold(lock, Lock::renew_at_most);
        Ok((lock.acquire().await?, name))
    }

    /// The place in the line of a client. Who counts its attempts has none, and a semaphore has no line for each name.
    fn waits_in_line(&self, client: usize, name: usize, request: &Request) -> Option<u64> {
        let has_place = request.retries.is_none() && !self.setting.has_permits;
        has_place.then(|| self.waits(client, name, request.wait))
    }

    /// Whoever was at this place does not wait any more.
    fn leave(&self, place: Option<u64>) {
        if let Some(place) = place {
            self.ledger.tell(&Event::Left { place });
        }
    }

    /// Holds for so long, or until it is told of the loss.
    pub(crate) async fn keep(&self, client: usize, hold: usize, held: &Held, time: Duration) {
        if let Either::Left((Some(reason), _)) =
            select(pin!(held.lost()), pin!(self.rest(client, time))).await
        {
            self.ledger.tell(&Event::Told { hold, reason });
        }
    }

    async fn let_go(&self, client: usize, hold: usize, guard: LockGuard) {
        match self.below(4) {
            0 => {
                drop(guard);
                self.ledger.tell(&Event::LetGo { hold });
            }
            1 => {
                let pause = self.rest(client, self.millis(2));
                select(pin!(self.release(hold, guard)), pin!(pause)).await;
            }
            2 => {
                {
                    let pause = self.rest(client, self.millis(20));
                    let _ = select(pin!(guard.extend()), pin!(pause)).await;
                }
                self.ledger.tell(&Event::Look);
                self.release(hold, guard).await;
            }
            _ => self.release(hold, guard).await,
        }
    }

    /// Releases; tells as soon as that has begun.
    pub(crate) async fn release(&self, hold: usize, guard: LockGuard) {
        let mut release = pin!(guard.release());
        let ended = poll!(release.as_mut()).is_ready();
        self.ledger.tell(&Event::LetGo { hold });
        if !ended {
            let _ = release.await;
        }
    }

    fn look_at(&self, client: usize, error: &AcquireError) {
        if matches!(error, AcquireError::ShutDown) && self.is_shut_down(client) {
            return;
        }
        if matches!(error, AcquireError::NodeSetChanged { .. }) && self.setting.spare > 0 {
            self.ledger.tell(&Event::ShutOut);
            return self.sets.restart(client);
        }
        let nodes = match error {
            AcquireError::Busy { nodes, .. } | AcquireError::Unavailable { nodes, .. } => &nodes[..],
            AcquireError::NoPermit { .. } => &[],
            error => panic!("{error}"),
        };
        let is_foreign = |report: &NodeReport| match &report.vote {
            NodeVote::Failed(error) => error.kind == NodeErrorKind::Foreign,
            _ => false,
        };
        if nodes.iter().any(is_foreign) && self.setting.spare == 0 {
            self.ledger.violate("fleet", format!("client {client} took a node for another fleet's"));
        }
    }
}

/// How somebody asks for a lock.
struct Request {
    ttl: Duration,
    wait: Duration,
    retries: Option<u32>,
    renew_limit: Option<Duration>,
}

/// Says when the faults have ended.
#[derive(Clone)]
pub(crate) struct Calm(pub(crate) futures::future::Shared<futures::channel::oneshot::Receiver<()>>);

impl Calm {
    async fn wait(self) {
        // A world that ends early is calm, too.
        let _ = self.0.await;
    }
}

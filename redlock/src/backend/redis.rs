//! Redis and Valkey, one master as a node.
//!
//! A lock is a plain string key with an owner token and a TTL, as other Redlock clients store it. Every
//! operation is one script. Votes have a connection of their own (`connection`). fred does what is no vote
//! (`client`), with its own reconnects, retries and timeouts switched off.

mod acl;
mod ask;
mod auxiliary;
mod carry_over;
mod client;
mod cluster;
mod config;
mod connection;
mod examine;
mod failure;
mod identity;
mod keys;
mod link;
mod list;
mod log;
mod marking;
mod operation;
mod reply;
mod scripts;
mod sentinel;
#[cfg(feature = "_tls")]
mod tls;
mod topology;
mod url;
mod wake;

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fred::types::Value;
use tokio::sync::oneshot;

pub use cluster::RedisClusterNode;
pub use config::{RedisConfig, RedisConfigError, TlsFiles};
#[cfg(fuzzing)]
pub use connection::fuzz;

use connection::{Outcome, Tls, Waiting};
use failure::{is_for, refused_by_server};
use link::{Session, Shared};
use operation::{Count, Least, Operation, Terms};
use reply::{Answer, ProtocolError, ScriptReply};
use scripts::{Guard, Script};
use wake::Wakeups;

use crate::backend::shared::lock;
use crate::backend::shared::reconnect::{ConnectionState, Connectivity, ControlRequest};
use crate::backend::shared::task::Task;
use crate::env::{Env, Process};
use crate::id::{FencingToken, Instant, LockName, OwnerToken, Ttl, millis_up};
use crate::node::clock::NodeClock;
use crate::node::{
    Abilities, AcquireRequest, ClockReading, Effect, Examination, ExtendRequest, Grant, Identity,
    Incarnation, Inspection, MarkRequest, MemoryStatus, NamePage, Node, NodeError, NodeErrorKind, NodeFuture,
    NodeRequest, Raise, RaiseRequest, ReleaseRequest, Released, Reply, ReplyTo, RevokeRequest, Watch,
};
use crate::protections::Protections;
use crate::telemetry;

/// One Redis master as a node.
///
/// The node connects in the background and stays connected. After a failure it tries again at growing, random
/// intervals of at most 2 s. Requests fail at once while there is no connection. Dropping the last reference
/// closes the connection.
///
/// # Rights
/// These are the rights that the ACL user needs. [`RedisConfig::acl_rule`] returns them for a configuration:
///
/// | when | rights |
/// |---|---|
/// | always | `~redlock:*` `~#redlock:aux:*` `+info` `+script\|load` `+evalsha` `+time` `+get` `+set` `+del` `+pttl` `+pexpire` `+client\|tracking` `+client\|id` |
/// | with the restart guard, which is on by default | `~#redlock:marker` `~#redlock:top` |
/// | with `trustAof` | `+config\|get` |
/// | in another database than 0 | `+select` |
///
/// With another prefix `~prefix:*` takes the place of `~redlock:*`. With an empty prefix `~*` takes the place
/// of all patterns. This is the usual user, on each node:
///
/// ```text
/// ACL SETUSER locker reset on >PASSWORD ~redlock:* ~#redlock:aux:* ~#redlock:marker ~#redlock:top +info +script|load +evalsha +time +get +set +del +pttl +pexpire +client|tracking +client|id
/// ```
///
/// [`preflight`](crate::preflight) finds out more if the user also has `+config|get` and `+acl|getuser`.
/// Without `+client|tracking` waiters poll. A connection for wake-ups begins with `CLIENT ID`; without
/// `+client|id` each one leaves an entry in the server's `ACL LOG`. A user at sentinels needs
/// `+sentinel|get-master-addr-by-name`, `+client|id` and `+info`. A user of a Cluster also needs
/// `+cluster|slots`.
///
/// # Wake-ups
/// The server tells waiters when a lock is deleted or expires, by client-side caching (`CLIENT TRACKING`).
/// This takes a second connection, in RESP3, which is opened for the first waiter and closed some seconds
/// after the last. If the server refuses it, or a proxy does not speak RESP3, waiters poll, and another
/// attempt follows after half a minute or more. A waiter costs the server one `PTTL` a second, and one for
/// each renewal of the holder.
pub struct RedisNode {
    address: Arc<str>,
    process: Process,
    shared: Arc<Shared>,
    wakeups: Wakeups,
    /// Why the last attempt to change the marker failed, if it did.
    unwritten: Mutex<Option<NodeError>>,
    /// Keeps the connection.
    _task: Task,
}

impl RedisNode {
    /// Begins to connect. Returns at once; [`Node::probe`] waits for the outcome.
    ///
    /// # Errors
    /// [`RedisConfigError`] if the configuration cannot work whatever the server does, or is that of a
    /// Cluster, which needs a [`RedisClusterNode`].
    pub fn start(
        config: RedisConfig,
        env: Arc<dyn Env>,
        protections: Protections,
    ) -> Result<Arc<Self>, RedisConfigError> {
        config.validate()?;
        if config.is_cluster() {
            return Err(RedisConfigError::Topology {
                expected: "one master; a Cluster is a RedisClusterNode",
            });
        }
        let tls = load_tls(&config)?;
        Ok(Self::launch(config, tls, env, protections))
    }

    /// Begins to connect, with a configuration that has been checked.
    fn launch(config: RedisConfig, tls: Tls, env: Arc<dyn Env>, protections: Protections) -> Arc<Self> {
        let address: Arc<str> = config.address().into();
        let shared = Arc::new(Shared {
            config,
            tls,
            protections,
            env,
            clock: Mutex::new(NodeClock::default()),
            judged: Mutex::new(Instant::from_nanos(0)),
            state: Connectivity::new(),
            telemetry: telemetry::Link::new(&address),
        });
        let task = Task::start(&*shared.env, link::keep(Arc::clone(&shared)));
        let wakeups = Wakeups::new(&shared);
        Arc::new(Self {
            address,
            process: Process::current(),
            shared,
            wakeups,
            unwritten: Mutex::default(),
            _task: task,
        })
    }

    /// The connection, if there is one.
    fn session(&self) -> Result<Arc<Session>, NodeError> {
        match &*self.shared.state.now() {
            ConnectionState::Connected(session) => Ok(Arc::clone(session)),
            ConnectionState::Connecting => Err(self.not_connected("the first attempt is under way")),
            // Such a failure, a wrong password for example, does not go away by itself.
            ConnectionState::Disconnected(failure) if !failure.kind.is_transient() => {
                Err(failure.to_error(&self.address))
            }
            ConnectionState::Disconnected(failure) => Err(self.not_connected(&failure.detail)),
        }
    }

    /// Sends an operation on a name. `tell` gets what the answer means, and the server's clock.
    fn run<T: 'static>(
        self: &Arc<Self>,
        name: &LockName,
        operation: Result<(Arc<Session>, Operation), NodeError>,
        give_up_at: Option<Instant>,
        meaning: fn(Answer) -> Result<T, ProtocolError>,
        tell: impl FnOnce(&Self, Result<(T, &Session, Option<u64>), NodeError>) + Send + 'static,
    ) {
        let (session, operation) = match operation {
            Ok(operation) => operation,
            Err(error) => return tell(self, Err(error)),
        };
        let (node, script, of) = (Arc::clone(self), operation.script(), Arc::clone(&session));
        let waiting = Waiting::new(give_up_at, move |outcome| {
            let understood = node.understand(&of, script, outcome, meaning);
            tell(&node, understood.map(|(meaning, clock)| (meaning, &*of, clock)));
        });
        session.connection.request(&session.hashes, &operation, &self.key(name), waiting);
    }

    /// Calls a script with its hash and all that follows.
    async fn call<T>(
        &self,
        session: &Session,
        script: Script,
        all: Vec<Value>,
        meaning: fn(Answer) -> Result<T, ProtocolError>,
    ) -> Result<(T, Option<u64>), NodeError> {
        let sent = self.shared.env.now();
        let outcome = session.connection.call_script(all).await;
        let understood = self.understand(session, script, outcome, meaning);
        // An answer that is read late may come from a server that is not the node any more.
        if let (Ok((_, Some(clock))), None) = (&understood, session.connection.end()) {
            self.shared.sample(*clock, sent);
        }
        understood
    }

    /// What the outcome of a script means, and the server's clock.
    fn understand<T>(
        &self,
        session: &Session,
        script: Script,
        outcome: Outcome<ScriptReply>,
        meaning: fn(Answer) -> Result<T, ProtocolError>,
    ) -> Result<(T, Option<u64>), NodeError> {
        let answer = match outcome {
            Outcome::Answered(ScriptReply::Answer(answer)) => answer,
            Outcome::Answered(ScriptReply::Refused(text)) => {
                if let Some(why) = session.connection.refuses_scripts().filter(|_| is_for(&text, "NOSCRIPT"))
                {
                    return Err(why.about(UNKNOWN_SCRIPTS).to_error(&self.address));
                }
                let rights = || acl::rule(&self.shared.config);
                return Err(refused_by_server(&self.address, script.name(), &text, rights));
            }
            Outcome::Answered(ScriptReply::ProtocolError(why)) => {
                return Err(self.protocol_error(session, script, &why));
            }
            Outcome::NotSent(why) if why.kind == NodeErrorKind::Overloaded => {
                return Err(why.to_error(&self.address));
            }
            Outcome::NotSent(why) => return Err(self.not_connected(&why.detail)),
            Outcome::Lost(why) => return Err(self.disconnected(&why)),
            Outcome::GivenUp(waited) => {
                let detail = format!("no answer within {waited:.1?}");
                return Err(NodeError::with_unknown_effect(&self.address, NodeErrorKind::Timeout, detail));
            }
        };
        if answer.is_unmarked() {
            return Err(self.unmarked());
        }
        let clock = answer.clock;
        let result = meaning(answer).map_err(|why| self.protocol_error(session, script, &why))?;
        Ok((result, clock))
    }

    /// Asks for a vote, with a counter or without.
    fn vote(
        self: &Arc<Self>,
        name: &LockName,
        operation: Result<(Arc<Session>, Operation), NodeError>,
        give_up_at: Option<Instant>,
        tell: ReplyTo<Reply>,
    ) {
        let expected = operation.as_ref().ok().and_then(|(_, operation)| operation.counter());
        let meaning = if expected.is_some() { Answer::fenced_vote } else { Answer::vote };
        self.run(name, operation, give_up_at, meaning, move |_, told| {
            tell(told.map(|(reply, session, _)| match reply {
                Reply::Granted(grant) => {
                    let grant = Grant { counter: grant.counter.or(expected), ..grant };
                    Reply::Granted(session.marker.sign(grant, session.incarnation()))
                }
                refused @ Reply::Refused(_) => refused,
            }));
        });
    }

    fn acquiring(&self, request: &AcquireRequest) -> Result<(Arc<Session>, Operation), NodeError> {
        let &AcquireRequest { owner, ttl, deadline, fence, .. } = request;
        let description = request.description.clone();
        let session = self.session()?;
        let fence = fence.map(|fence| {
            let last = fence.hint.min(FencingToken::MAX).saturating_add(fence.span.max(1) - 1);
            Count { keep: keep(ttl, fence.retention), last, span: fence.span.max(1), description }
        });
        Ok((session, Operation::Acquire { terms: self.terms(owner, ttl, deadline)?, fence }))
    }

    fn extending(&self, request: &ExtendRequest) -> Result<(Arc<Session>, Operation), NodeError> {
        let &ExtendRequest { owner, ttl, deadline, fence, restore, .. } = request;
        let description = request.description.clone();
        let session = self.session()?;
        let fence = fence.map(|fence| Least { description, ..least(ttl, &fence) });
        Ok((session, Operation::Extend { terms: self.terms(owner, ttl, deadline)?, fence, restore }))
    }

    fn raising(&self, request: &RaiseRequest) -> Result<(Arc<Session>, Operation), NodeError> {
        let session = self.session()?;
        let terms = self.terms(request.owner, request.ttl, request.deadline)?;
        Ok((session, Operation::Raise { terms, fence: least(request.ttl, &request.fence) }))
    }

    /// Sends a request at once.
    fn ask(self: &Arc<Self>, request: NodeRequest, give_up_at: Option<Instant>) {
        match request {
            NodeRequest::Acquire(request, tell) => {
                self.vote(&request.name, self.acquiring(&request), give_up_at, tell);
            }
            NodeRequest::Extend(request, tell) => {
                self.vote(&request.name, self.extending(&request), give_up_at, tell);
            }
            NodeRequest::Raise(request, tell) => {
                self.vote(&request.name, self.raising(&request), give_up_at, tell);
            }
            NodeRequest::Release(request, tell) => {
                let release =
                    Operation::Release { owner: request.owner, tells_time: request.unsettled.is_some() };
                let operation = self.session().map(|session| (session, release));
                self.run(&request.name, operation, give_up_at, Answer::was_held, move |node, told| {
                    tell(told.map(|(was_held, _, clock)| {
                        // Without any stated deadline, no request was sent that could still run.
                        let unsettled = request.unsettled;
                        let settled_after =
                            unsettled.and_then(|unsettled| node.times().settled_after(unsettled));
                        Released::new(was_held, settled_after.is_none_or(|settled| clock > Some(settled)))
                    }));
                });
            }
        }
    }

    /// Few clients ever revoke, so its script is loaded only now.
    async fn revoke_owner(&self, request: RevokeRequest) -> Result<Reply, NodeError> {
        let RevokeRequest { name, owner, ttl, deadline, retention, description } = request;
        let session = self.session()?;
        let terms = self.terms(owner.tombstone(), ttl, deadline)?;
        let fence = Least { description, ..least(ttl, &Raise::new(0, retention)) };
        let text = Script::Revoke.render(
            &session.server.run_id,
            Guard::of(&session.marker),
            &self.shared.protections,
        );
        let hash = link::load(&session.connection, session.server.bind(text)).await;
        let hash = hash.map_err(|failure| failure.to_error(&self.address))?;
        // It works with what a request to raise the counter has.
        let all = Operation::Raise { terms, fence }.alone(&hash, &self.key(&name));
        Ok(self.call(&session, Script::Revoke, all, Answer::fenced_vote).await?.0)
    }

    fn key(&self, name: &LockName) -> Vec<u8> {
        keys::main(&self.shared.config.prefix, name)
    }

    /// Waits for the answer to what `begin` sends.
    async fn told<T: Send + 'static>(
        self: &Arc<Self>,
        begin: impl FnOnce(&Arc<Self>, ReplyTo<T>),
    ) -> Result<T, NodeError> {
        // In a forked child the connection is the parent's. The library itself asks nothing there.
        if self.process.was_left() {
            return Err(self.not_connected("it has stayed with the parent process"));
        }
        let (tell, told) = oneshot::channel();
        begin(self, Box::new(|reply| drop(tell.send(reply))));
        told.await.unwrap_or_else(|_| Err(self.disconnected("the library's own thread has ended")))
    }

    /// Sends a request at the first poll.
    fn answer<T: Send + 'static>(
        self: Arc<Self>,
        request: impl FnOnce(ReplyTo<T>) -> NodeRequest + Send + 'static,
    ) -> NodeFuture<T> {
        let begin = move |node: &Arc<Self>, tell| node.ask(request(tell), None);
        Box::pin(async move { self.told(begin).await })
    }

    /// The terms of a vote, in the server's time.
    fn terms(&self, owner: OwnerToken, ttl: Ttl, deadline: Instant) -> Result<Terms, NodeError> {
        Ok(Terms { owner, ttl: ttl.as_millis_up(), deadline: self.deadline(deadline)? })
    }

    /// `at` in the server's time, in microseconds.
    fn deadline(&self, at: Instant) -> Result<u64, NodeError> {
        // Every connection reads the clock before it is used, so this only fails without a connection.
        let deadline = self.times().deadline(at);
        deadline.ok_or_else(|| self.not_connected("the server's clock is not known yet"))
    }

    fn times(&self) -> std::sync::MutexGuard<'_, NodeClock> {
        lock(&self.shared.clock)
    }

    fn not_connected(&self, why: &str) -> NodeError {
        let detail = format!("not connected: {why}");
        NodeError::without_effect(&self.address, NodeErrorKind::Unreachable, detail)
    }

    fn disconnected(&self, why: &str) -> NodeError {
        let detail = format!("the connection ended before the answer: {why}");
        NodeError::with_unknown_effect(&self.address, NodeErrorKind::Disconnected, detail)
    }

    /// The request has done nothing, since the server's memory is not the expected one.
    fn unmarked(&self) -> NodeError {
        if let Some(error) = &*lock(&self.unwritten) {
            let detail = format!("its memory is new, and its marker cannot be written: {}", error.detail);
            return NodeError::without_effect(&self.address, error.kind, detail);
        }
        let detail = "the server was restarted, flushed or initialised meanwhile; checking it again";
        NodeError::without_effect(&self.address, NodeErrorKind::NotReady, detail)
    }

    /// An answer that does not fit puts all later ones in doubt, so the connection is closed.
    fn protocol_error(&self, session: &Session, script: Script, why: &ProtocolError) -> NodeError {
        session.connection.control.ask(ControlRequest::Close);
        let detail =
            format!("the answer to {} makes no sense: {}; is this Redis or Valkey?", script.name(), why.0);
        NodeError::with_unknown_effect(&self.address, NodeErrorKind::Protocol, detail)
    }
}

impl Node for RedisNode {
    fn address(&self) -> &str {
        &self.address
    }

    fn abilities(&self) -> Abilities {
        Abilities { notification: true, descriptions: true, ..Abilities::default() }
    }

    fn probe(self: Arc<Self>) -> NodeFuture<Identity> {
        Box::pin(async move {
            let session =
                self.shared.state.first().await.map_err(|failure| failure.to_error(&self.address))?;
            self.look(&session).await
        })
    }

    fn acquire(self: Arc<Self>, request: AcquireRequest) -> NodeFuture<Reply> {
        self.answer(|tell| NodeRequest::Acquire(request, tell))
    }

    fn extend(self: Arc<Self>, request: ExtendRequest) -> NodeFuture<Reply> {
        self.answer(|tell| NodeRequest::Extend(request, tell))
    }

    fn raise(self: Arc<Self>, request: RaiseRequest) -> NodeFuture<Reply> {
        self.answer(|tell| NodeRequest::Raise(request, tell))
    }

    fn release(self: Arc<Self>, request: ReleaseRequest) -> NodeFuture<Released> {
        self.answer(|tell| NodeRequest::Release(request, tell))
    }

    fn submit(self: Arc<Self>, request: NodeRequest, give_up_at: Instant) -> Option<NodeRequest> {
        self.ask(request, Some(give_up_at));
        None
    }

    fn can_revoke(&self) -> bool {
        true
    }

    fn revoke(self: Arc<Self>, request: RevokeRequest) -> NodeFuture<Reply> {
        Box::pin(async move { self.revoke_owner(request).await })
    }

    /// Needs the right `+scan`.
    fn list(self: Arc<Self>) -> NodeFuture<Vec<LockName>> {
        Box::pin(async move { self.list_pages().await?.into_all().await })
    }

    fn list_pages(self: Arc<Self>) -> NodeFuture<NamePage> {
        list::first_page(self)
    }

    fn inspect(self: Arc<Self>, name: LockName) -> NodeFuture<Inspection> {
        Box::pin(async move {
            let operation = self.session().map(|session| (session, Operation::Inspect));
            let begin = |node: &Arc<Self>, tell: ReplyTo<Inspection>| {
                node.run(&name, operation, None, Answer::inspection, |_, told| {
                    tell(told.map(|(inspection, ..)| inspection));
                });
            };
            self.told(begin).await
        })
    }

    fn watch(self: Arc<Self>, name: LockName) -> NodeFuture<Watch> {
        self.wakeups.watch(&self.address, self.key(&name))
    }

    fn examine(self: Arc<Self>) -> NodeFuture<Examination> {
        Box::pin(async move {
            let session = self.session()?;
            examine::examine(&self.shared, &session).await.map_err(|failure| failure.to_error(&self.address))
        })
    }

    fn clock(&self) -> Option<ClockReading> {
        self.times().latest()
    }

    fn standing(&self) -> MemoryStatus {
        self.session().map_or(MemoryStatus::Unknown, |session| session.marker.status())
    }

    fn incarnation(&self) -> Option<Incarnation> {
        self.session().ok()?.incarnation()
    }

    fn mark(self: Arc<Self>, request: MarkRequest) -> NodeFuture<MemoryStatus> {
        Box::pin(async move {
            let changed = self.change_marker(&request).await;
            // `NotReady` means that another client has changed the marker first.
            let is_refusal =
                |error: &&NodeError| error.effect == Effect::None && error.kind != NodeErrorKind::NotReady;
            let refusal = changed.as_ref().err().filter(is_refusal).cloned();
            *lock(&self.unwritten) = refusal;
            changed
        })
    }
}

impl fmt::Debug for RedisNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisNode").field("address", &self.address).finish_non_exhaustive()
    }
}

/// This happens to a process that had too little memory from its start.
const UNKNOWN_SCRIPTS: &str =
    "the server does not know our scripts, and takes none, so that locks there can only expire";

fn number(value: u64) -> Value {
    i64::try_from(value).unwrap_or(i64::MAX).into()
}

fn least(ttl: Ttl, raise: &Raise) -> Least {
    Least { keep: keep(ttl, raise.retention), to: raise.to.min(FencingToken::MAX), description: None }
}

/// How long a counter is kept, in milliseconds. This is enough for a counter that is up to a second ahead of
/// the server's time, and for hints that are a second late. A server accepts no longer TTL.
fn keep(ttl: Ttl, retention: Duration) -> u64 {
    const LONGEST: Duration = Duration::from_secs(100 * 365 * 86_400);
    const AHEAD: Duration = Duration::from_secs(2);
    millis_up(ttl.get().saturating_add(retention).saturating_add(AHEAD).min(LONGEST))
}

/// The scripts for acquire, extend and release, for benchmarks that run them without this library.
///
/// The key is the lock's. With a fencing token another one beside it follows. The argument is the owner's 40
/// characters for a release, and else [`script_argument`]. A number is a success.
#[cfg(feature = "testing")]
pub fn script_texts() -> [String; 3] {
    [Script::Acquire, Script::Extend, Script::Release]
        .map(|script| script.render("yardstick", scripts::Guard::Off, &Protections::default()))
}

/// What the scripts of [`script_texts`] need to acquire or extend for 30 s. `hint` is the server's time in
/// microseconds, to acquire with a fencing token. Such a request is never late.
#[cfg(feature = "testing")]
pub fn script_argument(owner: OwnerToken, hint: Option<u64>) -> Box<[u8]> {
    let fence = hint.map(|last| Count { keep: 632_000, last, span: 1, description: None });
    let terms = Terms { owner, ttl: 30_000, deadline: FencingToken::MAX };
    Operation::Acquire { terms, fence }.argument(|_| ()).into()
}

/// Starts the node that a configuration asks for: one master, or a Cluster.
pub(crate) fn start(
    config: RedisConfig,
    env: Arc<dyn Env>,
    protections: Protections,
) -> Result<Arc<dyn Node>, RedisConfigError> {
    if config.is_cluster() {
        Ok(RedisClusterNode::start(config, env, protections)?)
    } else {
        Ok(RedisNode::start(config, env, protections)?)
    }
}

#[cfg(feature = "_tls")]
fn load_tls(config: &RedisConfig) -> Result<Tls, RedisConfigError> {
    Tls::load(config)
}

#[cfg(not(feature = "_tls"))]
fn load_tls(config: &RedisConfig) -> Result<Tls, RedisConfigError> {
    if config.has_tls() { Err(RedisConfigError::TlsNotBuilt) } else { Ok(Tls) }
}

//! Keeps a node connected: one task per node that connects, watches the connection, and connects again.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use fred::bytes_utils::Str;
use fred::types::Value;
use futures::future::{Either, FutureExt, join, join3, select, try_join_all};

use super::carry_over::carry_over;
use super::config::RedisConfig;
use super::connection::{self, Connection, Outcome, Tls};
use super::failure::{NO_PASSWORD, not_redis};
use super::identity::Server;
use super::scripts::{Guard, Hashes, Script};
use super::topology::Topology;
use super::{acl, keys, log, reply, sentinel};
use crate::backend::shared::failure::Failure;
use crate::backend::shared::lock;
use crate::backend::shared::marker_text::{self, MarkerState, Text};
use crate::backend::shared::reconnect::{
    ConnectionState, Connectivity, ControlRequest, keep_connected, until_silent,
};
use crate::backend::shared::task::{Task, within};
use crate::env::Env;
use crate::id::{Incarnation, Instant};
use crate::node::NodeErrorKind;
use crate::node::clock::NodeClock;
use crate::protections::Protections;
use crate::telemetry;

/// What the node and its task share.
pub(super) struct Shared {
    pub(super) config: RedisConfig,
    pub(super) tls: Tls,
    pub(super) protections: Protections,
    pub(super) env: Arc<dyn Env>,
    pub(super) clock: Mutex<NodeClock>,
    /// When the server was asked last who it is.
    pub(super) judged: Mutex<Instant>,
    pub(super) state: Connectivity<Session>,
    pub(super) telemetry: telemetry::Link,
}

/// What the server's marker said. It is stored as text, which is empty where there is none.
pub(super) type Marker = MarkerState<String>;

/// A connection to a server that has been judged and knows our scripts.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) connection: Arc<Connection>,
    /// How this one server was reached, whoever named it.
    pub(super) config: RedisConfig,
    pub(super) server: Server,
    pub(super) hashes: Hashes,
    pub(super) marker: Marker,
    /// Whether the server wrote every change to disk before it answered, as far as that was asked.
    pub(super) durable: bool,
}

impl Session {
    pub(super) fn incarnation(&self) -> Option<Incarnation> {
        self.marker.incarnation(|| {
            let digits = self.server.run_id.get(..16).unwrap_or(&self.server.run_id);
            u64::from_str_radix(digits, 16).ok().map(Incarnation::new)
        })
    }
}

impl Shared {
    /// Takes the server's clock out of an answer.
    pub(super) fn sample(&self, micros: u64, sent: Instant) {
        let received = self.env.now();
        lock(&self.clock).sample(micros, sent, received);
    }

    /// How long ago the server was asked last who it is.
    pub(super) fn last_judged(&self) -> Duration {
        let judged = *lock(&self.judged);
        self.env.now().saturating_since(judged)
    }

    /// It was asked now.
    pub(super) fn note_judged(&self) {
        *lock(&self.judged) = self.env.now();
    }
}

/// Runs until the node is dropped.
pub(super) async fn keep(shared: Arc<Shared>) {
    let timeout = shared.config.connect_timeout;
    keep_connected(&*shared.env, timeout, &shared.telemetry, &shared.state, || live(&shared)).await;
}

/// Connects and stays connected; returns why no longer.
async fn live(shared: &Arc<Shared>) -> Failure {
    let config = match sentinel::find(shared).await {
        Ok(config) => config,
        Err(failure) => return failure,
    };
    if shared.config.topology != Topology::Fixed {
        lock(&shared.clock).begin_anew();
    }
    let opened = async {
        let (connection, reader) = connection::open(&config, &shared.tls, &shared.env).await?;
        let noted = Arc::clone(shared);
        let reading = reader.run(move |micros, sent| noted.sample(micros, sent));
        let opened = Opened { _reader: Task::start(&*shared.env, reading), connection };
        let session = async {
            log_in(&config, &opened.connection).await?;
            set_up(shared, &config, &opened.connection).await
        };
        let session = session.await.map_err(|failure| match opened.connection.end() {
            // The reader knows better why there was no answer.
            Some(why) if failure.kind == NodeErrorKind::Unreachable => why.clone(),
            _ => failure,
        })?;
        Ok((opened, session))
    };
    let mut failure = match in_time(&config, &*shared.env, opened).await {
        Ok((opened, session)) => {
            shared.state.set(ConnectionState::Connected(Arc::new(session)));
            let _up = shared.telemetry.up();
            let failure = watch_over(shared, &config, &opened.connection).await;
            // The connection is closed before its state changes, so that nobody waits on it.
            opened.connection.close(failure.clone());
            failure
        }
        Err(failure) => acl::with_rule(failure, &shared.config),
    };
    if shared.config.topology != Topology::Fixed {
        failure.detail = format!("master {}: {}", config.address(), failure.detail);
    }
    failure
}

/// Closes the connection when it is dropped.
struct Opened {
    connection: Arc<Connection>,
    _reader: Task,
}

impl Drop for Opened {
    fn drop(&mut self) {
        self.connection.close(Failure::new(NodeErrorKind::Disconnected, "the node was dropped"));
    }
}

/// Makes an attempt to connect, within the time for it.
pub(super) async fn in_time<T>(
    config: &RedisConfig,
    env: &dyn Env,
    attempt: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let limit = config.connect_timeout;
    within(env, limit, attempt).await.unwrap_or_else(|| {
        // A server without TLS takes the handshake for an unfinished command, and waits for its end.
        let hint = if config.has_tls() { "; does the server speak TLS?" } else { "" };
        Err(Failure::new(NodeErrorKind::Unreachable, format!("no answer within {limit:?}{hint}")))
    })
}

async fn log_in(config: &RedisConfig, connection: &Arc<Connection>) -> Result<(), Failure> {
    // An ACL user without a password still has to log in.
    let password = config.password.clone().or_else(|| config.username.as_ref().map(|_| String::new()));
    let Some(password) = password else { return Ok(()) };
    let arguments = config.username.clone().into_iter().chain([password]).map(Value::from).collect();
    match connection.command("AUTH", arguments).await {
        // Preflight warns of it.
        Err(failure) if failure.detail.contains(NO_PASSWORD) => Ok(()),
        result => result.map(drop),
    }
}

/// Judges the server, loads the scripts and looks at its clock: two round trips.
async fn set_up(
    shared: &Shared,
    config: &RedisConfig,
    connection: &Arc<Connection>,
) -> Result<Session, Failure> {
    let sent = shared.env.now();
    let time = async {
        let frame = connection.command("TIME", vec![]).await?;
        let micros = reply::time(&frame).ok_or_else(|| not_redis("its answer to TIME makes no sense"))?;
        shared.sample(micros, sent);
        Ok::<_, Failure>(())
    };
    let (selected, server, time) = join3(select_database(shared, connection), judge(connection), time).await;
    // The server's identity comes first, since it explains why other commands fail.
    let server = server?;
    selected?;
    time?;
    shared.note_judged();
    let (mut marker, mut durable) = read_marker(shared, connection, &server).await?;
    if carry_over(shared, connection, &server, &marker, durable).await? {
        (marker, durable) = read_marker(shared, connection, &server).await?;
    }
    if durable && marker.marker().is_some() {
        log::sign(connection, &server).await;
    }
    connection.allow_batches(!server.is_member);
    let load = |script: Script| {
        let text = script.render(&server.run_id, Guard::of(&marker), &shared.protections);
        load(connection, server.bind(text))
    };
    let again = connection.command("INFO", vec!["server".into()]);
    let (hashes, again) = join(try_join_all(Script::ALL.map(load)), again).await;
    // A proxy may have led the connection to another server meanwhile, and that one would know the scripts.
    if !reply::text(&again?).is_some_and(|info| server.is_described_by(info)) {
        let detail = "another server took over while the connection was being set up";
        return Err(Failure::new(NodeErrorKind::NotReady, detail));
    }
    let hashes = hashes?.try_into().map_err(|_| not_redis("it has lost a script"))?;
    let (connection, config) = (Arc::clone(connection), config.clone());
    Ok(Session {
        connection,
        config,
        server,
        hashes: Hashes::new(hashes, shared.config.restart_guard),
        marker,
        durable,
    })
}

/// Loads a script and returns its hash. A full server may refuse it (Valkey after 9.1), but still runs
/// scripts that it knows. So locks can be renewed and released over a new connection.
pub(super) async fn load(connection: &Arc<Connection>, text: String) -> Result<Str, Failure> {
    let text = Str::from(text);
    let answer = connection.command("SCRIPT", vec!["LOAD".into(), text.clone().into()]).await;
    let refusal = answer.as_ref().err().filter(|failure| failure.kind == NodeErrorKind::ReadOnly);
    connection.note_script(refusal.cloned());
    if refusal.is_some() {
        return Ok(sha1_smol::Sha1::from(&*text).digest().to_string().into());
    }
    let frame = answer?;
    let hash = reply::text(&frame).filter(|hash| hash.len() == 40);
    hash.map(Str::from).ok_or_else(|| not_redis("its answer to SCRIPT LOAD is no hash"))
}

/// Reads the server's clock, however many requests wait. A failure shows with the next request.
pub(super) async fn read_clock(shared: &Shared, connection: &Connection) {
    let sent = shared.env.now();
    if let Outcome::Answered(frame) = connection.ping("TIME", Vec::new()).await {
        reply::time(&frame).into_iter().for_each(|micros| shared.sample(micros, sent));
    }
}

/// Reads the server's marker. The scripts notice if it changes later.
async fn read_marker(
    shared: &Shared,
    connection: &Arc<Connection>,
    server: &Server,
) -> Result<(Marker, bool), Failure> {
    if !shared.config.restart_guard {
        return Ok((Marker::Unguarded, false));
    }
    let durable = shared.config.trust_aof && log::is_durable(connection).await?;
    let frame = connection.command("GET", vec![keys::MARKER.into()]).await.map_err(|failure| {
        let kind = match failure.kind {
            // Nobody locks this key. The node works again as soon as somebody has deleted it.
            NodeErrorKind::WrongType => NodeErrorKind::NotReady,
            kind => kind,
        };
        Failure { kind, ..failure.about(&format!("its marker ({}) cannot be read", keys::MARKER)) }
    })?;
    let stored = match &frame {
        fred::interfaces::Resp3Frame::Null => "",
        frame => reply::text(frame).ok_or_else(|| not_redis("its answer to GET is no text"))?,
    };
    let stored = stored.to_owned();
    if marker_text::is_of_a_later_version(&stored) {
        let detail = format!(
            "its marker ({}) was written by a later version of this library; update this client",
            keys::MARKER
        );
        return Err(Failure::new(NodeErrorKind::Foreign, detail));
    }
    let is_same = |text: &Text| text.process == server.run_id && text.history == server.history;
    let marker = match marker_text::parse(&stored) {
        Some(text) if is_same(&text) => Marker::Marked { stored, text },
        earlier => Marker::Unmarked { stored, earlier },
    };
    Ok((marker, durable))
}

/// Goes to the database of the configuration.
pub(super) async fn select_database(shared: &Shared, connection: &Arc<Connection>) -> Result<(), Failure> {
    match shared.config.database() {
        0 => Ok(()),
        db => connection.command("SELECT", vec![i64::from(db).into()]).await.map(drop),
    }
}

/// Reads who the server is, and whether it can be a node.
pub(super) async fn judge(connection: &Arc<Connection>) -> Result<Server, Failure> {
    let (server, replication) = join(
        connection.command("INFO", vec!["server".into()]),
        connection.command("INFO", vec!["replication".into()]),
    )
    .await;
    let (server, replication) = (server?, replication?);
    let text = |frame| reply::text(frame).ok_or_else(|| not_redis("its answer to INFO is no text"));
    Server::judge(text(&server)?, text(&replication)?)
}

/// Lets the connection to the server of `config` be used until it ends; returns why it did.
async fn watch_over(shared: &Shared, config: &RedisConfig, connection: &Arc<Connection>) -> Failure {
    let ping = || async {
        // When the connection has ended, others say why.
        read_clock(shared, connection).await;
        Ok(())
    };
    let (has_waiting, answers) = (|| connection.is_waited_for(), || connection.answered());
    let silence = std::pin::pin!(until_silent(&*shared.env, has_waiting, answers, ping));
    let moved = std::pin::pin!(sentinel::moved(shared, config));
    let other = select(silence, moved).map(|reason| reason.factor_first().0);
    let ended = std::pin::pin!(connection.ended());
    let mut reason = select(ended, other).map(|reason| reason.factor_first().0);
    loop {
        match select(std::pin::pin!(connection.control.next()), &mut reason).await {
            Either::Left((ControlRequest::Close, _)) => {
                let detail = "the connection was closed after an answer that makes no sense";
                return Failure::new(NodeErrorKind::Protocol, detail);
            }
            Either::Left((ControlRequest::SetUp, _)) => {
                match in_time(config, &*shared.env, set_up(shared, config, connection)).await {
                    Ok(session) => shared.state.set(ConnectionState::Connected(Arc::new(session))),
                    Err(failure) => return failure,
                }
            }
            Either::Right((reason, _)) => return reason,
        }
    }
}

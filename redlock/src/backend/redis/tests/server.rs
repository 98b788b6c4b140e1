//! A fake Redis server, sentinel or Cluster member. It does not run Lua: every script succeeds
//! unless the test says otherwise.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

pub(crate) use crate::backend::connection::fixture::*;
use crate::backend::marker::marker_text;
use crate::backend::redis::codec::keys;
use crate::backend::redis::codec::scripts::code;
use crate::backend::redis::sentinel::SentinelState;
use crate::backend::redis::{RedisConfig, RedisNode};
use crate::backend::settings::endpoint::Endpoint;
use crate::env::{MutexGuard, lock};
use crate::node::{AcquireRequest, ExtendRequest, Node, NodeFuture, Raise, RaiseRequest, Reply};

const FACTS: [(&str, &str); 16] = [
    ("redis_version", "7.2.0"),
    ("run_id", "a1"),
    ("uptime_in_seconds", "1000"),
    ("role", "master"),
    ("master_replid", "b1"),
    ("master_replid2", "00"),
    ("master_repl_offset", "100"),
    ("total_net_repl_input_bytes", "0"),
    ("unexpected_error_replies", "0"),
    ("evicted_keys", "0"),
    ("maxmemory", "0"),
    ("maxmemory_policy", "noeviction"),
    ("appendonly", "yes"),
    ("appendfsync", "always"),
    ("no-appendfsync-on-rewrite", "no"),
    ("io-threads", "1"),
];

#[derive(Default)]
pub(crate) struct State {
    /// The values that the server reports: `INFO` fields, settings and keys.
    facts: HashMap<String, String>,
    /// Canned RESP replies, keyed by the first two words of the command.
    replies: HashMap<String, String>,
    /// The commands whose scripted error has not been sent yet, each with that error.
    unsent_errors: Vec<(String, String)>,
    pub(crate) time: u64,
    /// No reply is sent while this is set.
    pub(crate) is_stalled: bool,
    /// Whether any command has arrived, even if its reply is stalled.
    pub(crate) has_request: bool,
    /// The error to return for the next script call that has a call id.
    pub(crate) next_error: Option<&'static str>,
    /// The reply code to return for the next script call that has a call id.
    pub(crate) next_code: i64,
    /// The number of connections so far.
    pub(crate) connections: usize,
    pub(crate) commands: Vec<Vec<String>>,
}

pub(crate) struct FakeRedis {
    pub(crate) address: Endpoint,
    state: Arc<Mutex<State>>,
}

/// Fails the test if a fault that it injected was never triggered.
impl Drop for FakeRedis {
    fn drop(&mut self) {
        if std::thread::panicking() {
            return;
        }

        let state = self.state();
        assert!(state.unsent_errors.is_empty(), "these errors were never sent: {:?}", state.unsent_errors);
        assert_eq!(state.next_error, None, "no script has met this error");
        assert_eq!(state.next_code, 0, "no script has returned this code");
    }
}

impl FakeRedis {
    /// Starts a durable master that has no marker.
    pub(crate) async fn start() -> Self {
        let state = Arc::new(Mutex::new(State { time: START_MICROS, ..State::default() }));
        let served = Arc::clone(&state);
        let address = listen(move |stream| serve(Arc::clone(&served), stream)).await;

        let server = Self { address, state };
        server.set(&FACTS);
        server
    }

    /// A master with a valid marker and a signed AOF.
    pub(crate) async fn marked() -> Self {
        let server = Self::start().await;
        server.set(&[(keys::MARKER, &marker("5 a")), (keys::SIGNATURE, &format!("a1 {START_MICROS}"))]);
        server
    }

    pub(crate) async fn sentinel_of(master: &Endpoint) -> Self {
        let sentinel = Self::start().await;
        sentinel.set(&[("run_id", &sentinel.address.port.to_string())]);
        sentinel.name_master(master);
        sentinel.reply("SENTINEL replicas", "*0\r\n");
        sentinel
    }

    pub(crate) fn name_master(&self, master: &Endpoint) {
        self.reply("SENTINEL get-master-addr-by-name", &array(&[&master.host, &master.port.to_string()]));
    }

    pub(crate) fn name_replica(&self, replica: &Endpoint, flags: &str) {
        let fields = array(&["ip", &replica.host, "port", &replica.port.to_string(), "flags", flags]);
        self.reply("SENTINEL replicas", &format!("*1\r\n{fields}"));
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Sets `INFO` fields, settings or keys. An empty value removes the entry.
    pub(crate) fn set(&self, facts: &[(&str, &str)]) {
        let mut state = self.state();
        for &(name, value) in facts {
            state.facts.insert(name.to_owned(), value.to_owned());
        }
        state.facts.retain(|_, value| !value.is_empty());
    }

    pub(crate) fn get(&self, name: &str) -> String {
        self.state().facts[name].clone()
    }

    /// Sets the reply to a command. If the reply is an error, the test fails unless the server
    /// actually sends it.
    pub(crate) fn reply(&self, command: &str, reply: &str) {
        let mut state = self.state();
        if reply.starts_with('-') {
            state.unsent_errors.push((command.to_owned(), reply.to_owned()));
        }
        state.replies.insert(command.to_owned(), reply.to_owned());
    }

    /// The commands so far that contain this word.
    pub(crate) fn received(&self, word: &str) -> Vec<Vec<String>> {
        self.state().commands.iter().filter(|words| words.contains(&word.to_owned())).cloned().collect()
    }

    pub(crate) fn config(&self) -> RedisConfig {
        RedisConfig::new(&self.address.host).port(self.address.port).restart_guard(true)
    }
}

/// Builds a marker for the default process. `floor_and_flag` holds its floor and its durability
/// flag.
pub(crate) fn marker(floor_and_flag: &str) -> String {
    format!("{} 1 2 {floor_and_flag} a1 b1", marker_text::head(INCARNATION, &node_set()))
}

pub(crate) fn behind<'a>(sentinels: impl IntoIterator<Item = &'a FakeRedis>) -> RedisConfig {
    let addresses = sentinels.into_iter().map(|sentinel| sentinel.address.to_string());
    RedisConfig::sentinel("main", addresses).unwrap().restart_guard(false)
}

pub(crate) fn start_node(config: RedisConfig, env: Arc<ManualEnv>) -> Arc<RedisNode> {
    RedisNode::start(config.prefix("").connect_timeout(TEST_TIMEOUT), env, Default::default()).unwrap()
}

pub(crate) async fn connect(config: RedisConfig) -> Arc<RedisNode> {
    let node = start_node(config, ManualEnv::new());
    node.state.connectivity.first().await.unwrap();
    node
}

/// A state for Sentinel's code that shares the connection of `node`, and that no task uses.
pub(crate) fn sentinel_state(node: &RedisNode) -> SentinelState {
    SentinelState::new(Arc::clone(&node.state), "main".to_owned())
}

/// The state of a node behind sentinels whose background task never runs.
pub(crate) fn idle_state(config: RedisConfig) -> SentinelState {
    sentinel_state(&start_node(config, ManualEnv::new()))
}

pub(crate) fn acquire(node: &Arc<RedisNode>) -> NodeFuture<Reply> {
    Arc::clone(node).acquire(AcquireRequest::new(name(), OWNER, TTL, START))
}

pub(crate) fn extend(node: &Arc<RedisNode>) -> NodeFuture<Reply> {
    Arc::clone(node).extend(ExtendRequest::new(name(), OWNER, TTL, START))
}

pub(crate) fn raise(node: &Arc<RedisNode>) -> NodeFuture<Reply> {
    Arc::clone(node).raise(RaiseRequest::new(name(), OWNER, TTL, START, Raise::new(1, SECOND)))
}

pub(crate) fn bulk(text: &str) -> String {
    format!("${}\r\n{text}\r\n", text.len())
}

pub(crate) fn array(texts: &[&str]) -> String {
    format!("*{}\r\n{}", texts.len(), texts.iter().copied().map(bulk).collect::<String>())
}

impl State {
    fn execute(&mut self, arguments: &[Vec<u8>]) -> String {
        let texts: Vec<_> =
            arguments.iter().map(|bytes| String::from_utf8_lossy(bytes).into_owned()).collect();
        let words: Vec<_> = texts.iter().map(String::as_str).collect();
        self.commands.push(texts.clone());

        let command = words[..words.len().min(2)].join(" ");
        if let Some(reply) = self.replies.get(&command) {
            self.unsent_errors.retain(|(awaited, error)| (awaited, error) != (&command, reply));
            return reply.clone();
        }

        // The packed argument of a script begins with its call id, in MessagePack.
        if let Some(packed) = arguments.iter().rev().find_map(|bytes| bytes.strip_prefix(&[0xcf])) {
            let (id, rest) = packed.split_first_chunk().unwrap();
            return self.run_script(i64::from_be_bytes(*id), rest, &words[3..]);
        }

        match words[..] {
            ["INFO", ..] => bulk(
                &self
                    .facts
                    .iter()
                    .map(|(name, value)| [name, ":", value, "\r\n"].concat())
                    .collect::<String>(),
            ),
            ["TIME"] => array(&[&(self.time / 1_000_000).to_string(), &(self.time % 1_000_000).to_string()]),
            ["GET", key] => self.facts.get(key).map_or("$-1\r\n".to_owned(), |value| bulk(value)),
            ["CONFIG", "GET", name] => self.facts.get(name).map_or(array(&[]), |value| array(&[name, value])),
            ["SCRIPT", "LOAD", text] => bulk(&sha1_smol::Sha1::from(text).digest().to_string()),
            ["EVALSHA", _, "0", echoed] => format!(":{echoed}\r\n"),
            ["EVALSHA" | "WAIT" | "CLIENT", ..] => ":0\r\n".to_owned(),
            ["PING"] => "+PONG\r\n".to_owned(),
            _ => format!("-ERR unknown command '{}'\r\n", words[0]),
        }
    }

    fn run_script(&mut self, id: i64, packed: &[u8], words: &[&str]) -> String {
        if let Some(error) = self.next_error.take() {
            return format!("-{error}\r\n");
        }

        let time = self.time;
        match (packed, words) {
            // A batch with one run of operations.
            ([0xdc, 0, 2, _, size], _) => {
                return format!("*3\r\n:{}\r\n:{time}\r\n:{size}\r\n", id + code::ALL_DONE);
            }
            // A probe. Return the current time as the counter bound.
            (_, [keys::MARKER, keys::TOP, _]) => return format!("*3\r\n:{id}\r\n:{time}\r\n:{time}\r\n"),
            (_, [keys::MARKER, .., head, born, until, _, floor, tail, _]) => {
                self.facts.insert(keys::MARKER.to_owned(), format!("{head} {born} {until} {floor} {tail}"));
            }
            _ => {}
        }

        format!("*2\r\n:{}\r\n:{time}\r\n", id + std::mem::take(&mut self.next_code))
    }
}

async fn serve(state: Arc<Mutex<State>>, mut stream: BufReader<TcpStream>) -> Option<()> {
    lock(&state).connections += 1;

    loop {
        let mut arguments = Vec::new();
        for _ in 0..read_length(&mut stream).await? {
            let mut bytes = vec![0; read_length(&mut stream).await?];
            stream.read_exact(&mut bytes).await.ok()?;
            stream.read_exact(&mut [0; 2]).await.ok()?;
            arguments.push(bytes);
        }

        lock(&state).has_request = true;
        eventually(|| !lock(&state).is_stalled).await;
        let reply = lock(&state).execute(&arguments);
        stream.write_all(reply.as_bytes()).await.ok()?;
    }
}

async fn read_length(stream: &mut BufReader<TcpStream>) -> Option<usize> {
    let mut line = String::new();
    stream.read_line(&mut line).await.ok()?;
    line.get(1..)?.trim_end().parse().ok()
}

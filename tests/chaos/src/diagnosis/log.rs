//! The recent commands and replies of each client, in bounded memory.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use redlock_testkit::network::{Command, Message, Reply, Stage};

use super::script::LuaScript;

/// Commands that say nothing about a lock. Those with passwords are among them.
const IGNORED: [&str; 15] = [
    "ACL", "AUTH", "CLIENT", "CLUSTER", "COMMAND", "CONFIG", "ECHO", "FUNCTION", "HELLO", "INFO", "PING",
    "QUIT", "ROLE", "SCRIPT", "SENTINEL",
];

/// The estimated bytes of an exchange, apart from its words and its reply.
const EXCHANGE_BYTES: usize = 320;
/// The estimated bytes of a word or a value, apart from its text.
const ITEM_BYTES: usize = 48;
/// The bytes of a value with the longest text.
const VALUE_BYTES: usize = ITEM_BYTES + 100;

const MAX_SCRIPTS: usize = 128;
const MAX_CONNECTIONS: usize = 4096;

/// A command and its reply. Times are on the clock of the history.
#[derive(Debug, Clone)]
pub(super) struct Exchange {
    pub(super) client: usize,
    pub(super) node: usize,
    pub(super) connection: u64,
    pub(super) database: u32,
    pub(super) command: Arc<Command>,
    /// The script that the command runs, if its source was seen.
    pub(super) script: Option<Arc<LuaScript>>,
    pub(super) reply: Option<Arc<Reply>>,
    pub(super) sent: u64,
    /// The time at which the command left the proxy.
    pub(super) forwarded: Option<u64>,
    /// The time at which the reply reached the proxy.
    pub(super) replied: Option<u64>,
    /// The time at which the reply left the proxy.
    pub(super) delivered: Option<u64>,
}

impl Exchange {
    /// The best estimate of the time at which the node ran the command.
    pub(super) fn executed(&self) -> u64 {
        self.replied.or(self.forwarded).unwrap_or(self.sent)
    }

    /// The place of the command among those of its node. The proxies read concurrent replies in any
    /// order.
    pub(super) fn order(&self) -> u64 {
        self.forwarded.unwrap_or(u64::MAX)
    }

    /// Whether the reply had reached the client by this time.
    pub(super) fn is_delivered_by(&self, time: u64) -> bool {
        self.delivered.is_some_and(|delivered| delivered <= time)
    }

    pub(super) fn is_unknown_command(&self) -> bool {
        self.reply.as_ref().is_some_and(|reply| reply.is_unknown_command())
    }

    /// The estimated memory.
    fn bytes(&self) -> usize {
        let words: usize = self.command.arguments.iter().map(|word| ITEM_BYTES + word.len()).sum();
        let reply = self.reply.as_ref().map_or(0, |reply| reply.values.len() * VALUE_BYTES);

        // A client can put its values into the source, so each command may have its own script.
        let script = self.script.as_ref().map_or(0, |script| script.bytes());

        EXCHANGE_BYTES + self.command.name.len() + words + reply + script
    }
}

pub(super) struct Snapshot {
    /// The exchanges of all clients, in the order in which they were sent.
    pub(super) exchanges: Vec<Exchange>,
    /// The time of the last dropped exchange of each client, or 0.
    pub(super) dropped_until: Vec<u64>,
}

pub(super) struct Log {
    /// Each client has its own buffer, so a flood of one client does not evict the commands of
    /// another.
    clients: Vec<Buffer>,
    bytes_per_client: usize,
    /// The scripts by their SHA-1.
    scripts: HashMap<String, CachedScript>,
    /// The database of each connection that has sent `SELECT`.
    databases: BTreeMap<u64, u32>,
}

struct CachedScript {
    script: Arc<LuaScript>,
    last_used: u64,
}

#[derive(Default)]
struct Buffer {
    exchanges: VecDeque<Exchange>,
    /// The number of dropped exchanges.
    dropped: usize,
    dropped_until: u64,
    /// The position of each unfinished exchange, by the address of its command. Dropped exchanges
    /// count too.
    unfinished: HashMap<usize, usize>,
    bytes: usize,
    unread_bytes: usize,
}

impl Log {
    pub(super) fn new(clients: usize, capacity: usize) -> Self {
        Self {
            clients: (0..clients).map(|_| Buffer::default()).collect(),
            bytes_per_client: capacity / clients.max(1),
            scripts: HashMap::new(),
            databases: BTreeMap::new(),
        }
    }

    pub(super) fn record(&mut self, message: &Message) {
        let is_new = message.stage == Stage::Received && message.reply.is_none();

        // This comes first, because the ignored command `SCRIPT LOAD` has the source of later
        // calls.
        let script = if is_new { self.script(message) } else { None };

        let name = message.command.name.as_str();
        if IGNORED.contains(&name) || name.ends_with("SUBSCRIBE") {
            return;
        }

        if is_new && name == "SELECT" {
            self.select(message);
            return;
        }

        let Some(buffer) = self.clients.get_mut(message.client) else { return };
        if is_new {
            buffer.push(Exchange {
                client: message.client,
                node: message.node,
                connection: message.connection,
                database: self.databases.get(&message.connection).copied().unwrap_or(0),
                command: Arc::clone(&message.command),
                script,
                reply: None,
                sent: message.at.as_nanos(),
                forwarded: None,
                replied: None,
                delivered: None,
            });
        } else {
            buffer.update(message);
        }

        buffer.shrink_to(self.bytes_per_client);
    }

    pub(super) fn is_turning_over(&self) -> bool {
        self.clients.iter().any(|buffer| buffer.unread_bytes > self.bytes_per_client / 3)
    }

    pub(super) fn mark_read(&mut self) {
        for buffer in &mut self.clients {
            buffer.unread_bytes = 0;
        }
    }

    pub(super) fn snapshot(&self) -> Snapshot {
        let mut exchanges: Vec<_> =
            self.clients.iter().flat_map(|buffer| &buffer.exchanges).cloned().collect();
        exchanges.sort_by_key(|exchange| exchange.sent);

        Snapshot {
            exchanges,
            dropped_until: self.clients.iter().map(|buffer| buffer.dropped_until).collect(),
        }
    }

    fn select(&mut self, message: &Message) {
        if let Some(database) = message.command.arguments.first().and_then(|word| word.parse().ok()) {
            self.databases.insert(message.connection, database);
        }

        if self.databases.len() > MAX_CONNECTIONS {
            self.databases.pop_first();
        }
    }

    /// Returns the script of a command, and remembers a new source.
    fn script(&mut self, message: &Message) -> Option<Arc<LuaScript>> {
        let sha = match &message.source {
            Some(source) => sha1_smol::Sha1::from(source.as_bytes()).digest().to_string(),
            None if message.command.name.starts_with("EVALSHA") => {
                message.command.arguments.first()?.to_ascii_lowercase()
            }
            None => return None,
        };
        let now = message.at.as_nanos();

        if let Some(cached) = self.scripts.get_mut(&sha) {
            cached.last_used = now;
            return Some(Arc::clone(&cached.script));
        }

        let source = message.source.as_ref()?;
        if self.scripts.len() == MAX_SCRIPTS {
            self.evict_oldest_script();
        }

        let script = Arc::new(LuaScript::parse(source));
        self.scripts.insert(sha, CachedScript { script: Arc::clone(&script), last_used: now });
        Some(script)
    }

    fn evict_oldest_script(&mut self) {
        let Some((sha, _)) = self.scripts.iter().min_by_key(|(_, cached)| cached.last_used) else { return };
        let sha = sha.clone();
        self.scripts.remove(&sha);
    }
}

impl Buffer {
    fn push(&mut self, exchange: Exchange) {
        self.unfinished.insert(address(&exchange.command), self.dropped + self.exchanges.len());
        self.add_bytes(exchange.bytes());
        self.exchanges.push_back(exchange);
    }

    fn update(&mut self, message: &Message) {
        let address = address(&message.command);
        let Some(position) = self.unfinished.get(&address) else { return };
        let exchange = &mut self.exchanges[position - self.dropped];
        let at = message.at.as_nanos();

        match (message.stage, &message.reply) {
            (_, None) => exchange.forwarded = Some(at),
            (Stage::Received, Some(reply)) => {
                let bytes_before = exchange.bytes();
                exchange.reply = Some(Arc::clone(reply));
                exchange.replied = Some(at);

                let added = exchange.bytes().saturating_sub(bytes_before);
                self.add_bytes(added);
            }
            (Stage::Forwarded, Some(_)) => {
                exchange.delivered = Some(at);
                self.unfinished.remove(&address);
            }
        }
    }

    fn add_bytes(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.unread_bytes += bytes;
    }

    fn shrink_to(&mut self, limit: usize) {
        while self.bytes > limit {
            let Some(oldest) = self.exchanges.pop_front() else { return };

            self.unfinished.remove(&address(&oldest.command));
            self.bytes = self.bytes.saturating_sub(oldest.bytes());
            self.dropped += 1;
            self.dropped_until = self.dropped_until.max(oldest.sent);
        }
    }
}

/// All stages of an exchange share one allocation of the command.
fn address(command: &Arc<Command>) -> usize {
    Arc::as_ptr(command).addr()
}

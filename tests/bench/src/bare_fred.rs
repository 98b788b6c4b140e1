//! The baseline: a lock's commands on bare fred. A cycle is SET NX PX, and a script that compares
//! and deletes. Renewals use the scripts of the library, without tokens.
//!
//! Settings of fred: `TCP_NODELAY`, no reconnect policy, `max_command_attempts` 1, no command
//! timeout, no check for unresponsive connections. One connection a node.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use fred::{
    prelude::{Builder, Client, ClientLike as _, Config, LuaInterface as _},
    types::{ClusterHash, CustomCommand, Key, Value},
};
use futures::{
    FutureExt as _, StreamExt as _, TryFutureExt as _, future::BoxFuture, stream::FuturesUnordered,
};
use redlock::{
    OwnerToken,
    backend::redis::{script_argument, script_texts},
};

use super::{
    Result,
    contender::{Connecting, Contender},
};

const TTL_MILLIS: i64 = 30_000;
const COMPARE_AND_DELETE: &str =
    "if redis.call('GET',KEYS[1])==ARGV[1] then return redis.call('DEL',KEYS[1]) else return 0 end";

/// One client per node.
pub struct BareFred {
    nodes: Arc<Nodes>,
}

struct Nodes {
    clients: Vec<Client>,
    acquire: Script,
    extend: Script,
    compare_and_delete: Script,
}

#[derive(Clone)]
struct Script {
    sha: String,
    /// The error message if no quorum agrees.
    refusal: &'static str,
}

/// A [`Contender`] that sends SET NX PX, and a script to release.
pub fn plain(urls: Vec<String>) -> Connecting {
    async move { Ok(Arc::new(BareFred::connect(urls).await?) as Arc<dyn Contender>) }.boxed()
}

/// A lock that is held, for renewals.
pub struct Held {
    nodes: Arc<Nodes>,
    key: Key,
    token: OwnerToken,
}

impl Held {
    /// Connects once and acquires so many locks.
    pub async fn acquire_many(urls: Vec<String>, count: usize) -> Result<Vec<Self>> {
        let nodes = BareFred::connect(urls).await?.nodes;
        let mut all = Vec::with_capacity(count);
        for number in 0..count {
            all.push(Self::on(&nodes, format!("held:{number}").into()).await?);
        }
        Ok(all)
    }

    async fn on(nodes: &Arc<Nodes>, key: Key) -> Result<Self> {
        let held = Self { nodes: Arc::clone(nodes), key, token: fresh_token() };
        nodes.round(&nodes.acquire, &held.key, unfenced(held.token)).await?;
        Ok(held)
    }

    /// Renews on all nodes and waits for the quorum.
    pub async fn extend(&self) -> Result<()> {
        self.nodes.round(&self.nodes.extend, &self.key, unfenced(self.token)).await
    }
}

impl BareFred {
    pub async fn connect(urls: Vec<String>) -> Result<Self> {
        let clients = connected(&urls).await?;
        let [acquire, extend, _] = script_texts();
        let nodes = Nodes {
            acquire: Script::load(&acquire, "acquire: refused by a quorum", &clients).await?,
            extend: Script::load(&extend, "extend: not held on a quorum", &clients).await?,
            compare_and_delete: Script::load(COMPARE_AND_DELETE, "release: not held on a quorum", &clients)
                .await?,
            clients,
        };
        Ok(Self { nodes: Arc::new(nodes) })
    }
}

impl Contender for BareFred {
    fn cycle<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Instant>> {
        async move {
            let (key, token) = (Key::from(name), fresh_token());
            self.nodes.set(&key, token).await?;
            let held = Instant::now();
            self.nodes.delete(&key, token).await?;
            Ok(held)
        }
        .boxed()
    }
}

impl Nodes {
    /// Runs a script on the lock's key.
    async fn round(&self, script: &Script, key: &Key, argument: Value) -> Result<()> {
        let replies = self.clients.iter().map(|client| {
            let reply = client.evalsha::<Value, _, _, _>(script.sha.as_str(), key.clone(), argument.clone());
            reply.map_ok(|reply| reply.is_integer())
        });
        self.quorum(replies.collect(), script.refusal).await
    }

    async fn set(&self, key: &Key, token: OwnerToken) -> Result<()> {
        let replies = self.clients.iter().map(|client| {
            let set = CustomCommand::new_static("SET", ClusterHash::FirstKey, false);
            let arguments: Vec<Value> =
                vec![key.clone().into(), token.to_hex().into(), "NX".into(), "PX".into(), TTL_MILLIS.into()];
            client.custom::<Value, _>(set, arguments).map_ok(|reply| !reply.is_null())
        });
        self.quorum(replies.collect(), self.acquire.refusal).await
    }

    async fn delete(&self, key: &Key, token: OwnerToken) -> Result<()> {
        let script = &self.compare_and_delete;
        let replies = self.clients.iter().map(|client| {
            client
                .evalsha::<i64, _, _, _>(script.sha.as_str(), key.clone(), token.to_hex())
                .map_ok(|deleted| deleted == 1)
        });
        self.quorum(replies.collect(), script.refusal).await
    }

    /// Returns with the quorum-th agreement; later replies are dropped.
    async fn quorum<F>(&self, mut replies: FuturesUnordered<F>, refusal: &'static str) -> Result<()>
    where
        F: Future<Output = Result<bool, fred::error::Error>>,
    {
        let quorum = self.clients.len() / 2 + 1;
        let mut agreed = 0;
        while let Some(reply) = replies.next().await {
            agreed += usize::from(reply?);
            if agreed == quorum {
                return Ok(());
            }
        }
        Err(refusal.into())
    }
}

impl Script {
    async fn load(text: &str, refusal: &'static str, clients: &[Client]) -> Result<Self> {
        let mut sha = String::new();
        for client in clients {
            sha = client.script_load(text).await?;
        }
        Ok(Self { sha, refusal })
    }
}

/// A client for each node, with the settings of the baseline.
async fn connected(urls: &[String]) -> Result<Vec<Client>> {
    let mut clients = Vec::with_capacity(urls.len());
    for url in urls {
        let mut builder = Builder::from_config(Config::from_url(url)?);
        builder.with_connection_config(|connection| {
            connection.max_command_attempts = 1;
            connection.tcp.nodelay = Some(true);
        });
        let client = builder.build()?;
        client.init().await?;
        clients.push(client);
    }
    Ok(clients)
}

fn unfenced(token: OwnerToken) -> Value {
    script_argument(token, None).into()
}

/// Unique, which is all that matters here.
fn fresh_token() -> OwnerToken {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let mut bytes = [0; OwnerToken::BYTES];
    bytes[..8].copy_from_slice(&NEXT.fetch_add(1, Ordering::Relaxed).to_be_bytes());
    OwnerToken::from_bytes(bytes)
}

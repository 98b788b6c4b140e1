//! The baseline: a lock's commands on bare fred. A cycle is SET NX PX, and a script that compares
//! and deletes.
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
use redlock::OwnerToken;

use super::{
    Result,
    contender::{Connecting, Contender},
};

const TTL_MILLIS: i64 = 30_000;
const COMPARE_AND_DELETE: &str =
    "if redis.call('GET',KEYS[1])==ARGV[1] then return redis.call('DEL',KEYS[1]) else return 0 end";

/// One client per node.
struct BareFred {
    clients: Vec<Client>,
    /// The hash of [`COMPARE_AND_DELETE`].
    script: String,
}

/// A [`Contender`] that sends SET NX PX, and a script to release.
pub fn plain(urls: Vec<String>) -> Connecting {
    async move { Ok(Arc::new(BareFred::connect(urls).await?) as Arc<dyn Contender>) }.boxed()
}

impl Contender for BareFred {
    fn cycle<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Instant>> {
        async move {
            let (key, token) = (Key::from(name), fresh_token());
            self.set(&key, token).await?;
            let held = Instant::now();
            self.delete(&key, token).await?;
            Ok(held)
        }
        .boxed()
    }
}

impl BareFred {
    async fn connect(urls: Vec<String>) -> Result<Self> {
        let clients = connected(&urls).await?;
        let mut script = String::new();
        for client in &clients {
            script = client.script_load(COMPARE_AND_DELETE).await?;
        }
        Ok(Self { clients, script })
    }

    async fn set(&self, key: &Key, token: OwnerToken) -> Result<()> {
        let replies = self.clients.iter().map(|client| {
            let set = CustomCommand::new_static("SET", ClusterHash::FirstKey, false);
            let arguments: Vec<Value> =
                vec![key.clone().into(), token.to_hex().into(), "NX".into(), "PX".into(), TTL_MILLIS.into()];
            client.custom::<Value, _>(set, arguments).map_ok(|reply| !reply.is_null())
        });
        self.quorum(replies.collect(), "acquire: refused by a quorum").await
    }

    async fn delete(&self, key: &Key, token: OwnerToken) -> Result<()> {
        let replies = self.clients.iter().map(|client| {
            client
                .evalsha::<i64, _, _, _>(self.script.as_str(), key.clone(), token.to_hex())
                .map_ok(|deleted| deleted == 1)
        });
        self.quorum(replies.collect(), "release: not held on a quorum").await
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

/// Unique, which is all that matters here.
fn fresh_token() -> OwnerToken {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let mut bytes = [0; OwnerToken::BYTES];
    bytes[..8].copy_from_slice(&NEXT.fetch_add(1, Ordering::Relaxed).to_be_bytes());
    OwnerToken::from_bytes(bytes)
}

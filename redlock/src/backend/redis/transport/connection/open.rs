//! Opens the socket of a connection.

use std::sync::Arc;

use futures::future::BoxFuture;

use super::{Connection, Peer, Reader};
use crate::backend::connection::dial::{Dialer, Stream, gets_reaction};
use crate::backend::fault::Fault;
use crate::backend::redis::config::RedisConfig;

/// Connects, with TLS if that is configured. Does not log in.
pub(crate) fn open<'a>(
    config: &'a RedisConfig,
    dialer: &'a Dialer,
) -> BoxFuture<'a, Result<(Arc<Connection>, Reader), Fault>> {
    Box::pin(async move {
        let (stream, peer) = open_stream(config, dialer).await?;
        Ok(Connection::new(dialer, stream, peer))
    })
}

async fn open_stream(config: &RedisConfig, dialer: &Dialer) -> Result<(Stream, Peer), Fault> {
    #[cfg(windows)]
    if config.socket.is_some() {
        return Err(Fault::unix_only("a Unix socket"));
    }
    #[cfg(unix)]
    if let Some(path) = &config.socket {
        return Ok((dialer.open_unix(path).await?, Peer::Unix(path.clone())));
    }

    let (stream, address) = dialer.open(&config.endpoint()).await?;
    Ok((stream, Peer::Tcp(address)))
}

/// Whether a new connection to the server of `config` gets a reply or is refused.
pub(crate) async fn reacts_anew(dialer: &Dialer, config: &RedisConfig) -> bool {
    const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

    let opened = open_stream(config, dialer).await;
    gets_reaction(opened.map(|(stream, _)| stream), PING).await
}

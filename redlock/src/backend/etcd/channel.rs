//! Builds an etcd client on connections of the common [`Dialer`].

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Channel, Client, ConnectOptions, Error};
use hyper_util::rt::TokioIo;
use tokio::sync::watch;
use tonic::transport::Uri;

use super::failure::{Failure, Result};
use crate::backend::common::dial::Dialer;
use crate::backend::common::endpoint::Endpoint;
use crate::backend::common::failure::Failure as DialFailure;
use crate::node::NodeErrorKind;

/// How often a connection is tested while a request or a watch waits on it. etcd closes connections that are
/// tested more often than every 5 s.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// The minimum time that a member gets to reply to such a test.
const MIN_KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// The address of a client's latest connection. The channel closes when the client is dropped.
pub(super) type Peer = watch::Receiver<Option<SocketAddr>>;

/// Connects and logs in. The client reconnects by itself, with the certificates of that moment.
pub(super) async fn connect(
    dialer: &Arc<Dialer>,
    server: &Endpoint,
    may_need_tls: bool,
) -> Result<(Client, Peer)> {
    let credentials = dialer.credentials(&dialer.access.login, &server.to_string()).await?;
    let (channel, peer) = open(dialer, server).await.map_err(|error| Failure::of(&error, may_need_tls))?;

    // A member that is cut off from its leader then reports that at once, and ends its watches.
    let mut options = ConnectOptions::new().with_require_leader(true).with_auto_token_refresh(true);
    if let Some(credentials) = &credentials {
        options = options.with_user(credentials.user(), &credentials.password);
    }

    let login = async {
        Client::from_channel(channel, Some(options)).await.map_err(|error| Failure::of(&error, may_need_tls))
    };
    let failure = match dialer.step("the login", login).await {
        Ok(client) => return Ok((client, peer)),
        Err(failure) => failure,
    };
    if !matches!(failure.kind, NodeErrorKind::Denied | NodeErrorKind::Tls) {
        return Err(failure);
    }

    // The dialer manages passwords and certificates, so it must learn that they were refused.
    let refusal = DialFailure::new(failure.kind, failure.detail).of_login(credentials.as_ref());
    Err(Failure { try_elsewhere: failure.try_elsewhere, ..dialer.on_failure(refusal).into() })
}

/// Opens a gRPC channel that makes each of its connections through the dialer.
async fn open(dialer: &Arc<Dialer>, server: &Endpoint) -> Result<(Channel, Peer), Error> {
    // The dialer does the handshake. With `https` in the first URI tonic would do another one.
    let scheme = if dialer.access.tls.is_some() { "https" } else { "http" };
    let endpoint = tonic::transport::Channel::builder(format!("http://{server}").parse()?)
        .origin(format!("{scheme}://{server}").parse()?)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(dialer.access.reply_timeout(MIN_KEEP_ALIVE_TIMEOUT))
        .keep_alive_while_idle(false);

    // Each new connection publishes its address, so that a moved name can be detected.
    let (sender, peer) = watch::channel(None);
    let target = Arc::new((Arc::clone(dialer), server.clone(), sender));
    let connector = tower::service_fn(move |_: Uri| {
        let target = Arc::clone(&target);
        async move {
            let (dialer, server, sender) = &*target;
            let (stream, address) =
                dialer.open(server).await.map_err(|failure| dialer.on_failure(failure))?;
            sender.send_replace(Some(address));
            Ok::<_, DialFailure>(TokioIo::new(stream.boxed()))
        }
    });

    let channel = endpoint.connect_with_connector(connector).await?;
    Ok((Channel::Tonic(channel), peer))
}

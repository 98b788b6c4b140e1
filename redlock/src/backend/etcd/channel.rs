//! Builds an etcd client that opens its connections through the common [`Dialer`].

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Channel, Client, ConnectOptions, Error};
use hyper_util::rt::TokioIo;
use tokio::sync::watch;
use tonic::transport::Uri;

use super::failure::{Doubt, Failure, Result};
use super::socket::Socket;
use crate::backend::access::credentials::Credentials;
use crate::backend::connection::dial::Dialer;
use crate::backend::fault::Fault;
use crate::backend::settings::endpoint::Endpoint;
use crate::node::{Effect, NodeErrorKind};

/// The interval of HTTP/2 pings. They close a dead socket that has been replaced but still carries
/// the watch stream. Requests need faster detection than these pings can give, because etcd closes
/// connections that ping more often than every 5 s.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// The minimum timeout for the reply to an HTTP/2 ping.
const MIN_KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Tracks the latest socket of a gRPC channel. The sender is dropped with the channel.
pub(super) type Sockets = watch::Receiver<Option<Arc<Socket>>>;

/// A client that has logged in, and its channel.
pub(super) struct Login {
    pub(super) client: Client,
    pub(super) channel: Channel,
    pub(super) sockets: Sockets,
}

/// Connects and logs in. The client reconnects automatically, each time with the certificates that
/// are current then.
pub(super) async fn connect(
    dialer: &Arc<Dialer>,
    server: &Endpoint,
    resolved: Option<SocketAddr>,
    doubt: Doubt,
) -> Result<Login> {
    let credentials = dialer.credentials(&dialer.access.login, &server.to_string()).await?;
    let (channel, sockets) =
        open(dialer, server, resolved).await.map_err(|error| Failure::of(&error, doubt))?;

    let client = log_in(dialer, &channel, credentials.as_ref(), doubt).await?;
    Ok(Login { client, channel, sockets })
}

/// Creates a client on `channel`. With credentials, it logs in to get a new auth token.
pub(super) async fn log_in(
    dialer: &Dialer,
    channel: &Channel,
    credentials: Option<&Credentials>,
    doubt: Doubt,
) -> Result<Client> {
    // With `require_leader`, a member that has lost its leader fails requests immediately and ends
    // its watches.
    let mut options = ConnectOptions::new().with_require_leader(true).with_auto_token_refresh(true);
    if let Some(credentials) = credentials {
        options = options.with_user(credentials.user(), &credentials.password);
    }

    let login = async {
        Client::from_channel(channel.clone(), Some(options)).await.map_err(|error| Failure::of(&error, doubt))
    };
    let logged_in = dialer.timed("the login", login).await;
    let failure = match logged_in {
        Ok(client) => return Ok(client),
        Err(failure) => failure,
    };
    if !matches!(failure.fault.kind, NodeErrorKind::Denied | NodeErrorKind::Tls) {
        return Err(failure);
    }

    // The dialer manages passwords and certificates, so it must learn that they were refused.
    let refusal = failure.fault.with_effect(Effect::None).of_login(credentials);
    Err(Failure { try_elsewhere: failure.try_elsewhere, ..dialer.on_failure(refusal).into() })
}

/// Opens a gRPC channel that makes all its connections through the dialer. If `resolved` is set,
/// that address is used without a DNS lookup.
pub(super) async fn open(
    dialer: &Arc<Dialer>,
    server: &Endpoint,
    resolved: Option<SocketAddr>,
) -> Result<(Channel, Sockets), Error> {
    // The dialer performs the TLS handshake. The builder's URI must use `http`, or tonic would
    // perform a second one.
    let scheme = if dialer.access.tls.is_some() { "https" } else { "http" };
    let endpoint = tonic::transport::Channel::builder(format!("http://{server}").parse()?)
        .origin(format!("{scheme}://{server}").parse()?)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(dialer.access.reply_timeout(MIN_KEEP_ALIVE_TIMEOUT))
        .keep_alive_while_idle(false);

    // Publish each new socket, because it may lead to a different server.
    let (sender, sockets) = watch::channel(None);
    let target = Arc::new((Arc::clone(dialer), server.clone(), sender));
    let connector = tower::service_fn(move |_: Uri| {
        let target = Arc::clone(&target);
        async move {
            let (dialer, server, sender) = &*target;
            let opened = match resolved {
                Some(address) => dialer.open_at(server, vec![address]).await,
                None => dialer.open(server).await,
            };
            let (stream, address) = opened.map_err(|failure| dialer.on_failure(failure))?;

            let (socket, stream) = Socket::wrap(stream.boxed(), address);
            sender.send_replace(Some(socket));
            Ok::<_, Fault>(TokioIo::new(stream))
        }
    });

    let channel = endpoint.connect_with_connector(connector).await?;
    Ok((Channel::Tonic(channel), sockets))
}

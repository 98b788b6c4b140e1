//! One query to one server, on a connection that lives no longer.

use std::sync::Arc;

use fred::interfaces::Resp3Frame;
use fred::types::{RespVersion, Value};

use super::client::Running;
use super::config::RedisConfig;
use super::connection::{Connection, Peer, Reader};
use super::login;
use crate::backend::common::credentials::Credentials;
use crate::backend::common::dial::Dialer;
use crate::backend::common::failure::Failure;
use crate::backend::common::task::Task;
use crate::node::NodeErrorKind;

/// Connects, logs in, sends the command and closes. An error reply is a failure.
pub(super) async fn ask(
    config: &RedisConfig,
    dialer: &Dialer,
    name: &'static str,
    arguments: Vec<Value>,
) -> Result<Resp3Frame, Failure> {
    let addresses = dialer.resolve(&config.endpoint()).await?;
    let credentials = login::credentials(dialer, config).await?;
    let address = match (&credentials, &addresses[..]) {
        (Some(credentials), _) => {
            let (stream, address) = dialer.open_at(&config.endpoint(), addresses).await?;
            try_login(dialer, Connection::new(dialer, stream, Peer::Tcp(address)), credentials).await?;
            address
        }
        (None, &[only]) => only,
        // fred would never get past an address that drops packets.
        (None, _) => dialer.open_tcp(addresses).await?.1,
    };
    let running =
        Running::connect_as(config, dialer, &Peer::Tcp(address), RespVersion::RESP2, credentials).await?;
    dialer.step(name, running.client.command(name, arguments)).await
}

/// Tries the password on our own connection, so that fred logs no refusal that repeats it.
async fn try_login(
    dialer: &Dialer,
    (connection, reader): (Arc<Connection>, Reader),
    credentials: &Credentials,
) -> Result<(), Failure> {
    let _reader = Task::start(&*dialer.env, reader.run(|_, _| ()));
    let result = login::log_in(dialer, credentials, |arguments| connection.command("AUTH", arguments)).await;
    connection.close(Failure::new(NodeErrorKind::Disconnected, "the login was tried"));
    result
}

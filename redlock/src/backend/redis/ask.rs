//! One query to one server, on a connection that lives no longer.

use fred::interfaces::Resp3Frame;
use fred::types::{RespVersion, Value};

use super::client::Running;
use super::config::RedisConfig;
use super::connection::Peer;
use crate::backend::common::dial::Dialer;
use crate::backend::common::failure::Failure;

/// Connects, logs in, sends the command and closes. An error reply is a failure.
pub(super) async fn ask(
    config: &RedisConfig,
    dialer: &Dialer,
    name: &'static str,
    arguments: Vec<Value>,
) -> Result<Resp3Frame, Failure> {
    let addresses = dialer.resolve(&config.endpoint()).await?;
    let address = match addresses[..] {
        [only] => only,
        // fred would never get past an address that drops packets.
        _ => dialer.open_tcp(addresses).await?.1,
    };
    let running = Running::connect(config, dialer, &Peer::Tcp(address), RespVersion::RESP2).await?;
    dialer.step(name, running.client.command(name, arguments)).await
}

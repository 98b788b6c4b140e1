//! Sends single commands to inspect or configure a server.

use std::future::Future;
use std::sync::OnceLock;
use std::sync::mpsc;
use std::time::Duration;

use fred::error::Error;
use fred::interfaces::ClientLike as _;
use fred::types::config::{Config, ConnectionConfig};
use fred::types::{ClusterHash, CustomCommand, Value};
use tokio::runtime::{Builder, Runtime};

/// Sends a command on a new connection, as the user of the `redis://` URL.
pub fn ask(url: &str, command: &[&str], timeout: Duration) -> Result<Value, String> {
    let url = url.to_owned();
    let command: Vec<String> = command.iter().map(|&word| word.to_owned()).collect();

    wait(async move {
        match tokio::time::timeout(timeout, ask_once(&url, command)).await {
            Ok(reply) => reply.map_err(|error| error.to_string()),
            Err(_) => Err(format!("no answer within {timeout:?}")),
        }
    })?
}

async fn ask_once(url: &str, command: Vec<String>) -> Result<Value, Error> {
    let config = Config { fail_fast: true, ..Config::from_url(url)? };
    let connection = ConnectionConfig {
        max_command_attempts: 1,
        auto_client_setname: false,
        ..ConnectionConfig::default()
    };
    let client = fred::clients::Client::new(config, None, Some(connection), None);
    client.init().await?;

    let mut words = command.into_iter();
    let name = words.next().unwrap_or_default();
    let command = CustomCommand::new(name, ClusterHash::Random, false);
    let reply = client.custom(command, words.collect::<Vec<_>>()).await;

    // The command has run, so an error on closing does not matter.
    let _ = client.quit().await;
    reply
}

/// Blocks the current thread until a future completes. The thread may belong to another runtime.
pub(super) fn wait<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> Result<T, String> {
    let (sender, receiver) = mpsc::sync_channel(1);
    runtime()?.spawn(async move { sender.send(future.await) });
    receiver.recv().map_err(|_| "it ended half-way".to_owned())
}

/// The runtime is never dropped, because it owns the connections to the Docker engine.
fn runtime() -> Result<&'static Runtime, String> {
    static RUNTIME: OnceLock<Result<Runtime, String>> = OnceLock::new();
    RUNTIME.get_or_init(start_runtime).as_ref().map_err(Clone::clone)
}

fn start_runtime() -> Result<Runtime, String> {
    let runtime =
        Builder::new_multi_thread().worker_threads(1).thread_name("redlock-fleet").enable_all().build();
    runtime.map_err(|error| format!("cannot start threads: {error}"))
}

//! The program of the manual of *due* (a Go framework) on one Redis, with due's own `etc.toml`. It
//! is in `src/due.rs`.
//!
//! ```sh
//! # With etc/etc.toml, on a Redis of its own:
//! cargo run -p redlock-examples --bin due_redis
//! # With a file, as it is. In development, `init` skips the first 30 s of a new server:
//! redlock init --yes --config examples/etc/etc.toml
//! cargo run -p redlock-examples --bin due_redis -- examples/etc/etc.toml
//! ```

use std::env;
use std::path::Path;

use redlock::Locks;
use redlock::config::Config;
use redlock_examples::{Nodes, due};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    if let Some(file) = env::args_os().nth(1) {
        let locks = Locks::from_toml(file).await?;
        return due::count(&locks).await;
    }

    // The shipped file, with the address of another Redis.
    let nodes = Nodes::find(1)?;
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("etc/etc.toml");
    let address = nodes.urls()[0].trim_start_matches("redis://");
    let text = std::fs::read_to_string(&file)?.replace("127.0.0.1:6379", address);
    let config = Config::from_toml_str(&text, &file)?;

    let locks = config.into_builder()?.build().await?;
    due::count(&locks).await
}

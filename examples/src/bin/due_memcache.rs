//! The program of the manual of *due* (a Go framework) on memcached, with due's own file. It is in
//! `src/due.rs`.
//!
//! ```sh
//! # With etc/memcache.toml, on a memcached of its own:
//! cargo run -p redlock-examples --bin due_memcache
//! # With a file, as it is. In development, `init` skips the first 30 s of a new server:
//! redlock init --yes --config examples/etc/memcache.toml
//! cargo run -p redlock-examples --bin due_memcache -- examples/etc/memcache.toml
//! ```
//!
//! A file with both `[lock.redis]` and `[lock.memcache]` must say which one to use:
//! `default = "memcache"` in `[lock]`.

use std::env;
use std::path::Path;

use anyhow::Context as _;
use redlock::Locks;
use redlock::config::Config;
use redlock::testing::servers::MemcachedServer;
use redlock_examples::due;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    if let Some(file) = env::args_os().nth(1) {
        let locks = Locks::from_toml(file).await?;
        return due::count(&locks).await;
    }

    let server =
        MemcachedServer::start().context("this example needs memcached: install it, or give a file")?;
    println!("memcached: started for this example");

    // The shipped file, with the address of this server.
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("etc/memcache.toml");
    let text = std::fs::read_to_string(&file)?.replace("127.0.0.1:11211", &server.address());
    let config = Config::from_toml_str(&text, &file)?;

    // This server may grant at once, because nobody holds a lock on it. A service calls `build`.
    let locks = config.into_builder()?.init().await?;
    due::count(&locks).await
}

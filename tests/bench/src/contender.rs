//! The clients that acquire and release free locks, and their names: the same in every benchmark.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{FutureExt as _, future::BoxFuture};
use redlock::Locks;
use rslock::LockManager;

use super::{Result, harness::Entry, place::Caller};

/// The TTL of every contender.
const TTL: Duration = Duration::from_secs(30);

/// A connected client that can acquire and release a lock.
pub trait Contender: Send + Sync + 'static {
    /// Acquires and releases the uncontended lock `name`. Returns the time at which it was held.
    fn cycle<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Instant>>;
}

/// A contender that is being connected, on the runtime that is to do its I/O.
pub type Connecting = BoxFuture<'static, Result<Arc<dyn Contender>>>;

/// The library with its defaults, called from a current-thread runtime.
pub const OURS: &str = "redlock, current-thread";
/// The same from a runtime with two threads.
pub const OURS_MULTI: &str = "redlock, multi-thread";
pub const RSLOCK: &str = "rslock, current-thread";
/// The same on a runtime with two threads.
pub const RSLOCK_MULTI: &str = "rslock, multi-thread";

/// The entry with this name, compared with the library on the same runtime. Entries of other
/// libraries may fail.
pub fn entry(name: &'static str) -> Entry {
    let ours = if name == RSLOCK_MULTI { OURS_MULTI } else { OURS };
    if matches!(name, OURS | OURS_MULTI) { start(name) } else { start(name).beside(ours) }
}

fn start(name: &'static str) -> Entry {
    let new = |caller, connect| Entry::new(name, caller, connect);
    match name {
        OURS_MULTI => new(Caller::MultiThread, ours),
        RSLOCK => new(Caller::CurrentThread, rslock).may_fail(),
        RSLOCK_MULTI => new(Caller::MultiThread, rslock).may_fail(),
        _ => new(Caller::CurrentThread, ours),
    }
}

/// The library with the common TTL. It always does its I/O on its own thread.
fn ours(urls: Vec<String>) -> Connecting {
    async move { Ok(Arc::new(Locks::builder().nodes(urls).ttl(TTL).init().await?) as Arc<dyn Contender>) }
        .boxed()
}

/// It connects with its first lock, and does its I/O on the caller's runtime.
fn rslock(urls: Vec<String>) -> Connecting {
    async move { Ok(Arc::new(LockManager::new(urls)) as Arc<dyn Contender>) }.boxed()
}

impl Contender for Locks {
    fn cycle<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Instant>> {
        async move {
            let guard = self.lock(name).acquire().await?;
            let held = Instant::now();
            guard.release().await?;
            Ok(held)
        }
        .boxed()
    }
}

/// Takes shared locks.
pub struct Reader(pub Locks);

impl Contender for Reader {
    fn cycle<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Instant>> {
        async move {
            let guard = self.0.lock(name).shared().acquire().await?;
            let held = Instant::now();
            guard.release().await?;
            Ok(held)
        }
        .boxed()
    }
}

impl Contender for LockManager {
    fn cycle<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Instant>> {
        async move {
            let lock = self.lock(name, TTL).await?;
            let held = Instant::now();
            self.unlock(&lock).await;
            Ok(held)
        }
        .boxed()
    }
}

//! Keeps the connection of a node busy. Servers treat a busy connection differently from a quiet
//! one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use futures::executor::block_on;
use futures::future::join_all;
use redlock::node::{Node, Reply};
use redlock::testing::servers::RedisServer;
use redlock_testkit::asking::{acquisition, millis};

/// Asks for free names and for a held one in turn, until it is dropped. The drop fails if a vote
/// was wrong.
pub(crate) struct Busy {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Busy {
    pub(crate) fn start(server: &RedisServer, node: Arc<dyn Node>) -> Self {
        server.command(&["SET", "redlock:busy-held", "theirs"]).unwrap();
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let thread = thread::spawn(move || {
            let (names, mut votes) = (["busy-free", "busy-held"].repeat(4), 0);
            while votes == 0 || !stopped.load(Ordering::SeqCst) {
                let asked = names.iter().map(|name| Arc::clone(&node).acquire(acquisition(name, 1, 1_000)));
                for (name, vote) in names.iter().zip(block_on(join_all(asked))) {
                    let Ok(vote) = vote else { continue };
                    assert_eq!(matches!(vote, Reply::Granted(_)), *name == "busy-free", "{name}: {vote:?}");
                    votes += 1;
                }
                thread::sleep(millis(1));
            }
        });
        Self { stop, thread: Some(thread) }
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::SeqCst);
        if !thread::panicking() {
            self.thread.take().unwrap().join().unwrap();
        }
    }
}

//! Requests that are polled only once take effect, and block nobody.

use std::fs::File;
use std::sync::mpsc;
use std::thread;

use futures::FutureExt;
use redlock::node::NodeFuture;

use super::*;

/// Polls a request once.
fn begun<T>(mut request: NodeFuture<T>) -> NodeFuture<T> {
    assert!((&mut request).now_or_never().is_none(), "it has to wait");
    request
}

/// Returns the result of `work`, or panics if it hangs.
fn in_time<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let (done, outcome) = mpsc::channel();
    thread::spawn(move || done.send(work()));
    outcome.recv_timeout(Duration::from_secs(20)).expect("others wait for what nobody looks after")
}

#[test]
fn unpolled_first_request_blocks_no_other() {
    let directory = Directory::new();
    let node = begin(directory.config(), real_env().unwrap());
    let mut first = Arc::clone(&node).acquire(acquisition("a", 1, 60_000));
    // On a busy machine even the first poll may find the reply.
    let early = (&mut first).now_or_never();
    let other = Arc::clone(&node);
    assert!(in_time(move || is_granted(&acquire(&other, "b", 2, 60_000))));
    assert!(is_granted(&early.unwrap_or_else(|| block_on(first))));
}

#[test]
fn unpolled_wait_for_a_file_lock_blocks_no_other() {
    let directory = Directory::new();
    let node = directory.node();
    token(&node, "a", 1, 60_000);
    let file = File::open(directory.file()).unwrap();
    file.lock().unwrap();
    let first = begun(Arc::clone(&node).extend(extension("a", 1, 90_000)));
    file.unlock().unwrap();
    let other = Arc::clone(&node);
    let left = in_time(move || refusal(acquire(&other, "a", 2, 60_000), RefusalReason::Held)).unwrap();
    assert!(left > millis(60_000), "the request before took effect: {left:?}");
    assert!(is_granted(&block_on(first)));
}

//! A thread that samples the lengths of the nodes' AOFs.

use std::fmt;
use std::io;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::written::AofSamples;

const INTERVAL: Duration = Duration::from_millis(100);

/// Dropping the sampler stops its thread.
pub(super) struct Sampler {
    stop: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Sampler {
    pub(super) fn start(logs: Vec<Arc<Mutex<AofSamples>>>) -> io::Result<Self> {
        let (stop, stopped) = mpsc::channel();
        let thread = thread::Builder::new()
            .name("redlock-fleet-logs".to_owned())
            .spawn(move || sample_until_stopped(&logs, &stopped))?;
        Ok(Self { stop: Some(stop), thread: Some(thread) })
    }
}

fn sample_until_stopped(logs: &[Arc<Mutex<AofSamples>>], stopped: &Receiver<()>) {
    while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
        for log in logs {
            // The mutex is locked while the node starts.
            let Ok(mut log) = log.try_lock() else { continue };

            // If this sample fails, a power loss goes back to an earlier one.
            let _ = log.sample(Instant::now());
        }
    }
}

impl Drop for Sampler {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl fmt::Debug for Sampler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sampler")
    }
}

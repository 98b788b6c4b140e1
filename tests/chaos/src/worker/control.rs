//! Reads the commands of a worker's parent from stdin.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{io, process, thread};

/// The commands so far.
#[derive(Clone)]
pub(super) struct Control {
    calm: Arc<AtomicBool>,
}

impl Control {
    /// Starts a thread that reads stdin, and exits the process when stdin closes.
    pub(super) fn start() -> io::Result<Self> {
        let calm = Arc::new(AtomicBool::new(false));
        thread::Builder::new().name("control".to_owned()).spawn({
            let calm = Arc::clone(&calm);
            move || read_commands(&calm)
        })?;

        Ok(Self { calm })
    }

    /// Whether the faults have ended.
    pub(super) fn is_calm(&self) -> bool {
        self.calm.load(Ordering::SeqCst)
    }
}

fn read_commands(calm: &AtomicBool) {
    for line in io::stdin().lines().map_while(Result::ok) {
        if line == "calm" {
            calm.store(true, Ordering::SeqCst);
        }
    }

    // The pipe closes only when the parent has died.
    process::exit(1);
}

//! The real environment, for tests that create their own nodes.

use std::io;
use std::sync::Arc;

use crate::env::Env;
use crate::telemetry::log;

/// Starts a real environment with its threads. They end after its last task.
///
/// # Errors
/// If no more threads or timers can be created.
pub fn real_env() -> io::Result<Arc<dyn Env>> {
    Ok(Arc::new(log::start_env()?))
}

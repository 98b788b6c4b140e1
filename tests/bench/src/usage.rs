//! The resource usage of this process and of servers: CPU, memory, script calls and bytes.

use std::time::Duration;

use redlock::testing::servers::RedisServer;
pub use redlock_testkit::support::resident;
use rustix::time::{ClockId, clock_gettime};

use super::Result;

/// CPU time of this process, all of its threads.
pub fn process_cpu() -> Duration {
    cpu(ClockId::ProcessCPUTime)
}

pub fn thread_cpu() -> Duration {
    cpu(ClockId::ThreadCPUTime)
}

fn cpu(clock: ClockId) -> Duration {
    let time = clock_gettime(clock);
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or_default())
}

/// The usage so far of one server, or the sum of several.
#[derive(Debug, Clone, Copy, Default)]
pub struct Served {
    /// Script calls, including those with which idle clients check the server.
    pub scripts: f64,
    pub bytes_in: f64,
    /// Seconds, user and system.
    pub cpu: f64,
}

impl Served {
    pub fn by(server: &RedisServer) -> Result<Self> {
        let reply = server.command(&["INFO", "everything"])?;
        let text = reply.text().ok_or("INFO is no text")?;
        let field = |name: &str| {
            let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
            value.and_then(|value| value.trim().parse::<f64>().ok()).unwrap_or_default()
        };
        // cmdstat_evalsha:calls=1,usec=...
        let calls = text.lines().find_map(|line| line.strip_prefix("cmdstat_evalsha:calls="));
        let calls = calls.and_then(|rest| rest.split(',').next()?.parse().ok()).unwrap_or_default();
        Ok(Self {
            scripts: calls,
            bytes_in: field("total_net_input_bytes"),
            cpu: field("used_cpu_user") + field("used_cpu_sys"),
        })
    }

    pub fn by_all<'a>(servers: impl IntoIterator<Item = &'a RedisServer>) -> Result<Self> {
        servers.into_iter().try_fold(Self::default(), |sum, one| Ok(sum.with(Self::by(one)?, |a, b| a + b)))
    }

    /// What was done since `earlier`, divided by `by`.
    #[must_use]
    pub fn since(self, earlier: Self, by: f64) -> Self {
        self.with(earlier, |now, then| (now - then) / by)
    }

    fn with(self, other: Self, both: impl Fn(f64, f64) -> f64) -> Self {
        Self {
            scripts: both(self.scripts, other.scripts),
            bytes_in: both(self.bytes_in, other.bytes_in),
            cpu: both(self.cpu, other.cpu),
        }
    }
}

//! `redlock elect --priority`.

use std::path::Path;

use redlock::{Election, LocksBuilder};

use crate::health::Report;
use crate::log;
use crate::parse::Lenient;
use crate::supervise::FrontLink;

#[derive(Debug, clap::Args)]
pub(super) struct PriorityArgs {
    /// Take precedence over waiting candidates with a lower priority; use a build number or a
    /// timestamp, for example
    ///
    /// The range is 0 to 18446744073709551615. Ties are served in order, and a leader is never
    /// deposed. With the version as the priority, a rollout changes the leader once. This option
    /// requires the wait queue: with nodes other than Redis or Valkey, or with waitQueue = false,
    /// it has no effect and redlock warns.
    ///
    /// If the command or its check fails, or the leadership is lost, the candidate waits with
    /// priority 0, so that a healthy one gets its turn. If a supervisor restarts redlock, pass
    /// --health-file so that it remembers the failure.
    #[arg(long, value_name = "NUMBER", default_value_t = 0, value_parser = Lenient(parse), allow_negative_numbers = true)]
    priority: u64,
}

impl PriorityArgs {
    /// The priority, unless it is the default of 0.
    pub(super) fn get(&self) -> Option<u64> {
        Some(self.priority).filter(|&priority| priority > 0)
    }

    /// Lifts a file's retry limit, with which a candidate has no place of its own in the queue.
    pub(super) fn allow(&self, builder: LocksBuilder) -> LocksBuilder {
        if self.get().is_some() { builder.unlimited_retries() } else { builder }
    }

    /// The priority, if the health file shows that an earlier process has failed with it.
    pub(super) fn used_before(&self, health_file: &Path) -> Option<u64> {
        let priority = self.get()?;
        if !health_file.is_file() {
            // Reading a pipe or a device could block.
            return None;
        }

        let report = Report::read(health_file).ok()?;
        report.used_priority.filter(|&used| used == priority)
    }

    /// Sets the priority, and warns if it was used before or has no effect.
    pub(super) fn apply(&self, election: Election, was_used: bool, front: &mut FrontLink) -> Election {
        if was_used {
            front.warn("the last term with this --priority has failed; waiting with priority 0");
        }
        let election = election.priority(self.priority);

        // With `--log`, the library has already logged this warning.
        if let Some(why) = election.why_priority_is_ignored()
            && !log::is_on()
        {
            front.warn(format!("--priority has no effect: {why}"));
        }
        election
    }
}

fn parse(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| {
        let hint = if text.contains('.') { "; write a version such as 2.14.3 as 2014003" } else { "" };
        format!("expected a whole number from 0 to {}{hint}", u64::MAX)
    })
}

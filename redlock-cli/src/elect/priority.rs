//! `redlock elect --priority`.

use redlock::Election;

use crate::supervise::Keeper;
use crate::telemetry::log;

#[derive(Debug, clap::Args)]
pub(super) struct PriorityArgs {
    /// Go before waiting candidates with a lower number, such as a build number or a timestamp
    ///
    /// The range is 0 to 18446744073709551615. Equals go in order, and a leader is never deposed. With the version as
    /// the priority, a rollout changes the leader once. It needs the wait queue: with nodes other than Redis or Valkey,
    /// with waitQueue = false or with acquireMaxRetries, it has no effect and redlock warns.
    #[arg(long, value_name = "NUMBER", default_value_t = 0, value_parser = parse, allow_negative_numbers = true)]
    priority: u64,
}

impl PriorityArgs {
    /// Sets the priority, and warns if it has no effect.
    pub(super) fn apply(&self, election: Election, keeper: &mut Keeper) -> Election {
        let election = election.priority(self.priority);
        // A log has the library's warning already.
        if let Some(why) = election.why_priority_is_ignored().filter(|_| !log::is_on()) {
            keeper.warn(format!("--priority has no effect: {why}"));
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

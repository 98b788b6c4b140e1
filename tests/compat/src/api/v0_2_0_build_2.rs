//! The additions of the fourth release, b72ec48.

use redlock::PeriodError;
use redlock::blocking::Election as BlockingElection;
use redlock::node::{Blocker, NamePage, PeriodRecord, PeriodRequest, QueuePlace};
use redlock::preflight::{RestartCost, RestartEffect};

use super::*;

functions! {
    AcquireError { fn is_overloaded(&self) -> bool; }
    BlockingElection { fn priority(self, priority: u64) -> BlockingElection; }
    BlockingLockGuard { fn give_back_period(&self) -> Result<(), PeriodError>; }
    CampaignError { fn is_overloaded(&self) -> bool; }
    Config { fn with_trust_aof(self, on: bool, origin: &str) -> Result<Config, ConfigError>; }
    Election {
        fn heartbeat_timeout(self, timeout: Duration) -> Election;
        fn priority(self, priority: u64) -> Election;
        fn why_priority_is_ignored(&self) -> Option<String>;
    }
    Held { async fn give_back_period(&self) -> Result<(), PeriodError>; }
    LocksBuilder { fn holder_pid(self, pid: u32) -> LocksBuilder; }
    Node {
        fn reconnect(node: &dyn Node) -> Option<NodeFuture<()>>;
        fn list_period_keys(node: Arc<dyn Node>) -> NodeFuture<NamePage>;
        fn period_by_key(node: Arc<dyn Node>, request: PeriodRequest) -> NodeFuture<Option<PeriodRecord>>;
        fn swap_roster(node: Arc<dyn Node>, expected: Vec<u8>, new: Vec<u8>) -> NodeFuture<Vec<u8>>;
    }
    NodeSetChange { async fn abandon(&self) -> Result<bool, NodeSetError>; }
    Report {
        fn restart_costs(&self) -> &[RestartCost];
        fn absent_members(&self) -> &[NodeError];
    }
    RunError { fn is_overloaded(&self) -> bool; }
    Term { fn heartbeat(&self); }
}

shapes! {
    #[non_exhaustive] enum Blocker { FullQueue(QueuePlace) }
    #[non_exhaustive] enum Health { Stalled { since: Duration }, Panicked, Cancelled }
    #[non_exhaustive] struct Identity { roster: Option<Vec<u8>> }
    #[non_exhaustive] enum LostReason { Stalled }
    #[non_exhaustive] enum NodeSetError {
        OtherPlan { number: u64, nodes: Vec<String> }, OtherChange { number: u64, nodes: Vec<String> },
        OtherList { number: u64, nodes: Vec<String> }, SameServer { first: String, second: String },
        AlreadyOpen { number: u64 }
    }
    #[non_exhaustive] enum PeriodError { Unconfirmed { name: LockName, nodes: Vec<NodeReport> } }
    #[non_exhaustive] struct RestartCost { node: Arc<str>, effect: RestartEffect, reason: String, advice: Option<String> }
    #[non_exhaustive] enum RestartEffect {
        Nothing, Quarantine { lasts: Duration, at_most: Duration }, LostLocks, Unusable, Unknown
    }
    #[non_exhaustive] enum StopReason { Stalled }
}

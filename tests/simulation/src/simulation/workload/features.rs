//! The parts of the workload that a seed switches on or off.

/// One step of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Acquire,
    Try,
    Run,
    /// `acquire_all` or `acquire_each`.
    Several,
    /// A `try_acquire` at the same instant as other clients.
    Cron,
    /// `campaign`, `try_campaign` or `Election::run`.
    Elect,
    /// `leader` or `observe`.
    Observe,
    /// `reset_period`.
    Reset,
    /// `period` or `periods`.
    Period,
    Look,
    List,
    Readiness,
    /// A new process that only reads.
    View,
    Revoke,
    /// A new process that starts with `init`. The first processes of the run do so too, all at
    /// once.
    Init,
    /// A new process whose `max_ttl` is not that of the fleet.
    Misconfigure,
    /// `shutdown` while other tasks are busy. The client then starts a new process.
    Shutdown,
    /// `shutdown` while a holder or a leader of the same task works.
    Deploy,
    /// `Lock::keep_running`.
    Schedule,
    /// Many calls at once. It needs nodes with a capacity.
    Burst,
}

impl Operation {
    /// The operations that any seed may have, with their weights.
    pub(crate) const ALL: [(u64, Self); 17] = [
        (3, Self::Reset),
        (3, Self::Period),
        (10, Self::Acquire),
        (5, Self::Try),
        (4, Self::Run),
        (4, Self::Several),
        (12, Self::Cron),
        (6, Self::Elect),
        (2, Self::Observe),
        (3, Self::Look),
        (3, Self::List),
        (2, Self::Readiness),
        (1, Self::View),
        (3, Self::Revoke),
        (1, Self::Init),
        (2, Self::Misconfigure),
        (1, Self::Shutdown),
    ];
}

/// A variation that applies to several operations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Feature {
    /// Semaphores with the names of the locks, and different numbers of permits.
    Semaphores,
    /// `LockGroups` in the middle of a change.
    Groups,
    /// Waiters use the wait queue of the nodes. With `OtherSettings`, some clients do not.
    WaitQueue,
    /// Readers on the names of the locks.
    Shared,
    HoldAtLeast,
    /// Jobs have periods, and some give them back.
    OncePer,
    /// Most jobs count only once they report a success, which some do after a loss.
    RetryFailed,
    /// Most revocations are forced.
    ForceRevoke,
    /// The nodes declare that their clocks cannot be set, so the age of a key can end a forced wait.
    MonotonicClocks,
    /// Candidates have priorities.
    Priorities,
    TakeoverDelay,
    /// Leaders must send heartbeats, and sometimes stall.
    Heartbeats,
    /// Callers drop their futures.
    Cancel,
    /// Callers do not poll their futures for a while. The library's own tasks keep running.
    Stall,
    /// Callers are polled up to three TTLs after they were woken, or with a new waker each time.
    LatePolls,
    /// Clients have several tasks, so locks are queued for and handed over.
    Tasks,
    /// Some clients start a new process for each operation.
    ShortLives,
    /// Each client has its own latency to each node.
    Distances,
    /// Clients differ in timeouts, retries, limits, drift factor and fencing.
    OtherSettings,
    /// Locks last for a minute, so that expiry hides no key that was left behind.
    LongTtl,
    /// Clients have several tasks, and room for only one or two rounds at a time.
    Overload,
    /// Some nodes reply late when a process starts.
    LateNodes,
    /// Work fails: holders call `let_expire`, and leaders return errors to `keep_running`.
    FailingWork,
    /// Several tasks of several clients ask for the permits of a wide semaphore at about the same
    /// time.
    Rushes,
    /// Processes get more calls for a name than they can serve within a wait limit, or within a few
    /// retries.
    Floods,
    /// The first client keeps a lock busy with short wait limits, and all clients vary their
    /// `acquireInterval`.
    Loops,
    /// Most calls are campaigns with a long wait limit, and their leaders often fail.
    Standbys,
    /// Holders lose all connections across a renewal, and the nodes report their reconnects.
    Reconnects,
    /// Holders and leaders pass work tokens to work that nobody can cancel.
    WorkTokens,
    /// Work runs in steps that the remaining validity covers, and that no loss interrupts.
    Steps,
    /// Work calls `step`. Some steps overrun, are abandoned, or outlive their guards.
    StatedSteps,
    /// Work calls `long_step` for more than the longest TTL, also during outages and shutdowns.
    LongSteps,
    /// Locks have other stop margins, and their work cleans up after `stop_requested` or `at_risk`.
    CleanUps,
    /// Work takes a second lock, and a step on it. Often all that is inside a step on the first.
    Transfers,
    /// Takeover delays far exceed the longest TTL, and nodes miss the releases of such locks.
    LongDelays,
    /// Nodes take time off the validity of their grants, as behind Sentinel.
    Deductions,
}

impl Feature {
    /// The features that are drawn, with the percentage of seeds that have them.
    pub(crate) const ALL: [(u64, Self); 18] = [
        (30, Self::OncePer),
        (70, Self::WaitQueue),
        (70, Self::Priorities),
        (50, Self::Semaphores),
        (50, Self::Shared),
        (20, Self::Groups),
        (35, Self::HoldAtLeast),
        (35, Self::TakeoverDelay),
        (50, Self::Cancel),
        (40, Self::Stall),
        (50, Self::Tasks),
        (40, Self::ShortLives),
        (50, Self::Distances),
        (50, Self::OtherSettings),
        (15, Self::LongTtl),
        (50, Self::Heartbeats),
        (20, Self::Overload),
        (25, Self::LateNodes),
    ];
}

//! Runs the protocol on the nodes.
//!
//! The pure state machines of `protocol` make the decisions. The engine gives them the time and the
//! replies, and carries out their actions. It locks a machine, passes it an event and unlocks it.
//! Only then does it send requests and wake tasks. It reaches stores through the trait `Node`, and
//! clocks, timers and tasks through `Env`. `docs/internals/architecture.md` has a diagram, and the
//! file for each common change. [`acquire`] lists the steps of the algorithm.
//! [`protocol`](crate::protocol) defines the terms.
//!
//! # Layers
//! A module uses only the rows below it. The test `repository::layers` enforces that.
//!
//! | module | job |
//! |---|---|
//! | [`acquire`], [`revoke`], [`node_set`] | One call from start to end: an acquisition, a revocation, a change of the node set |
//! | [`core`](self::core) | The state of one `Locks`, and its shutdown |
//! | [`strays`] | Removes the long keys that a release has missed |
//! | [`query`] | Reads who holds a lock |
//! | [`period`] | Reads and writes the records of `once_per` |
//! | [`hold`] | Leases: their rounds, renewal, handoff and release |
//! | [`fleet`] | The nodes: whether they may vote, their markers and their clocks |
//! | [`dispatch`] | Flow control: when a request is sent |
//! | [`settings`], [`deadline`], [`open_steps`], [`stray_checks`] | Defaults, a helper for timeouts, and records that several layers share |
//!
//! Calls in the other direction go through narrow traits. A guard keeps its `Client` running, and
//! the `Driver` ends or renews `AllLeases` after a wrong clock, another fleet or a new server.
//!
//! # Ownership
//! ```text
//! Locks -> ClientState +--> LocalQueues, Queries   local waiters, shared queries
//!                ^     +--> OpenLeases, Renewal    all leases, and their schedule
//!                |     +--> Driver --+--> Node (each store), Dispatcher
//!                |            ^      +--> RestartGuardState, Checks
//!                |            |
//! LockGuard -> LeaseGuard -> Lease --> LeaseMachine
//! ```
//! Renewal and monitoring end when the last user drops the `ClientState`. A `Lease` needs only the
//! `Driver`, and each request in flight keeps its `Lease` alive. So a release continues after its
//! guard and its `Locks` are gone. An `Acquisition` lives in the caller's future, and dropping it
//! releases every node that got a request.
//!
//! # Threads
//! [`manual::threads`](crate::manual::threads) lists the library's threads. The engine uses these:
//! - The caller's task, on any executor, runs its acquisition, extension or release. It also sends
//!   the requests, unless they must wait for capacity.
//! - `redlock-io` reads replies and runs their callbacks. It also runs all background tasks: the
//!   renewal scheduler, the monitor, the vetting of each node, the regular checks, the outboxes, shared
//!   queries and repeated releases.
//! - `redlock-timer` only wakes tasks.
//!
//! A callback can also run inside the call that sends its request, as with a node in memory. So
//! never hold a mutex while you call a node.
//!
//! # A request and its reply
//! 1. `acquire.rs` waits in the local queue (`hold/local_queue.rs`), and then for capacity
//!    (`dispatch/gate.rs`).
//! 2. `hold/lease/acquire.rs` reads the clock, creates the `Lease`, and makes one request for each
//!    node.
//! 3. `hold/lease/requests.rs` attaches a callback. `dispatch` passes the request to its node, or
//!    keeps it in that node's outbox. The caller sleeps.
//! 4. The callback frees the capacity, and calls `hold/lease/replies.rs`. There
//!    `fleet/voting/replies.rs` replaces a reply that must not count with an error.
//! 5. The `LeaseMachine` counts the vote. Once the round is decided, `hold/lease/subscribers.rs`
//!    wakes the caller.
//! 6. The caller reads the clock again. It gets a `LeaseGuard` if a quorum has granted in time.
//!    Otherwise the lease is released, and `protocol::Waiter` decides when to try again.
//!
//! Extensions and releases follow the same path from step 3, and a release has its own callback.
//!
//! `protocol` does not know the types of `node`. So the engine gives each rule the part of a reply
//! that it needs:
//!
//! | type | made from | answers |
//! |---|---|---|
//! | `Reply` or `NodeError` | the bytes of the server | What did the node reply? |
//! | `Evidence` | the reply, and the known state of its server | Does the reply count? `validate_reply` returns a `Validated` proof, or a `Rejection` |
//! | `Validated<Vote>`, in a `VoteEvent` | the validated reply | Is there a quorum? |
//! | `NodeVote`, in a `NodeReport` | the validated reply, or its absence | What does the caller's error show? |
//! | `AcquireVote` | a `NodeVote` of a failed round | Who is in the way, and how long is the wait? |
//!
//! # Why a restarted node waits
//! A node that has forgotten a lock could complete a second quorum for it. So a node grants only
//! while it has a valid *marker*: a key on the node, which a restart or a flush invalidates. With
//! `trustAof`, it survives a restart that lost nothing. `fleet/monitor/quarantine.rs` replaces a
//! lost marker, with a quarantine: the longest TTL (`maxExpiration`) and its drift allowance. By
//! its end, each forgotten lock has expired, or its holder has renewed it on a quorum. The monitor
//! then admits the node, with fencing counters above all earlier tokens. If too few nodes with
//! intact counters reply, it waits another `maxExpiration`. `protocol/safety/restart/guard.rs` has
//! the rule.

pub(crate) mod acquire;
pub(crate) mod core;
pub(crate) mod deadline;
pub(crate) mod dispatch;
pub(crate) mod fleet;
pub(crate) mod hold;
pub(crate) mod node_set;
pub(crate) mod open_steps;
pub(crate) mod period;
pub(crate) mod query;
pub(crate) mod revoke;
pub(crate) mod settings;
pub(crate) mod stray_checks;
pub(crate) mod strays;
#[cfg(test)]
#[cfg(feature = "testing")]
mod tests;

//! Decides when to send requests. These rules can refuse or delay a request, and never grant a lock.
//!
//! The options of a call decide its [kind](caller::CallerKind), and the kind decides how it waits:
//!
//! | kind | call | local queue | ticket for the wait queue | pause after a refusal |
//! |---|---|---|---|---|
//! | `Writer` | a lock or a permit | Only the head asks, or is handed the lease | Its own, once it is the head | Until its turn |
//! | `Reader` | a shared lock | Many ask side by side, and one after a refusal | Its own, while it asks | Until its turn |
//! | `Prioritized` | a candidate with a priority | None | Its own, ranked by priority | Until its turn |
//! | `Retrier` | `retries(n)` | Concurrent rounds share a refusal | One for all retriers of the client | Up to the poll interval, or until its turn |
//! | `Try` | `try_acquire`, or a limit of zero | Concurrent rounds share a refusal | None | Only after a split vote |
//!
//! Without a wait queue there are no tickets or turns. The first three kinds then watch the lock, or poll.
//!
//! After the handoffs of a lease have ended, the next local waiter counts as a new arrival.
//!
//! # The wait queue
//! Waiters queue if all nodes are Redis or memory nodes, unless `waitQueue = false`.
//!
//! 1. A waiter draws one *ticket*: its arrival by the median clock of the nodes, and a random number. So all nodes
//!    agree on the order, even after a restart. A candidate's priority ranks before its arrival.
//! 2. A node refuses a ticket while an earlier one has a live entry. The refusal stores an entry for 2 s, or for the
//!    TTL if that is shorter. The waiter refreshes it with an ordinary round, so only the entries of dead waiters
//!    expire.
//! 3. On each node the waiter watches the ticket ahead of it, or the lock. It asks again when a quorum is clear. So a
//!    release wakes one waiter.
//! 4. A waiter leaves when it gives up, or in the request that releases the lock. Readers and waiters for a permit
//!    leave at the grant.
//! 5. A node stores 64 entries, because each write copies the queue. Further tickets wait in an *overflow list*, and
//!    move up in order.
//!
//! On Redis, these writes skip the AOF and the replicas, if the server has `redis.set_repl`. So an idle waiter
//! appends only its signature, of about 220 bytes. Redis 6 can add an empty transaction. A waiter that leaves also
//! costs one `DEL`, when its `left:` key expires.
//!
//! # Limits of the order
//! * Arrivals within about a round trip count as simultaneous.
//! * A candidate with a higher priority goes first, even if the queue is full. A caller that does not queue, or has a
//!   limit of retries, has no priority.
//! * **Beyond the first 64 waiters the order is less strict.** A waiter there can be passed for up to 4 s if an
//!   earlier one has died. If all 64 die, the lock can be idle for 4 s more.
//! * **After an outage of the majority,** the first waiter that reaches the nodes again can pass the others. The
//!   nodes forget a waiter after at most 2 s without a request. So if all nodes stall for longer than the TTL, the
//!   whole order can be lost.
//! * **A restart or failover loses that node's queues.** Waiters return to their places with their next request.
//!   Until then, a later one can pass them on that node.
//!
//! # Without the queue
//! After a refusal, the waiter watches the lock on every node. It asks again when a *quorum* may be free, because a
//! request at the first free node would split the votes. It polls instead, about every `acquireInterval`, in these
//! cases:
//!
//! * The lock changes hands quickly.
//! * No quorum can notify it.
//! * Its attempts are limited.
//!
//! A loop leaves the lock free briefly every 1 to 6 s, because it cannot see whether others wait. Single attempts and
//! calls with a wait limit of a few round trips leave no such gap. Neither does a process that holds further permits
//! of the semaphore. A loop that holds more than 5,000 names at once may leave none either.

mod absences;
pub(super) mod backoff;
pub(super) mod caller;
pub(super) mod failure;
pub(super) mod flow;
pub(crate) mod own_slots;
pub(super) mod readers;
pub(crate) mod spare;
pub(super) mod waiter;
pub(crate) mod yielding;

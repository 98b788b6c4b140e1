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

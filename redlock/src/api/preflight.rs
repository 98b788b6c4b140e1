//! Checks the nodes before locks rely on them, and reports each finding with its severity and
//! advice.
//!
//! [`LocksBuilder::build`](crate::LocksBuilder::build) checks once, and gives no vote to nodes on
//! which locks could be lost. [`Locks::preflight`](crate::Locks::preflight) checks at any time. A setting
//! that could not be read is reported as *unknown*, never as good. The checks are read-only, and
//! take at most 3 s for a node that hangs.
//!
//! A node with an error does not vote, and is logged. If the others do not form a quorum, `build`
//! fails with `BuildError::Preflight`, which names the node and the remedy. Nodes that are down
//! count towards that quorum only with `start_without_quorum`. A warning is logged once. With
//! `strict(true)`, `build` fails for a warning or an error on any node. Notes have no effect, and
//! neither do settings that the server's user is not permitted to read ("unknown").
//!
//! An error that could give a lock two holders always makes `build` fail, such as two addresses of
//! one server, or one host name for several servers. A node that connects late votes only after it
//! has passed the checks, and so does a restarted Redis or memcached.
//!
//! A client repeats the checks of Redis and memcached every 15 s. A server that has begun to evict
//! keys then takes no new locks, until `maxExpiration` after a check finds it corrected. Renewals
//! and releases go on. Any other setting that becomes unsafe only causes a warning.
//!
//! Each finding has a stable [code](Finding::code), such as `single-server`. Compare that instead
//! of its text, which may change.
//!
//! # Errors
//! * Redis below 6.0 (`BuildError::Misconfigured`), Garnet, Kvrocks, an active replica of KeyDB, a
//!   sentinel, or a server without scripts
//! * a replica, or a member of a Cluster that is used as a single master
//! * a policy that evicts keys (only a warning with `maxmemory 0` or `allowEviction`)
//! * a memcached that has evicted items, or whose extstore takes items as small as a lock (only a
//!   warning with `allowEviction`)
//! * no `run_id` or `master_replid` (only a warning for a single node without the restart guard)
//! * refused writes: full memory, a failing disk, or missing replicas (a warning on early releases
//!   of Redis 6)
//! * a missing permission
//! * two addresses of one server (`BuildError::SameServer`), or fewer usable nodes than a quorum
//!
//! # Warnings
//! A warning describes a risk that does not make the node unusable. Examples are a master with
//! replicas, incomplete persistence, nearly full memory, a remote server without TLS or password, a
//! slow link, a clock offset, and a single node or an even number of nodes.
//!
//! Two warnings are accepted even with `strict`: a Redis without TLS alongside nodes that use it,
//! and a default TTL above 30 s on new or restarted nodes. `Locks::preflight()` does not report
//! these two, or the warning about a no-break space or a similar character in `prefix` or
//! `directory`.
//!
//! With the restart guard, a node's clock is reported once it differs from the others by half of
//! the drift allowance, because new clients then ignore the node's vote. It is also reported if
//! they would ignore the vote while another node is down. `strict` rejects a clock only if it
//! differs from the median by more than the whole allowance.

pub use crate::explain::preflight::{Report, RestartCost, RestartEffect};
pub use crate::node::{Finding, Severity};

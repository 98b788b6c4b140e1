//! Checks the nodes before locks rely on them, and reports each finding with its severity and advice.
//!
//! [`LocksBuilder::build`](crate::LocksBuilder::build) checks once, and rejects nodes on which locks could be
//! lost. [`Locks::preflight`](crate::Locks::preflight) checks at any time. A setting that could not be read
//! is reported as *unknown*, never as good. The checks are read-only, and take at most 3 s for a node that
//! hangs.
//!
//! An error fails `build` with `BuildError::Preflight`, which names the node and the remedy. A warning is logged
//! once, and fails it only with `strict(true)`. Notes, and settings that the user may not read ("unknown"), have no
//! effect.
//!
//! Some nodes do not stop `build` if the others form a quorum: one that refuses writes, has no connection
//! left or does not reply, a replica, and one that refuses the login or the TLS handshake. They do not vote.
//! Nodes that connect late, and each restarted Redis or memcached, vote only once they pass. A setting that
//! becomes unsafe later only causes a warning.
//!
//! # Errors
//! * Redis below 6.0 (`BuildError::Misconfigured`), Garnet, Kvrocks, an active replica of KeyDB, a sentinel, or a
//!   server without scripts
//! * a replica, or a member of a Cluster that is used as a single master
//! * an evicting policy; with `maxmemory 0` or `allowEviction`, a warning
//! * no `run_id` or `master_replid`; for a sole node without the restart guard, a warning
//! * refused writes: full memory, a failing disk, or missing replicas (a warning on early releases of Redis 6)
//! * a missing permission
//! * two addresses of one server (`BuildError::SameServer`), or fewer usable nodes than a quorum
//!
//! # Warnings
//! Warnings name a risk that leaves a node usable. Examples are a master with replicas, incomplete
//! persistence, nearly full memory, a remote server without TLS or password, a slow link, a clock offset, and
//! a single node or an even number. `strict` accepts two of them: a Redis without TLS alongside nodes with
//! it, and a default TTL above 30 s on new or restarted nodes. `Locks::preflight()` leaves out these two, and
//! the warning about a no-break space or a similar character in `prefix` or `directory`.
//!
//! With the restart guard, a clock is reported once it is half of the drift allowance away from the others, because new
//! clients then ignore its vote. It is also reported if they would do so while another node is down. `strict` only
//! refuses an offset from the median above the whole allowance.

pub use crate::engine::fleet::voting::preflight::{Report, RestartCost, RestartEffect};
pub use crate::node::{Finding, FindingKind, Persistence, Severity};

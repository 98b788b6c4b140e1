//! Details of waiting for a busy lock.
//!
//! `docs/waiting.md` explains how long a call waits, and who goes next.
//!
//! # Limits of the wait queue
//! * A name's queue has room for about 1,000 processes.
//! * Single attempts, other libraries, clients without the permission `+client|tracking`, and
//!   candidates with a higher [priority](crate::Election::priority) can jump the queue.
//! * Semaphores are unordered on a Cluster, or behind a sharding proxy.
//! * An outage, a restart or a failover can change the order.
//!
//! # A waiter that dies or pauses
//! Its place delays other processes for at most 2 s, on every store. In a queue of over 64, that
//! can take a few seconds more. If the waiter had already been granted the lock, it counts as a
//! dead holder.
//!
//! # Gaps for other libraries
//! When a process's tasks keep a lock busy, it leaves gaps for callers that do not queue:
//!
//! | | a gap occurs | and lasts |
//! |---|---|---|
//! | a lock with a wait queue | about every 1.75 s, or after 64 round trips if that is longer, but within 8 s | the [acquire interval](LocksBuilder::acquire_interval) and two round trips, at most 250 ms |
//! | a semaphore with a wait queue | for at most a tenth of the time | about three round trips, capped at one round trip plus 52 ms |
//! | without a wait queue | whenever its handoffs end | the same |
//! | without a wait queue, and any semaphore | after an abandoned [step](crate::Held::step) | the acquire interval and three round trips, at most 250 ms |
//!
//! Unless the process is overloaded, short wait limits shrink a gap, down to about two round trips.
//! Several busy processes leave only one round trip. Other libraries then need a short retry delay.
//!
//! If you cannot shorten that delay, and the lock has a wait queue, raise the acquire interval to
//! the delay instead, up to 200 ms. Gaps then take about a tenth of the time.
//!
//! With a wait queue, a single looping task does not leave these gaps. If another library shares
//! the lock, await `release()` in that loop: the lock is then free for a round trip.
//!
//! # A long local queue
//! A caller close to its wait limit lets later ones overtake it, so the lock stays in use and only
//! the excess calls fail.
//!
//! On a current-thread runtime that is never idle, set a small `global_queue_interval` in Tokio's
//! builder, so that replies wake their callers in time.
//!
//! # Limited retries
//! Callers with [`Lock::retries`] share the ordinary queue, and get similar throughput. If the
//! [wait queue](LocksBuilder::wait_queue) is off, they poll, which raises throughput but can starve
//! others.
//!
//! After a fault of the nodes, such a caller returns to the queue with a later attempt.
//!
//! # Many names in one call
//! Acquiring 200 free names in one call takes two round trips, once flow control has widened its
//! window. With [`Lock::retries`] or a zero wait limit, each name takes its own round trip.

use crate::{Lock, LocksBuilder};

//! Details of waiting for a busy lock.
//!
//! `docs/guide.md` explains who goes next. The rules on this page only delay or reject calls, so
//! they cannot cause two holders.
//!
//! # How long a call waits
//! | library | `redlock run` | gives up | joins the wait queue |
//! |---|---|---|---|
//! | `acquire()`, `run()` | no option | never on a busy lock | yes |
//! | `wait_at_most(d)` | `-w` | after d | yes |
//! | `retries(n)` | | after n + 1 attempts, possibly within milliseconds | yes, with one place per process |
//! | `try_acquire()`, `retries(0)` | `-n` | after one attempt | no |
//!
//! Without a limit, a call also waits through an outage. At the start of an outage, `try_acquire`
//! waits up to 2 s for a node that is connecting, and later calls fail immediately.
//!
//! When several clients race for a free lock, one of them wins as long as a majority is healthy. If
//! they split the votes, they do not wait for a node that keeps timing out.
//!
//! # Trading order for throughput
//! The lock is idle while the next waiter is notified. If order does not matter, call
//! [`Lock::try_acquire`] in a loop, with a random pause of up to 20 ms. Also retry on
//! `is_unavailable()`, but set a deadline, because that includes a wrong password. This raises
//! throughput, but **callers can starve,** including those that still queue.
//!
//! # Semaphores
//! A permit stays occupied for the work plus one round trip, and a contended semaphore admits only
//! one new client every three round trips. Throughput therefore drops as latency grows, so choose
//! the number of permits accordingly.
//!
//! # Under overload
//! A burst of calls increases latency, but held locks survive as long as the nodes reply within the
//! node timeout. A `Locks` limits its requests in flight to each node, and sends renewals first.
//! There is nothing to configure, but share one `Locks` among all tasks.
//!
//! * A call with too little time left for a round fails with `AcquireError::Overloaded`, for which
//!   `is_unavailable()` is true.
//! * Set [`Lock::wait_at_most`]. Without it, every excess call keeps waiting and uses memory.
//! * The node timeout should be at least three round trips. If one process saturates the nodes,
//!   give the others at least half of its node timeout.
//! * Servers that share cores with busy clients may reply too late for a renewal, so give them
//!   their own.
//! * Limit how many tasks you spawn. If they saturate your runtime, callers run too late, and
//!   almost all calls can fail as overloaded.
//! * All calls on a `Locks` share one queue. Give important locks a longer wait limit than bulk
//!   work, or their own `Locks`.
//!
//! # Limits of the wait queue
//! * A name's queue has room for about 1,000 processes.
//! * Single attempts, other libraries, clients without the permission `+client|tracking`, and
//!   candidates with a higher [priority](crate::Election::priority) can jump the queue.
//! * Semaphores are unordered on a Cluster, or behind a sharding proxy.
//! * An outage, a restart or a failover can change the order.
//!
//! # A waiter that dies or pauses
//! Its place delays other processes for at most 2 s, on every store, so a shorter wait can fail on
//! a free lock. In a queue of over 64, that can take a few seconds more. If the waiter had already
//! been granted the lock, it counts as a dead holder.
//!
//! # Gaps for other libraries
//! When a process's tasks keep a lock busy, it leaves gaps for callers that do not queue. A single
//! attempt usually misses them, so let another library poll at least once per acquire interval.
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

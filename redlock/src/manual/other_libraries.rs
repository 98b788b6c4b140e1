//! Details of sharing locks with other Redlock libraries.
//!
//! `docs/migrating.md` explains how to replace another library.
//!
//! # What the other clients lack
//! | safeguard | what can happen without it |
//! |---|---|
//! | restart guard | A restarted node grants them a lock that one of our clients still holds. |
//! | fencing tokens | Their holders have none. A resource that checks tokens must reject requests without one. |
//! | deadlines | Their old requests can block a name for a TTL. |
//! | clock guard | A node whose clock was set forward grants them a lock that is still held. |
//! | releasing on unresponsive nodes (most libraries) | Keys stay behind for a TTL. |
//!
//! To reduce the first risk, run the nodes with `appendfsync always` and `io-threads 1`, and keep a
//! crashed node down for longer than the longest TTL.
//!
//! # The same key
//! Use the same servers, in any order, and the same key. The same name is not enough, because this
//! library adds a prefix.
//!
//! | library and tested version | for our `redlock:invoice:42` | without a prefix (`prefix = ""`) |
//! |---|---|---|
//! | rslock 0.10.0, redlock-py 1.0.8 | resource `redlock:invoice:42` | resource `invoice:42` |
//! | pottery 3.0.1 | `Redlock(key="invoice:42")` | not possible: it always adds `redlock:` |
//!
//! In the repository, `./run-tests --all interop` runs these libraries alongside this one. No
//! library reads another's values. Do not share names that begin with `#redlock`, because this
//! library escapes them.
//!
//! Semaphores cannot be shared with other libraries, and `redlock revoke` cannot tell their clients
//! to stop.
//!
//! # Untested libraries
//! These libraries store a lock in the same format:
//!
//! * **The name is the key:** redsync, node-redlock, redlock-rs, redlock-rb, aioredlock and
//!   redlock4j.
//! * **A prefix is added:** `redlock:` by RedLock.net, `mutex:` by redis-semaphore for Node, and
//!   the configured one by *due*.
//!
//! Redisson cannot share locks, because it stores a hash. Acquiring such a key fails with "the key
//! holds a value that is not a lock". Neither can rueidislock, which spreads each lock over several
//! keys.
//!
//! # Settings of the other clients
//! * **The TTL** must exceed the longest work. Of the tested libraries, only rslock's `using`
//!   renews automatically.
//! * **The retry delay** should be a few milliseconds, with jitter. With their default of up to
//!   200 ms, this library's clients usually win.
//! * **redlock-py** releases with `EVAL`, so its ACL user also needs `+eval`.
//! * **pottery** can leave keys behind, so keep its `auto_release_time` short.
//!
//! If `redlock status` shows a lock "without expiry", its key has no TTL. Make sure that its client
//! has stopped, and then delete the key on every node.

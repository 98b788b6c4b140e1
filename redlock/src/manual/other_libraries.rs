//! Details of sharing locks with other Redlock libraries.
//!
//! `docs/migrating.md` names the tested libraries, and the safeguards that their clients lack.
//!
//! # Untested libraries
//! These libraries store a lock in the same format:
//!
//! * **The name is the key:** redsync, node-redlock, redlock-rs, redlock-rb, aioredlock and
//!   redlock4j.
//! * **A prefix is added:** `redlock:` by RedLock.net, `mutex:` by redis-semaphore for Node, and
//!   the configured one by *due*.
//!
//! Redisson stores a hash. Acquiring such a key fails with "the key holds a value that is not a
//! lock".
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

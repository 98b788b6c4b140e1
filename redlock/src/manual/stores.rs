//! Rare setups of the nodes, and details of single stores.
//!
//! `docs/choosing.md` compares the stores, and [`backend`](crate::backend) describes each of them.
//!
//! # A quorum of different stores
//! A list such as `["redis://a", "redis://b", "etcd://c1,c2,c3"]` works. The lock is as safe as the
//! weakest majority, and as fast as the median node. Use this to move from one store to another.
//!
//! **Stop all clients to change such a list.** Tokens keep increasing if the clocks differ by less
//! than the move takes.
//!
//! # Changing the quorum
//! To change [`LocksBuilder::quorum`], stop all clients, call [`LocksBuilder::init`] once with the
//! new value, and start them again.
//!
//! # Short timeouts
//! On an overloaded machine, a [node timeout](LocksBuilder::node_timeout) below the default fails
//! every round. etcd and memcached are the first to be affected.
//!
//! With a TTL below 1 s, ordinary pauses lose locks. Going below 100 ms gains nothing.
//!
//! # Redis 6.0
//! The ACL rule in `docs/configuration.md` is the same on every version, but on Redis 6.0:
//!
//! * Wake-ups need `+hello`, as on early releases of 6.2. `redlock doctor --try` shows whether they
//!   work.
//! * A rule cannot contain `&*` or `resetchannels`, nor `+client|tracking` after `+client` or
//!   `+@all`.
//! * Sentinels have no users, so set only `sentinelPassword`.
//!
//! # etcd
//! Recent releases show their version and size only to root. For any other user, `redlock doctor`
//! reports both as unknown.
//!
//! # ZooKeeper
//! A session lasts for `sessionTimeout` or the servers' `maxSessionTimeout`, whichever is shorter.
//! The latter is 40 s by default, which allows a TTL of 22 s.
//!
//! If the servers' disks can take more than 0.4 s to flush, calls can exceed the default node
//! timeout of at most 2 s. Set the node timeout to six times the slowest flush, and the TTL to four
//! times the node timeout: 5 s and 20 s for flushes of 0.8 s. ZooKeeper's command `mntr` reports
//! the slowest flush as `zk_max_fsynctime`, in milliseconds.
//!
//! # TLS providers
//! "TLS providers" in `docs/configuration.md` explains how to choose a cargo feature. The stores'
//! client libraries compile in these providers:
//!
//! | nodes | `tls` | `tls-aws-lc-rs` | `tls-no-provider` |
//! |---|---|---|---|
//! | Redis | ring | aws-lc-rs | ring |
//! | etcd, memcached | ring | aws-lc-rs | none |
//! | ZooKeeper | ring and aws-lc-rs | aws-lc-rs | aws-lc-rs |
//!
//! Only a ZooKeeper node installs a provider (the feature's), and only if none exists. The program
//! cannot install another one afterwards.
//!
//! ring lacks post-quantum key exchange. The command uses it if you build it with
//! `--no-default-features --features tls`.

use crate::LocksBuilder;

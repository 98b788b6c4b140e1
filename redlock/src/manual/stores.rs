//! Rare setups of the nodes, and details of single stores.
//!
//! `docs/stores.md` compares the stores, and [`backend`](crate::backend) describes each of them.
//! [Sentinel and Cluster](super::sentinel) and [managed servers](super::hosting) have their own
//! pages.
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
//! # Redis
//! * With many lock names, set `tracking-table-max-keys 100000`, or more if clients wait for more
//!   names at once. Redis can remember a name after its waiters have left, and the default limit
//!   allows about 160 MB of them.
//! * Without the permission `+client|id`, each wake-up connection leaves an `ACL LOG` entry.
//! * With TLS, a server at its `maxclients` closes new connections without giving a reason, so
//!   clients report "TLS failed". Check `rejected_connections` in its `INFO`.
//!
//! # Redis 6
//! A missing permission fails the first request that needs it, instead of `build`. Without
//! `+config|get`, a backup can cause a quarantine or `ACL LOG` entries.
//!
//! The ACL rule in `docs/configuration.md` is the same on every version, but on Redis 6.0:
//!
//! * Wake-ups need `+hello`, as on early releases of 6.2. `redlock doctor --try` shows whether they
//!   work.
//! * A rule cannot contain `&*` or `resetchannels`, nor `+client|tracking` after `+client` or
//!   `+@all`.
//! * Sentinels have no users, so set only `sentinelPassword`.
//!
//! # Stores without the restart guard
//! The restart guard cannot protect these nodes, so they are refused until you turn it off:
//!
//! | node | turn the guard off if | otherwise, stop its clients and use |
//! |---|---|---|
//! | a Redis Cluster, or a memcached with several `addrs` | a second holder after a restart is harmless | independent servers in `[lock.redlock]` |
//! | a directory in `/run/user`, or that of a login user in `/dev/shm` under systemd | that user lingers, so no logout removes it | a directory below `/run/lock` or `/var/lib` |
//! | a directory in `/tmp` or `/var/tmp` of a service with `PrivateTmp` or `DynamicUser` | no other program takes these locks | the same |
//!
//! # etcd
//! * `docs/stores.md` gives the TTL with which a leader survives etcd's own election. The command
//!   needs the longer one because its default stop margin is then 4.75 s. A TTL of 20 s allows a
//!   margin of up to 7.5 s, and longer TTLs may keep that ratio.
//! * Keep the default node timeout, because a lost renewal is only sent again after that time.
//! * Recent releases show their version and size only to root. For any other user, `redlock doctor`
//!   reports both as unknown.
//! * etcd rejects logins before `etcdctl auth enable`. If it closes every new connection, it may
//!   require a client certificate that it trusts (`certFile`, `keyFile`).
//! * It lengthens a short TTL to one and a half election timeouts, rounded up to seconds. With an
//!   election timeout of 5 s, a lock of 3 s stays for 8 s.
//! * It has one password per user. To change it, replace the clients' file first, and then
//!   immediately change the password.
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
//! With round trips near 1 s, also raise `connectTimeout`.
//!
//! Set `maxClientCnxns` to twice the number of clients on one machine, or more. The default is 60
//! per IP address, and a client can keep two connections after a failure.
//!
//! The login uses the `digest` scheme, so the servers must not require SASL. That scheme ties the
//! permissions of znodes to the password. To change it, stop the clients, and update the ACLs below
//! the prefix.
//!
//! # A directory
//! | error | cause | what to do |
//! |---|---|---|
//! | permission denied, for some names | Files belong to another user, such as root | Run `redlock doctor` as the clients' user. It prints the command that corrects them |
//! | a symbolic link | Links inside the directory are refused. Root also refuses a user's link *to* a directory of another owner | Replace the link, or give root the real path |
//! | "processes with another clock" | Their time namespace has other offsets | Give all containers the same offsets, or use another store |
//! | "a timestamp in the future", on macOS | The record dates from before a reboot | Stop all clients, and remove the folder `clock-any-0` from the directory |
//!
//! A client that needs space removes some files of released locks. Each `--local` user has a
//! separate directory, and cleans up only that one. To enlarge a tmpfs, use
//! `mount -o remount,size=50m,nr_inodes=50k /run/lock`.
//!
//! # Faults of the network
//! * **DNS is down.** Only running clients can connect, using the last known addresses. If their
//!   `/etc/nsswitch.conf` has `hosts: files dns myhostname`, as on RHEL, change it to
//!   `files myhostname dns`. Otherwise an outage looks like a deleted name.
//! * **A server seems frozen to some clients only.** Check the MTU on their route. A path that
//!   drops large packets still accepts connections.
//!
//! # TLS providers
//! "TLS providers" in `docs/configuration.md` explains how to choose a cargo feature.
//! `rustls::ClientConfig::builder()` panics if two providers are compiled in and none is installed
//! with `CryptoProvider::install_default`. The stores' client libraries compile in these providers:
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

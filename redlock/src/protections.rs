//! The safeguards of the library, each with a switch.
//!
//! Tests switch one safeguard off at a time, to prove that they notice its absence. With feature
//! `testing` this works at run time, without a second build. Without the feature the switches are
//! constants and cost nothing.

macro_rules! protections {
    ($($(#[doc = $doc:literal])+ $name:ident,)+) => {
        /// The safeguards that are switched on. By default that is all of them.
        #[cfg(feature = "testing")]
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct Protections {
            $($(#[doc = $doc])+ pub $name: bool,)+
        }

        #[cfg(feature = "testing")]
        impl Default for Protections {
            fn default() -> Self {
                Self { $($name: true,)+ }
            }
        }

        #[cfg(feature = "testing")]
        impl Protections {
            /// The names of all switches.
            pub const NAMES: &'static [&'static str] = &[$(stringify!($name)),+];

            /// All safeguards except this one. `None` if there is no switch with this name.
            pub fn without(name: &str) -> Option<Self> {
                let mut all = Self::default();
                match name {
                    $(stringify!($name) => all.$name = false,)+
                    _ => return None,
                }
                Some(all)
            }

            $(
                #[cfg_attr(not(feature = "redis"), allow(dead_code, reason = "some are of Redis alone"))]
                pub(crate) const fn $name(&self) -> bool { self.$name }
            )+
        }

        #[cfg(not(feature = "testing"))]
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
        #[allow(unreachable_pub)]
        pub struct Protections {}

        #[cfg(not(feature = "testing"))]
        #[allow(dead_code, clippy::unused_self)]
        impl Protections {
            $(#[inline] pub(crate) const fn $name(&self) -> bool { true })+
        }
    };
}

protections! {
    /// The clock is read again when a quorum has granted. If the round took longer than the TTL
    /// allows, the lock is not held.
    validity_check,
    /// The validity ends before the TTL does, by the drift allowance.
    drift_allowance,
    /// Every round uses a new owner token, not only every acquisition.
    fresh_owner,
    /// A node does not run an acquire or extend after its deadline.
    stale_deadline,
    /// A node releases a name only for its owner.
    release_owner_check,
    /// A node extends a name only for its owner.
    extend_owner_check,
    /// An extension never shortens the time that a node keeps a name.
    never_shorten,
    /// Nodes that did not reply to an acquire are released too, until they are certain to hold
    /// nothing.
    release_unknown,
    /// Requests that are still in flight when the caller has gone are followed to their end.
    adopt_stragglers,
    /// An extension counts only if the old validity has not ended by the time a quorum has replied.
    extend_in_time,
    /// The lock is lost at once if a majority of nodes says that it belongs to somebody else.
    lost_on_majority,
    /// A loss by expiry is reported shortly before the validity ends, not at its end.
    lost_ahead,
    /// A lock is held only if a quorum of nodes stores its fencing token, or a greater one.
    fence_quorum,
    /// A node follows a client's hint for a fencing counter only up to one second from its own
    /// time.
    fence_clamp,
    /// On memcached without the restart guard, tokens follow the client's wall clock, and a new
    /// counter starts ahead.
    fence_coarse_clock,
    /// An extension carries the fencing token, so that a node that has lost its counter stores it
    /// again.
    fence_extend,
    /// A repeated request with the same owner token does not advance the fencing counter again.
    fence_once,
    /// A request to one master of a Cluster is not settled by the reply of another master.
    settle_everywhere,
    /// A master is the one that most sentinels name, not the first one that any of them names.
    sentinel_majority,
    /// A node grants nothing if its marker is not the one that the client has judged.
    marker_check,
    /// A node that has lost its data grants no new locks until every lock that it may have
    /// forgotten has ended.
    quarantine,
    /// A quarantine counts from the creation of the marker, not from the start of the process.
    quarantine_from_marker,
    /// With `trustAof`, a restarted server keeps its marker only if it has replayed all of a
    /// recently signed append only file.
    aof_replay,
    /// After its quarantine, the fencing counters of a node start above those of the other nodes.
    fence_floor,
    /// If too few other nodes can provide a floor, a node is admitted one longest TTL after its
    /// quarantine, not at its end.
    late_admission,
    /// A provisional floor is raised when the other nodes are back. Until then no other floor
    /// relies on it.
    provisional_floor,
    /// An extension restores the lock on a node that has lost its data, or has not voted for a TTL.
    restore,
    /// An extension does not restore the lock on a node that has lost the key early, but not its
    /// other data.
    restore_new_only,
    /// A vote counts only while the clock of its node is trusted.
    clock_guard,
    /// A vote with a fencing token counts only if the clock of its node differs from the others by
    /// at most one longest TTL.
    near_clocks,
    /// If the clocks of a quorum jump forward together, the jump is taken off the validity of all
    /// locks, and new ones wait.
    own_clock,
    /// A `Locks` cannot be built on nodes that can lose locks.
    preflight,
    /// A hold ends when its lease is handed over, whatever happens to the lease later.
    handoff_hold,
    /// A lease is handed over only with enough validity for the next holder. Otherwise it is
    /// extended first.
    handoff_validity,
    /// Each holder of a lease has its own fencing token.
    handoff_token,
    /// A lease is handed over only a limited number of times and for a limited time, before other
    /// processes may ask for the lock.
    handoff_bound,
    /// Extensions of a lease carry the last token of its span, not the token of its current holder.
    fence_top,
    /// Before a campaign returns a leadership, it checks again that the leadership is still valid.
    campaign_recheck,
    /// A leader that steps down keeps its leadership until its work has returned.
    await_work,
    /// The work of a leader is ended before the validity of its leadership.
    stop_in_time,
    /// If the validity of a holder ends without a release, the nodes keep others out for the
    /// takeover delay.
    takeover_delay,
    /// A lock that its holder ends early stays on the nodes for its minimum hold time.
    at_least,
    /// A step of a holder's work starts only if the validity outlasts it.
    step_validity,
    /// An abandoned step delays the release for its stated time.
    step_delay,
    /// An admitted step defers the cancellation of its work until its stated end.
    step_finishes,
    /// A step also defers the end of the grace of each election around it.
    inner_step,
    /// In the second half of a shutdown, a step starts only if its stated time fits.
    step_fits,
    /// During a shutdown, a running step may take further locks.
    step_acquires,
    /// During a long step, every extension keeps the keys until the step's end.
    long_step_keys,
    /// A long step does not extend the validity beyond the longest TTL.
    long_step_validity,
    /// Work outside of a step is cancelled a margin before its validity ends.
    cancel_at_margin,
    /// A hold that ends within its stop margin keeps its keys for the remaining validity.
    margin_delay,
    /// A revocation takes a name only from the owner that it was meant for.
    revoke_seen,
    /// The keys of a revoked holder stay on the nodes until its work has stopped.
    revoke_keeps_out,
    /// A forced revocation releases its tombstones only after the holder's validity has ended.
    revoke_wait,
    /// The use of a lock removes the long keys that a release has missed.
    stray_removal,
    /// A long key is stray only after its owner's acquire round has ended.
    stray_round,
    /// A vote counts only if the node belongs to the client's node set, or to the next one while
    /// that is open to the client.
    node_set_epoch,
    /// A change of the node set is completed only if every node of the old set refuses its clients,
    /// or is permanently gone.
    node_set_closed,
    /// A change of the node set is completed only after everything that was granted to clients of
    /// the old set has ended.
    node_set_wait,
    /// When a change of the node set is completed, the fencing counters start above those of the
    /// old set.
    node_set_floor,
    /// A server that is reached under two addresses counts once.
    distinct_servers,
    /// A server without a valid marker becomes a member only at an address in the roster.
    roster,
    /// A server that returns to an address, after another one has served there, gets a quarantine.
    returned_server,
    /// A change of the node set is refused if the nodes know another list for one of its numbers.
    node_set_plan,
    /// A node is admitted one longest TTL after its quarantine during a change of the node set,
    /// too.
    late_admission_in_change,
    /// A query rules out a holder only with replies that count, and that meet the quorums of
    /// neighbouring node sets.
    query_sets,
    /// A change of the node set copies the period records of all prefixes.
    copy_all_periods,
    /// A client leaves a server when its host name, or the proxy of its only node, leads to another
    /// one.
    moved_name,
    /// A holder gives up its locks before a quarantine ends that a smaller `maxExpiration` has made
    /// too short.
    max_ttl_lowered,
    /// A node grants nothing to a reader while a writer has the name.
    reader_exclusion,
    /// A shared name expires with the latest end of its readers, not with that of the last request.
    reader_expiry,
    /// The release of a reader removes only its own entry.
    reader_release,
    /// The ends of readers are shifted if their key was written on another clock.
    reader_clock_shift,
    /// A period record is read from a quorum of nodes, and stored on one.
    period_quorum,
    /// A job is due only after every node has replied or timed out.
    period_read_all,
    /// Of the period records that were read, the one with the greatest version counts.
    period_latest,
    /// A node replaces a period record only with a greater version.
    period_order,
    /// The version of a period record follows the fencing token of its writer.
    period_token,
    /// A job starts only if its lock is still held after the record was read and written.
    period_recheck,
    /// A skipped job, and a change of the node set, copy the latest period record to the nodes that
    /// lack it.
    period_repair,
    /// A start that has failed or was cancelled takes its period record back.
    period_rollback,
    /// A period counts from the end of the last one only if that has just passed.
    period_slack,
    /// A vote counts only under a marker that the client has probed and judged.
    judged_votes,
    /// A client whose list mixes two fleets gives up its locks, also if a late node shows that.
    mixed_list,
    /// A member that has joined another fleet only loses its vote.
    stray_member,
    /// A running client gets no new lock from another fleet until the locks of its old fleet have
    /// ended.
    fleet_wait,
    /// The tokens that a running client gets from another fleet are above those of its old fleet.
    fleet_floor,
    /// A lease is lost when its client follows another fleet that has an admitted node.
    lease_fleet,
    /// A holder renews its locks as soon as it sees a new server.
    prompt_restore,
    /// Each process of a server must pass the preflight checks, not only the first at its address.
    process_check,
    /// A reply of Redis counts only for the call whose id it returns, not for the one whose turn it
    /// is.
    reply_id,
    /// Behind Sentinel, a grant counts only if no replica was promoted, and a renewal waits for the
    /// replicas.
    planned_failover,
    /// Behind Sentinel, a lock needs recent proof that its master has no successor, and a new
    /// master gets its marker only once most sentinels name it.
    no_successor,
    /// A lock that is restored on a single node is lost if the fencing counter shows that a rival
    /// has had it.
    rival_token,
    /// If the addresses of a node lead to different stores, only a store with a majority of them is
    /// used.
    one_store,
}

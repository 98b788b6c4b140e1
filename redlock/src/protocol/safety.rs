//! The audit guide, and the pure rules that prevent two holders.
//!
//! The code here has no I/O, lock or clock. `docs/internals/protocol.md` has the proofs and their
//! assumptions, and the [parent module](super) defines the terms. A full audit covers the
//! [rules](#rules), in the order of their table, and then the [files outside](#files-outside) that
//! apply them. The rest of the library can only refuse, delay or describe a lock: `explain`,
//! `telemetry`, `protocol/waiting`, the local queue and the options.
//!
//! # Where to start
//! Each list follows one question through the code. Paths are below `redlock/src`.
//!
//! **Why may a restarted node not vote?** It may have forgotten a lock that is still held, and could
//! complete a second quorum for it. The *restart guard* prevents that, unless a client turns it off.
//! 1. A node grants a new lock only with a *marker*, a key that a restart or a flush invalidates.
//!    `backend/redis/session/marker.rs` reads it, and `backend/redis/codec/scripts/acquire.lua`
//!    refuses without it.
//! 2. `protocol/safety/restart/guard.rs` gives such a node a new marker with a *quarantine*, in which
//!    it only renews locks. A client admits it once every forgotten lock has expired, by storing a
//!    *floor* above all earlier fencing tokens. That takes twice as long if too few nodes reply.
//! 3. `protocol/safety/aof.rs` has the one kind of restart that needs no quarantine, and its limits.
//! 4. The client checks each grant too, in `protocol/safety/validation.rs`. It needs a known marker,
//!    a trusted clock, and a process whose settings have passed `protocol/safety/assess.rs`.
//!
//! **When does a dropped guard release its lock?** At once, unless its work may still take effect.
//! 1. `api/guard.rs` passes the lease to `engine/hold/lease_guard.rs`.
//! 2. `protocol/safety/lease/guard_end.rs` decides whether running work, a timer or a local waiter
//!    gets the lease, or whether it is released now. `handoff.rs` beside it has the rule for waiters.
//! 3. `protocol/safety/ending.rs` decides whether the keys may go, or must be left to expire.
//! 4. `protocol/safety/session/account.rs` names the nodes that may have a key, and `release.rs`
//!    beside it repeats the release until none has.
//!
//! # Switches and tests
//! A *switch* turns one rule off in builds with the feature `testing`. Doing so makes one of the
//! scenarios in the same table row fail on real servers. `cargo chaos mutants` shows which one. The
//! simulation fails too if it can cause the fault: `tests/simulation/src/simulation/known_seeds.rs`
//! has a seed for each such switch.
//!
//! `./run-tests --all TEST` runs a test. Debug builds also assert the invariants of leases, rounds
//! and verdicts at each transition, so every simulated run checks them.
//!
//! # Rules
//! | rule | function | switch | test |
//! |---|---|---|---|
//! | **quorum** | | | |
//! | A quorum is at least a majority | `Quorum::new` | | `any_two_quorums_of_a_node_set_share_a_node` |
//! | Each node has one vote in a round | `VoteTally::record` | | `tally_matches_a_plain_count` |
//! | Validity counts from before the request, less the drift | `DriftFactor::valid_until` | `drift_allowance` | `scenarios::fast_nodes` |
//! | A token counts once a quorum stores it | `Fencing::token` | `fence_quorum` | `scenarios::token_of_a_minority` |
//! | **session** | | | |
//! | A late quorum grants nothing | `Round::is_late` | `validity_check` | `scenarios::late_replies` |
//! | An extension never revives a lock | `LockSession::conclude` | `extend_in_time` | `scenarios::late_extension` |
//! | A lock is lost when no quorum can have it | `Round::conclusion` | `lost_on_majority` | `scenarios::deleted_and_taken` |
//! | An extension creates a key only in an incarnation that never granted it, or whose grants have expired | `NodeAccount::may_restore` | `restore`, `restore_new_only` | `scenarios::rolling_restart`, `scenarios::deleted_and_held_in_between` |
//! | A release repeats until no request can take effect | `NodeAccount::is_settled` | `release_unknown`, `adopt_stragglers` | `scenarios::lost_reply`, `scenarios::dropped_acquire`, `settled_session_leaves_nothing` |
//! | After finished work, `run` reports a loss only if the key is missing from nodes that grant locks, within the validity | `LockSession::proves_loss` | | `only_keys_that_are_missing_from_granting_nodes_prove_a_loss` |
//! | **lease** | | | |
//! | A holder learns of a loss before the validity ends | `LeaseMachine::lost_at` | `lost_ahead` | `scenarios::told_late` |
//! | A lock that is restored on a single node is lost if another client took a fencing token in between | `LeaseMachine::shows_rival` | `rival_token` | `scenarios::restarted_and_held_in_between` |
//! | A shutdown releases only leases that were not delivered to a caller | `LeaseMachine::apply` | | `within::lifecycle` |
//! | A handoff ends the old hold, and draws a new token | `LeaseMachine::offer`, `LeaseMachine::end_of` | `handoff_hold`, `handoff_token`, `handoff_bound` | `scenarios::handed_over`, `scenarios::handed_over_for_ever` |
//! | The next hold begins with at least half of its TTL left | `LeaseMachine::begin` | `handoff_validity` | `scenarios::handed_over_late` |
//! | A reader's lease is never handed off | `Terms::handoffs` | | `within::sharing` |
//! | Extensions carry the last token of the span | `LeaseMachine::token_to_store` | `fence_extend`, `fence_top` | `scenarios::forgotten_counters`, `scenarios::forgotten_span` |
//! | **ending** | | | |
//! | A guard that ends leaves its lease to its work tokens, to a delay or to a local waiter, in that order. Only otherwise is it released at once | `LeaseMachine::end_guard` | | `tokens_outrank_a_delay_and_a_delay_outranks_a_waiter` |
//! | In two groups of nodes, the stop margin and an outage of either apply to both leases | `LeaseMachine::share_outage` | | `stop_margin_of_one_group_delays_the_release_in_the_other`, `outage_of_one_group_keeps_the_takeover_delay_in_the_other` |
//! | A loss never releases a delivered lease. Its holder does, unless its work was cut short with a takeover delay or may still take effect | `ending::may_release` | `takeover_delay`, `revoke_keeps_out` | `only_finished_work_releases_its_keys`, `scenarios::leader_killed`, `scenarios::revoked_while_working` |
//! | With a takeover delay, work that ends while its latest renewal has failed counts as cut short | `ending::may_release` | | `work_that_ends_in_an_outage_counts_as_cut_short` |
//! | The keys stay for the minimum hold time | `ending::may_release` | `at_least` | `scenarios::job_runs_twice` |
//! | **step** | | | |
//! | A step starts only if the validity outlasts its stated time | `step::may_start` | `step_validity` | `scenarios::cut_off_between_steps` |
//! | An abandoned step keeps the lock for its stated time | `step::release_time`, `ending::may_release` | `step_delay` | `scenarios::late_write` |
//! | A long step starts only after a quorum keeps its keys for its stated time, and each extension asks for the rest | `LeaseMachine::begin_long_step`, `LeaseMachine::request_cover`, `step::ttl_until` | `long_step_keys` | `scenarios::cut_off_in_long_step` |
//! | Keys that a refused long step has prolonged are released only when they would have expired without it | `LeaseMachine::surplus_release_at` | | `keys_of_a_step_that_never_began_are_released_when_they_would_have_expired` |
//! | The validity of a long step stays within `maxExpiration` | `LeaseMachine::round_times` | `long_step_validity` | `scenarios::amnesia_in_long_step` |
//! | **stop** | | | |
//! | Work outside of a step is cancelled a margin before the validity ends | `WorkState::out_of_time_at` | `cancel_at_margin` | `scenarios::write_in_flight` |
//! | An admitted step defers the cancellation, and the grace | `OwnSteps::defer_until` | `step_finishes` | `scenarios::deploy_during_step` |
//! | A step also defers the cancellation by each `run` around it, and none starts once that is due | `InnerSteps::defer_until`, `LeaseMachine::begin_inner_step` | `inner_step` | `scenarios::deploy_during_inner_step` |
//! | In the second half of a shutdown, a step starts only if its stated time fits | `Draining::refuses_from` | `step_fits` | `scenarios::step_at_the_end_of_a_shutdown` |
//! | A hold that ends within the stop margin keeps its keys for the remaining validity | `LeaseMachine::end_within_margin` | `margin_delay` | `scenarios::release_within_margin` |
//! | **validation, query** | | | |
//! | Rounds and queries count only a `Validated` reply, which no other module can construct | `validation::validate_reply` | | `reply_that_was_not_validated_proves_nothing` |
//! | A server counts once | `validation::validate_reply` | `distinct_servers` | `scenarios::address_moves_to_member` |
//! | A vote counts only in the client's node set, or the open next one | `restart::mismatch_except_fleet` | `node_set_epoch` | `scenarios::replaced_node` |
//! | A missing reply never means "nobody" | `Snapshot::is_held_by_nobody` | | `deciding_silent_node_means_unknown` |
//! | The nodes that answer a query intersect every quorum of the previous and the next node set | `validation::witnesses` | `query_sets` | `scenarios::query_during_change` |
//! | **restart** | | | |
//! | A new incarnation gets a quarantine | `RestartGuard::next_mark` | `quarantine` | `scenarios::amnesia` |
//! | A marker with different settings is overwritten only if the client's settings prevail | `Support::of`, `Support::overrules` | | `wrong_markers_give_way_as_the_table_says` |
//! | After a quarantine, a node's counters start above every earlier token | `restart::floor`, `restart::must_wait` | `fence_floor` | `scenarios::forgotten_tokens` |
//! | A floor derived from the clock requires a longer wait, and is provisional | `RestartGuard::provisional_admission` | `late_admission`, `late_admission_in_change`, `provisional_floor` | `scenarios::absent_tokens`, `scenarios::restart_during_change`, `scenarios::absent_tokens_back` |
//! | A quarantine that is too short is noticed in time | `ShortQuarantines::observe` | `max_ttl_lowered` | `scenarios::short_quarantine` |
//! | A holder relies on a `maxExpiration` read from the nodes for 30 s at most | `MaxTtlSource::reliable_part` | | `learnt_max_ttl_is_relied_on_up_to_the_default` |
//! | Nodes without markers grant no new lock if a marker has a longer `maxExpiration`, and none has agreed with the client | `Verdicts::short_quarantine` | | `late_marker_shows_that_the_other_quarantines_are_short` |
//! | **marker_change** | | | |
//! | No request ends a quarantine before its time, except that of `init`. None lowers a floor | `marker_change::changed` | | `provisional_admission_waits_beyond_the_quarantine`, `every_change_keeps_the_incarnation_and_the_greater_floor` |
//! | **assess, process** | | | |
//! | A server votes only after an examination that has found no hazard | `assess::assess` | | `only_an_examined_server_without_a_hazard_votes` |
//! | That examination covers only its own process, because a restart can change any setting | `process::is_checked` | | `checks_cover_only_their_processes` |
//! | No client starts with an address that leads to other servers than intended | `assess::may_start_without_unfit` | | `client_starts_without_a_minority_that_is_no_worse_than_down` |
//! | **shared_name** | | | |
//! | A Redis master or memcached has no vote if its host name also leads to another one when the client first connects | `Others::rival` | | `one_other_server_behind_a_name_is_a_rival` |
//! | **addresses** | | | |
//! | If the addresses of a node lead to different stores, only a store with a majority of them counts | `Agreement::of` | `one_store` | `scenarios::two_clusters` |
//! | A known stray does not win when the other addresses fail | `LastSeen::complete`, `History::complete`, `Overruled::contains` | | `division_lasts_until_all_addresses_agree`, `failed_members_outvote_a_reinstalled_one` |
//! | **announced** | | | |
//! | Behind Sentinel, a server has no vote if most sentinels see another process at its address | `ReachedMaster::recognize` | | `only_a_sighting_during_its_uptime_casts_doubt_on_a_master` |
//! | A server at a Cluster's address has no vote if it belongs to another Cluster, or to none | `ReachedMember::recognize` | | `member_is_refused_only_outside_a_cluster_that_still_exists` |
//! | **replacement** | | | |
//! | If a store that has no marker loses its data, a client that notices waits for the old locks to expire | `Timeline::record`, `replacement::has_lost_id`, `QuarantineTimer::left` | | `other_store_or_fallen_revision_is_one_loss` |
//! | etcd and ZooKeeper grant nothing until their id is as old as the longest lock | `QuarantineTimer::record_id` | | `new_client_waits_until_the_id_is_old_enough` |
//! | **eviction** | | | |
//! | A server that is found to evict grants no new lock, until it has stopped and every validity from before has ended | `Eviction::after_check`, `Eviction::risk`, `validation::validate_eviction` | | `evicted_locks_end_before_the_next_grant`, `server_that_begins_to_evict_only_renews` |
//! | A memcached without `-M` grants a new lock only if its counters, read after the write, show no eviction | `eviction::may_have_evicted` | | `only_zero_counters_rule_out_an_eviction` |
//! | **balancer** | | | |
//! | A memcached whose connections reach several processes in turn has no vote | `Sightings::record` | `one_store` | `conflict_ends_only_after_many_equal_connections` |
//! | **aof** | | | |
//! | With `trustAof`, a restart skips the quarantine only after a complete replay of a recently signed AOF | `aof::judge_aof` | `aof_replay` | `scenarios::idle_clone` |
//! | **failover** | | | |
//! | Behind Sentinel, a grant counts only if no replica that has left was promoted | `ReplicaSet::decide`, `Suspect::decide`, `SentinelEvidence::of` | `planned_failover` | `scenarios::promoted_replica` |
//! | A refused connection or a restart never overrides a sentinel's report | `Suspect::is_cleared`, `SentinelReport::replaces` | `planned_failover` | `every_order_is_safe_or_refused_or_a_stated_limit` |
//! | A renewal waits until each replica has acknowledged it | `Follower::decide` | `planned_failover` | `only_a_renewal_waits_for_every_replica` |
//! | A lock ends within `max_ttl` of a proof that its master had no successor. A successor's quarantine begins only once most sentinels name it | `Succession::proves`, `Succession::may_get_marker` | `no_successor` | `scenarios::isolated_master`, `no_proof_is_later_than_the_successors_marker` |
//! | If that proof is too old for a key's whole time, the difference is taken off the round's validity | `Succession::deduction`, `Round::deduct` | `no_successor` | `age_of_the_proof_is_deducted_up_to_the_leeway`, `greatest_deduction_shortens_the_validity` |
//! | No such deduction reaches into a minimum hold time or a long step | `LeaseMachine::leeway` | | `minimum_hold_time_stays_covered`, `long_step_stays_covered` |
//! | Sentinels count by their ids, against the greatest number that they report | `Census::record`, `Census::named_by` | `no_successor` | `no_seed_gives_two_holders`, `each_flaw_gives_two_holders` |
//! | A replica that was away proves nothing for `max_ttl` | `Attachment::observe`, `Attachment::counts` | `no_successor` | `no_seed_gives_two_holders`, `each_flaw_gives_two_holders` |
//! | Without a majority of sentinels, a master counts only if each other named one is the same server, replaced or gone | `Choice::of`, `Claim::replaces`, `Claim::is_gone` | `one_store` | `independent_masters_need_a_majority` |
//! | **clocks** | | | |
//! | A node whose clock has moved loses its vote | `Clocks::trust`, `RestartGuard::after_clock_move` | `clock_guard` | `scenarios::clock_jump` |
//! | If a quorum of clocks moves forward, their gain is taken off every validity, and new locks wait | `Clocks::gain`, `LeaseMachine::shorten`, `RestartGuard::after_own_clock_move` | `own_clock` | `scenarios::clocks_jump_together` |
//! | A clock whose move was handled renews locks, but grants no new ones yet | `validation::validate_clock` | | `handled_jump_stops_only_new_locks_if_the_clock_agrees` |
//! | After a slight setback, new locks wait until the clock has caught up | `Clocks::forget` | | `only_a_slight_setback_is_waited_out` |
//! | A node whose clock is far from the others cannot issue fencing tokens | `RestartGuard::clock_too_far` | `near_clocks` | `scenarios::absent_clock` |
//! | A node whose clock is far ahead stays in quarantine, and its time raises no floor | `RestartGuard::is_far_ahead`, `restart::without_times` | | `clock_that_is_far_ahead_raises_no_floor_and_ends_no_quarantine` |
//! | **coarse_clock** | | | |
//! | On memcached without the restart guard, a lost counter starts ahead of the client's wall clock | `coarse_clock::token_time`, `coarse_clock::lead` | `fence_coarse_clock` | `scenarios::memcached_tokens` |
//! | **long_keys** | | | |
//! | A new node set settles only if each key that outlasts `maxExpiration` is on a quorum of it, or blocks nobody | `long_keys::time_without_quorum` | | `new_set_does_not_settle_while_a_long_key_lacks_its_quorum` |
//! | A rolling restart goes on only if each such key has a node to spare | `long_keys::time_without_spare` | | `restart_needs_a_spare_key_or_a_quarantine_that_covers_the_rest` |
//! | **stamp, strays** | | | |
//! | The age of a key allows for rounding and drift | `Stamp::certain_age` | | `certain_age_allows_for_rounding_and_drift` |
//! | Any client removes a long key once a quorum has lacked its owner twice | `Suspects::observe`, `strays::is_outvoted` | `stray_removal` | `scenarios::missed_release`, `key_is_stray_only_if_a_quorum_lacks_its_owner` |
//! | It does so only after the owner's acquire round has ended | `strays::rest_of_round` | `stray_round` | `scenarios::slow_long_acquire` |
//! | **membership** | | | |
//! | Only an address in the roster gets a marker | `membership::judge`, `RosterCheck::excludes` | `roster` | `scenarios::edited_list` |
//! | A server that returns to an address gets a quarantine | `ServerHistory::has_returned` | `returned_server` | `scenarios::server_returns` |
//! | A node leaves a divided fleet only if its own part cannot form a quorum | `membership::may_unite` | | `past_faults::client_without_a_quorum_disturbs_none` |
//! | Each node set number identifies exactly one list | `Proposal::validate` | `node_set_plan` | `scenarios::two_plans` |
//! | A change begins only after the previous one | `View::validate_previous_change` | | `change_begins_only_after_the_previous_one` |
//! | Every node that stays refuses old clients, or is gone | `View::validate_presence` | `node_set_closed` | `scenarios::added_nodes` |
//! | The new set settles only after the old locks expire, and issues higher tokens | `View::closure`, `View::floor_after` | `node_set_wait`, `node_set_floor` | `scenarios::removed_holders`, `scenarios::removed_tokens` |
//! | **verdict, process, fleet** | | | |
//! | A grant counts only under a marker that was probed and judged | `Verdicts::of`, `Verdicts::record_probe`, `validation::validate_membership` | `judged_votes` | `scenarios::late_stranger` |
//! | It counts only from a process that has passed the preflight checks | `process::is_checked` | `process_check` | `scenarios::eviction_returns` |
//! | A mixed list stops its client, and a stray member only loses its vote | `OurFleet::classify`, `Findings::decide` | `mixed_list`, `stray_member` | `scenarios::mixed_list`, `scenarios::stray_member` |
//! | Another fleet counts only after the old locks expire, and must issue higher tokens | `Home::is_founded_in_place`, `Home::outlast_old_fleet` | `fleet_wait`, `fleet_floor` | `scenarios::blue_green`, `scenarios::blue_green_tokens` |
//! | A lease ends if the new fleet may have granted its lock | `Home::may_have_granted` | `lease_fleet` | `scenarios::init_beside_holder` |
//! | A holder renews as soon as a new server votes | `Verdicts::record_verdict` | `prompt_restore` | `scenarios::init_before_renewal` |
//! | **period** | | | |
//! | Every read shares a node with every earlier write | `period::is_quorum`, `period::awaited_nodes` | `period_quorum`, `period_read_all` | `scenarios::record_on_minority`, `scenarios::record_on_slowest` |
//! | The greatest version counts, and is copied | `Reading::latest`, `Reading::repair` | `period_latest`, `period_repair` | `scenarios::reset_undone`, `scenarios::period_forgotten` |
//! | A job starts only under its lock, whose token is the version | `period::validate_lock`, `Reading::next_version` | `period_recheck`, `period_token` | `scenarios::paused_starter`, `scenarios::record_on_minority` |
//! | A period counts from the end of the last one only if that has just passed | `Reading::without_gap` | `period_slack` | `scenarios::schedule_after_a_pause` |
//! | No period starts on nodes that all lose their records in one restart or reboot | `period::total_loss` | | `records_are_lost_only_if_one_event_erases_every_copy` |
//! | A holder gives back only its own period | `period::cancellation`, `period::is_outranked` | | `cancellation_ends_only_its_own_start` |
//! | A late success never replaces the record of a later holder | `Reading::start`, `period::confirms_success` | | `success_is_confirmed_by_its_own_record_or_a_later_one` |
//! | **revoke** | | | |
//! | A revocation writes only if it can stop every possible holder | `revoke::targets` | | `every_possible_holder_is_a_target` |
//! | Tombstones are released only after enough nodes have had them for `maxExpiration`, without a gap | `Countdown::observe` | `revoke_wait` | `scenarios::forced_too_early` |
//! | That wait is as long as the holder's own longest validity, unless the nodes prove its end | `force::max_validity`, `LeaseMachine::stamp` | | `validity_is_known_only_from_a_stamp_or_a_marker`, `validity_has_ended_if_a_node_of_every_quorum_has_granted_nothing_for_that_long` |
//! | A tombstone outlasts the key | `Revocation::missing_tombstones` | | `tombstone_outlasts_the_key_and_spares_others` |
//!
//! # Files outside
//! The engine collects the evidence for these rules, and keeps the order of their steps. A fault in
//! these files can cause two holders too. The tables cover the library on Redis. They leave out the
//! reading of the configuration, and the dependencies.
//!
//! | file | check | switch | test |
//! |---|---|---|---|
//! | `id/time.rs`, `id/owner_token.rs`, `id/owner.rs`, `id/name.rs`, `id/slot.rs`, `id/fencing_token.rs`, `id/period.rs`, `protocol/node_mask.rs` | Arithmetic saturates. Different owners, names and slots never compare as equal | | |
//! | `id/marker.rs`, `id/mark.rs`, `id/roster.rs`, `engine/fleet/roster.rs`, `engine/fleet/monitor/roster.rs` | A roster only grows, merges within one fleet, and changes by compare-and-set | | |
//! | `protections.rs`, `engine/settings.rs`, `api/builder/max_ttl.rs` | Every switch is on, and the rules get the configured values | | |
//! | `api/builder/unguardable.rs` | While the restart guard is on, no client starts with a built-in node that lacks it | | |
//! | `api/lock/request.rs` | No TTL or hold time exceeds `maxExpiration`, so no validity does. Every quarantine depends on that | | |
//! | `api/guard.rs`, `api/guard/held.rs`, `api/guard/groups.rs`, `api/lock/two_groups.rs`, `api/lock/several.rs`, `api/groups.rs`, `api/groups/rendezvous.rs` | A guard reads its own hold. A lock in two groups is valid only in both, with one token | | |
//! | `engine/hold/lease.rs`, `engine/hold/lease/acquire.rs`, `engine/hold/lease/extend.rs`, `engine/hold/lease/release.rs`, `engine/hold/lease/requests.rs`, `engine/hold/lease/replies.rs`, `engine/hold/lease/subscription.rs` | A round reads the clock before it sends, and `handle` reads it under the mutex. Replies become events | | |
//! | `engine/hold/lease/handle.rs`, `engine/hold/lease/handle/steps.rs`, `engine/hold/lease/handle/work.rs`, `engine/hold/lease/state.rs` | A holder reads and changes only its own hold, and wakes when the machine says so | | |
//! | `engine/fleet/monitor.rs`, `engine/fleet/monitor/clocks.rs`, `engine/fleet/voting/verdicts.rs`, `engine/fleet/voting/restart_guard.rs`, `engine/hold/open_leases.rs`, `engine/hold/schedule.rs`, `engine/hold/renewal.rs` | A short quarantine or a change of fleet ends every lease, and a jump of the client's clock shortens it. Leases that are being acquired end | | |
//! | `api/cancel.rs`, `api/repeat.rs`, `api/election/runner.rs`, `api/lock/schedule/role.rs` | Work is dropped before its lock is released, and is not polled after its deadline | | |
//! | `api/working.rs`, `api/supervision.rs`, `engine/hold/work.rs`, `engine/hold/lease/handle/tokens.rs` | No hold is released or handed off while one of its work tokens lives | | |
//! | `api/lock/deliver.rs`, `api/lock/merge.rs` | A guard is delivered only after its times are restarted and its period is recorded. Two requests for one lock get the stronger protection | | |
//! | `api/step.rs`, `api/stop.rs`, `api/scope.rs` | A step takes its work token before the checks, and records that it is abandoned before it drops the token. Each `run` around it knows of it | | |
//! | `engine/core/shutdown.rs`, `engine/open_steps.rs`, `api/lock/in_step.rs` | During a shutdown, only a running step takes further locks | `step_acquires` | `scenarios::transfer_during_deploy` |
//! | `engine/acquire/round.rs` | Each round has a new owner token | `fresh_owner` | `scenarios::earlier_round` |
//! | `engine/hold/lease_guard.rs`, `engine/hold/lock_key.rs` | A lease has one owner, goes where the machine decides, and begins a hold only for a caller of its own lock | | |
//! | `engine/fleet/driver.rs`, `engine/dispatch.rs`, `engine/dispatch/submit.rs`, `engine/fleet/requests.rs` | A reply keeps its node's index, a timeout has an unknown effect, and a skipped request has none | | |
//! | `engine/fleet/voting/replies.rs`, `engine/fleet/voting/restart_guard/evidence.rs`, `engine/fleet/voting/restart_guard/probes.rs` | Every vote passes `validate_reply`, with the facts of its own server | | |
//! | `engine/fleet/monitor/quarantine.rs`, `engine/fleet/monitor/init.rs` | The roster precedes the marker, and the quarantine precedes the floor. Only `init` and `trustAof` skip it | | |
//! | `engine/node_set.rs`, `engine/node_set/admission.rs`, `engine/node_set/lists.rs`, `api/builder/node_set.rs` | The order is plan, list, marker, wait | | |
//! | `engine/query/inspect.rs`, `engine/query/inspect/rounds.rs`, `engine/query/inspect/list.rs`, `engine/query/inspect/long_keys.rs`, `engine/revoke.rs`, `engine/revoke/targets.rs` | Replies become a `Snapshot` | | |
//! | `engine/strays.rs`, `engine/stray_checks.rs`, `engine/hold/description.rs` | Only the keys of a stray owner are released, and a stamp is read as it was written | | `stored_form_of_a_stamp_is_stable` |
//! | `engine/period.rs`, `engine/period/register.rs`, `engine/period/copy.rs`, `engine/period/refill.rs`, `api/lock/period.rs` | A failed start is taken back. A readmission and a change of the node set copy all records | `period_rollback`, `copy_all_periods` | `scenarios::record_on_minority`, `scenarios::period_of_other_prefix` |
//! | `api/builder/connect.rs`, `engine/fleet/voting/restart_guard/mismatches.rs`, `engine/fleet/voting/vetting.rs`, `engine/fleet/voting/checked_processes.rs`, `engine/fleet/voting/examine.rs`, `engine/fleet/voting/rechecks.rs`, `node/finding.rs` | No node votes before the preflight checks | `preflight` | `scenarios::evicting_nodes` |
//! | `api/election/win.rs`, `api/election/term.rs`, `api/election/leadership.rs` | A leader's work lies within its lease | `campaign_recheck`, `await_work`, `stop_in_time` | `scenarios::phantom_win`, `scenarios::leader_steps_down`, `scenarios::leader_cut_off` |
//! | `env/clock.rs`, `env/timer.rs`, `env/real.rs`, `env.rs`, `env/process.rs` | The clock and the timers count suspend time. Owner tokens are random. A forked child holds nothing | | |
//!
//! Every store must fulfil the contract in `node.rs`, which `testing::conformance` checks. The
//! files below implement it for Redis. The other stores describe their contracts and limits on
//! their own pages in `backend`.
//!
//! | file | check | switch | test |
//! |---|---|---|---|
//! | `node.rs`, `node/request.rs`, `node/reply.rs`, `node/clock.rs`, `backend/redis/node.rs` | The contract. Converting a deadline to the node's time never makes it later | | |
//! | `backend/redis/node/connect.rs`, `backend/redis/session/state.rs`, `backend/redis/session/server_reads.rs`, `backend/redis/session/handshake.rs`, `backend/redis/codec/server_info.rs`, `backend/redis/session/script_loading.rs` | A session reads the ids, then the marker, and loads its scripts only into that process. It reads the process id again after its last reading | | |
//! | `backend/redis/session/failover.rs` | A plain server has no `Failover`. Behind one, a grant can only be refused or delayed | | |
//! | `backend/redis/codec/scripts.rs` | Each script contains its process and marker. `acquire.snapshot` shows one as it runs | | |
//! | `backend/redis/codec/keys.rs`, `backend/record/main_key.rs`, `backend/redis/node/request.rs`, `backend/redis/codec/operation.rs`, `backend/redis/codec/script_call.rs`, `backend/redis/codec/packed.rs` | A name has one key, and a TTL is never rounded down | | |
//! | `backend/marker/marker_text.rs`, `backend/redis/session/roster.rs`, `backend/redis/codec/scripts/roster.lua` | Markers and rosters change by compare-and-set, and no quarantine ends early | | |
//! | `backend/redis/session/preflight.rs`, `backend/redis/session/preflight/judge.rs`, `backend/redis/session/preflight/settings.rs` | An examination reports eviction, a member of a Cluster, and a missing id | | |
//! | `backend/redis/codec/scripts` | Only the owner changes a key, in time, and never shortens it | `stale_deadline`, `release_owner_check`, `extend_owner_check`, `never_shorten`, `revoke_seen` | `scenarios::delayed_request`, `scenarios::late_release`, `scenarios::deleted_and_taken`, `scenarios::shortened`, `scenarios::revoked_too_late` |
//! | `backend/redis/codec/scripts` | A counter rises once for each owner, and stays near the clock | `fence_once`, `fence_clamp` | `scenarios::twice`, `scenarios::wrong_hint` |
//! | `backend/redis/codec/scripts` | Readers exclude writers, each until its own end | `reader_exclusion`, `reader_expiry`, `reader_release`, `reader_clock_shift` | `scenarios::reader_after_writer`, `scenarios::short_reader`, `scenarios::reader_leaves`, `scenarios::readers_of_other_clock` |
//! | `backend/redis/codec/scripts`, `backend/redis/transport/connection/batch.rs`, `backend/redis/transport/connection/encoded.rs`, `backend/redis/codec/script_reply/batch.rs` | A batch does what its single scripts would do. The tests `redis_node::batches` compare them | | |
//! | `backend/redis/session/marker.rs` | A marker is valid only with both ids of the server, which detects a restart. A counter bound from plain reads is at least that of `probe.lua`, and needs the same marker before and after them | | |
//! | `backend/redis/session/aof.rs`, `backend/redis/codec/scripts/lib/bulk.lua` | Only an independent, guarded server that replays every command gets `MSETEX`. A replay that drops it loses the marker. A run grants each name once. The tests `batches::bulk` and `rules::bulk` check that | | |
//! | `backend/redis/session/aof.rs`, `backend/redis/codec/scripts/sign.lua` | Only with `trustAof`: only a durable process gets a valid signature, and only in its AOF. I/O threads are durable only on measured versions | | |
//! | `backend/redis/node/restart_guard.rs`, `backend/redis/session/carry_over.rs` | A node grants only with the marker that the client has judged. A marker with an outdated replication id counts only after a check for lost data | `marker_check`, `quarantine_from_marker` | `scenarios::flush` |
//! | `backend/redis/codec/call_id.rs`, `backend/redis/transport/connection/matching.rs`, `backend/redis/codec/scripts/echo.lua` | A reply counts only for the call whose id it returns, or that its echo follows. The tests `hostile::order` lose, repeat and swap replies | `reply_id` | `scenarios::repeated_reply` |
//! | `backend/redis/transport/connection.rs`, `backend/redis/transport/connection/output.rs`, `backend/redis/transport/connection/queue.rs`, `backend/redis/transport/connection/resp.rs`, `backend/redis/transport/connection/reader.rs` | Operations are sent in order, and each gets its own reply, also in a batch | | |
//! | `backend/redis/codec/reply.rs`, `backend/redis/codec/script_reply.rs`, `backend/redis/codec/script_reply/decode.rs`, `backend/redis/node/callback.rs` | Only an exact reply is a grant, and it names the marker and the process of its session | | |
//! | `backend/redis/codec/counter_value.rs`, `backend/redis/codec/readers.rs`, `backend/redis/node/list.rs` | A query shows every reader and every name, and a stamp only with its own owner | | |
//! | `backend/redis/node/outcome.rs`, `backend/redis/codec/reasons.rs` | A failed request counts as having no effect only if it was never sent, or its reply proves that | | |
//! | `backend/redis/node/noscript_retry.rs` | A request is repeated only in the same process and incarnation, and only if it creates no lock | | |
//! | `backend/redis/codec/scripts/period.lua`, `backend/redis/node/period.rs` | Only a greater version replaces a record | `period_order` | `scenarios::late_record` |
//! | `backend/connection/dial/other_addresses.rs`, `backend/redis/node/address_check.rs` | The first connection compares the masters at all addresses of its host name. The tests `connecting::shared_names` show it | | |
//! | `backend/connection/dial/moves.rs`, `backend/connection/dial/names/takeover.rs`, `backend/connection/dial/switches.rs`, `backend/connection/silence/ttls.rs`, `backend/redis/node/route_check.rs` | A client leaves a server whose name has moved. With only one node, it uses neither server while a proxy leads new connections past the old one. The tests `connecting::proxies` show that | `moved_name` | `scenarios::name_moves` |
//!
//! # Sentinel, Cluster and other stores
//! A quorum of plain Redis servers runs none of this code, so its audit can skip these files and
//! their rules.
//!
//! | setup | further file | check | switch | test |
//! |---|---|---|---|---|
//! | all but plain Redis | `protocol/safety/addresses.rs`, `protocol/safety/addresses`, `protocol/safety/announced.rs`, `protocol/safety/announced`, `protocol/safety/failover.rs`, `protocol/safety/failover`, `protocol/safety/replacement.rs`, `protocol/safety/balancer.rs`, `protocol/safety/coarse_clock.rs` | The rules of these names above | | |
//! | Cluster | `backend/redis/cluster/seeds.rs`, `backend/redis/cluster/members.rs`, `backend/redis/cluster/refresh.rs` | The slots come from the Cluster on which the seeds agree | | |
//! | Sentinel, Cluster | `backend/redis/sentinel/identity.rs`, `backend/redis/cluster/identity.rs` | A new connection gets no session if its server is a stranger. The tests `topology::announced` show it | | |
//! | Sentinel, Cluster | `backend/redis/start.rs`, `backend/redis/node/reconnect.rs` | A node gets its `Failover`, and runs it | | |
//! | Sentinel, Cluster | `backend/redis/sentinel.rs`, `backend/redis/sentinel/replies.rs`, `backend/redis/cluster.rs`, `backend/redis/cluster/map.rs` | Requests reach the right master | `sentinel_majority`, `settle_everywhere` | `scenarios::stale_sentinel`, `scenarios::moved_slot` |
//! | Sentinel | `backend/redis/sentinel` | Each grant is decided by a listing that follows it on the same connection, and fails if the master is isolated. The tests `topology::switchover`, `topology::replicas` and `topology::isolation` show it | | |
//!
//! # The command
//! `redlock run` and `elect` must stop their child command before its lock ends. The *front* is the
//! process that the user starts, and the *keeper* is a second process that holds the lock. Read
//! these files of `redlock-cli/src/supervise` in order.
//!
//! | source | check | tests |
//! |---|---|---|
//! | `options/margins.rs` | SIGTERM, SIGKILL and the front's deadline lie within the validity | `margins::` |
//! | `keeper/lifecycle.rs`, `keeper/stop.rs` | Pure. The kill is ordered before the validity ends. A valid lock is kept while a process runs, except after `--close` | `lifecycle::` |
//! | `keeper.rs`, `keeper/supervisor.rs` | The events of the lock come first, and each action is carried out | `run::loss` |
//! | `keeper/lifecycle.rs` | A command that was cut short is reported to the library, which applies the takeover delay. The keys are left to expire beside a process that cannot be killed | `run::endings` |
//! | `keeper/tree.rs`, `system` | The kill reaches every process | `run::outliving`, `run::hidden` |
//! | `front/watchdog.rs` | Pure. If the keeper hangs, the front orders the kill before the validity ends | `front::watchdog::`, `lifecycle::` |
//! | `front.rs`, `exec.rs` | The command is killed if the keeper dies or hangs | `run::signals` |

#[cfg_attr(
    not(all(feature = "redis", feature = "etcd", feature = "zookeeper", feature = "file")),
    allow(dead_code, reason = "no backend needs all of it")
)]
pub(crate) mod addresses;
#[cfg(feature = "redis")]
pub(crate) mod announced;
pub(crate) mod aof;
pub(crate) mod assess;
#[cfg(feature = "memcached")]
pub(crate) mod balancer;
pub(crate) mod clocks;
pub(crate) mod coarse_clock;
pub(crate) mod ending;
pub(crate) mod eviction;
pub(crate) mod failover;
pub(crate) mod fleet;
pub(crate) mod lease;
pub(crate) mod long_keys;
#[cfg_attr(
    not(any(feature = "redis", feature = "memcached", feature = "memory")),
    allow(dead_code, reason = "the other stores keep no marker")
)]
pub(crate) mod marker_change;
pub(crate) mod membership;
pub(crate) mod period;
pub(crate) mod process;
pub(crate) mod query;
pub(crate) mod quorum;
#[cfg_attr(
    not(all(feature = "redis", feature = "etcd", feature = "zookeeper", feature = "file")),
    allow(dead_code, reason = "no backend needs all of it")
)]
pub(crate) mod replacement;
pub(crate) mod restart;
pub(crate) mod revoke;
pub(crate) mod session;
#[cfg_attr(
    not(all(feature = "redis", feature = "etcd", feature = "zookeeper", feature = "file")),
    allow(dead_code, reason = "no backend needs all of it")
)]
pub(crate) mod shared_name;
pub(crate) mod stamp;
pub(crate) mod step;
pub(crate) mod stop;
pub(crate) mod strays;
#[cfg(test)]
mod tests;
pub(crate) mod validation;
pub(crate) mod verdict;

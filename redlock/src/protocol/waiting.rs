//! Decides when to send requests. These rules can refuse or delay a request, and never grant a
//! lock.
//!
//! The options of a call decide its [kind](caller::CallerKind), and the kind decides how it waits:
//!
//! | kind | call | local queue | ticket for the wait queue | pause after a refusal |
//! |---|---|---|---|---|
//! | `Writer` | a lock or a permit | Only the head asks, or is handed the lease | Its own, once it is the head | Until its turn |
//! | `Reader` | a shared lock | Many ask concurrently, but only one after a refusal | Its own, while it asks | Until its turn |
//! | `Prioritized` | a candidate with a priority | None | Its own, ranked by priority | Until its turn |
//! | `Retrier` | `retries(n)` | Concurrent rounds share a refusal | One for all retriers of the client | About the poll interval, or until its turn |
//! | `Try` | `try_acquire`, or a limit of zero | Concurrent rounds share a refusal | None | Only after a split vote |
//!
//! Without a wait queue there are no tickets or turns. The first three kinds then watch the lock,
//! or poll.
//!
//! Once a lease can no longer be handed off, the next waiter in that process joins the back of the
//! wait queue.
//!
//! # The wait queue
//! Waiters queue if all nodes are Redis or memory nodes, unless `waitQueue = false`.
//!
//! 1. A waiter draws one *ticket*: its arrival by the median clock of the nodes, and a random
//!    number. So all nodes agree on the order, even after a restart. A candidate's priority ranks
//!    before its arrival.
//! 2. A node refuses a ticket while an earlier one has a live entry. The refusal stores an entry
//!    for 2 s, or for the TTL if that is shorter. The waiter refreshes it with an ordinary round,
//!    so only the entries of dead waiters expire.
//! 3. On each node the waiter watches the ticket ahead of it, or the lock. It asks again when a
//!    quorum is clear. So a release wakes one waiter.
//! 4. A waiter leaves when it gives up, or in the request that releases the lock. Readers and
//!    waiters for a permit leave at the grant.
//! 5. A node stores 64 entries, because each write copies the queue. Further tickets wait in an
//!    *overflow list*, and move up in order.
//! 6. A waiter leaves the queue if it cannot get notifications from a quorum, because it would be
//!    late for its turn. It rejoins with its original arrival and priority once a quorum accepts
//!    both its rounds and its watches.
//!
//! On Redis, these writes skip the AOF and the replicas, if the server has `redis.set_repl`. An
//! idle waiter therefore appends only the AOF signature, about 220 bytes. Redis 6 can add an empty
//! transaction. A waiter that leaves also costs one `DEL`, when its `left:` key expires.
//!
//! # Limits of the order
//! * Arrivals within about a round trip count as simultaneous.
//! * A candidate with a higher priority goes first, even if the queue is full. A caller that does
//!   not queue, or has a retry limit, has no priority.
//! * **Beyond the first 64 waiters the order is less strict.** A waiter there can be passed for up
//!   to 4 s if an earlier one has died. If all 64 die, the lock can be idle for 4 s more.
//! * **After an outage of the majority,** the first waiter that reaches the nodes again can pass
//!   the others. The nodes forget a waiter after at most 2 s without a request. So if all nodes
//!   stall for longer than the TTL, the whole order can be lost.
//! * **A restart or failover loses that node's queues.** Waiters return to their places with their
//!   next request. Until then, a later one can pass them on that node.
//!
//! # Without the queue
//! After a refusal, the waiter watches the lock on every node. It asks again when a *quorum* may be
//! free, because a request at the first free node would split the votes. It polls instead, about
//! every `acquireInterval`, in these cases:
//!
//! * The lock changes hands quickly.
//! * It cannot get notifications from a quorum.
//! * Its attempts are limited.
//!
//! A caller that reacquires a lock in a loop cannot see whether others are waiting, so it briefly
//! leaves the lock free every 1 to 6 s. This pause is called a *gap*. It is skipped for single
//! attempts, for calls whose wait limit is only a few round trips, and while the process holds
//! other permits of the semaphore. It may also be skipped in a loop that holds more than 5,000
//! names at once.
//!
//! # Map
//! Each row is one mechanism: the problem that it solves, its code here or in `engine/`, and a test
//! that fails without it. `./run-tests --all TEST` runs a test.
//!
//! | problem | function | test |
//! |---|---|---|
//! | **gaps and wait limits** | | |
//! | Without a queue, a process hears of its own release first and would always win | `yielding::pause` | `process_without_time_for_any_gap_starves_nobody` |
//! | With a queue, waiting for the confirmation of a release wastes a round trip | `turns::turn_after_yield` | `tasks_that_meet_once_leave_no_gap` |
//! | Permits need pauses more often than a lock does | `yielding::is_due` | `brief_holders_of_permits_keep_their_handoffs` |
//! | Busy tasks starve libraries that do not queue | `BusyLock::gap_end` | `foreign_poller_is_served_beside_a_busy_client` |
//! | Without a queue, a loop starves other processes | `Streak::next_hold` | `worker_loop_lets_a_rival_in` |
//! | A gap would outlast a wait limit | `Gap::shorten_for` | `gaps_end_in_time_for_the_wait_limit` |
//! | A caller has less time than the head of its queue | `Place::inspect` | `gap_ends_in_time_for_a_caller_behind_the_head` |
//! | Calls that will time out anyway would cut every gap short | `Gap::shorten_for` | `overloaded_process_keeps_its_gaps`, `caller_that_would_fail_anyway_leaves_the_gap_alone` |
//! | One long hold looks like an overload | `Handoff::begin_gap` | `one_long_hold_is_not_taken_for_an_overload` |
//! | Tight limits would leave no gap at all | `Gap::earliest_end` | `process_without_time_for_any_gap_starves_nobody` |
//! | A poller would sleep through its limit | `yielding::last_poll` | `slow_poller_asks_once_more_before_its_limit`, `reader_of_a_full_name_asks_once_more_before_its_limit` |
//! | **the wait queue** | | |
//! | A process loses its rank when its first caller gives up | `CallerTicket::arrival` | `task_keeps_its_rank_when_an_earlier_one_cancels` |
//! | Leaving the queue costs a holder another request | `CallerTicket::take_for_holder`, `QueueEntries::take_for_release` | `a_release_also_leaves_the_queue` |
//! | A failed request to leave the queue blocks others until the entry expires | `QueueEntries::on_leave_reply` | `waiter_repeats_a_leave_that_has_failed` |
//! | Needlessly leaving the queue of a hung node delays a shutdown | `State::may_have_entered` | `free_lock_sends_no_leave_to_a_hung_node` |
//! | A waiter that reaches only a minority of nodes blocks their queues | `Waiter::record_failure` | `the_round_after_an_outage_carries_no_ticket` |
//! | A waiter stays out of the queue after a fault has ended | `Waiter::rejoin` | `waiters_after_faults_keep_all_invariants` |
//! | A node that is out of memory still accepts watches, so its waiters would keep rejoining | `RejoinCheck::is_met` | `waiter_stays_out_while_a_majority_rejects_its_rounds` |
//! | A waiter behind a full queue has no entry to watch | `Acquisition::await_queue_capacity` | `a_waiter_behind_a_full_queue_rarely_asks` |
//! | Frequent notifications cost more than polls | `Backoff::throttle` | `notifications_are_throttled_to_the_rate_of_polling` |
//! | **polling** | | |
//! | Contenders keep splitting the votes | `Backoff::pause` | `split_votes_double_the_pause_and_holders_shrink_it` |
//! | Polls add load during an outage | `Backoff::pause` | `outage_pauses_double_up_to_a_limit` |
//! | Rounds are useless while no quorum is connected | `Waiter::sleep_without_quorum` | `waiter_without_a_connected_quorum_seldom_asks_the_last_node` |
//! | A waiter with a long poll interval sleeps past the lock's expiry | `Backoff::max_pause_behind_holder` | `slow_poller_asks_when_the_keys_expire` |
//! | Short pauses use up a retry limit too early | `Backoff::pause_before_retry` | `limited_retries_wait_one_interval_each` |
//! | Polls occupy a node that the holder needs | `Waiter::on_poll` | `polling_standbys_leave_the_spare_node_to_the_holder` |
//! | Each release wakes all contenders at once | `Waiter::wait_without_turn`, `Waiter::on_notified` | `a_loser_polls_until_it_meets_one_holder_twice` |
//! | Each call would have to discover those contenders again | `Waiter::expect_rivals` | `a_waiter_that_expects_rivals_polls_first` |
//! | With too many pollers, none of them reaches a quorum | `Polling::is_crowded`, `Waiter::expect_crowd`, `Waiter::lengthen` | `stores_without_a_queue_get_no_worse` |
//! | Waiters that have left the queue flood slow nodes, but the first must stay quick | `Waiter::next_poll_pause` | `waiters_without_notifications_get_no_worse` |
//! | A hung node makes a round look slow | `Waiter::next_poll_pause` | `split_vote_that_has_timed_out_is_not_taken_for_load` |
//! | A waiter without notifications starves | `Polling::is_starving` | `poller_behind_a_long_hold_takes_a_ticket_once_it_is_passed`, `poller_among_brief_holds_takes_a_ticket_after_a_second_except_for_its_last_attempt` |
//! | Other pollers would pass that waiter's ticket | `Waiter::next_poll_pause` | `poller_behind_a_ticket_leaves_its_owner_time_for_a_poll` |
//! | **limited attempts** | | |
//! | Concurrent attempts repeat the same refused round | `Acquisition::join_tries`, `Try::refused` | `tries_share_refusals` |
//! | A caller sleeps through its turn, or watches in vain | `Waiter::is_worth_watching` | `caller_with_slow_retries_takes_its_turn_at_once`, `retries_get_no_worse` |
//! | Hundreds of retrying tasks take the holder's CPU time | `Waiter::slow_down_among` | `a_crowd_with_retries_skips_attempts_but_not_the_last` |
//! | A dead waiter outlasts all retries | `Waiter::prolong_last_attempt` | `last_attempt_passes_the_queue_once_after_a_check` |
//! | The caller's turn comes while it checks for a dead waiter | `Waiter::on_last_turn` | `waiters_beside_retries_get_no_worse` |
//! | While a node is dead, a held lock looks like a split vote | `Waiter::resolve_split`, `Waiter::on_late_replies` | `an_owner_that_outlasts_the_node_timeout_is_a_holder`, `a_late_reply_that_shows_a_holder_saves_the_next_round` |
//! | A call's own stale keys look like a holder | `Acquisition::claim` | `own_stale_key_is_no_holder` |
//! | **semaphores** | | |
//! | The queue serves one waiter at a time while permits are idle | `Acquisition::take_spare` | `many_clients_use_most_permits` |
//! | Callers that pass the queue take the slots of its waiters | `spare::reserved`, `Waiter::choose_reserved_slot` | `short_tenure_leaves_at_least_one_slot`, `queued_waiter_takes_the_lowest_free_slot` |
//! | Moving up in the queue does not tell which slot is free | `Waiter::on_turn` | `waiter_for_a_permit_inspects_the_slots_after_it_has_moved_up` |
//! | A turn that comes during an inspection would need a second one | `Waiter::on_turn_for_free_slot` | `permits_get_no_worse` |
//! | Inspecting a full semaphore finds nothing | `Acquisition::may_find_spare` | `permits_get_no_worse` |
//! | Far from the nodes, an inspection is outdated when it arrives | `PermitUse::outdates_inspections` | `retries_get_no_worse` |
//! | A slot that looks free but cannot be granted causes endless rounds | `Waiter::may_take_spare` | `waiters_are_quiet_beside_stale_keys_and_a_full_node` |
//! | Loops collide on random slots | `Acquisition::return_to_own_slot` | `loops_on_enough_permits_seldom_inspect_them` |
//! | Each local waiter would need a round trip of its own | `Acquisition::slots_for_followers` | `burst_of_tasks_gets_its_permits_in_two_round_trips` |
//! | One undecided round holds up a batch | `Acquisition::run_batch` | `split_vote_beside_a_hung_node_holds_up_no_other_permit` |
//! | A search for another permit delays a quicker handoff | `PermitUse::is_brief`, `Acquisition::may_find_spare` | `brief_holders_wait_for_a_handoff_instead_of_a_spare_permit`, `short_hold_counts_as_brief_if_inspections_are_costly` |
//! | A pause is wasted if other permits are free | `Acquisition::may_skip_pause` | `permits_get_no_worse` |
//! | **readers, and several names** | | |
//! | All readers would wait on the nodes for one writer | `ReaderWindow::on_failure` | `one_reader_waits_for_a_writer` |
//! | Readers flood a lock that has reached its reader limit | `ReaderWindow::on_grant` | `refilled_entry_does_not_end_the_pause`, `each_grant_beyond_the_share_lets_one_more_reader_send` |
//! | Each name would cost a round trip | `Pipeline::may_start` | `free_names_take_at_most_twice_as_long_as_concurrent_calls` |
//! | Each busy name wastes the rounds for all later ones | `Pipeline::width` | `busy_names_cause_linear_work` |
//! | **overload** | | |
//! | The head of a long queue never has time for its round | `Acquisition::shed`, `Budget::is_too_late` | `flood_of_tasks_that_wake_late_keeps_the_lock_in_use` |
//! | Calls without time for a round use up the capacity | `State::must_shed` | `excess_acquisitions_fail_as_overloaded` |
//! | A refusal wastes the locks that a call already has | `Acquisition::rank_at_gate` | `tenfold_load_keeps_the_throughput` |
//! | Waiters, queries and new calls starve each other | `Gate::take_next` | `waiters_and_free_locks_take_turns`, `queries_and_acquires_take_turns` |
//! | **flow control** | | |
//! | A backlog of releases blocks all calls | `Outbox::has_capacity` | `call_passes_all_releases_but_that_of_its_name` |
//! | A lock is released before its acquire was sent | `Outbox::remove_acquire` | `release_cancels_only_its_own_acquire` |
//! | Releases would wait for a silent node | `Outbox::drop_releases` | `silent_node_fails_its_releases` |
//! | A fast node dies, and a slow one never received the locks | `Flow::must_restore` | `locks_that_a_weak_node_has_skipped_survive_the_death_of_a_fast_one` |
//! | A node without a vote seems to have capacity | `Flow::on_abstention` | `node_in_quarantine_causes_no_rounds_that_a_weak_one_would_skip` |
//! | A shutdown would wait for a dead node | `Flow::dead_at` | `long_dead_node_delays_no_shutdown` |
//! | A stall looks like an overload | `Window::is_gap` | `stall_is_no_overload` |
//! | A distant node starts with too small a window | `window::first_size` | `only_a_distant_node_starts_with_a_large_window` |
//! | An idle window is outdated | `Window::on_send` | `idle_window_starts_over` |
//! | A node's backlog outlasts short wait limits | `Window::on_send` | `short_wait_limit_bounds_the_queue` |
//! | One short timeout closes the window of a distant node | `Window::timeout` | `short_timeout_leaves_a_distant_node_room_for_jitter` |
//! | Cheap releases widen the window too much | `Window::on_reply` | `releases_widen_the_window_half_as_much` |
//! | A longer route looks like a backlog | `Window::advance_drain`, `Window::follow_distance` | `distance_does_not_shrink_the_window`, `lone_requests_show_a_route_that_has_slowly_become_longer` |
//! | Jitter looks like a backlog | `Window::follow_peak` | `fast_reply_leaves_the_peak` |
//! | A silent node may have a backlog of any length | `Window::on_silence` | `silence_halves_the_window` |

mod absences;
pub(super) mod backoff;
pub(super) mod caller;
pub(super) mod failure;
pub(super) mod flow;
pub(crate) mod own_slots;
pub(super) mod readers;
pub(crate) mod renewal_pace;
pub(crate) mod spare;
pub(super) mod waiter;
pub(crate) mod yielding;

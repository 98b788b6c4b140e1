//! A defective node for each check.

use std::collections::BTreeSet;
use std::future::{pending, ready};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::{Either, select};
use redlock::node::{
    AcquireRequest, Blocker, Description, Durability, Effect, ExtendRequest, Fence, Grant, LateRequests,
    LockMode, Mark, MarkRequest, MemoryStatus, Node, NodeError, NodeErrorKind, NodeFuture, PeriodScope,
    QueuePlace, RaiseRequest, Refusal, ReleaseRequest, Reply, RevokeRequest, Ticket, Watch,
};
use redlock::testing::conformance::{self, Outcome, Subject};
use redlock::testing::virtual_env::VirtualEnv;
use redlock::{LockName, OwnerToken, Protections, Ttl};

use crate::conformance::memory::Tables;
use crate::conformance::wrong::{Ask, Examine, List, Look, Period, Place, Probe, Wait, Wrong, WrongNode};
use crate::conformance::wrong_stores::{Driver, extension_in_two_steps, release_in_two_steps};

/// A node with a defect, and the checks that are there to find it.
struct Defect {
    what: &'static str,
    checks: &'static [&'static str],
    wrong: Wrong,
    is_in_the_client: bool,
}

/// A defect in the store. Each client reaches it over its own link.
fn store(what: &'static str, checks: &'static [&'static str], wrong: Wrong) -> Defect {
    Defect { what, checks, wrong, is_in_the_client: false }
}

/// A defect in each client, in front of its link to the store.
fn client(what: &'static str, checks: &'static [&'static str], wrong: Wrong) -> Defect {
    Defect { is_in_the_client: true, ..store(what, checks, wrong) }
}

/// Each row has a defect's location, its description, the checks that find it, and its
/// implementation.
macro_rules! defects {
    ($($place:ident $what:literal finds [$($check:ident)+] $wrong:expr;)+) => {
        vec![$($place($what, &[$(stringify!($check)),+], $wrong)),+]
    };
}

impl Defect {
    fn subject(&self) -> Subject {
        let simulation = Arc::new(VirtualEnv::new(1));
        let env = simulation.env();
        let protections = self.wrong.lacks.map(|name| Protections::without(name).unwrap());
        let tables = Tables::new(&env, !self.wrong.is_unmarked, protections.unwrap_or_default());
        let (clients, wrong, is_in_the_client) =
            (Arc::clone(&tables), self.wrong.clone(), self.is_in_the_client);
        let subject = Subject::on_virtual_time(simulation, move |namespace| -> Arc<dyn Node> {
            let (table, env, wrong) = (clients.table(namespace), Arc::clone(&env), wrong.clone());
            let over = |node| Arc::new(WrongNode { place: Place { node, table: table.clone(), env }, wrong });
            match is_in_the_client {
                true => over(clients.link(table.clone())),
                false => clients.link(over(table.clone())),
            }
        });
        tables.hooked(subject).secrets(["hunter2"])
    }
}

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);
const NOBODY: OwnerToken = OwnerToken::from_bytes([9; OwnerToken::BYTES]);

fn ttl(of: Duration) -> Ttl {
    Ttl::new(of).unwrap()
}

fn grants(change: fn(&mut Grant)) -> impl Fn(&mut Reply) {
    move |reply| {
        if let Reply::Granted(grant) = reply {
            change(grant)
        }
    }
}

fn refusals(change: fn(&mut Refusal)) -> impl Fn(&mut Reply) {
    move |reply| {
        if let Reply::Refused(refusal) = reply {
            change(refusal)
        }
    }
}

/// Acquires the name for another owner, for a second.
async fn take(at: &Place, name: &LockName) -> Result<(), NodeError> {
    let request = AcquireRequest::new(name.clone(), NOBODY, ttl(SECOND), at.env.now());
    request.ask(Arc::clone(&at.node)).await.map(drop)
}

/// Detaches the request at its first poll, and delivers it `millis` later.
fn later(at: Place, request: AcquireRequest, millis: u64) -> NodeFuture<Reply> {
    Box::pin(async move {
        let (answer, answered) = oneshot::channel();
        at.env.clone().spawn(Box::pin(async move {
            at.sleep(millis).await;
            let _ = answer.send(request.ask(at.node).await);
        }));
        answered.await.unwrap()
    })
}

fn holding() -> Vec<Defect> {
    let wrong = Wrong::default;
    defects! {
        store "takes a name from whoever has it" finds [
            one_owner_at_a_time of_many_at_once_one_gets_it asking_again_never_shortens
        ]
            wrong().on(|at, it: AcquireRequest| {
                at.table.evict(&it.name);
                it.ask(at.node)
            });
        client "extends in two steps" finds [extension_is_atomic] extension_in_two_steps(Driver::Async);
        client "releases in two steps" finds [release_is_atomic] release_in_two_steps(Driver::Async);
        store "frees what it refuses" finds [a_refusal_changes_nothing]
            wrong().on(|at, it: AcquireRequest| async move {
                let name = it.name.clone();
                let reply = it.ask(at.node).await?;
                if let Reply::Refused(_) = reply {
                    at.table.evict(&name);
                }
                Ok(reply)
            });
        store "names another owner with a refusal" finds [a_refusal_names_the_owner_or_nobody]
            wrong().says::<AcquireRequest>(refusals(|it| it.owner = Some((&NOBODY).into())));
        store "gives no time with a refusal" finds [a_refusal_says_how_long]
            wrong().says::<AcquireRequest>(refusals(|it| it.remaining = None));
        store "grants for half the TTL" finds [a_lock_lasts_its_ttl]
            wrong().asks::<AcquireRequest>(|it| it.ttl = ttl(it.ttl.get() / 2));
        store "grants for an hour" finds [a_lock_ends]
            wrong().asks::<AcquireRequest>(|it| it.ttl = ttl(HOUR));
        store "gives no fresh TTL to who asks again" finds [asking_again_gives_a_fresh_ttl]
            wrong().on(|at, mut it: AcquireRequest| async move {
                if Look(it.name.clone()).ask(at.node.clone()).await?.owner == Some((&it.owner).into()) {
                    it.ttl = ttl(Ttl::MIN);
                }
                it.ask(at.node).await
            });
        store "grants longer than it says it can" finds [the_longest_ttl_is_as_stated]
            wrong().can(|it| it.longest_ttl = Some(30 * SECOND));
        store "prolongs nothing" finds [an_owner_prolongs_what_it_has]
            wrong().asks::<ExtendRequest>(|it| it.ttl = ttl(Ttl::MIN));
        store "lacks never_shorten" finds [an_extension_never_shortens]
            wrong().lacking("never_shorten");
        store "lacks extend_owner_check" finds [
            nobody_prolongs_what_another_has what_another_has_is_not_restored
        ]
            wrong().lacking("extend_owner_check");
        store "restores what nobody asked to restore" finds [what_has_gone_is_missing]
            wrong().asks::<ExtendRequest>(|it| it.restore = true);
        store "restores nothing" finds [what_nobody_has_is_restored_when_asked owners_go_on_in_quarantine]
            wrong().asks::<ExtendRequest>(|it| it.restore = false);
        store "releases nothing" finds [an_owner_releases_what_it_has]
            wrong().asks::<ReleaseRequest>(|it| it.owner = NOBODY);
        store "lacks release_owner_check" finds [
            nobody_releases_what_another_has a_release_repeated_changes_nothing
        ]
            wrong().lacking("release_owner_check");
        store "refuses a late release" finds [a_release_is_never_refused]
            wrong().on(|at, it: ReleaseRequest| async move {
                if it.unsettled.is_some_and(|deadline| deadline < at.env.now()) {
                    let (address, kind) = (at.node.address().into(), NodeErrorKind::Timeout);
                    return Err(NodeError::without_effect(&address, kind, "too late"));
                }
                it.ask(at.node).await
            });
        store "settles nothing" finds [without_unanswered_requests_all_is_settled what_is_long_past_is_settled]
            wrong().says::<ReleaseRequest>(|it| it.settled = false);
        store "lacks stale_deadline" finds [
            a_late_acquire_is_refused a_late_extension_is_refused a_late_raise_is_refused
            what_has_queued_up_takes_nothing_late
        ]
            wrong().lacking("stale_deadline");
        store "says that what is late ends in time" finds [what_is_granted_late_ends]
            wrong()
                .can(|it| it.late_requests = LateRequests::EndsInTime)
                .asks::<AcquireRequest>(|it| it.ttl = ttl(HOUR)).lacking("stale_deadline");
        store "takes capital letters for small ones" finds [any_bytes_are_a_name]
            wrong().on(|at, it: AcquireRequest| {
                let capital = LockName::new(it.name.as_bytes().to_ascii_uppercase()).unwrap();
                if capital != it.name {
                    at.table.evict(&capital);
                }
                it.ask(at.node)
            });
    }
}

fn counting() -> Vec<Defect> {
    let wrong = Wrong::default;
    defects! {
        store "lacks fence_clamp" finds [a_wild_hint_moves_a_counter_by_a_second]
            wrong().lacking("fence_clamp");
        store "lacks fence_once" finds [asking_again_does_not_count]
            wrong().lacking("fence_once");
        store "ignores the hint" finds [a_grant_says_where_the_counter_stands]
            wrong().asks::<AcquireRequest>(|it| it.fence.iter_mut().for_each(|fence| fence.hint = 0));
        store "ignores the span" finds [a_span_is_counted a_counter_at_its_end_gives_nothing]
            wrong().asks::<AcquireRequest>(|it| it.fence.iter_mut().for_each(|fence| fence.span = 1));
        store "forgets the counter with the lock" finds [
            counters_rise_with_every_owner counters_outlive_their_locks
        ]
            wrong().on(|at, it: AcquireRequest| {
                if !at.table.is_held_by_anyone(&it.name) {
                    at.table.forget_counter(&it.name);
                }
                it.ask(at.node)
            });
        store "does not raise with an extension" finds [an_extension_raises_the_counter]
            wrong().asks::<ExtendRequest>(|it| it.fence = None);
        store "lowers the counter with a raise" finds [a_raise_goes_up_only]
            wrong().on(|at, it: RaiseRequest| {
                at.table.forget_counter(&it.name);
                it.ask(at.node)
            });
        store "grants every raise" finds [nobody_raises_what_another_has]
            wrong().says::<RaiseRequest>(|it| *it = Reply::Granted(Grant::with_counter(1 << 52)));
        store "counts without being asked" finds [without_a_fence_the_counter_is_left_alone]
            wrong().asks::<AcquireRequest>(|it| {
                it.fence.get_or_insert(Fence::new(0, 1, HOUR));
            });
        store "grants a fence without a counter" finds [without_counters_no_fence_is_granted]
            wrong().can(|it| it.fencing = false).says::<AcquireRequest>(grants(|it| it.counter = None));
        store "states too low a ceiling" finds [no_counter_is_above_the_ceiling]
            wrong().says::<Probe>(|it| it.ceiling = Some(1));
    }
}

fn revoking() -> Vec<Defect> {
    let wrong = Wrong::default;
    defects! {
        store "revokes nobody" finds [a_revoked_owner_is_told_by_its_tombstone]
            wrong().on(|at, it: RevokeRequest| async move {
                let is_held = at.table.is_held_by_anyone(&it.name);
                if is_held { Ok(Reply::Granted(Grant::default())) } else { it.ask(at.node).await }
            });
        store "lets others in when it revokes" finds [a_tombstone_stays_for_as_long_as_the_owner_would_have]
            wrong().on(|at, it: RevokeRequest| {
                at.table.evict(&it.name);
                it.ask(at.node)
            });
        store "lacks revoke_seen" finds [another_owner_is_not_revoked]
            wrong().lacking("revoke_seen");
        store "leaves free what is free" finds [a_tombstone_is_put_where_nobody_has_the_name]
            wrong().on(|at, it: RevokeRequest| async move {
                let is_held = at.table.is_held_by_anyone(&it.name);
                if is_held { it.ask(at.node).await } else { Ok(Reply::Granted(Grant::default())) }
            });
        store "forgets a name in its list" finds [every_name_that_is_held_is_listed]
            wrong().says::<List>(|it| drop(it.names.pop()));
    }
}

fn queueing() -> Vec<Defect> {
    let wrong = Wrong::default;
    defects! {
        store "ignores tickets" finds [waiters_are_served_by_ticket]
            wrong().asks::<AcquireRequest>(|it| it.place = None);
        store "queues every request" finds [an_acquire_without_a_ticket_ignores_the_queue]
            wrong().asks::<AcquireRequest>(|it| {
                it.place.get_or_insert(QueuePlace::new(it.name.clone(), Ticket::new(9, 0)));
            });
        store "keeps entries for too long" finds [an_entry_expires]
            wrong().asks::<AcquireRequest>(|it| it.ttl = redlock::Ttl::new(HOUR).unwrap());
        store "ignores a leave" finds [leaving_notifies_the_waiter_behind]
            wrong().on(|_, _: QueuePlace| ready(Ok(())));
    }
}

fn sharing() -> Vec<Defect> {
    let wrong = Wrong::default;
    defects! {
        store "treats readers as writers" finds [readers_exclude_only_writers]
            wrong().asks::<AcquireRequest>(|it| it.mode = LockMode::Exclusive);
        store "shortens an entry" finds [each_reader_has_its_own_expiry] wrong().lacking("never_shorten");
        store "restores any reader" finds [a_reader_is_restored_only_beside_readers]
            wrong().asks::<ExtendRequest>(|it| it.restore = true);
        store "lets readers pass" finds [a_reader_yields_to_earlier_writers]
            wrong().asks::<AcquireRequest>(|it| it.place = None);
        store "counts a reader twice" finds [readers_and_writers_use_one_counter]
            wrong().lacking("fence_once");
        store "revokes only writers" finds [a_reader_is_revoked_alone]
            wrong().asks::<RevokeRequest>(|it| it.mode = LockMode::Exclusive);
        store "lets a reader wait for a free name" finds [a_shared_name_does_not_block_a_reader]
            wrong().asks::<Blocker>(|it| *it = Blocker::Holder(it.name().clone()));
    }
}

fn telling() -> Vec<Defect> {
    let (wrong, [looks, probes]) = (Wrong::default, [(); 2].map(|()| AtomicU64::new(0)));
    defects! {
        store "drops period records" finds [the_greatest_period_record_stays period_records_are_listed]
            wrong().asks::<Period>(|it| it.1.write = None);
        store "adds its prefix to a name that has one" finds [period_records_of_all_prefixes_can_be_copied]
            wrong().asks::<Period>(|Period(scope, request)| {
                if *scope == PeriodScope::AllPrefixes {
                    request.name = LockName::new([b"prefix:", request.name.as_bytes()].concat()).unwrap();
                }
            });
        store "does not show for how long" finds [a_look_agrees_with_what_was_done]
            wrong().says::<Look>(|it| it.remaining = None);
        store "takes what is looked at" finds [a_look_changes_nothing]
            wrong().on(|at, it: Look| async move {
                take(&at, &it.0).await?;
                it.ask(at.node).await
            });
        store "frees what is examined" finds [an_examination_changes_nothing]
            wrong().on(|at, it: Examine| {
                at.table.flush();
                it.ask(at.node)
            });
        client "prints a secret" finds [the_address_tells_no_secret]
            wrong().prints(" with the password hunter2");
        client "changes its abilities" finds [abilities_stay_the_same]
            wrong().can(move |it| {
                if looks.fetch_add(1, SeqCst) % 2 == 1 {
                    it.durability = Durability::Configurable;
                }
            });
        store "is another instance at every probe" finds [a_probe_says_the_same_again]
            wrong().says::<Probe>(move |it| it.instance = Some(probes.fetch_add(1, SeqCst).to_string()));
        client "tells no time" finds [a_clock_that_can_be_set_is_told]
            wrong().tells_no_time();
        store "does not say whose it is" finds [a_look_says_whose_it_is]
            wrong().says::<Look>(|it| it.owner = None);
        store "shows a part of what is said" finds [a_description_is_shown_to_all]
            wrong().asks::<AcquireRequest>(|it| {
                let part = it.description.as_ref().map(|said| said.as_str().chars().take(100).collect());
                it.description = part.map(|part: String| Description::new(part));
            });
        store "describes an owner who says nothing" finds [a_description_goes_with_its_lock]
            wrong().asks::<AcquireRequest>(|it| {
                it.description.get_or_insert_with(|| Description::new("somebody"));
            });
        store "describes an owner anew who says nothing with an extension" finds [
            an_extension_leaves_or_changes_a_description what_is_restored_brings_its_description
        ]
            wrong().asks::<ExtendRequest>(|it| {
                it.description.get_or_insert_with(|| Description::new("somebody"));
            });
        store "never tells who watches" finds [
            a_watch_on_a_free_name_completes a_watch_tells_of_a_release a_watch_tells_of_the_end
            watches_do_not_know_of_each_other
        ]
            wrong().on(|_, _: Wait| ready(Ok(Box::pin(pending()) as Watch)));
        store "tells at once, always" finds [a_watch_is_silent_while_the_name_is_held]
            wrong().on(|_, _: Wait| ready(Ok(Box::pin(ready(Ok(()))) as Watch)));
        store "takes what is watched" finds [a_watch_takes_nothing]
            wrong().on(|at, it: Wait| async move {
                take(&at, &it.0).await?;
                it.ask(at.node).await
            });
        store "does not say that it tells" finds [without_notification_a_watch_fails]
            wrong().can(|it| it.notification = false);
    }
}

fn sending() -> Vec<Defect> {
    let wrong = Wrong::default;
    defects! {
        client "sends before the first poll" finds [nothing_is_sent_before_the_first_poll]
            wrong().on(|at, it: AcquireRequest| {
                let mut asked = it.ask(at.node);
                let early = (&mut asked).now_or_never();
                async move { if let Some(answer) = early { answer } else { asked.await } }
            });
        client "sends with the second poll" finds [the_first_poll_sends]
            wrong().on(|at, it: AcquireRequest| async move {
                tokio::task::yield_now().await;
                it.ask(at.node).await
            });
        client "lets releases overtake, and settles what is on its way" finds [
            what_is_settled_is_gone requests_run_in_the_order_of_their_first_polls
            a_silent_store_is_released_behind
        ]
            wrong().on(|at, it| later(at, it, 60)).says::<ReleaseRequest>(|it| it.settled = true);
        client "sends everything twice" finds [a_request_takes_effect_once]
            wrong().on(|at, it: AcquireRequest| async move {
                let reply = it.clone().ask(Arc::clone(&at.node)).await;
                drop(later(at, it, 20).now_or_never());
                reply
            });
        client "needs a runtime that its environment lacks" finds [any_executor_will_do]
            wrong().on(|at, it: Examine| async move {
                tokio::time::sleep(Duration::from_millis(1)).await;
                it.ask(at.node).await
            });
        client "votes for a store that is silent" finds [a_silent_store_gives_no_vote]
            wrong().on(|at, it: AcquireRequest| async move {
                match select(it.ask(at.node.clone()), Box::pin(at.sleep(100))).await {
                    Either::Left((answer, _)) => answer,
                    Either::Right(_) => Ok(Reply::Granted(Grant::default())),
                }
            });
        client "lets everything wait" finds [what_waits_is_bounded]
            wrong().on(|at, it: ReleaseRequest| async move {
                match it.ask(at.node).await {
                    Err(error) if error.effect == Effect::None => pending().await,
                    answer => answer,
                }
            });
    }
}

fn remembering() -> Vec<Defect> {
    let wrong = Wrong::default;
    defects! {
        store "lacks marker_check" finds [a_node_that_forgot_grants_nothing]
            wrong().lacking("marker_check");
        store "shows no stored roster" finds [roster_is_swapped_atomically]
            wrong().says::<Probe>(|it| it.roster = Some(Vec::new()));
        store "ignores a floor that is raised" finds [
            another_clients_mark_is_seen counters_begin_above_the_floor
        ]
            wrong().asks::<MarkRequest>(|it| {
                if let Mark::Raise { floor } = &mut it.mark {
                    *floor = 0
                }
            });
        store "does not say which memory has granted" finds [a_grant_names_the_memory_that_holds_it]
            wrong().says::<AcquireRequest>(grants(|it| it.incarnation = None));
        store "takes what is new for something to be given back" finds [a_quarantine_grants_nothing_new]
            wrong().on(|at, it: AcquireRequest| {
                let mut restoring = ExtendRequest::new(it.name, it.owner, it.ttl, it.deadline);
                restoring.restore = true;
                restoring.ask(at.node)
            });
        store "waits for the end of a quarantine when it is told to init" finds [to_init_admits_at_once]
            wrong().on(|at, it: MarkRequest| async move {
                match (it.mark, at.node.memory_status()) {
                    (Mark::Init { .. }, MemoryStatus::Marked(marker)) => Ok(MemoryStatus::Marked(marker)),
                    _ => it.ask(at.node).await,
                }
            });
        store "admits whoever is to join, or to be admitted in time" finds [
            to_join_changes_the_node_set_alone a_quarantine_lasts_its_time
        ]
            wrong().on(|at, mut it: MarkRequest| {
                if let (Mark::Join | Mark::Admit { .. }, Some(incarnation)) = (it.mark, at.node.incarnation())
                {
                    it.mark = Mark::Init { incarnation, floor: 1 };
                }
                it.ask(at.node)
            });
        store "says that it made a marker" finds [without_a_marker_there_is_nothing_to_mark]
            wrong().on(|_, _: MarkRequest| ready(Ok(MemoryStatus::Unmarked(None)))).without_marker();
        store "says that it is durable" finds [locks_outlive_a_restart]
            wrong().can(|it| it.durability = Durability::Durable);
    }
}

#[test]
fn every_check_detects_its_defect() {
    let suite = conformance::suite();
    let run = |name: &str, on: &Defect| {
        let check = suite.iter().find(|check| check.name() == name);
        check.unwrap_or_else(|| panic!("there is no check {name}")).run(&on.subject())
    };

    // The report's tests have a store with one namespace.
    let mut found = BTreeSet::from(["namespaces_are_separate"]);
    let all = [holding(), counting(), revoking(), queueing(), sharing(), telling(), sending(), remembering()];
    for defect in all.into_iter().flatten() {
        // A store that cannot be opened would fail every check.
        let others = ["a_probe_says_the_same_again", "abilities_stay_the_same"];
        assert!(others.iter().any(|other| run(other, &defect) == Outcome::Ok), "{}", defect.what);
        for name in defect.checks {
            let outcome = run(name, &defect);
            assert!(outcome.is_failed(), "{name} does not find this: {}. {outcome:?}", defect.what);
            assert!(found.insert(name), "{name}: one defect a check is enough");
        }
    }

    assert_eq!(found, suite.iter().map(|check| check.name()).collect());
}

#[test]
fn a_node_without_counters_that_says_so_conforms() {
    let refuses = Wrong::default().can(|it| it.fencing = false).on(|at, it: AcquireRequest| async move {
        if it.fence.is_some() {
            let (address, kind) = (at.node.address().into(), NodeErrorKind::Unsupported);
            return Err(NodeError::without_effect(&address, kind, "no counters"));
        }
        it.ask(at.node).await
    });
    conformance::assert_conforms(&store("has no counters", &[], refuses).subject());
}

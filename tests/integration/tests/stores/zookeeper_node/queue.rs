//! Waiting without a thundering herd.

use futures::FutureExt;
use redlock::node::Watch;

use super::*;

#[test]
#[ignore = "second tier: needs real time, because a woken waiter keeps its place only briefly"]
fn release_wakes_one_waiter_at_a_time() {
    let ensemble = ZooKeeperEnsemble::start(1).unwrap();
    let clients: Vec<_> = (0..5).map(|_| connected(config(&ensemble, "queue"))).collect();
    let waiters =
        || ensemble.children("/queue/a").unwrap().iter().filter(|name| name.starts_with("wait-")).count();
    counter(acquire(&clients[0], "a", 1, 40_000));
    let mut watches: Vec<(usize, Option<Watch>)> = (0..20)
        .map(|index| {
            let client = index % clients.len();
            (client, Some(block_on(Arc::clone(&clients[client]).watch(name("a"))).unwrap()))
        })
        .collect();
    assert_eq!(waiters(), 20);

    let (mut holder, mut woken_in_all) = ((0, 1), 0);
    for round in 0..4_u8 {
        release(&clients[holder.0], "a", holder.1);
        let mut woken = Vec::new();
        eventually("somebody is woken", || {
            for (client, watch) in &mut watches {
                if let Some(done) = watch.as_mut().and_then(FutureExt::now_or_never) {
                    done.unwrap();
                    *watch = None;
                    woken.push(*client);
                }
            }
            !woken.is_empty()
        });
        holder = (woken[0], 10 + round);
        counter(acquire(&clients[holder.0], "a", holder.1, 40_000));
        woken_in_all += woken.len();
    }
    // A surplus notification would show here.
    eventually("those who were woken have left", || waiters() == 20 - woken_in_all);
    thread::sleep(millis(700));
    let told = watches.iter_mut().filter_map(|(_, watch)| watch.as_mut()?.now_or_never()).count();
    assert_eq!(told, 0, "nobody is told while it is held");
    // On a busy machine a woken waiter may acquire late, so the next one is notified too. A
    // thundering herd would wake all of them.
    assert!((4..=12).contains(&woken_in_all), "{woken_in_all} were told of 4 releases");

    // Dropped waiters leave the queue, even at its head.
    for (index, (_, watch)) in watches.iter_mut().enumerate() {
        if index % 6 != 5 {
            *watch = None;
        }
    }
    let left = watches.iter().filter(|(_, watch)| watch.is_some()).count();
    eventually("those have left the queue", || waiters() == left);
    release(&clients[holder.0], "a", holder.1);
    // Nobody acquires the lock, so the waiters are notified one after the other.
    for (_, watch) in &mut watches {
        if let Some(watch) = watch {
            block_on(watch).unwrap();
        }
    }
    eventually("the queue is empty", || waiters() == 0);

    // A watch on a free name completes at once. A dropped client loses its places in the queue.
    block_on(block_on(Arc::clone(&clients[0]).watch(name("free"))).unwrap()).unwrap();
    counter(acquire(&clients[0], "a", 50, 40_000));
    let mut last = block_on(Arc::clone(&clients[1]).watch(name("a"))).unwrap();
    let gone = connected(config(&ensemble, "queue"));
    let watch = block_on(Arc::clone(&gone).watch(name("a"))).unwrap();
    drop(gone);
    assert!(block_on(watch).is_err(), "it can no longer tell");
    eventually("its place is gone", || waiters() == 1);
    assert!((&mut last).now_or_never().is_none());
    drop(clients);
    assert!(block_on(last).is_err());
}

/// Releases a lock whose first waiters have died. Returns the time until the next one is woken, and
/// the watch behind it.
fn hand_over_behind(server: &ZooKeeperEnsemble, node: &Arc<ZooKeeperNode>, dead: usize) -> (Duration, Watch) {
    let lock = format!("behind-{dead}");
    let watch = |node: &Arc<ZooKeeperNode>| block_on(Arc::clone(node).watch(name(&lock))).unwrap();
    counter(acquire(node, &lock, 1, 50_000));

    // Their session outlasts the test.
    let network = gateways(&[server]);
    let dying = connected(config_at(&network.reached_at(0), "dead"));
    let _places: Vec<_> = (0..dead).map(|_| watch(&dying)).collect();
    network.proxy(0, 0).crash();

    let mut next = watch(node);
    let last = watch(node);
    release(node, &lock, 1);
    let released = std::time::Instant::now();
    eventually("the next waiter is woken", || (&mut next).now_or_never().map(Result::unwrap).is_some());

    let delay = released.elapsed();
    counter(acquire(node, &lock, 2, 50_000));
    (delay, last)
}

#[test]
fn dead_waiters_are_evicted() {
    let server = ZooKeeperEnsemble::start(1).unwrap();
    let node = connected(config(&server, "dead"));

    drop(hand_over_behind(&server, &node, 3));
    eventually("the queue is empty", || server.children("/dead/behind-3").unwrap() == ["lock"]);
}

#[test]
#[ignore = "second tier: needs real time"]
fn dead_waiters_delay_the_next_one_for_less_than_two_seconds() {
    let server = ZooKeeperEnsemble::start(1).unwrap();
    let node = connected(config(&server, "dead"));

    let (delay, _) = hand_over_behind(&server, &node, 20);
    assert!(delay < millis(2_000), "{delay:?}");

    let (delay, last) = hand_over_behind(&server, &node, 1);
    assert!(delay < millis(2_000), "{delay:?}");
    thread::sleep(millis(1_000));
    assert!(last.now_or_never().is_none(), "only one waiter is woken");
}

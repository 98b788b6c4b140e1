//! Which group a name belongs to.

use futures::executor::block_on;
use redlock::testing::servers::RedisFleet;
use redlock::{LockGroups, LockGuard, LockSource};
use redlock_testkit::support::{connect, patient};

fn groups(names: &[&str]) -> LockGroups {
    let locks = |name: &&str| ((*name).to_owned(), block_on(patient().memory().build()).unwrap());
    LockGroups::new(names.iter().map(locks)).unwrap()
}

#[test]
fn names_belong_where_the_documentation_says() {
    let (three, four) = (groups(&["a", "b", "c"]), groups(&["a", "b", "c", "d"]));
    let table = [
        ("invoice:1", "b", "b"),
        ("invoice:2", "c", "c"),
        ("invoice:17", "b", "d"),
        ("invoice:21", "a", "d"),
        ("invoice:42", "a", "d"),
        ("Zürich", "c", "d"),
    ];
    for (name, of_three, of_four) in table {
        assert_eq!((three.group_of(name), four.group_of(name)), (of_three, of_four), "{name}");
    }
}

#[test]
fn the_order_in_which_groups_are_given_does_not_matter() {
    let (one, other) = (groups(&["a", "b", "c"]), groups(&["c", "a", "b"]));
    assert!(one.groups().map(|(name, _)| name).eq(["a", "b", "c"]));
    assert!(other.groups().map(|(name, _)| name).eq(["a", "b", "c"]));
    for number in 0..1_000 {
        let name = format!("name-{number}");
        assert_eq!(one.group_of(&name), other.group_of(&name));
    }
}

#[test]
fn a_lock_is_taken_in_its_group_alone() {
    let groups = groups(&["a", "b", "c"]);
    let name = "invoice:42";
    let _guard = block_on(groups.lock(name).acquire()).unwrap();
    for (group, locks) in groups.groups() {
        let is_free = block_on(locks.lock(name).try_acquire()).unwrap().is_some();
        assert_eq!(is_free, group != groups.group_of(name), "{group}");
    }
}

#[test]
fn function_accepts_both_locks_and_groups() {
    async fn is_held_as(locks: &impl LockSource, guard: &LockGuard) -> bool {
        locks.lock(guard.name()).try_acquire().await.unwrap().is_none()
    }
    fn spawned<T>(work: impl Future<Output = T> + Send) -> T {
        block_on(work)
    }
    let (one, several) = (block_on(patient().memory().build()).unwrap(), groups(&["a", "b"]));
    let guard = block_on(one.lock("invoice:42").acquire()).unwrap();
    assert!(spawned(is_held_as(&one, &guard)) && !spawned(is_held_as(&several, &guard)));
    let guard = block_on(several.lock("invoice:21").acquire()).unwrap();
    assert!(spawned(is_held_as(&several, &guard)) && !spawned(is_held_as(&one, &guard)));
}

#[test]
fn several_names_are_acquired_together_across_groups() {
    let groups = groups(&["a", "b", "c"]);
    let names = ["invoice:1", "invoice:2", "invoice:42"];
    let guards = block_on(redlock::Lock::acquire_all(names.map(|name| groups.lock(name)))).unwrap();
    assert_eq!(guards.len(), 3);
    for name in names {
        assert!(block_on(groups.lock(name).try_acquire()).unwrap().is_none());
    }
}

#[test]
fn dead_group_blocks_only_its_own_names() {
    let (up, down) = (RedisFleet::start(1).unwrap(), RedisFleet::start(1).unwrap());
    let groups = LockGroups::new([("a", connect(&up)), ("b", connect(&down))]).unwrap();
    down.server(0).kill();
    let names = (0..12).map(|number| format!("name-{number}"));
    let (up, down): (Vec<_>, Vec<_>) = names.partition(|name| groups.group_of(name) == "a");
    assert!(!up.is_empty() && !down.is_empty());
    assert!(up.iter().all(|name| block_on(groups.lock(name).try_acquire()).is_ok()));
    assert!(down.iter().all(|name| block_on(groups.lock(name).try_acquire()).is_err()));
}

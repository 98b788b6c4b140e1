//! The records of `--once-per` during a change of the node set.

use redlock::testing::servers::MemcachedServer;

use super::*;

/// Runs a job unless its period has begun. Returns whether it ran.
fn runs(builder: LocksBuilder, prefix: &str, name: &str) -> bool {
    let locks = builder.prefix(prefix).build_blocking().unwrap();
    match locks.lock(name).once_per(Duration::from_secs(3_600)).wait_at_most(LIMIT).acquire() {
        Err(AcquireError::NotDue(_)) => false,
        guard => {
            guard.unwrap().finish();
            true
        }
    }
}

/// A client that may use any prefix.
fn admin(url: String, number: u64) -> LocksBuilder {
    crate::support::client(&[url]).ttl(SHORT_TTL).max_ttl(SHORT_TTL).node_set(number)
}

fn records(server: &RedisServer) -> Vec<String> {
    server.keys().unwrap().into_iter().filter(|key| key.starts_with("#redlock:aux:period:")).collect()
}

#[test]
fn periods_of_all_prefixes_outlive_the_node_that_stored_them() {
    let fleet = start(1, 1);
    let (long_prefix, long_name) = ("p".repeat(64), "n".repeat(512));
    let jobs = [
        ("redlock", "job"),
        ("billing", "job"),
        ("", "job"),
        ("", "#redlock:esc:job"),
        ("#redlock", "marker"),
        ("{a}", "b}c"),
        ("{}", "*"),
        (&long_prefix, &long_name),
    ];

    for (prefix, name) in jobs {
        assert!(runs(admin(fleet.server(0).admin_url(), 0), prefix, name));
    }

    let add = ["add", &fleet.server(1).url(), "--yes"];
    set_scan([fleet.server(0)], false);
    for code in [75, 0] {
        let ran = run(&fleet, &[0], 0, &add).exits(code).prints(&format!("({}", fleet.server(0).address()));
        ran.prints("If you use --once-per").prints("+scan").prints("any prefix");
    }
    set_scan([fleet.server(0)], true);
    run(&fleet, &[0], 0, &add).exits(0).prints("the records of 8 --once-per jobs");

    let remove = ["remove", &fleet.server(0).address(), "--yes"];
    run(&fleet, &[0, 1], 1, &remove).exits(75);
    fleet.server(0).kill();
    run(&fleet, &[0, 1], 1, &remove).exits(0);

    for (prefix, name) in jobs {
        assert!(!runs(admin(fleet.server(1).admin_url(), 2), prefix, name), "{prefix}:{name}");
    }
}

#[test]
fn period_is_given_back_during_a_change() {
    let fleet = start(1, 1);
    let old = client(&fleet, 0..1, 0).build_blocking().unwrap();
    let [early, late] =
        ["early", "late"].map(|name| old.lock(name).once_per(Duration::from_secs(3_600)).acquire().unwrap());
    let add = ["add", &fleet.server(1).url(), "--yes"];
    run(&fleet, &[0], 0, &add).exits(75).prints("the records of 2 --once-per jobs");
    early.give_back_period().unwrap();
    early.finish();
    run(&fleet, &[0], 0, &add).exits(0);
    assert!(runs(client(&fleet, 0..2, 1), "redlock", "early"));
    // The quorum of a list that is no longer in force proves nothing.
    assert!(late.give_back_period().unwrap_err().to_string().contains("unknown"));
}

#[test]
fn damaged_record_is_named_and_stops_no_other() {
    let fleet = start(1, 1);
    assert!(runs(admin(fleet.server(0).admin_url(), 0), "shop", "job"));
    for number in 0..100 {
        fleet.server(0).command(&["SET", &format!("#redlock:aux:period:{{a:{number}}}"), "x"]).unwrap();
    }
    let add = ["add", &fleet.server(1).url(), "--yes"];
    run(&fleet, &[0], 0, &add).exits(75).prints("#redlock:aux:period:{a:").prints("delete it");
    assert_eq!(records(fleet.server(1)), ["#redlock:aux:period:{shop:job}"]);
}

#[test]
fn last_copy_is_saved_before_its_node_may_be_stopped() {
    let fleet = start(3, 1);
    assert!(runs(client(&fleet, 0..3, 0), "redlock", "job"));
    let key = "#redlock:aux:period:{redlock:job}";
    eventually("all nodes have the record", || (0..3).all(|node| records(fleet.server(node)) == [key]));
    (0..2).for_each(|node| drop(fleet.server(node).command(&["DEL", key]).unwrap()));
    let replace = ["replace", &fleet.server(2).address(), &fleet.server(3).url(), "--yes"];
    run(&fleet, &[0, 1, 2], 0, &replace).exits(75);
    fleet.server(2).kill();
    assert!(!runs(client(&fleet, 0..2, 1), "redlock", "job"));
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn memcached_receives_other_prefixes_and_cannot_list() {
    let (fleet, memcached) = (start(1, 0), MemcachedServer::start().unwrap());
    assert!(runs(admin(fleet.server(0).admin_url(), 0), "billing", "a job"));

    let add = ["add", &memcached.url(), "--yes"];
    run(&fleet, &[0], 0, &add).exits(75);
    run(&fleet, &[0], 0, &add).exits(0).prints("the record of 1 --once-per job");

    let change = |nodes: &[String], number: &str, words: &[&str]| {
        finish(quick(nodes, &["nodes"]).args(words).args(["--yes", "--node-set", number]))
    };
    let both = [fleet.server(0).url(), memcached.url()];
    for code in [75, 0] {
        change(&both, "1", &["remove", &fleet.server(0).address()]).exits(code);
    }

    // No job starts on a single memcached, but a query finds the record.
    let locks = admin(memcached.url(), 2).prefix("billing").build_blocking().unwrap();
    assert!(locks.period("a job").unwrap().is_some());

    let other = MemcachedServer::start().unwrap();
    change(&[memcached.url()], "2", &["add", &other.url()])
        .exits(75)
        .prints(&memcached.address())
        .prints("cannot list its period records");
}

#[test]
fn copy_can_be_spawned() {
    fn is_send(_: impl Send) {}
    let fleet = start(2, 0);
    let removal = redlock::NodeChange::Remove(fleet.server(0).address());
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let change = runtime.block_on(client(&fleet, 0..2, 0).change_nodes(removal)).unwrap();
    is_send(change.copy_periods());
}

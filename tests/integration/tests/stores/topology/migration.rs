//! Slots that change masters while their names are locked.

use redlock_testkit::markdown;
use redlock_testkit::redis_kind::RedisKind;

use super::*;

#[test]
fn requests_are_refused_during_a_migration_and_resent_after_it() {
    let cluster = steady_cluster(RedisCluster::start(3).unwrap());
    let lock = &names(&cluster)[0];
    let other = format!("x{{redlock:{lock}}}");
    let slot = cluster.slot(&format!("redlock:{lock}")).unwrap();
    assert_eq!(cluster.slot(&format!("redlock:{other}")).unwrap(), slot);
    let node = connected(of_cluster(&cluster));
    let unaware: Vec<_> = (0..4).map(|_| connected(of_cluster(&cluster))).collect();

    cluster.begin_migration(slot, 0, 1).unwrap();
    for _ in 0..3 {
        let error = acquire(&node, &other, 1).unwrap_err();
        assert_eq!((error.kind, error.effect), (NodeErrorKind::NotReady, Effect::None), "{error}");
        assert!(error.to_string().contains("ASK"), "{error}");
    }
    assert_eq!(cluster.lock_keys().unwrap(), vec![Vec::<String>::new(); 3]);

    // Each operation gets its own node, which has not seen the move.
    cluster.finish_migration(slot, 0, 1).unwrap();
    assert!(is_granted(&acquire(&unaware[0], lock, 1)));
    assert!(is_granted(&extend(&unaware[1], lock, 1, 300_000)));
    assert!(look(&unaware[2], lock).held);
    assert!(release(&unaware[3], lock, 1).unwrap().was_held);
    assert_eq!(cluster.lock_keys().unwrap(), vec![Vec::<String>::new(); 3]);

    // The last refusal has started a refresh of the slots, which may still name the old master.
    acquire_eventually(&node, &other, 1);
    assert_eq!(cluster.master(1).lock_keys().unwrap(), [format!("redlock:{other}")]);
}

mod lock_survives_an_atomic_migration {
    use super::*;

    /// Follows the manual, which names the setting of Redis first, and then that of Valkey.
    fn set_advised_pause(server: &RedisServer, position: usize) {
        let page = include_str!("../../../../../redlock/src/manual/sentinel.md");
        let advice = page.lines().find(|line| line.contains("`cluster-node-timeout`")).unwrap();
        let names: Vec<_> = markdown::code(advice).collect();

        let timeout =
            server.command(&["CONFIG", "GET", names[2]]).unwrap().texts()[1].parse::<u64>().unwrap();
        server.command(&["CONFIG", "SET", names[position], &(timeout + 1_000).to_string()]).unwrap();
    }

    /// `migrate` begins to move a slot from the first master to the second.
    fn assert_survives(kind: RedisKind, position: usize, migrate: fn(&RedisCluster, &str)) {
        let cluster = steady_cluster(RedisCluster::start_with(2, &kind.options()).unwrap());
        cluster.masters().for_each(|master| set_advised_pause(master, position));
        let name = &names(&cluster)[0];
        let key = format!("redlock:{name}");
        let holder = locks(of_cluster(&cluster));
        let rival = locks(of_cluster(&cluster));
        let guard = block_on(holder.lock(name).acquire()).unwrap();

        migrate(&cluster, &cluster.slot(&key).unwrap().to_string());
        eventually("the old master redirects", || {
            cluster
                .master(0)
                .command(&["EXISTS", &key])
                .is_err_and(|error| error.to_string().contains("MOVED"))
        });

        assert!(block_on(rival.lock(name).try_acquire()).unwrap().is_none());
        block_on(guard.extend()).unwrap();
        let token = guard.fencing_token();
        block_on(guard.release()).unwrap();
        assert!(block_on(rival.lock(name).acquire()).unwrap().fencing_token() > token);
    }

    #[test]
    #[ignore = "second tier: needs Redis 8.8"]
    fn on_redis_8_8() {
        assert_survives(RedisKind::Redis8_8, 0, |cluster, slot| {
            cluster.master(1).command(&["CLUSTER", "MIGRATION", "IMPORT", slot, slot]).unwrap();
        });
    }

    #[test]
    #[ignore = "second tier: needs Valkey 9.1"]
    fn on_valkey_9_1() {
        assert_survives(RedisKind::Valkey9_1, 1, |cluster, slot| {
            let target = cluster.master(1).command(&["CLUSTER", "MYID"]).unwrap();
            let command =
                ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", target.text().unwrap()];
            cluster.master(0).command(&command).unwrap();
        });
    }
}

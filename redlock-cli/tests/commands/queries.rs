//! Rules that all queries share: unknown is never "free", and readers write nothing.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use redlock::Occupancy;
use redlock::testing::servers::{MemcachedServer, RedisFleet, ZooKeeperEnsemble};

use crate::support::{Sandbox, at, client, finish, fleet, on, redlock};

const READERS: [&[&str]; 5] =
    [&["status", "a"], &["list"], &["observe", "--once", "a"], &["nodes", "status"], &["doctor"]];

#[test]
fn nodes_that_lost_data_prove_no_lock_free() {
    let fleet = fleet(3);
    for server in fleet.iter().take(2) {
        server.command(&["FLUSHALL"]).unwrap();
    }
    finish(on(&fleet, &["status", "a"])).exits(69).prints("a: unknown, somebody may hold it");
    assert_eq!(finish(on(&fleet, &["list"])).exits(69).reports("restarted or flushed").stdout, "");
    assert_eq!(finish(on(&fleet, &["list", "--json"])).exits(69).json()["complete"], false);
    finish(on(&fleet, &["observe", "--once", "a"])).exits(69).prints("unknown: ");
    finish(on(&fleet, &["revoke", "a"])).exits(69).reports("restarted or flushed");
}

#[tokio::test]
async fn a_connected_reader_notices_a_flush_with_its_next_query() {
    let (redis, memcached) = (RedisFleet::start(1).unwrap(), MemcachedServer::start().unwrap());
    let mut readers = Vec::new();
    for urls in [redis.urls(), vec![memcached.url()]] {
        finish(at(&urls, &["init", "--yes"])).exits(0);
        let reader = client(&urls).inspector().await.unwrap();
        assert_eq!(reader.look("a").await.unwrap().occupancy(), Occupancy::Vacant);
        readers.push(reader);
    }
    let lister = client(&redis.urls()).inspector().await.unwrap();
    assert!(lister.list().await.unwrap().is_empty());
    redis.server(0).command(&["FLUSHALL"]).unwrap();
    memcached.talk("flush_all\r\n", "OK\r\n").unwrap();
    assert_eq!(lister.list().await.unwrap_err().listed, 0);
    for reader in readers {
        assert_eq!(reader.look("a").await.unwrap().occupancy(), Occupancy::Unknown, "{reader:?}");
    }
}

#[test]
fn readers_write_nothing_to_new_redis_servers() {
    let fleet = RedisFleet::start(3).unwrap();
    for reader in READERS {
        let ran = finish(on(&fleet, reader));
        assert!(matches!(ran.code, Some(0 | 1 | 69)), "{ran}");
        assert!(fleet.all_keys().unwrap().iter().all(Vec::is_empty), "{reader:?}");
    }
}

#[test]
fn readers_write_nothing_to_memcached() {
    let server = MemcachedServer::start().unwrap();
    for reader in READERS {
        finish(at(&[server.url()], reader));
    }
    let stats = server.talk("stats\r\n", "END\r\n").unwrap();
    assert!(stats.contains("STAT total_items 0\r") && !stats.contains("STAT cmd_get 0\r"), "{stats}");
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn readers_write_nothing_to_zookeeper_and_see_its_locks() {
    let ensemble = ZooKeeperEnsemble::start(1).unwrap();
    let read = |reader: &[&str]| finish(at(&[ensemble.url()], reader));
    for reader in READERS {
        let ran = read(reader);
        assert!(matches!(ran.code, Some(0 | 1)), "{ran}");
    }
    assert_eq!(ensemble.children("/redlock").unwrap(), ["#redlock:id"]);
    // A node that was opened for reading can still be given to a client.
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let node = runtime.block_on(client(&[ensemble.url()]).look()).unwrap().remove(0);
    let locks = client(&[]).node(node).build_blocking().unwrap();
    let _guard = locks.lock("a").acquire().unwrap();
    read(&["status", "a"]).exits(0).prints("a: held by ").prints(" s left");
    read(&["list"]).exits(0).prints("  a  ");
}

fn contents(path: &Path) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let below = fs::read_dir(path).into_iter().flatten().flat_map(|entry| contents(&entry.unwrap().path()));
    below.chain([(path.to_owned(), fs::read(path).ok())]).collect()
}

#[test]
fn readers_leave_any_directory_unchanged() {
    let sandbox = Sandbox::new();
    let assert_unchanged = || {
        let before = contents(&sandbox.path(""));
        for reader in READERS {
            finish(at(&[sandbox.nodes()], reader));
            assert_eq!(contents(&sandbox.path("")), before, "{reader:?}");
        }
        finish(sandbox.redlock("list", &[])).exits(0).prints("No lock is held.");
    };
    assert_unchanged();
    fs::create_dir(sandbox.path("locks")).unwrap();
    assert_unchanged();
    assert!(sandbox.is_free("a"));
    assert_unchanged();
}

#[test]
fn a_semaphore_in_use_is_found_by_its_name() {
    let sandbox = Sandbox::new();
    let locks = client(&[sandbox.nodes()]).build_blocking().unwrap();
    let permit = locks.semaphore("import", 3).acquire().unwrap();
    let slot = permit.slot();
    finish(sandbox.redlock("status", &["import"]))
        .exits(0)
        .prints("import: a semaphore with 1 permit in use")
        .prints(&format!("import (slot {slot}): held by "));
    finish(sandbox.redlock("revoke", &["import"])).exits(64).reports(&format!("add --slot {slot}"));
}

#[test]
fn a_list_may_take_longer_than_the_timeout_of_one_page() {
    let fleet = fleet(1);

    // On a busy machine, one script for all keys would outlast the fixture's timeout.
    let fill_page = "for i = 1, 1000 do redis.call('SET', 'other:' .. ARGV[1] .. ':' .. i, '') end";
    for page in 0..50 {
        fleet.server(0).command(&["EVAL", fill_page, "0", &page.to_string()]).unwrap();
    }

    let locks = client(&fleet.urls()).build_blocking().unwrap();
    let _guard = locks.lock("a").acquire().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let reader = runtime.block_on(client(&fleet.urls()).inspector()).unwrap();
    // The next page is requested only when the list is polled, so fifty pages take more than ten
    // seconds.
    let mut list = Box::pin(reader.list());
    let slowly = std::future::poll_fn(|context| {
        std::thread::sleep(Duration::from_millis(250));
        list.as_mut().poll(context)
    });
    assert_eq!(runtime.block_on(slowly).unwrap().len(), 1);
}

#[cfg(target_os = "linux")]
#[test]
fn output_that_cannot_be_written_is_a_failure() {
    let fleet = fleet(1);
    let full = || File::options().write(true).open("/dev/full").unwrap();
    let others = [
        &["observe", "a"][..],
        &["revoke", "a"],
        &["init", "--yes"],
        &["man"],
        &["completions", "bash"],
        &["--help"],
    ];
    for command in READERS.into_iter().chain(others) {
        finish(on(&fleet, command).stdout(full())).exits(1).reports("cannot write the output: No space left");
    }
    finish(redlock(["status"]).stderr(full())).exits(78);
}

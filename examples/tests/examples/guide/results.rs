//! Runs the guide's recipes with competing clients, and checks the data that they leave behind.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use redlock::testing::servers::RedisFleet;
use redlock::{Lock, Locks};
use redlock_testkit::support::{self, LIMIT};
use tokio::time::{sleep, timeout};

/// A server, and two clients that act as two processes.
fn two_clients() -> Result<(RedisFleet, [Locks; 2])> {
    let servers = RedisFleet::start(1)?;
    let clients = [support::connect(&servers), support::connect(&servers)];
    Ok((servers, clients))
}

/// Lets the other callers run in the middle of some work.
async fn pause() {
    sleep(Duration::from_millis(5)).await;
}

/// Reads, pauses and writes, so an overlapping call loses an update.
async fn add(value: &Cell<i32>, amount: i32) {
    let before = value.get();
    pause().await;
    value.set(before + amount);
}

#[tokio::test]
async fn run_and_guards_lose_no_update() -> Result<()> {
    let (_servers, clients) = two_clients()?;
    let total = Cell::new(0);
    let add_twice = async |locks: &Locks| {
        let lock = locks.lock("total").wait_at_most(LIMIT);
        lock.run(|_held| add(&total, 1)).await?;

        let guard = lock.acquire().await?;
        add(&total, 1).await;
        guard.finish().await;
        anyhow::Ok(())
    };

    try_join_all(clients.iter().cycle().take(10).map(add_twice)).await?;

    assert_eq!(total.get(), 20);
    Ok(())
}

#[tokio::test]
async fn opposite_transfers_all_arrive() -> Result<()> {
    let (_servers, clients) = two_clients()?;
    let balances = BTreeMap::from([("account:7", Cell::new(100)), ("account:9", Cell::new(100))]);
    let transfer = async |locks: &Locks, from: &str, to: &str, amount: i32| {
        let _guards = Lock::acquire_each([locks.lock(from), locks.lock(to)]).await?;
        add(&balances[from], -amount).await;
        add(&balances[to], amount).await;
        anyhow::Ok(())
    };

    let there = try_join_all((0..5).map(|_| transfer(&clients[0], "account:9", "account:7", 10)));
    let back = try_join_all((0..5).map(|_| transfer(&clients[1], "account:7", "account:9", 1)));
    timeout(LIMIT, async { tokio::try_join!(there, back) }).await??;

    assert_eq!([balances["account:7"].get(), balances["account:9"].get()], [145, 55]);
    Ok(())
}

#[tokio::test]
async fn each_file_is_imported_once_with_an_account_of_its_own() -> Result<()> {
    let (_servers, clients) = two_clients()?;
    let logged_in = RefCell::new(BTreeSet::new());
    let imported = RefCell::new(Vec::new());
    let import = async |file: usize, account: &str| {
        ensure!(["importer-0", "importer-1", "importer-2"].contains(&account), "{account} does not exist");
        ensure!(logged_in.borrow_mut().insert(account.to_owned()), "{account} is in use");
        pause().await;
        imported.borrow_mut().push(file);
        logged_in.borrow_mut().remove(account);
        Ok(())
    };
    let import_with_permit = async |locks: &Locks, file: usize| {
        let permit = locks.semaphore("import", 3).acquire().await?;
        let account = format!("importer-{}", permit.slot()); // 0, 1 or 2. No other holder has the same slot.
        import(file, &account).await?;
        permit.finish().await;
        anyhow::Ok(())
    };

    timeout(LIMIT, try_join_all((0..12).map(|file| import_with_permit(&clients[file % 2], file)))).await??;

    imported.borrow_mut().sort_unstable();
    assert_eq!(imported.take(), Vec::from_iter(0..12));
    Ok(())
}

#[tokio::test]
async fn readers_never_see_a_half_written_catalog() -> Result<()> {
    let (_servers, [writer, reader]) = two_clients()?;
    let index = Cell::new(0);
    let entries = Cell::new(0);
    let write = async {
        for _ in 0..5 {
            let _guard = writer.lock("catalog").acquire().await?;
            add(&index, 1).await;
            add(&entries, 1).await;
        }
        anyhow::Ok(())
    };
    let read_until_complete = async |_| {
        while entries.get() < 5 {
            let _guard = reader.lock("catalog").shared().acquire().await?;
            let indexed = index.get();
            pause().await;
            ensure!(entries.get() == indexed, "the catalog is half written");
        }
        Ok(())
    };

    let readers = try_join_all((0..3).map(read_until_complete));
    timeout(LIMIT, async { tokio::try_join!(write, readers) }).await??;

    assert_eq!([index.get(), entries.get()], [5, 5]);
    Ok(())
}

#[tokio::test]
async fn report_is_sent_once_after_a_failure_gives_its_period_back() -> Result<()> {
    let (_servers, clients) = two_clients()?;
    let nightly = |locks: &Locks| locks.lock("nightly").once_per(Duration::from_secs(20 * 3600));
    let sent = Cell::new(0);
    let failed = nightly(&clients[0]).acquire().await?;

    failed.give_back_period().await?;
    failed.finish().await;
    for locks in clients.iter().cycle().take(4) {
        if let Some(guard) = nightly(locks).try_acquire().await? {
            add(&sent, 1).await;
            guard.finish().await;
        }
    }

    assert_eq!(sent.get(), 1);
    Ok(())
}

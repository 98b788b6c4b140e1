//! The recipe for a semaphore, with competing clients.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use redlock::Locks;
use redlock::testing::servers::RedisFleet;
use redlock_testkit::support::{self, LIMIT};
use tokio::time::{sleep, timeout};

#[tokio::test]
async fn each_file_is_imported_once_with_an_account_of_its_own() -> Result<()> {
    let servers = RedisFleet::start(1)?;
    let clients = [support::connect(&servers), support::connect(&servers)];
    let logged_in = RefCell::new(BTreeSet::new());
    let imported = RefCell::new(Vec::new());
    let import = async |file: usize, account: &str| {
        ensure!(["importer-0", "importer-1", "importer-2"].contains(&account), "{account} does not exist");
        ensure!(logged_in.borrow_mut().insert(account.to_owned()), "{account} is in use");
        sleep(Duration::from_millis(5)).await;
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

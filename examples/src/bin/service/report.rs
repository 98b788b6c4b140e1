//! One report a day, which only one instance writes.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use redlock::{Held, Locks};
use redlock_examples::fencing::redis::Accounts;
use redlock_examples::fencing::{self, StoreError};

/// The day of the latest report.
const LATEST: &str = "report:latest";
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Checks every minute whether a report is due.
pub(crate) async fn every_day(locks: &Locks, accounts: &Accounts) -> ! {
    loop {
        let today = days_since_epoch();

        // A busy lock means that another instance writes the report. If the lock is lost, the work
        // is cancelled.
        let lock = locks.lock("report").wait_at_most(Duration::from_secs(1));
        match lock.run(|held| write(held, accounts, today)).await {
            Ok(Ok(true)) => println!("the report of day {today} is written"),
            Ok(Ok(false)) => {}
            Err(error) if error.is_busy() => {}
            Ok(Err(error)) => eprintln!("no report: {error}"),
            Err(error) => eprintln!("no report: {error:#}"),
        }

        tokio::time::sleep(Duration::from_secs(60)).await;
    }
}

fn days_since_epoch() -> i64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(elapsed.as_secs() / DAY.as_secs()).unwrap_or(i64::MAX)
}

/// Returns whether the report was due. The read is fenced too, so only one holder can record a day.
async fn write(held: Held, accounts: &Accounts, today: i64) -> Result<bool, StoreError> {
    let token = fencing::token(&held)?;
    if accounts.read(LATEST, token).await? >= today {
        return Ok(false);
    }

    accounts.write(&[(LATEST, token, today)]).await?;
    Ok(true)
}

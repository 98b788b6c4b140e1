//! Behaviour that programs rely on since 0.2.3, 10563b1.

use super::*;

pub async fn left_to_expire() -> Outcome {
    let locks = Locks::builder().memory().ttl(SECOND).build().await?;
    let guard = locks.lock("payment").acquire().await?;
    let valid_until = guard.valid_until();
    guard.let_expire();

    let _next = locks.lock("payment").acquire().await?;
    assert!(Instant::now() >= valid_until);
    Ok(())
}

pub async fn failing_leader() -> Outcome {
    let locks = Locks::builder().memory().build().await?;
    let election = locks.election("boss");

    let mut terms = 0;
    let running = election.keep_running(|_| {
        terms += 1;
        if terms == 1 {
            return ready(Err("the database is down"));
        }
        election.retire();
        ready(Ok(()))
    });
    running.await?;

    assert_eq!(terms, 2);
    Ok(())
}

//! The recipes of the guide that need no server.

use std::time::Duration;

use anyhow::Result;
use redlock::{Health, Locks, LostReason};
use redlock_examples::own_store::Table;

#[tokio::test]
async fn a_memory_lock_can_be_busy() -> Result<()> {
    let locks = Locks::builder().memory().build().await?;
    let _other = locks.lock("report").acquire().await?;
    assert!(locks.lock("report").try_acquire().await?.is_none());
    Ok(())
}

#[tokio::test]
async fn a_test_can_cause_a_loss_and_an_outage() -> Result<()> {
    use redlock::testing::faulty::{Fault, FaultyNode};

    let env = redlock::testing::real_env()?;
    let store = redlock::backend::memory::MemoryNode::new("memory", env.clone());
    let node = FaultyNode::new(store.clone(), env.clone());
    let locks = Locks::builder().node(node.clone()).env(env).build().await?;

    let guard = locks.lock("report").ttl(Duration::from_secs(6)).acquire().await?;
    store.evict(guard.name()); // The next renewal notices.
    assert_eq!(guard.lost().await, Some(LostReason::Missing));

    node.set(Fault::refuse()); // `Fault::none()` ends the outage.
    assert!(locks.lock("import").try_acquire().await.is_err_and(|error| error.is_unavailable()));
    Ok(())
}

#[test]
fn custom_store_conforms() -> Result<()> {
    let table = Table::default();
    use redlock::testing::{conformance, real_env};

    let locks = Locks::builder().node(table.client("orders")).build_blocking()?;
    conformance::assert_conforms(&conformance::Subject::new(real_env()?, move |prefix| table.client(prefix)));
    let first = locks.lock("report").acquire()?.fencing_token().unwrap();
    assert!(locks.lock("report").acquire()?.fencing_token().unwrap() > first);
    Ok(())
}

#[tokio::test]
async fn custom_store_shows_the_leader_of_an_election() -> Result<()> {
    let table = Table::default();
    let first = Locks::builder().node(table.client("orders")).build().await?.election("scheduler");
    let second = Locks::builder().node(table.client("orders")).build().await?.election("scheduler");

    let mut leadership = first.campaign().await?;
    leadership.term().proclaim("ready").await?;
    let leader = second.leader().await?.unwrap();
    assert_eq!(&leader.candidate, first.candidate());
    assert_eq!(leader.value, "ready");

    leadership.resign().await?;
    assert!(second.leader().await?.is_none());

    let _successor = second.campaign().await?;
    assert!(first.leader().await?.unwrap().epoch > leader.epoch);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_leader_sends_heartbeats_until_the_shutdown() -> Result<()> {
    async fn run_due_jobs(_: redlock::FencingToken) -> Result<()> {
        tokio::time::sleep(Duration::from_secs(10)).await;
        Ok(())
    }

    let locks = Locks::builder().memory().env(redlock::testing::tokio_env()).build().await?;
    let lead = async {
        async fn schedule(term: redlock::Term) -> anyhow::Result<()> {
            loop {
                run_due_jobs(term.epoch()).await?;
                term.heartbeat();
            }
        }
        let election = locks.election("scheduler").heartbeat_timeout(Duration::from_secs(30));
        election.keep_running(schedule).await?;
        anyhow::Ok(election.health())
    };

    let stop = async {
        let epoch_after = async |seconds| {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            locks.election("scheduler").leader().await.unwrap().unwrap().epoch
        };
        assert_eq!(epoch_after(1).await, epoch_after(100).await);
        Ok(locks.shutdown(Duration::from_secs(5)).await)
    };

    let (health, report) = tokio::try_join!(lead, stop)?;
    assert_eq!((health, report.open_guards), (Health::Standby, 0));
    Ok(())
}

//! The recipe for a schema migration, on PostgreSQL.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use futures::future::try_join_all;
use redlock::Locks;
use redlock::testing::servers::{PostgresServer, RedisFleet};
use redlock_examples::fencing::connect_postgres;
use redlock_testkit::support::{self, LIMIT};
use tokio::time::{sleep, timeout};
use tokio_postgres::Client;

async fn migrate(locks: &Locks, db: &Client, statements: &[&str]) -> Result<()> {
    let migration = locks.lock("schema").run(|held| async move {
        // The server enforces this limit even if this process dies.
        db.batch_execute("SET statement_timeout = '4min'").await?;
        db.batch_execute("CREATE TABLE IF NOT EXISTS migration ()").await?;
        let applied = db.query("SELECT FROM migration", &[]).await?.len();

        for statement in statements.iter().skip(applied) {
            let transaction = format!("{statement}; INSERT INTO migration DEFAULT VALUES");
            let step = held.long_step(Duration::from_secs(300)).await?;
            let result = db.batch_execute(&transaction).await;

            // Without a reply from the server, the statement may still be running.
            if result.as_ref().err().is_none_or(|error| error.as_db_error().is_some()) {
                step.done();
            }
            result?;
        }
        anyhow::Ok(())
    });
    migration.await??;
    Ok(())
}

struct Servers {
    redis: RedisFleet,
    postgres: PostgresServer,
}

impl Servers {
    fn start() -> Result<Self> {
        Ok(Self { redis: RedisFleet::start(1)?, postgres: PostgresServer::start()? })
    }

    async fn replica(&self) -> Result<(Locks, Client)> {
        let locks = support::builder(&self.redis).build().await?;
        Ok((locks, connect_postgres(&self.postgres.connection_string()).await?))
    }
}

/// PostgreSQL starts slowly, so these checks share one server.
#[tokio::test]
async fn schema_is_migrated_once_despite_errors_and_stops() -> Result<()> {
    let servers = Servers::start()?;

    rejected_statement_frees_the_lock_at_once(&servers).await?;
    replicas_apply_each_statement_once(&servers).await?;
    statement_of_a_stopped_replica_keeps_others_out(&servers).await
}

async fn replicas_apply_each_statement_once(servers: &Servers) -> Result<()> {
    let statements = ["CREATE TABLE account (id integer)", "INSERT INTO account SELECT 7 FROM pg_sleep(0.2)"];
    let start = async |_| {
        let (locks, db) = servers.replica().await?;
        migrate(&locks, &db, &statements).await?;
        anyhow::Ok(db.query("SELECT FROM account", &[]).await?.len())
    };

    assert_eq!(timeout(LIMIT, try_join_all((0..3).map(start))).await??, [1; 3]);
    Ok(())
}

async fn rejected_statement_frees_the_lock_at_once(servers: &Servers) -> Result<()> {
    let (locks, db) = servers.replica().await?;

    assert!(migrate(&locks, &db, &["DROP TABLE missing"]).await.is_err());
    timeout(LIMIT, migrate(&locks, &db, &[])).await?
}

async fn statement_of_a_stopped_replica_keeps_others_out(servers: &Servers) -> Result<()> {
    let (locks, db) = servers.replica().await?;
    let (other, observer) = servers.replica().await?;
    db.batch_execute("DELETE FROM migration").await?;

    let is_running = async {
        let sleepers = "SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
        while observer.query(sleepers, &[]).await?.is_empty() {
            sleep(Duration::from_millis(10)).await;
        }
        anyhow::Ok(())
    };
    tokio::select! {
        result = migrate(&locks, &db, &["SELECT pg_sleep(200)"]) => bail!("the migration has ended: {result:?}"),
        result = timeout(LIMIT, is_running) => result??,
    }
    locks.shutdown(Duration::ZERO).await;

    let view = other.look("schema").await?;
    let remaining = view.holder().and_then(|holding| holding.remaining).context("the lock is free")?;
    assert!(remaining > Duration::from_secs(240), "{remaining:?}");
    Ok(())
}

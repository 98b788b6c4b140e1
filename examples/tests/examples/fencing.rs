//! Forces a former holder's late write against each fencing recipe, on real servers.
//!
//! Each schedule also runs with the weaker rule, to show that the schedule does damage without the
//! recipe.

use std::time::Duration;

use redlock::FencingToken;
use redlock::testing::servers::{ClockStep, PostgresServer, RedisServer};
use redlock_examples::fencing::redis::Accounts;
use redlock_examples::fencing::{self, StoreError, postgres_leader, postgres_readers, postgres_row};
use redlock_testkit::markdown;
use tokio::time::{sleep, timeout};
use tokio_postgres::Client;

const TIMEOUT: Duration = Duration::from_secs(60);

/// The tokens of two successive holders.
async fn tokens() -> [FencingToken; 2] {
    tokens_of(&RedisServer::start().unwrap()).await
}

async fn tokens_of(server: &RedisServer) -> [FencingToken; 2] {
    let locks = crate::client(&[server.url()]).init().await.unwrap();
    let old = fencing::token(&locks.lock("account").acquire().await.unwrap()).unwrap();
    let new = fencing::token(&locks.lock("account").acquire().await.unwrap()).unwrap();
    [old, new]
}

/// A server with the tables of the recipes, and connections to it. Account 7 has 100.
async fn postgres<const N: usize>() -> (PostgresServer, [Client; N]) {
    let server = PostgresServer::start().unwrap();
    let mut clients = Vec::new();
    for _ in 0..N {
        clients.push(fencing::connect_postgres(&server.connection_string()).await.unwrap());
    }
    reset_tables(&clients[0]).await;
    (server, clients.try_into().unwrap())
}

async fn reset_tables(db: &Client) {
    let empty = "DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT USAGE ON SCHEMA public TO PUBLIC";
    let data = "INSERT INTO account (id, balance) VALUES (7, 100); CREATE TABLE job (number integer)";
    for sql in [empty, postgres_row::SCHEMA, postgres_leader::SCHEMA, postgres_readers::SCHEMA, data] {
        db.batch_execute(sql).await.unwrap();
    }
}

async fn number(db: &Client, sql: &str) -> i64 {
    db.query_one(sql, &[]).await.unwrap().get(0)
}

/// Waits until another connection waits for a row lock.
async fn until_blocked(db: &Client) {
    let blocked = async {
        while number(db, "SELECT count(*) FROM pg_locks WHERE NOT granted").await == 0 {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TIMEOUT, blocked).await.unwrap();
}

fn is_accepted<T>(result: Result<T, StoreError>) -> bool {
    match result {
        Ok(_) => true,
        Err(StoreError::StaleToken) => false,
        Err(error) => panic!("{error:?}"),
    }
}

/// Two holders add 10 to 100. The first one's write arrives between the second one's read and
/// write. Returns which writes were accepted, and the balance.
async fn late_write(
    read: impl AsyncFn(FencingToken) -> Result<i64, StoreError>,
    write: impl AsyncFn(FencingToken, i64) -> Result<(), StoreError>,
) -> ([bool; 2], i64) {
    let [old, new] = tokens().await;
    let old_balance = read(old).await.unwrap();
    let new_balance = read(new).await.unwrap();
    // A late read must not take the new token back.
    let _ = read(old).await;
    let writes = [write(old, old_balance + 10).await, write(new, new_balance + 10).await];
    (writes.map(is_accepted), read(new).await.unwrap())
}

const REFUSED: ([bool; 2], i64) = ([false, true], 110);
const LOST_UPDATE: ([bool; 2], i64) = ([true, true], 110);

/// PostgreSQL starts slowly, so these checks share one server.
#[tokio::test]
async fn postgres_recipes_keep_former_holders_out() {
    let (_server, mut clients) = postgres().await;

    row_refuses_a_late_write(&clients).await;
    row_read_waits_for_a_write_in_progress(&clients).await;
    readers_never_see_a_price_change(&clients).await;
    leader_sees_every_row_of_its_predecessor(&mut clients).await;
}

async fn row_refuses_a_late_write([db, ..]: &[Client; 3]) {
    let read = async |token| postgres_row::read(db, 7, token).await;
    let write = async |token, balance| postgres_row::write(db, 7, token, balance).await;
    assert_eq!(late_write(read, write).await, REFUSED);

    reset_tables(db).await;
    let unfenced_read = async |_| Ok(number(db, "SELECT balance FROM account").await);
    assert_eq!(late_write(unfenced_read, write).await, LOST_UPDATE);
}

async fn row_read_waits_for_a_write_in_progress([old_db, new_db, observer]: &[Client; 3]) {
    reset_tables(observer).await;
    let [old, new] = tokens().await;
    old_db.batch_execute("BEGIN").await.unwrap();
    postgres_row::write(old_db, 7, old, 110).await.unwrap();
    let commit = async {
        until_blocked(observer).await;
        old_db.batch_execute("COMMIT").await.unwrap();
    };
    let (balance, ()) = tokio::join!(postgres_row::read(new_db, 7, new), commit);
    assert_eq!(balance.unwrap(), 110);
}

/// The tokens of a writer, of two readers that overlap, and of the next writer.
async fn tokens_with_readers() -> [FencingToken; 4] {
    let server = RedisServer::start().unwrap();
    let lock = crate::client(&[server.url()]).init().await.unwrap().lock("catalog");
    let shared = lock.clone().shared();
    let old = fencing::token(&lock.acquire().await.unwrap()).unwrap();
    let readers = [shared.acquire().await.unwrap(), shared.acquire().await.unwrap()];
    let [first, second] = readers.map(|guard| fencing::token(&guard).unwrap());
    [old, first, second, fencing::token(&lock.acquire().await.unwrap()).unwrap()]
}

async fn readers_never_see_a_price_change([db, ..]: &[Client; 3]) {
    reset_tables(db).await;
    let [old, first, second, new] = tokens_with_readers().await;
    let read = async |token| postgres_readers::read(db, 7, token).await;
    let write = async |token, price| postgres_readers::write(db, 7, token, price).await;
    write(old, read(old).await.unwrap() + 100).await.unwrap();
    for token in [second, first, old] {
        assert_eq!(read(token).await.unwrap(), 100);
        assert!(!is_accepted(write(old, 1).await), "a late write");
    }
    write(new, 110).await.unwrap();
    assert!(!is_accepted(read(second).await), "a late read");

    // With one stored token, readers refuse each other.
    postgres_row::read(db, 7, second).await.unwrap();
    assert!(!is_accepted(postgres_row::read(db, 7, first).await));
}

const COUNT_JOBS: &str = "SELECT count(*) FROM job";
const INSERT_JOB: &str = "INSERT INTO job VALUES (1)";

/// The number of jobs that a leader finds.
async fn jobs_seen(db: &mut Client, epoch: FencingToken) -> Result<i64, StoreError> {
    let transaction = postgres_leader::begin(db, "scheduler", epoch, TIMEOUT).await?;
    let jobs = number(transaction.client(), COUNT_JOBS).await;
    transaction.commit().await?;
    Ok(jobs)
}

async fn leader_sees_every_row_of_its_predecessor([old_db, new_db, observer]: &mut [Client; 3]) {
    reset_tables(observer).await;
    let [old, new] = tokens().await;
    jobs_seen(old_db, old).await.unwrap();
    let late = postgres_leader::begin(old_db, "scheduler", old, TIMEOUT).await.unwrap();
    late.batch_execute(INSERT_JOB).await.unwrap();
    let commit = async {
        until_blocked(observer).await;
        late.commit().await.unwrap();
    };
    let (seen, ()) = tokio::join!(jobs_seen(new_db, new), commit);
    assert_eq!(seen.unwrap(), 1);
    assert!(!is_accepted(jobs_seen(old_db, old).await));
}

#[tokio::test]
#[ignore = "second tier: needs much CPU time"]
async fn postgres_leader_misses_a_row_if_the_fence_is_only_selected() {
    let (_server, [mut old_db, mut new_db]) = postgres().await;
    let [old, new] = tokens().await;
    jobs_seen(&mut old_db, old).await.unwrap();
    let late = old_db.transaction().await.unwrap();
    late.execute("INSERT INTO job SELECT 1 FROM fence WHERE epoch <= $1", &[&i64::from(old)]).await.unwrap();
    assert_eq!(jobs_seen(&mut new_db, new).await.unwrap(), 0);
    late.commit().await.unwrap();
    assert_eq!(number(&new_db, COUNT_JOBS).await, 1);
}

#[tokio::test]
#[ignore = "second tier: needs much CPU time"]
async fn postgres_leader_is_not_blocked_by_a_paused_predecessor() {
    let (_server, [mut old_db, mut new_db]) = postgres().await;
    let [old, new] = tokens().await;
    let paused = postgres_leader::begin(&mut old_db, "scheduler", old, Duration::from_secs(3)).await.unwrap();
    paused.batch_execute(INSERT_JOB).await.unwrap();
    assert_eq!(timeout(TIMEOUT, jobs_seen(&mut new_db, new)).await.unwrap().unwrap(), 0);
    assert!(paused.commit().await.is_err());
}

/// Whether the recipes for a row, for readers and for a leader accept this token.
async fn accepted_by_recipes(db: &mut Client, token: FencingToken) -> [bool; 3] {
    let row = is_accepted(postgres_row::read(db, 7, token).await);
    let product = is_accepted(postgres_readers::read(db, 7, token).await)
        && is_accepted(postgres_readers::write(db, 7, token, 1).await);
    [row, product, is_accepted(jobs_seen(db, token).await)]
}

#[tokio::test]
#[ignore = "second tier: needs much CPU time"]
async fn recipe_recovers_postgres_after_tokens_have_fallen() {
    let entry = markdown::section(include_str!("../../recipes.md"), "Reset the stored tokens");
    let [end_sessions, reset] = markdown::blocks(entry, "sql").try_into().unwrap();

    let (server, [mut db]) = postgres().await;
    db.batch_execute("CREATE USER app; GRANT ALL ON account TO app").await.unwrap();
    let as_app = server.connection_string().replace("user=postgres", "user=app");
    let former_db = fencing::connect_postgres(&as_app).await.unwrap();

    let ahead = RedisServer::options().clock_shim(redlock_testkit::clock_shim()).start().unwrap();
    ahead.step_clock(ClockStep::Forward(Duration::from_secs(8 * 3600))).unwrap();
    let [raised, _] = tokens_of(&ahead).await;
    assert_eq!(accepted_by_recipes(&mut db, raised).await, [true; 3]);

    // An empty server with the right time takes over, and a former holder leaves a write pending.
    let [old, new] = tokens().await;
    assert_eq!(accepted_by_recipes(&mut db, new).await, [false; 3]);
    former_db.batch_execute("BEGIN").await.unwrap();
    postgres_row::write(&former_db, 7, raised, 0).await.unwrap();

    let recovery = async {
        while db.execute(end_sessions, &[]).await.unwrap() > 0 {
            sleep(Duration::from_millis(10)).await;
        }
        db.batch_execute(reset).await.unwrap();
    };
    timeout(TIMEOUT, recovery).await.unwrap();

    assert!(former_db.batch_execute("COMMIT").await.is_err());
    assert_eq!(accepted_by_recipes(&mut db, new).await, [true; 3]);
    assert_eq!(accepted_by_recipes(&mut db, old).await, [false; 3]);
    assert_eq!(number(&db, "SELECT balance FROM account").await, 100);
}

/// A server on which the key `a` has 100.
async fn redis() -> (RedisServer, Accounts) {
    let server = RedisServer::start().unwrap();
    server.command(&["HSET", "a", "value", "100"]).unwrap();
    let accounts = Accounts::connect(&server.admin_url()).await.unwrap();
    (server, accounts)
}

#[tokio::test]
async fn redis_refuses_a_late_write() {
    let (server, accounts) = redis().await;
    let read = async |token| accounts.read("a", token).await;
    let write = async |token, value| accounts.write(&[("a", token, value)]).await;
    assert_eq!(late_write(read, write).await, REFUSED);

    server.command(&["HSET", "a", "value", "100"]).unwrap();
    let unfenced_read = async |_| accounts.peek("a").await;
    assert_eq!(late_write(unfenced_read, write).await, LOST_UPDATE);
}

#[tokio::test]
async fn redis_writes_no_key_if_one_token_is_stale_by_one() {
    let (_server, accounts) = redis().await;
    let [old, new] = [1, 0].map(|less| FencingToken::new(FencingToken::MAX - less).unwrap());
    accounts.read("b", new).await.unwrap();
    assert!(!is_accepted(accounts.write(&[("a", old, 0), ("b", old, 100)]).await));
    assert_eq!(accounts.peek("a").await.unwrap(), 100);
    assert_eq!(accounts.read("b", new).await.unwrap(), 0);
}

#[test]
fn the_manual_shows_the_code_under_test() {
    let unindented = |code: &str| code.lines().map(str::trim).collect::<Vec<_>>().join("\n");
    let sources = unindented(concat!(
        include_str!("../../src/bin/fenced_postgres.rs"),
        include_str!("../../src/fencing/postgres_leader.rs"),
        include_str!("../../src/fencing/postgres_readers.rs"),
        include_str!("../../src/fencing/postgres_row.rs"),
        include_str!("../../src/fencing/read.lua"),
        include_str!("../../src/fencing/write.lua"),
    ));
    let blocks = markdown::blocks(include_str!("../../../docs/fencing.md"), "");
    assert!(!blocks.is_empty());
    for code in blocks {
        assert!(sources.contains(&unindented(code)), "no example has this code:\n{code}");
    }
}

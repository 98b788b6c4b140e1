//! A query that finds nothing says which key prefix it has checked.

use redlock::config::Config;
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock_testkit::support::{CONNECT_TIMEOUT, LIMIT, NODE_TIMEOUT, lock_keys, poll};

use crate::support::{Finished, Sandbox, client, finish, fleet, on, redlock};

/// A `[lock.redis]` table for this server, without a prefix.
fn table(server: &RedisServer) -> String {
    format!(
        "[lock.redis]\naddrs = ['{}']\nexpiration = '30s'\nnodeTimeout = '{NODE_TIMEOUT:?}'\n\
         connectTimeout = '{CONNECT_TIMEOUT:?}'\n",
        server.address()
    )
}

/// A list of URLs has the default timeouts, which a busy machine can miss.
fn with_url(server: &RedisServer, arguments: &[&str]) -> Finished {
    let query = || finish(redlock(arguments).args(["--nodes", &server.admin_url()]));
    poll(LIMIT, query, |ran| ran.code != Some(69)).exits(0)
}

#[test]
fn url_and_table_point_to_each_other() {
    let fleet = RedisFleet::start(1).unwrap();
    let server = fleet.server(0);
    let sandbox = Sandbox::new();
    let file = sandbox.write("lock.toml", &table(server));
    let of_url = client(&fleet.admin_urls()).init_blocking().unwrap();
    let of_table = Config::from_file(&file).unwrap().into_builder().unwrap().build_blocking().unwrap();
    let with_url = |arguments: &[&str]| with_url(server, arguments);
    let with_table = |arguments: &[&str]| finish(redlock(arguments).arg("--config").arg(&file)).exits(0);

    let guard = of_table.lock("job").acquire().unwrap();
    assert_eq!(lock_keys(server), ["due:lock:job"]);
    let note = "Only the key prefix \"redlock\" was checked. Tables such as [lock.redis] default to \
                \"due:lock\", so pass --config";
    with_url(&["status", "job"]).prints("job: free\n").prints(note);
    with_url(&["list"]).prints("No lock is held.").reports(note);
    with_url(&["revoke", "job"]).prints("nobody holds the lock").reports(note);
    with_url(&["revoke", "--slot", "0", "job"]).prints("nobody holds the lock").reports(note);
    with_table(&["status", "job"]).prints("job: held by ");
    guard.finish();

    let _guard = of_url.lock("job").acquire().unwrap();
    assert_eq!(lock_keys(server), ["redlock:job"]);
    let note = "\"redlock\" in [lock.redlock], as with URLs, and \"due:lock\" in other tables";
    with_table(&["status", "job"]).prints("job: free\n").prints(note);
    with_table(&["list"]).reports(note);
    with_table(&["revoke", "job"]).reports(note);
}

#[test]
fn note_is_left_out_where_it_cannot_help() {
    let fleet = fleet(1);
    let locks = client(&fleet.urls()).build_blocking().unwrap();
    let _guard = locks.lock("job").acquire().unwrap();
    let _permit = locks.semaphore("import", 3).acquire().unwrap();
    let unused = format!("unused-{}", std::process::id());

    let results = [
        finish(on(&fleet, &["status"])),
        finish(on(&fleet, &["status", "job", "import"])),
        finish(on(&fleet, &["status", "--json", &unused])),
        finish(redlock(["status", "--local", &unused])),
    ];

    for ran in results {
        let ran = ran.exits(0);
        assert!(!ran.stdout.contains("key prefix") && !ran.stderr.contains("key prefix"), "{ran}");
    }
}

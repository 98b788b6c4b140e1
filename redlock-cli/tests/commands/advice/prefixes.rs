//! A query that finds nothing says which key prefix it has checked.

use std::process::Command;

use redlock::config::Config;
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock_testkit::support::{LIMIT, lock_keys, poll};

use crate::support::{Finished, client, finish, fleet, on, redlock, timeouts, with_file};
use crate::terminal::Terminal;

/// Runs a command on a wide terminal. All that it has shown is returned as its stdout.
fn on_terminal(mut command: Command) -> Finished {
    let terminal = Terminal::new(1_000);
    command.stdout(terminal.stdio()).stderr(terminal.stdio());

    let mut ran = finish(command);
    ran.stdout = terminal.finish().written;
    ran
}

/// A list of URLs has the default timeouts, which a busy machine can miss.
fn with_url(server: &RedisServer, arguments: &[&str], run: fn(Command) -> Finished) -> Finished {
    let url = server.admin_url();
    let query = || run(redlock([arguments, &["--nodes", url.as_str()]].concat()));
    poll(LIMIT, query, |ran| ran.code != Some(69)).exits(0)
}

#[test]
fn url_and_table_point_to_each_other() {
    let fleet = RedisFleet::start(1).unwrap();
    let server = fleet.server(0);
    let keys = format!("prefix = 'due:lock'\naddrs = ['{}']\nexpiration = '30s'", server.address());
    let table = format!("[lock.redis]\n{keys}\n{}", timeouts());
    let of_url = client(&fleet.admin_urls()).init_blocking().unwrap();
    let of_table = Config::from_toml_str(&table, "lock.toml".as_ref()).unwrap();
    let of_table = of_table.into_builder().unwrap().build_blocking().unwrap();
    let with_url = |arguments: &[&str]| with_url(server, arguments, on_terminal);
    let with_table = |arguments: &[&str]| on_terminal(with_file(&table, arguments)).exits(0);

    let guard = of_table.lock("job").acquire().unwrap();
    assert_eq!(lock_keys(server), ["due:lock:job"]);
    let note = "Only the key prefix \"redlock\" was checked. A file can set another one, so pass --config";
    with_url(&["status", "job"]).prints("job: free").prints(note);
    with_url(&["list"]).prints("No lock is held.").prints(note);
    with_url(&["revoke", "job"]).prints("nobody holds the lock").prints(note);
    with_url(&["revoke", "--slot", "0", "job"]).prints("nobody holds the lock").prints(note);
    with_table(&["status", "job"]).prints("job: held by ");
    guard.finish();

    let _guard = of_url.lock("job").acquire().unwrap();
    assert_eq!(lock_keys(server), ["redlock:job"]);
    let note = "Only the file's key prefix was checked. Clients with URLs have the prefix \"redlock\".";
    with_table(&["status", "job"]).prints("job: free").prints(note);
    with_table(&["list"]).prints(note);
    with_table(&["revoke", "job"]).prints(note);
}

#[test]
fn queries_name_the_prefix_without_misleading_scripts() {
    let fleet = fleet(1);

    let of_url = with_url(fleet.server(0), &["status", "job"], finish);
    let of_file = finish(on(&fleet, &["status", "job"])).exits(0);

    let of_url = of_url.prints("Only the key prefix \"redlock\" was checked.\n\njob: free\n");
    let of_file = of_file.prints("Only the file's key prefix was checked.\n\njob: free\n");
    for ran in [of_url, of_file] {
        // This word means that a job has already run in its period.
        assert!(!ran.stdout.contains("due"), "{ran}");
        assert!(ran.stdout.lines().last().is_some_and(|line| line.contains("free")), "{ran}");
    }

    // Without a terminal, the other queries give cron nothing to mail.
    for (query, text) in
        [(&["list"][..], "No lock is held.\n"), (&["revoke", "job"], "nobody holds the lock\n")]
    {
        let ran = finish(on(&fleet, query)).exits(0);
        assert!(ran.stdout == text && !ran.stderr.contains("key prefix"), "{ran}");
    }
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

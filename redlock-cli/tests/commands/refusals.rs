//! The remedies for refused settings work, and harmless settings are accepted. `messages.rs` has
//! the refusals themselves.

pub(crate) mod variables;

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use redlock::config::Config;
use redlock::testing::servers::{RedisCluster, RedisServer};
use redlock_testkit::servers::Layout;
use redlock_testkit::support::{Certificates, steady_cluster};

use crate::support::{
    AS_CLUSTER, Finished, Sandbox, client, config, configured, file_url, finish, fleet, holding, redlock,
    with_file, with_table,
};

const SECRET: &str = "hunter2";
const JOB: &[&str] = &["run", "-w", "20", "a", "true"];
/// Exits with 9 if the lock of [`holding`] is busy.
const RIVAL: &[&str] = &["run", "-w", "1", "-E", "9", "a", "true"];

#[track_caller]
fn assert_says(ran: &Finished, words: &[&str]) {
    assert!(words.iter().all(|word| ran.stderr.contains(word)), "{words:?}: {ran}");
    assert!(!ran.stdout.contains(SECRET) && !ran.stderr.contains(SECRET), "{ran}");
}

fn with_variable(arguments: &[&str], list: &str) -> Command {
    let mut command = redlock(arguments);
    command.env("REDLOCK_NODES", list);
    command
}

#[test]
fn list_with_quotes_brackets_or_a_last_comma_has_the_same_locks() {
    let sandbox = Sandbox::new();
    let url = sandbox.nodes();
    let _holder = holding(sandbox.run(&[]));

    for list in [format!("{url},"), format!("{url:?}"), format!("[{url}]"), format!("[{url:?}]")] {
        finish(with_variable(&["status", "a"], &list)).exits(0).prints("a: held by");
        finish(redlock(["status", "a", "--nodes", &list])).exits(0).prints("a: held by");
    }
}

#[test]
fn user_in_the_nodes_option_gets_its_password_from_a_file() {
    let (fleet, sandbox) = (fleet(1), Sandbox::new());
    fleet.server(0).command(&["ACL", "SETUSER", "app", "on", &format!(">{SECRET}"), "~*", "+@all"]).unwrap();
    let address = fleet.server(0).address();

    let mut job = redlock(["run", "--nodes", &format!("redis://app@{address}"), "--password-file"]);
    finish(job.arg(sandbox.write("password", SECRET)).args(&JOB[1..])).exits(0);
    finish(with_variable(JOB, &format!("redis://app:{SECRET}@{address}"))).exits(0);

    // A path is no login.
    let directory = format!("{}/a:b@c", sandbox.nodes());
    finish(redlock(["run", "--nodes", &directory]).args(&JOB[1..])).exits(0);
}

#[test]
fn added_node_gets_its_own_login_from_a_file() {
    let (fleet, new, sandbox) = (fleet(1), RedisServer::start().unwrap(), Sandbox::new());
    new.command(&["ACL", "SETUSER", "app", "on", &format!(">{SECRET}"), "~*", "+@all"]).unwrap();
    let url = format!("redis://app:{SECRET}@{}", new.address());
    let add = |bytes: &[u8]| {
        fs::write(sandbox.path("url"), bytes).unwrap();
        let file = format!("@{}", sandbox.path("url").display());
        finish(configured(&fleet.urls(), "", &["nodes", "add", &file, "--yes", "--abandon"]))
    };

    let utf16: Vec<u8> = url.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (bytes, cause) in [
        (&b"\n"[..], "one line"),
        (SECRET.as_bytes(), "with the URL"),
        (format!("{url}\n{url}").as_bytes(), "one line"),
        (&utf16, "not UTF-8"),
        (url.repeat(1_000).as_bytes(), "larger than 16 KiB"),
    ] {
        assert_says(&add(bytes).exits(78), &["URL: ", cause]);
    }

    for text in [url.clone(), format!("\u{feff}{url}\r\n")] {
        add(text.as_bytes()).exits(0);
    }
}

#[test]
fn advised_prefix_shares_the_locks_of_urls() {
    let sandbox = Sandbox::new();
    let table = &format!("[lock.file]\ndirectory = {:?}\nnodeTimeout = '3s'", sandbox.path("locks"));
    let rival = |text: &str| finish(with_file(text, RIVAL));
    let _holder = holding(sandbox.run(&[]));

    rival(table).exits(78).reports("Clients with URLs have \"redlock\"");
    rival(&format!("{table}\nprefix = 'redlock'")).exits(9);
}

#[test]
fn cluster_without_the_guard_has_the_same_locks_in_both_tables() {
    let cluster = steady_cluster(RedisCluster::start(2).unwrap());
    let _holder = holding(configured(&[cluster.master(0).admin_url()], AS_CLUSTER, &["run", "-w", "20"]));

    finish(with_table(Layout::Cluster, &cluster.addresses(), "restartGuard = false", RIVAL)).exits(9);
}

#[test]
#[cfg(feature = "memcached")]
fn sharded_memcached_works_without_the_guard() {
    let servers = [(); 2].map(|()| redlock::testing::servers::MemcachedServer::start().unwrap());
    let addresses = servers.each_ref().map(|server| server.address());

    finish(with_table(Layout::OneMemcached, &addresses, "restartGuard = false", JOB)).exits(0);
}

#[test]
fn empty_login_and_tls_keys_need_no_redis() {
    let sandbox = Sandbox::new();
    finish(configured(&[sandbox.nodes()], "password = ''\ncaFile = ''", JOB)).exits(0);
}

#[test]
#[cfg(feature = "memcached")]
fn tls_files_are_accepted_if_memcached_gets_no_plain_password() {
    let sandbox = Sandbox::new();
    let file = sandbox.write("file", SECRET);
    let keys = format!("caFile = {file:?}\npasswordFile = {file:?}");

    for url in ["memcacheds://app@127.0.0.1:2", "memcached://127.0.0.1:2"] {
        Config::from_toml_str(&config(&["127.0.0.1:1", url].map(str::to_owned), &keys), &file).unwrap();
    }
}

#[test]
fn ca_file_variable_applies_beside_a_directory_and_a_socket() {
    let certificates = Certificates::new();
    let server = RedisServer::options().tls(certificates.server(false)).start().unwrap();
    let url = server.tls_url().unwrap();
    let with_ca = |mut command: Command| finish(command.env("REDLOCK_CA_FILE", certificates.path("ca.crt")));

    // A file with its own TLS settings does not need the variable.
    let keys = format!("caFile = {:?}\nrestartGuard = false", certificates.text("ca.crt"));
    let job = configured(std::slice::from_ref(&url), &keys, JOB);
    with_ca(job).exits(0).reports("REDLOCK_CA_FILE is set, but has no effect");

    // Nothing crosses a network on the way to a directory or a socket.
    let sandbox = Sandbox::new();
    with_ca(sandbox.run(&JOB[1..])).exits(0);
    let path = sandbox.path("redis.sock");
    let socket = file_url(&path).replacen("file", "unix", 1);
    with_ca(redlock(["status", "--nodes", &socket])).exits(69);

    let _local = RedisServer::options().arg("--unixsocket", path.to_str().unwrap()).start().unwrap();
    let list = format!("rediss://{},{socket},{}", url.split_once('@').unwrap().1, sandbox.nodes());
    with_ca(with_variable(&["init", "--yes"], &list)).exits(0);
    with_ca(redlock(["init", "--yes", "--nodes", &list])).exits(0);
}

#[test]
fn unusual_prefixes_folders_and_names_are_accepted() {
    let sandbox = Sandbox::new();
    let signs = ["shop:", "V$SESSION", "{orders}", "o'brien", "Outer$Inner{1}", "'a' or 'b'"];
    let languages =
        ["订单、库存（测试）", "заказ№5", "café", "cafe\u{301}", "São-João-1º", "سفارش\u{200c}ها"];

    for text in signs.into_iter().chain(languages) {
        let directory = sandbox.path("案件１").join(text).display().to_string();
        let keys = format!("prefix = \"{text}\"\ndirectory = \"\"\"{directory}\"\"\"");
        let table = format!("[lock.file]\n{keys}\nnodeTimeout = '3s'");
        assert_eq!(finish(with_file(&table, &["run", text, "true"])).exits(0).stderr, "");
    }
}

/// The subcommand with a file of this name, whose `[lock.file]` has this directory in TOML's syntax.
fn with_directory(sandbox: &Sandbox, arguments: &[&str], name: &str, directory: &str) -> Command {
    let table = format!("[lock.file]\nprefix = 'redlock'\nnodeTimeout = '3s'\ndirectory = {directory}");
    let mut command = redlock(arguments);
    command.env("REDLOCK_CONFIG", sandbox.write(name, &table));
    command
}

#[test]
fn odd_folder_is_reached_by_a_link() {
    let sandbox = Sandbox::new();
    let rival = |path| with_directory(&sandbox, RIVAL, "lock.toml", &format!("{:?}", sandbox.path(path)));
    let _holder = holding(sandbox.run(&[]));
    symlink(sandbox.path(""), sandbox.path("${APP}")).unwrap();

    finish(rival("${APP}/locks")).exits(78).reports("symbolic link");
    symlink(sandbox.path("${APP}"), sandbox.path("link")).unwrap();
    finish(rival("link/locks")).exits(9);
}

#[test]
fn advised_directory_keeps_the_locks_across_a_deploy() {
    let (sandbox, first, second) = (Sandbox::new(), Sandbox::new(), Sandbox::new());
    symlink(first.path(""), sandbox.path("current")).unwrap();
    let rival = |directory| finish(with_directory(&sandbox, RIVAL, "current/lock.toml", directory));
    let _holder = holding(first.run(&[]));

    let refusal = rival("'locks'").exits(78).stderr;
    let advised = refusal.split_once("Write directory = ").unwrap().1.split_once(" to keep").unwrap().0;

    fs::remove_file(sandbox.path("current")).unwrap();
    symlink(second.path(""), sandbox.path("current")).unwrap();
    rival(advised).exits(9);
}

#[test]
fn library_and_queries_accept_a_damaged_name() {
    let sandbox = Sandbox::new();
    let locks = client(&[sandbox.nodes()]).build_blocking().unwrap();
    let _guard = locks.lock("${JOB}").acquire().unwrap();
    finish(sandbox.redlock("status", &["${JOB}"])).exits(0).prints("held by");

    for (subcommand, rest) in [("status", &[][..]), ("observe", &["--once"]), ("reset", &[]), ("revoke", &[])]
    {
        let ran = finish(sandbox.redlock(subcommand, &[&["${FREE}"], rest].concat()));
        let ordinary = finish(sandbox.redlock(subcommand, &[&["free"], rest].concat()));

        assert_eq!(ran.code, ordinary.code, "{ran}");
        assert_eq!(
            ran.stderr.matches("warning: the name \"${FREE}\" contains a variable").count(),
            1,
            "{ran}"
        );
    }
}

#[test]
fn paths_of_data_and_fixed_names_are_used_as_they_are_written() {
    let sandbox = Sandbox::new();
    let from_find = ["./orders.csv", "./{{ app }}.yaml", "./notes ", "./ｒｅｐｏｒｔ.csv"];
    for file in from_find {
        sandbox.write(file, "");
    }
    sandbox.write_program("backup", "");

    // A folder is executable too.
    let others = ["./locks", "backup", ".backup", "jobs/backup", "/usr/bin/../bin/backup", "$SYS", "null"];
    for (name, subcommand) in from_find.into_iter().chain(others).zip(["run", "elect"].iter().cycle()) {
        let ran = finish(sandbox.redlock(subcommand, &[name, "printenv", "REDLOCK_NAME"])).exits(0);
        assert_eq!((ran.stdout, ran.stderr), (format!("{name}\n"), String::new()));
    }

    // Only a job is refused for the relative path of a program, which need not be executable.
    for (script, text) in [("./export", "#!/bin/sh"), ("./export.sh", "")] {
        sandbox.write(script, text);
        finish(sandbox.run(&[script, "true"])).exits(64).reports("the relative path of a program");
    }
    finish(sandbox.redlock("status", &["./backup"])).exits(0);
}

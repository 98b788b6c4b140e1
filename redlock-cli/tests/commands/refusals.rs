//! Settings that would lead to other locks, or show a password, are refused. The remedies work.

pub(crate) mod variables;

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::process::{Command, Stdio};

use futures::executor::block_on;
use redlock::Locks;
use redlock::config::Config;
use redlock::testing::servers::{RedisCluster, RedisServer};
use redlock_testkit::support::{Certificates, steady_cluster};

use crate::support::{
    AS_CLUSTER, Finished, Process, Sandbox, at, client, config, configured, file_url, finish, fleet, redlock,
};

const SECRET: &str = "hunter2";
const STOP_FIRST: &str = "stop every client that has this setting first";
const JOB: &[&str] = &["run", "-w", "20", "a", "true"];
/// Exits with 9 if the lock of [`hold`] is busy.
const RIVAL: &[&str] = &["run", "-w", "1", "-E", "9", "a", "true"];

/// Checks that the subcommands refuse a setting with these words, and without the secret.
/// `with_setting` gets the subcommand's name.
#[track_caller]
fn assert_refused(with_setting: impl Fn(&str) -> Command, words: &[&str]) {
    let subcommands: [(_, &[_]); 4] =
        [("run", &["a", "true"]), ("elect", &["a", "true"]), ("status", &[]), ("doctor", &[])];
    for (subcommand, arguments) in subcommands {
        let ran = finish(with_setting(subcommand).args(arguments)).exits(78);
        assert_says(&ran, words);
    }
}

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

/// Holds the lock `a` until the process is dropped. `run` has only the subcommand and its options.
fn hold(mut run: Command) -> Process {
    run.args(["-w", "20", "a", "sh", "-c", "echo held; cat"]).stdin(Stdio::piped());
    let mut holder = Process::start(run);
    assert_eq!(holder.line(), "held");
    holder
}

#[test]
fn list_with_a_blank_node_is_refused() {
    let sandbox = Sandbox::new();
    let url = sandbox.nodes();

    for list in [format!("{url},,"), format!(",{url}"), format!("{url}, ,{url}2")] {
        let error = Config::from_nodes(&list, "--nodes").unwrap_err().to_string();
        assert_refused(|subcommand| redlock([subcommand, "--nodes", &list]), &[&error, STOP_FIRST]);
        assert_refused(
            |subcommand| with_variable(&[subcommand], &list),
            &["REDLOCK_NODES: an item is empty"],
        );

        let error = client(&[]).nodes(list.split(',')).build_blocking().unwrap_err();
        assert!(error.to_string().contains(STOP_FIRST), "{error}");
    }
}

#[test]
fn list_with_one_trailing_comma_has_the_same_locks() {
    let sandbox = Sandbox::new();
    let list = format!("{},", sandbox.nodes());
    finish(with_variable(JOB, &list)).exits(0);

    let _holder = hold(sandbox.run(&[]));
    finish(with_variable(RIVAL, &list)).exits(9);
}

/// The user's name would be read as the host, and the password as the port and the path.
#[test]
#[cfg(feature = "zookeeper")]
fn zookeeper_password_that_reads_as_a_path_is_refused() {
    let url = [format!("zookeeper://localhost:1/{SECRET}@127.0.0.1:1/app")];
    let error = client(&url).build_blocking().unwrap_err().to_string();
    let words = [&error, "%2F", "%40", STOP_FIRST];

    assert_refused(|subcommand| with_variable(&[subcommand], &url[0]), &words);
    assert_refused(|subcommand| at(&url, &[subcommand]), &words);
}

#[test]
fn password_in_the_nodes_option_is_refused() {
    for list in [
        format!("redis://:{SECRET}@127.0.0.1:1"),
        format!("127.0.0.1:1,redis://app@127.0.0.1:2 redis://app:{SECRET}@127.0.0.1:3"),
        format!("[\"unix://app:{SECRET}@/no/socket\"]"),
        #[cfg(feature = "memcached")]
        format!("memcached://app:{SECRET}@127.0.0.1:1"),
    ] {
        let words = ["--nodes: a URL has a password", "process list", "--password-file", "REDLOCK_NODES"];
        assert_refused(|subcommand| redlock([subcommand, "--nodes", &list]), &words);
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
fn password_in_a_change_of_nodes_is_refused() {
    for url in [
        "redis://app:SECRET@127.0.0.1:1",
        "@redis://:SECRET@127.0.0.1:1",
        ":SECRET@127.0.0.1:1",
        "redis://app:a/SECRET@127.0.0.1:1",
    ] {
        let url = url.replace("SECRET", SECRET);
        for (arguments, remedy) in [
            (&["add", &url][..], "@FILE"),
            (&["replace", "127.0.0.1:2", &url], "@FILE"),
            (&["remove", &url], "@FILE"),
            (&["replace", &url, "127.0.0.1:2"], "@FILE"),
            (&["remove", "127.0.0.1:2", "--gone", &url], "HOST:PORT"),
            (&["replace", "127.0.0.1:2", "127.0.0.1:3", "--gone", &url], "HOST:PORT"),
        ] {
            let ran = finish(with_variable(&["nodes"], "127.0.0.1:2").args(arguments)).exits(78);
            assert_says(&ran, &["has a password", remedy]);
        }
    }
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

/// Checks that the library and the command refuse this file with the same message.
#[track_caller]
fn assert_file_refused(sandbox: &Sandbox, text: &str, words: &[&str]) {
    let file = sandbox.write("refused.toml", text);
    let error = block_on(Locks::from_toml(&file)).unwrap_err().to_string();

    let with_file = |subcommand: &str| redlock([subcommand, "--config", file.to_str().unwrap()]);
    assert_refused(with_file, &[&[error.as_str()], words].concat());
}

#[test]
fn table_without_a_prefix_is_refused() {
    let sandbox = Sandbox::new();
    let login = format!("username = 'app'\npassword = '{SECRET}'");

    for table in ["redis", "memcache", "etcd", "zookeeper"] {
        let setting = format!("[lock.{table}] prefix: ");
        assert_file_refused(&sandbox, &format!("[lock.{table}]\n{login}"), &[&setting, STOP_FIRST]);
    }
    let table = format!("[lock.file]\ndirectory = {:?}", sandbox.path("locks"));
    assert_file_refused(&sandbox, &table, &["[lock.file] prefix: ", STOP_FIRST]);
    assert!(!sandbox.path("locks").exists());
}

#[test]
fn advised_prefix_shares_the_locks_of_urls() {
    let sandbox = Sandbox::new();
    let table = &format!("[lock.file]\ndirectory = {:?}\nnodeTimeout = '3s'", sandbox.path("locks"));
    let rival = |text: &str| finish(redlock(RIVAL).env("REDLOCK_CONFIG", sandbox.write("lock.toml", text)));
    let _holder = hold(sandbox.run(&[]));

    rival(table).exits(78).reports("Clients with URLs have \"redlock\"");
    rival(&format!("{table}\nprefix = 'redlock'")).exits(9);
}

#[test]
fn cluster_is_refused_until_the_guard_is_off() {
    let cluster = steady_cluster(RedisCluster::start(2).unwrap());
    let sandbox = Sandbox::new();
    let url = [cluster.master(0).admin_url()];
    let table =
        format!("[lock.redis]\naddrs = {:?}\nprefix = 'redlock'\nnodeTimeout = '3s'", cluster.addresses());

    let login = format!("{table}\nusername = 'app'\npassword = '{SECRET}'");
    for text in [login, format!("{table}\nrestartGuard = true"), config(&url, "cluster = true")] {
        assert_file_refused(&sandbox, &text, &["is a Redis Cluster", "restartGuard = false", STOP_FIRST]);
    }

    let _holder = hold(configured(&url, AS_CLUSTER, &["run"]));
    let unguarded = sandbox.write("lock.toml", &format!("{table}\nrestartGuard = false"));
    finish(redlock(RIVAL).env("REDLOCK_CONFIG", unguarded)).exits(9);
}

#[test]
fn cluster_has_no_flag() {
    finish(redlock(["run", "--cluster", "--nodes", "127.0.0.1:1", "a", "true"]))
        .exits(64)
        .reports("--cluster");
}

#[test]
#[cfg(feature = "memcached")]
fn sharded_memcached_is_refused_until_the_guard_is_off() {
    use redlock::testing::servers::MemcachedServer;

    let servers = [(); 2].map(|()| MemcachedServer::start().unwrap());
    let addresses = servers.each_ref().map(MemcachedServer::address);
    let sandbox = Sandbox::new();
    let table = format!("[lock.memcache]\naddrs = {addresses:?}\nprefix = 'due:lock'\nnodeTimeout = '3s'");
    assert_file_refused(&sandbox, &table, &["several addrs", "restartGuard = false", STOP_FIRST]);

    let unguarded = sandbox.write("lock.toml", &format!("{table}\nrestartGuard = false"));
    finish(redlock(JOB).env("REDLOCK_CONFIG", unguarded)).exits(0);
}

#[test]
fn login_or_tls_keys_without_a_redis_are_refused() {
    let sandbox = Sandbox::new();
    sandbox.write("file", SECRET);

    for (keys, names) in [
        (&*format!("username = 'app'\npassword = '{SECRET}'"), "without username, password;"),
        ("passwordFile = 'file'", "without passwordFile;"),
        ("caFile = 'file'", "without caFile;"),
        ("certFile = 'file'\nkeyFile = 'file'", "without certFile, keyFile;"),
    ] {
        assert_file_refused(&sandbox, &config(&[sandbox.nodes()], keys), &[names, "delete these keys"]);
    }

    // An empty key is not set.
    finish(configured(&[sandbox.nodes()], "password = ''\ncaFile = ''", JOB)).exits(0);
}

#[test]
#[cfg(feature = "memcached")]
fn tls_files_beside_a_plain_password_are_refused() {
    let sandbox = Sandbox::new();
    let file = sandbox.write("file", SECRET);
    let text = |url: &str| {
        config(
            &["127.0.0.1:1".to_owned(), url.to_owned()],
            &format!("caFile = {file:?}\npasswordFile = {file:?}"),
        )
    };

    for login in [&*format!("app:{SECRET}"), "app"] {
        let text = text(&format!("memcached://{login}@127.0.0.1:2"));
        assert_file_refused(&sandbox, &text, &["caFile", "node 2", "plain text", "memcacheds://"]);
    }
    for url in ["memcacheds://app@127.0.0.1:2", "memcached://127.0.0.1:2"] {
        Config::from_toml_str(&text(url), &file).unwrap();
    }
}

#[test]
fn ca_file_variable_needs_tls_on_every_node() {
    let certificates = Certificates::new();
    let server = RedisServer::options().tls(certificates.server(false)).start().unwrap();
    let with_ca = |mut command: Command| {
        command.env("REDLOCK_CA_FILE", certificates.path("ca.crt"));
        command
    };
    let words = ["REDLOCK_CA_FILE is set, but 127.0.0.1:1 is configured without TLS", "rediss://"];

    for list in ["127.0.0.1:1", "rediss://127.0.0.1:2,redis://127.0.0.1:1"] {
        assert_refused(|subcommand| with_ca(with_variable(&[subcommand], list)), &words);
        assert_refused(|subcommand| with_ca(redlock([subcommand, "--nodes", list])), &words);
    }
    assert_refused(|subcommand| with_ca(at(&["127.0.0.1:1".to_owned()], &[subcommand])), &words);

    // A file with its own TLS settings does not need the variable.
    let keys = format!("caFile = {:?}\nrestartGuard = false", certificates.text("ca.crt"));
    let job = configured(&[server.tls_url().unwrap()], &keys, JOB);
    finish(with_ca(job)).exits(0).reports("REDLOCK_CA_FILE is set, but has no effect");

    // Nothing crosses a network on the way to a directory or a socket.
    let sandbox = Sandbox::new();
    finish(with_ca(sandbox.run(&JOB[1..]))).exits(0);
    let socket = file_url(&sandbox.path("missing")).replacen("file", "unix", 1);
    finish(with_ca(redlock(["status", "--nodes", &socket]))).exits(69);
}

#[test]
fn ca_file_variable_applies_beside_a_directory() {
    let certificates = Certificates::new();
    let server = RedisServer::options().tls(certificates.server(false)).start().unwrap();
    let sandbox = Sandbox::new();
    let url = server.tls_url().unwrap();
    let (_, address) = url.split_once('@').unwrap();
    let list = format!("rediss://{address},{}", sandbox.nodes());

    for mut init in [with_variable(&["init", "--yes"], &list), redlock(["init", "--yes", "--nodes", &list])] {
        finish(init.env("REDLOCK_CA_FILE", certificates.path("ca.crt"))).exits(0);
    }
}

#[test]
fn ca_file_variable_applies_beside_a_socket() {
    let certificates = Certificates::new();
    let server = RedisServer::options().tls(certificates.server(false)).start().unwrap();
    let sandbox = Sandbox::new();
    let path = sandbox.path("redis.sock");
    let _local = RedisServer::options().arg("--unixsocket", path.to_str().unwrap()).start().unwrap();
    let url = server.tls_url().unwrap();
    let (_, address) = url.split_once('@').unwrap();
    let socket = file_url(&path).replacen("file", "unix", 1);
    let list = format!("rediss://{address},{socket}");

    for mut init in [with_variable(&["init", "--yes"], &list), redlock(["init", "--yes", "--nodes", &list])] {
        finish(init.env("REDLOCK_CA_FILE", certificates.path("ca.crt"))).exits(0);
    }
}

/// Texts that a template or an environment file has damaged, each with a part of its error.
const DAMAGED: [(&str, &str); 8] = [
    ("ａｐｐ", "only look"),
    ("app\r", "carriage return"),
    ("app ", "white space"),
    ("\"app\"", "quotation marks"),
    ("${APP}", "not expanded"),
    ("job-$(APP)", "not expanded"),
    ("{{ app }}", "not expanded"),
    ("%APP%", "not expanded"),
];

#[test]
fn damaged_prefix_or_directory_is_refused() {
    let sandbox = Sandbox::new();
    let others = [("$APP", "not expanded"), ("null", "not set"), ("a\u{2013}b", "U+2013")];

    for (text, cause) in DAMAGED.into_iter().chain(others) {
        let prefix = config(&[sandbox.nodes()], &format!("prefix = {text:?}"));
        assert_file_refused(&sandbox, &prefix, &["the prefix", cause, STOP_FIRST]);

        let directory = format!("[lock.file]\nprefix = 'a'\ndirectory = {text:?}");
        assert_file_refused(&sandbox, &directory, &["the directory", cause, STOP_FIRST]);
        assert!(!sandbox.path(text).exists());
    }

    assert_file_refused(&sandbox, "[lock.file]\nprefix = 'a'\ndirectory = '~/locks'", &["only a shell"]);
    assert_file_refused(
        &sandbox,
        &config(&[sandbox.nodes()], "prefix = '订单１'"),
        &["the prefix", "U+FF11"],
    );
}

#[test]
#[cfg(feature = "zookeeper")]
fn damaged_zookeeper_path_is_refused() {
    for (path, cause) in [
        ("${APP}", "not expanded"),
        ("apps/$APP", "not expanded"),
        ("null", "not set"),
        ("%EF%BD%81pp", "U+FF41"),
    ] {
        let url = format!("zookeeper://127.0.0.1:1/{path}");
        assert_refused(|subcommand| with_variable(&[subcommand], &url), &["the path", cause, STOP_FIRST]);
    }
}

#[test]
fn damaged_prefix_is_not_shown_if_it_may_have_a_secret() {
    let sandbox = Sandbox::new();
    let text = config(&[sandbox.nodes()], &format!("prefix = \"app\\nPASSWORD={SECRET}\""));

    assert_file_refused(&sandbox, &text, &["the prefix contains a carriage return"]);
}

#[test]
fn unusual_prefixes_and_names_are_accepted() {
    let sandbox = Sandbox::new();

    for text in ["shop:", "V$SESSION", "{orders}", "o'brien", "Outer$Inner{1}", "'a' or 'b'"] {
        let job = configured(&[sandbox.nodes()], &format!("prefix = {text:?}"), &["run", text, "true"]);
        assert_eq!(finish(job).exits(0).stderr, "");
    }
    for name in ["$SYS", "null"] {
        assert_eq!(finish(sandbox.run(&[name, "true"])).exits(0).stderr, "");
    }
}

#[test]
fn other_languages_are_accepted_in_prefixes_folders_and_names() {
    let sandbox = Sandbox::new();

    for text in ["订单、库存（测试）", "заказ№5", "café", "cafe\u{301}", "São-João-1º", "سفارش\u{200c}ها"]
    {
        let directory = sandbox.path("案件１").join(text).display().to_string();
        let table = format!(
            "[lock.file]\nprefix = '{text}'\nnodeTimeout = '3s'\ndirectory = \"\"\"{directory}\"\"\""
        );
        let mut job = redlock(["run", text, "true"]);
        job.env("REDLOCK_CONFIG", sandbox.write("lock.toml", &table));
        assert_eq!(finish(job).exits(0).stderr, "");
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
    let _holder = hold(sandbox.run(&[]));
    symlink(sandbox.path(""), sandbox.path("${APP}")).unwrap();

    finish(rival("${APP}/locks")).exits(78).reports("symbolic link");
    symlink(sandbox.path("${APP}"), sandbox.path("link")).unwrap();
    finish(rival("link/locks")).exits(9);
}

#[test]
fn relative_directory_is_refused() {
    let sandbox = Sandbox::new();

    for directory in ["locks", "./locks", "../locks", "."] {
        let table = format!("[lock.file]\nprefix = 'a'\ndirectory = {directory:?}");
        assert_file_refused(&sandbox, &table, &["[lock.file] directory", "is relative", STOP_FIRST]);
    }
    assert!(!sandbox.path("locks").exists());
}

#[test]
fn advised_directory_keeps_the_locks_across_a_deploy() {
    let (sandbox, first, second) = (Sandbox::new(), Sandbox::new(), Sandbox::new());
    symlink(first.path(""), sandbox.path("current")).unwrap();
    let rival = |directory| finish(with_directory(&sandbox, RIVAL, "current/lock.toml", directory));
    let _holder = hold(first.run(&[]));

    let refusal = rival("'locks'").exits(78).stderr;
    let advised = refusal.split_once("Write directory = ").unwrap().1.split_once(" to keep").unwrap().0;

    fs::remove_file(sandbox.path("current")).unwrap();
    symlink(second.path(""), sandbox.path("current")).unwrap();
    rival(advised).exits(9);
}

#[test]
fn job_with_a_damaged_name_is_refused() {
    let sandbox = Sandbox::new();

    for (name, cause) in DAMAGED {
        for subcommand in ["run", "elect"] {
            let ran = finish(sandbox.redlock(subcommand, &[name, "touch", "ran"])).exits(64);
            assert_says(&ran, &["the name", cause, STOP_FIRST]);
        }
    }
    assert!(!sandbox.path("ran").exists());
}

#[test]
fn refused_name_is_not_shown_if_it_may_have_a_secret() {
    let sandbox = Sandbox::new();

    write_program(&sandbox, &format!("job PASSWORD={SECRET}"));

    for name in ["job\nPASSWORD=SECRET", "\"redis://:SECRET@host\"", "./job PASSWORD=SECRET"] {
        let ran = finish(sandbox.redlock("run", &[&name.replace("SECRET", SECRET), "true"])).exits(64);
        assert_says(&ran, &["the name", STOP_FIRST]);
    }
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

fn write_program(sandbox: &Sandbox, name: &str) {
    fs::set_permissions(sandbox.write(name, ""), fs::Permissions::from_mode(0o755)).unwrap();
}

#[test]
fn relative_path_of_a_program_is_refused_as_a_name() {
    let sandbox = Sandbox::new();
    write_program(&sandbox, "backup");
    finish(sandbox.run(&["backup", "true"])).exits(0);

    let from_parent = format!("../{}/backup", sandbox.path("").file_name().unwrap().display());
    // A script that has changed to its own folder no longer finds the path by which it was called.
    for name in ["./backup", &from_parent, "./scripts/backup"] {
        for subcommand in ["run", "elect"] {
            let ran = finish(sandbox.redlock(subcommand, &[name, "true"])).exits(64);
            assert_says(&ran, &[name, "absolute path", STOP_FIRST]);
        }
        finish(sandbox.redlock("status", &[name])).exits(0);
    }
}

#[test]
fn paths_from_find_are_accepted_as_names() {
    let sandbox = Sandbox::new();
    let files = ["./orders.csv", "./{{ app }}.yaml", "./notes ", "./ｒｅｐｏｒｔ.csv"];
    for file in files {
        sandbox.write(file, "");
    }

    // A folder is executable too.
    for name in files.into_iter().chain(["./locks"]) {
        for subcommand in ["run", "elect"] {
            let ran = finish(sandbox.redlock(subcommand, &[name, "printenv", "REDLOCK_NAME"])).exits(0);
            assert_eq!(ran.stdout, format!("{name}\n"));
        }
    }
}

#[test]
fn other_paths_are_names_as_they_are_written() {
    let sandbox = Sandbox::new();

    for name in ["/usr/bin/../bin/backup", "jobs/backup", ".backup"] {
        let ran = finish(sandbox.run(&[name, "-c", "echo $REDLOCK_NAME"])).exits(0);
        assert_eq!(ran.stdout, format!("{name}\n"));
    }
}

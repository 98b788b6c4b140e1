//! Messages that need no server, compared with the snapshots in `snapshots/`.
//!
//! To add a case, add a line to a table. After that, or after rewording a message, rewrite the
//! snapshots and read their diff:
//!
//! ```sh
//! INSTA_UPDATE=always ./run-tests --test commands messages::
//! ```
//!
//! Each line runs in `sh`. In its working directory, `$PWD`, the file `lock.toml` configures a
//! directory of locks, `ca.crt` has a certificate, and `secret` a password. `$NODE1` and `$NODE2`
//! are addresses to which nothing may connect. Use `hunter2` for secrets: no output may contain it.

use std::fs;
use std::net::TcpListener;
use std::process::{Command, Stdio};

use futures::executor::block_on;
use insta::assert_snapshot;
use redlock::Locks;

use crate::support::{config, file_url, finish, path};

/// Runs a line beside a file `my.toml` with this text, and returns its output.
///
/// Checks what no snapshot may override: the exit code, that no secret is shown, and that a refusal
/// has no effect.
fn output(code: i32, line: &str, file: &str) -> String {
    // Unlike `TMPDIR`, this path needs no quotes or escapes.
    let folder = tempfile::tempdir_in("/tmp").unwrap();
    let folder = folder.path().canonicalize().unwrap();
    let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [first, second] = listeners.each_ref().map(|listener| listener.local_addr().unwrap().to_string());
    let variables = [("$PWD", folder.display().to_string()), ("$NODE1", first), ("$NODE2", second)];
    let expand =
        |text: &str| variables.iter().fold(text.to_owned(), |text, (name, value)| text.replace(name, value));

    fs::write(folder.join("lock.toml"), config(&[file_url(&folder.join("locks"))], "")).unwrap();
    fs::write(folder.join("my.toml"), expand(file)).unwrap();
    fs::write(folder.join("secret"), "hunter2").unwrap();
    fs::write(folder.join("ca.crt"), include_str!("version-1.crt")).unwrap();

    let mut shell = Command::new("sh");
    shell.args(["-c", &expand(line)]).current_dir(&folder).stdin(Stdio::null());
    let ran = finish(shell.env("PATH", path()).env("COLUMNS", "1000")).exits(code);

    assert!(ran.stdout.is_empty() && !ran.stderr.contains("hunter"), "{ran}");
    for listener in listeners {
        listener.set_nonblocking(true).unwrap();
        assert!(listener.accept().is_err(), "it has connected: {ran}");
    }
    if !file.is_empty() {
        let error = block_on(Locks::from_toml(folder.join("my.toml"))).unwrap_err();
        assert!(ran.stderr.contains(&error.to_string()), "the library says {error}: {ran}");
        assert!(!folder.join("locks").exists(), "it has created the directory: {ran}");
    }

    // clap adds the same lines to each of its errors.
    let is_own =
        |line: &&str| !["\n", "Usage: ", "For more information"].iter().any(|start| line.starts_with(start));
    let text = ran.stderr.split_inclusive('\n').filter(is_own).collect();
    variables.iter().fold(text, |text: String, (name, value)| text.replace(value, name))
}

/// Each line with its output. All must exit with this code.
fn transcript(code: i32, lines: &[&str]) -> String {
    lines.iter().map(|line| format!("$ {line}  # exits with {code}\n{}", output(code, line, ""))).collect()
}

/// Each configuration file with the reason for its refusal.
fn refusals(files: &[&str]) -> String {
    let refusal = |file| output(78, "redlock run --config $PWD/my.toml a date", file);
    files.iter().map(|file| format!("my.toml: {file:?}  # exits with 78\n{}", refusal(file))).collect()
}

#[test]
fn wrong_command_lines() {
    let lines = [
        "redlock x",
        "redlock run --config lock.toml a",
        "redlock run --config lock.toml '' date",
        "redlock run --config lock.toml -o -F a date",
        "redlock run --config lock.toml -c date a date",
        "redlock run --config lock.toml --cluster a date",
        "redlock run --config lock.toml --retry-failed a date",
        "redlock run --config lock.toml -s --slots 2 a date",
        "redlock run --config lock.toml --trust-aof true echo -- date",
        "redlock run --config lock.toml --verbose False echo date",
        "redlock run --config lock.toml a --trust-aof true echo",
        "redlock run --local --nodes $NODE1 a date",
        "redlock elect --config lock.toml a",
        "redlock elect --config lock.toml --check-interval 1 a date",
        "redlock elect --probe health a date",
        "redlock observe",
        "redlock init --nodes $NODE1 --config lock.toml",
        "redlock doctor redis://app:hunter2@$NODE1",
        "redlock doctor --nodes redis://app:a hunter2@$NODE1",
        "redlock nodes add",
    ];
    assert_snapshot!(transcript(64, &lines));
}

#[test]
fn wrong_values() {
    let lines = [
        "redlock run --config lock.toml -w soon a date",
        "redlock run --config lock.toml -E 256 a date",
        "redlock run --config lock.toml --slots 65 a date",
        "redlock run --config lock.toml --grace 6 a date",
        "redlock run --config lock.toml --ttl 0.1 a date",
        "redlock run --config lock.toml --stop-signal KILL a date",
        "redlock run --config lock.toml --stop-signal winch,hup --reload-signal 1 a date",
        "redlock elect --config lock.toml --stop-signal winch, --stop-signal hup --reload-signal 1, a date",
        "redlock elect --config lock.toml --reload-signal 15 a date",
        "redlock elect --config lock.toml --grace 60 a date",
        "redlock elect --config lock.toml --value $(printf %513s | tr ' ' x) a date",
        "redlock elect --config lock.toml --priority -1 a date",
        "redlock elect --config lock.toml --priority 18446744073709551616 a date",
        "redlock elect --config lock.toml --priority 2.14.3 a date",
        "redlock elect --config lock.toml --check '' a date",
        "redlock elect --config lock.toml --check true --check-interval 0 a date",
        "redlock elect --config lock.toml --check true --check-timeout 0 a date",
        "redlock elect --config lock.toml --check true --check-failures 0 a date",
        "redlock status --config lock.toml ''",
        "redlock observe --config lock.toml ''",
        "redlock init --max-ttl soon",
        "redlock doctor --fail-on good",
        "redlock doctor --ignore no-quorum",
        "redlock doctor --ignore single-node",
        "redlock doctor --ignore certificate",
        "redlock demo --nodes 0",
        "redlock man demo-worker",
    ];
    assert_snapshot!(transcript(64, &lines));
}

#[test]
fn damaged_names() {
    let lines = [
        "redlock run --config lock.toml ａｐｐ date",
        "redlock run --config lock.toml 'app ' date",
        "redlock run --config lock.toml '${APP}' date",
        "redlock run --config lock.toml 'job-$(APP)' date",
        "redlock elect --config lock.toml '{{ app }}' date",
        "redlock elect --config lock.toml %APP% date",
        r#"redlock run --config lock.toml '"redis://:hunter2@host"' date"#,
        r#"redlock run --config lock.toml "$(printf 'job\nPASSWORD=hunter2')" date"#,
        r#"redlock run --config lock.toml "$(printf 'app\r')" date"#,
        "chmod +x secret; redlock run --config lock.toml ./secret date",
        "redlock elect --config lock.toml ../missing/backup date",
        "redlock run --config lock.toml './job PASSWORD=hunter2' date",
    ];
    assert_snapshot!(transcript(64, &lines));
}

#[test]
fn refused_options() {
    let lines = [
        // Two machines that are not configured must not both believe that they hold the lock.
        "redlock run a date",
        "redlock init --yes",
        "redlock nodes status",
        "redlock run --nodes '' a date",
        "redlock run --nodes $NODE1,, a date",
        "redlock run --nodes $NODE1,$NODE1 a date",
        "redlock run --nodes http://$NODE1 a date",
        "redlock run --nodes file://host/a a date",
        "redlock run --nodes 'redis://app:a hunter2@$NODE1' a date",
        "redlock run --nodes redis://app:1,hunter2@$NODE1 a date",
        "redlock run --config missing.toml a date",
        "redlock run --config my.toml a date",
        "redlock run --config lock.toml --ttl 0 a date",
        "redlock run --config lock.toml --ttl 400d a date",
        "redlock init --nodes $NODE1 --max-ttl 0 --yes",
        r#"redlock elect --config lock.toml --check '["CMD", "true"]' a date"#,
        r#"redlock elect --config lock.toml --check '["CMD-SHELL", "true"]' a date"#,
        r#"redlock elect --config lock.toml --check '["/no/such"]' a date"#,
        "redlock elect --config lock.toml --check 'no-such -f || exit 1' a date",
        "redlock elect --config lock.toml --check ./secret a date",
        "echo '#!/no/shell -e' >check; chmod +x check; redlock elect --config lock.toml --check ./check a date",
    ];
    assert_snapshot!(transcript(78, &lines));
}

#[test]
fn passwords_in_arguments() {
    let lines = [
        "redlock run --nodes redis://:hunter2@$NODE1 a date",
        "redlock run --nodes 'redis://app@$NODE1 redis://app:hunter2@$NODE2' a date",
        r#"redlock run --nodes '["unix://app:hunter2@$PWD/socket"]' a date"#,
        "REDLOCK_NODES=$NODE1 redlock nodes add redis://app:hunter2@$NODE2",
        "REDLOCK_NODES=$NODE1 redlock nodes remove @redis://:hunter2@$NODE2",
        "REDLOCK_NODES=$NODE1 redlock nodes replace $NODE1 :hunter2@$NODE2",
        "REDLOCK_NODES=$NODE1 redlock nodes replace redis://app:a/hunter2@$NODE1 $NODE2",
        "REDLOCK_NODES=$NODE1 redlock nodes remove $NODE1 --gone redis://app:hunter2@$NODE1",
        "REDLOCK_NODES=$NODE1 redlock nodes replace $NODE1 $NODE2 --gone :hunter2@$NODE1",
    ];
    assert_snapshot!(transcript(78, &lines));
}

#[test]
fn refused_variables() {
    let lines = [
        "REDLOCK_NODES= redlock run a date",
        "REDLOCK_NODES=,$NODE1 redlock run a date",
        "REDLOCK_NODES='redis://:hunter#2@$NODE1' redlock run a date",
        "REDLOCK_NODES='\"redis://$NODE1,redis://$NODE2' redlock run a date",
        "REDLOCK_NODES=redis://a:hunter2@$NODE1,redis://a:hunter2@$NODE1 redlock run a date",
        "REDLOCK_CONFIG= redlock run a date",
        "REDLOCK_CONFIG=missing.toml redlock run a date",
        "REDLOCK_CONFIG=lock.toml REDLOCK_NODES=$NODE1 redlock run a date",
        "REDLOCK_MAX_EXPIRATION=long redlock run --config lock.toml a date",
        "REDLOCK_PREFIX=hunter2 redlock run --config lock.toml a date",
        "REDLOCK_CA_FILE=ca.crt redlock run --nodes rediss://$NODE1,redis://$NODE2 a date",
        "REDLOCK_CERT_FILE=hunter2 redlock run --nodes $NODE1 a date",
        "REDLOCK_KEY_FILE=hunter2 REDLOCK_NODES=rediss://$NODE1 redlock run a date",
    ];
    assert_snapshot!(transcript(78, &lines));
}

#[test]
fn refused_files() {
    let files = [
        "[lock]",
        "[lock.file]\nprefix = 'a'",
        "[lock.file]\nprefix = 'a'\ndirectory = '$PWD/locks'\nexpiration = '3 parsecs'",
        "[lock.file]\nprefix = 'a'\ndirectory = './locks'",
        "[lock.file]\nprefix = 'a'\ndirectory = '~/locks'",
        "[lock.file]\nprefix = 'a'\ndirectory = '$PWD/${APP}'",
        "[lock.file]\ndirectory = '$PWD/locks'",
        "[lock.redis]\naddrs = ['$NODE1']\nusername = 'app'\npassword = 'hunter2'",
        "[lock.redis]\naddrs = ['$NODE1', '$NODE2']\nprefix = 'a'\npassword = 'hunter2'",
        "[lock.redlock]\nnodes = ['$NODE1']\ncluster = true",
        "[lock.redlock]\nnodes = ['$NODE1']\nprefix = 'null'",
        "[lock.redlock]\nnodes = ['$NODE1']\nprefix = 'a\u{2013}b'",
        "[lock.redlock]\nnodes = ['$NODE1']\nprefix = '\"app\"'",
        "[lock.redlock]\nnodes = ['$NODE1']\nprefix = \"app\\nPASSWORD=hunter2\"",
        "[lock.redlock]\nnodes = ['file://$PWD/locks']\nusername = 'app'\npassword = 'hunter2'",
        "[lock.redlock]\nnodes = ['file://$PWD/locks']\npasswordFile = 'secret'\ncaFile = 'secret'",
        "[lock.redlock]\nnodes = ['file://$PWD/locks']\ncertFile = 'secret'\nkeyFile = 'secret'",
    ];
    assert_snapshot!(refusals(&files));
}

#[test]
#[cfg(all(feature = "memcached", feature = "zookeeper"))]
fn refused_files_of_other_stores() {
    let files = [
        "[lock.memcache]\naddrs = ['$NODE1', '$NODE2']\nprefix = 'a'",
        "[lock.redlock]\nnodes = ['$NODE1', 'memcached://app:hunter2@$NODE2']\ncaFile = 'secret'",
        "[lock.redlock]\nnodes = ['$NODE1', 'memcached://app@$NODE2']\ncaFile = 'secret'\npasswordFile = 'secret'",
        "[lock.redlock]\nnodes = ['memcached://$NODE1', 'file://$PWD/locks']\nusername = 'a'\npassword = 'hunter2'",
        "[lock.redlock]\nnodes = ['zookeeper://$NODE1']\nusername = 'app'\npassword = 'hunter2'",
        // The user's name would be read as the host, and the password as the port and the path.
        "[lock.redlock]\nnodes = ['zookeeper://$NODE1/hunter2@$NODE2/app']",
        "[lock.redlock]\nnodes = ['zookeeper://$NODE1/apps/$APP']",
        "[lock.redlock]\nnodes = ['zookeeper://$NODE1/null']",
        "[lock.redlock]\nnodes = ['zookeeper://$NODE1/%EF%BD%81pp']",
    ];
    assert_snapshot!(refusals(&files));
}

#[test]
fn warnings() {
    let lines = [
        "REDLOCK_TTL=5 redlock run --config lock.toml a true",
        "REDLOCK_RENEW_AT_MOST=5 redlock run --config lock.toml a true",
        "REDLOCK_RETRIES=5 redlock run --config lock.toml a true",
        "REDLOCK_WAIT_AT_MOST=5 redlock run --config lock.toml a true",
        "redlock run --config lock.toml --trust-aof 1 true",
        "redlock elect --config lock.toml --priority 1 a true",
    ];
    assert_snapshot!(transcript(0, &lines));
}

#[test]
fn every_subcommand_refuses_in_the_same_words() {
    for line in [
        "redlock SUBCOMMAND",
        "redlock SUBCOMMAND --nodes $NODE1,,",
        "redlock SUBCOMMAND --nodes redis://:hunter2@$NODE1",
        "echo \"prefix = 'null'\" >>lock.toml; redlock SUBCOMMAND --config lock.toml",
        "REDLOCK_NODES=,$NODE1 redlock SUBCOMMAND",
        "REDLOCK_CA_FILE=ca.crt redlock SUBCOMMAND --nodes $NODE1",
        "REDLOCK_PREFIX=hunter2 redlock SUBCOMMAND --nodes $NODE1",
    ] {
        let refusal = |name, rest| output(78, &format!("{} {rest}", line.replace("SUBCOMMAND", name)), "");
        let of_run = refusal("run", "a date");

        for (name, rest) in [("elect", "a date"), ("observe", "a"), ("status", ""), ("doctor", "")] {
            assert_eq!(refusal(name, rest), of_run, "{name}: {line}");
        }
        refusal("init", "--yes");
    }
}

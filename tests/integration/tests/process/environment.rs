//! Tests and their servers do not depend on the shell that started them.

use std::process::Command;
use std::{env, fs};

use redlock::testing::servers::{EtcdEnsemble, PostgresServer, RedisServer, ZooKeeperEnsemble};
use redlock_testkit::child::{Finished, finish};
use redlock_testkit::this_test;

const IS_CHILD: &str = "ENVIRONMENT_TEST_CHILD";

/// Starts the calling test as a user would, after these commands of the shell. It prints what its
/// own child process inherits.
fn inherited_after(commands: &str) -> Option<Finished> {
    if env::var_os(IS_CHILD).is_some() {
        let script = r#"echo; env; echo "files=$(ulimit -Sn)""#;
        print!("{}", finish(Command::new("sh").args(["-c", script])).exits(0).stdout);
        return None;
    }

    let test = this_test();
    let mut shell = Command::new("sh");
    shell.args(["-ec", &format!(r#"{commands}; exec "$0" "$@""#)]).env(IS_CHILD, "1");
    Some(finish(shell.arg(test.get_program()).args(test.get_args())).exits(0))
}

#[test]
fn programs_do_not_inherit_the_users_settings() {
    let commands = "export LANG=unwanted LC_TIME=unwanted CLICOLOR_FORCE=unwanted REDISCLI_AUTH=unwanted \
                    REDLOCK_PASSWORD=unwanted TMPDIR=/unwanted,50% JAVA_HOME=/needed REDLOCK_SOAK=7";

    let Some(inherited) = inherited_after(commands) else { return };

    assert!(!inherited.stdout.contains("unwanted"), "{inherited}");
    inherited.prints("\nJAVA_HOME=/needed\n").prints("\nREDLOCK_SOAK=7\n");
}

#[test]
fn number_of_tests_fits_the_raised_limit_of_open_files() {
    let commands = "ulimit -Sn 256; ulimit -Hn 1024; export RUST_TEST_THREADS=64";

    let Some(inherited) = inherited_after(commands) else { return };

    inherited.prints("\nfiles=1024\n").prints("\nRUST_TEST_THREADS=2\n");
}

/// This is the situation of `redlock demo`, of `redlock-chaos` and of our users' own tests.
#[test]
fn servers_ignore_the_users_settings_also_for_zookeeper() {
    if env::var_os(IS_CHILD).is_none() {
        let parent = tempfile::tempdir_in("/tmp").unwrap();
        let directory = parent.path().join("Zoë's files");
        // PostgreSQL may run as another user.
        finish(Command::new("mkdir").arg(&directory)).exits(0);
        finish(Command::new("chmod").args(["-R", "755"]).arg(parent.path())).exits(0);

        let mut test = this_test();
        test.env(IS_CHILD, "1").env("TMPDIR", directory).env("JAVA_TOOL_OPTIONS", "-XX:+UseG1GC");
        test.envs(["LANG", "LC_COLLATE", "ETCD_NAME", "PGDATESTYLE"].map(|name| (name, "theirs")));
        test.env("JDK_JAVA_OPTIONS", "-Xms1g -Dneeded=yes -XX:+UseParallelGC");
        finish(test.env("LD_LIBRARY_PATH", "/needed")).exits(0).prints(" 1 passed;");
        return;
    }

    RedisServer::start().unwrap();
    PostgresServer::start().unwrap();
    ZooKeeperEnsemble::start(1).unwrap();
    let etcd = EtcdEnsemble::start(1).unwrap();

    let variables = fs::read_to_string(format!("/proc/{}/environ", etcd.member(0).pid().unwrap())).unwrap();
    assert!(!variables.contains("=theirs") && variables.contains("LD_LIBRARY_PATH=/needed\0"), "{variables}");
    assert!(variables.contains("JDK_JAVA_OPTIONS=-Dneeded=yes\0"), "{variables}");
}

//! The fixtures for child processes reset signals, and limit their waits.

use std::process::Command;
use std::time::Duration;
use std::{env, fs, panic};

use redlock_testkit::child::{Process, finish, finish_within, state};
use redlock_testkit::support::eventually;
use redlock_testkit::this_test;

#[test]
fn children_inherit_no_ignored_signal() {
    let Ok(fixture) = env::var("FIXTURE_UNDER_NOHUP") else {
        for fixture in ["finish", "process"] {
            let (test, mut shell) = (this_test(), Command::new("sh"));
            shell.args(["-c", r#"trap '' HUP INT QUIT; exec "$0" "$@""#]).env("FIXTURE_UNDER_NOHUP", fixture);
            finish(shell.arg(test.get_program()).args(test.get_args())).exits(0).prints(" 1 passed;");
        }
        return;
    };
    let mut shell = Command::new("sh");
    // A shell cannot trap a signal that was ignored at its start. The test itself must survive each
    // one.
    shell.args([
        "-c",
        r#"for name in HUP INT QUIT; do trap "echo $name" $name; kill -s $name $$ $PPID; done"#,
    ]);
    let ran = if fixture == "finish" { finish(shell) } else { Process::start(shell).finish() };
    ran.exits(0).prints("HUP\nINT\nQUIT\n");
}

#[test]
fn hung_command_fails_and_is_killed() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut pid = String::new();
    // A busy machine may kill the shell before its first step.
    eventually("the command has written its pid", || {
        let failure = panic::catch_unwind(|| {
            let mut shell = Command::new("sh");
            shell.args(["-c", r#"echo $$ >"$0"; exec sleep 100"#]).arg(file.path());
            finish_within(Duration::from_millis(200), shell)
        });
        assert!(failure.unwrap_err().downcast::<String>().unwrap().contains("has not finished within 200ms"));
        pid = fs::read_to_string(file.path()).unwrap();
        !pid.is_empty()
    });
    eventually("the command is gone", || state(pid.trim()).is_none());
}

#[test]
fn server_ends_when_its_test_is_killed() {
    const IS_CHILD: &str = "TEST_WITH_A_SERVER";
    if env::var_os(IS_CHILD).is_some() {
        let mut sleep = Command::new("sleep");
        sleep.arg("1000");
        let mut server = Process::start_server(sleep);
        println!("\nserver {}", server.pid());
        server.wait();
        return;
    }
    let mut test = Process::start(this_test().env(IS_CHILD, "1"));
    let mut lines = std::iter::from_fn(|| test.try_line().unwrap());
    let server = lines.find_map(|line| line.strip_prefix("server ").map(str::to_owned)).unwrap();

    test.kill();

    eventually("the server has ended", || matches!(state(&server), None | Some('Z')));
}

//! Exit codes, the environment of the command, and the lock around it.

use std::fs::{self, File};

use redlock::testing::servers::RedisServer;

use crate::processes::hold;
use crate::support::{Process, Sandbox, client, config, configured, finish, redlock};

#[test]
fn the_exit_code_is_that_of_the_command() {
    let sandbox = Sandbox::new();
    sandbox.write("plain", "text");
    for (script, code) in [("exit 0", 0), ("exit 255", 255), ("kill -TERM $$", 143), ("kill -KILL $$", 137)] {
        let ran = finish(sandbox.run(&["a", "--", "sh", "-c", script])).exits(code);
        assert_eq!(ran.stderr, "", "{script}");
    }
    for (program, code) in [("no-such-command", 127), ("./no-such-file", 127), ("./plain", 126), ("/", 126)] {
        finish(sandbox.run(&["a", program])).exits(code).reports(&format!("redlock: {program}: "));
    }
    assert!(sandbox.is_free("a"));
}

#[test]
fn busy_lock_exits_silently_with_the_conflict_code() {
    let sandbox = Sandbox::new();
    let _holder = hold(&sandbox);

    for (options, code) in [
        (&["-n"][..], 1),
        (&["--no-wait", "-E", "9"], 9),
        (&["-w", "0.05"], 1),
        (&["--wait", "50ms", "--conflict-exit-code", "0"], 0),
        (&["-w", "0"], 1),
        (&["--nb", "-w", "1000"], 1),
    ] {
        let ran = finish(sandbox.run(&[options, &["a", "echo", "no"]].concat())).exits(code);
        assert_eq!((ran.stdout, ran.stderr), (String::new(), String::new()), "{options:?}");
    }

    for options in ["-n", "-w0.05"] {
        let ran =
            finish(sandbox.run(&["-v", options, "a", "true"])).reports("held by ").reports(" (sh) for ");
        assert!(!ran.stderr.contains("read go"), "arguments may be secrets: {ran}");
    }

    finish(sandbox.run(&["-n", "b", "true"])).exits(0);
}

#[test]
fn command_receives_the_name_and_a_rising_token() {
    let sandbox = Sandbox::new();
    let print = "echo \"$REDLOCK_NAME/$REDLOCK_FENCING_TOKEN\"";
    let tokens = [(); 3].map(|()| {
        let ran = finish(sandbox.run(&["a b", "-c", print]));
        ran.stdout.trim_end().strip_prefix("a b/").unwrap().parse::<u64>().unwrap()
    });
    assert!(tokens.is_sorted_by(|one, next| one < next), "{tokens:?}");
    let mut without_token = configured(&[sandbox.nodes()], "fencing = false", &["run", "a", "-c", print]);
    let ran = finish(without_token.env("REDLOCK_FENCING_TOKEN", "1"));
    assert_eq!(ran.stdout, "a/\n", "the token of an outer lock is removed: {ran}");
}

#[test]
fn stdio_and_arguments_pass_through() {
    let sandbox = Sandbox::new();
    let mut cat = Process::start(sandbox.run(&["a", "cat"]));
    cat.say("through");
    assert_eq!(cat.line(), "through");
    cat.close_stdin();
    cat.finish().exits(0);
    let ran = finish(sandbox.run(&["a", "--", "printf", "%s|", "-n", "--", "-w", "a b"]));
    assert_eq!(ran.stdout, "-n|--|-w|a b|");
    let ran = finish(sandbox.run(&["-v", "a", "-c", "echo out; echo err >&2"]));
    let ran =
        ran.reports("redlock: a is held, fencing token").reports("err\n").reports("redlock: released\n");
    assert_eq!(ran.stdout, "out\n");
    // The configuration may come from stdin as well.
    let file = File::open(sandbox.write("etc.toml", &config(&[sandbox.nodes()], ""))).unwrap();
    finish(redlock(["run", "--config", "/dev/stdin", "a", "true"]).stdin(file)).exits(0);
}

#[test]
fn command_lines_that_were_written_for_flock_work() {
    let sandbox = Sandbox::new();
    for options in [
        &["-x"][..],
        &["-e"],
        &["-sx"],
        &["--exclusive"],
        &["-F"],
        &["--no-fork"],
        &["--close"],
        &["-xnE", "3"],
    ] {
        let ran = finish(sandbox.run(&[options, &["a", "echo", "ran"]].concat())).exits(0);
        assert_eq!((&*ran.stdout, &*ran.stderr), ("ran\n", ""), "{options:?}");
    }
    finish(sandbox.run(&["--shared", "a", "true"])).exits(64).reports("use only Redis");
}

#[test]
#[cfg(target_os = "linux")] // The command reads `/proc`.
fn shell_command_uses_the_shell_of_the_user() {
    let sandbox = Sandbox::new();
    let shell = |shell: &str| {
        finish(sandbox.run(&["a", "-c", "readlink /proc/$$/exe; true"]).env("SHELL", shell)).exits(0).stdout
    };
    assert!(shell("/bin/bash").ends_with("/bash\n"));
    assert_eq!(shell(""), shell("/bin/sh"));
}

#[test]
fn nested_run_on_the_same_lock_is_reported() {
    let sandbox = Sandbox::new();
    let inner = "redlock run -w 0.5 a true";
    finish(sandbox.run(&["a", "-c", inner])).exits(1).reports("waits for itself").reports("holds a until");
}

#[test]
fn nested_run_is_told_how_to_get_the_password() {
    let server = RedisServer::options().arg("--requirepass", "sesame").start().unwrap();
    drop(client(&[format!("redis://:sesame@{}", server.address())]).init_blocking().unwrap());
    let nested = || {
        let mut run = redlock(["run", "-w", "60", "a", "redlock", "run", "-w", "60", "b", "true"]);
        run.env("REDLOCK_NODES", server.address());
        run
    };
    finish(nested().env("REDLOCK_PASSWORD", "sesame")).exits(78).reports("set REDLOCK_PASSWORD_FILE");
    let sandbox = Sandbox::new();
    finish(nested().env("REDLOCK_PASSWORD_FILE", sandbox.write("password", "sesame"))).exits(0);
}

#[test]
fn concurrent_runs_lose_no_update() {
    let sandbox = Sandbox::new();
    sandbox.write("counter", "0\n");
    let add = "n=$(cat counter); echo $((n + 1)) > counter";
    let all: Vec<_> =
        (0..20).map(|_| Process::start(sandbox.run(&["--ttl", "30", "a", "-c", add]))).collect();
    for one in all {
        one.finish().exits(0);
    }
    assert_eq!(fs::read_to_string(sandbox.path("counter")).unwrap(), "20\n");
}

#[test]
fn local_locks_need_no_configuration_and_ignore_the_environment() {
    let name = format!("test-{}", std::process::id());
    let mut command = redlock(["run", "--local", "--ttl", "60", &name, "-c", "echo $REDLOCK_NAME"]);
    let ran = finish(command.env("REDLOCK_NODES", "redis://h:1")).exits(0);
    assert_eq!(ran.stdout, format!("{name}\n"));
}

#[test]
fn program_that_cannot_be_started_leaves_the_job_due() {
    let sandbox = Sandbox::new();
    let job = |words: &[&str]| finish(sandbox.run(&[&["--once-per", "1h", "-E", "9", "a"], words].concat()));
    sandbox.write("text", "");
    sandbox.write_program("foreign", "#!/missing\n");
    sandbox.write_program("searched", "#!/usr/bin/env missing\n");
    sandbox.write_program("half", "#!/usr/bin/env sh\nrm half; ./missing\n");

    for (program, code) in
        [("./missing", 127), ("missing", 127), ("./text", 126), ("./foreign", 127), ("./searched", 127)]
    {
        job(&[program]).exits(code);
    }

    // This script has done some of its work.
    job(&["./half"]).exits(127);
    job(&["true"]).exits(9);
}

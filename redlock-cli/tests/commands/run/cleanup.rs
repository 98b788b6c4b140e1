//! Scripts clean up before they are killed, and servers drain their own workers.

use std::process::Command;

use redlock::testing::servers::RedisServer;
use rustix::process::Signal;

use crate::support::{Process, Sandbox, finish, fleet, on, wrapped};

/// A clean-up that a second SIGTERM would spoil.
const TRAP: &str = "trap 'sleep 0.1 && echo cleaned; exit 0' TERM";
/// A long step that says when it runs.
const STEP: &str = "sh -c 'echo ready; exec sleep 1000'";
const MAX_TIME: &[&str] = &["--max-time", "5", "--stop-timeout", "1h"];
const CHECK: &[&str] =
    &["--check", "test ! -e broken", "--check-interval", "50ms", "--stop-timeout", "1h", "a"];

/// Starts a command as cron does. The caller of the tests may ignore these signals.
fn start(command: &Command) -> Process {
    let mut process = Process::start(wrapped(&["env", "--default-signal=INT,QUIT"], command));
    assert_eq!(process.line(), "ready");
    process
}

#[test]
fn max_time_cleans_up_as_timeout_does() {
    let sandbox = Sandbox::new();
    let steps =
        [STEP.to_owned(), format!("{STEP} | cat"), format!("({STEP}; echo next)"), format!("{STEP} & wait")];

    let mut jobs = Vec::new();
    for (shell, step) in steps.iter().flat_map(|step| [("bash", step), ("dash", step)]) {
        let (name, script) = (jobs.len().to_string(), format!("{TRAP}; {step}; echo next"));
        jobs.push(start(sandbox.run(MAX_TIME).args([&name, shell, "-c", &script])));
        // timeout(1) signals the shell twice, so that a trap may run twice.
        let script = script.replace("trap '", "trap 'trap \"\" TERM; ");
        jobs.push(start(Command::new("timeout").args(["5", shell, "-c", &script])));
    }

    for job in jobs {
        assert_eq!(job.finish().exits(124).stdout, "cleaned\n");
    }
}

#[test]
fn failed_check_runs_the_trap() {
    assert_cleans_up(&["bash"], "true");
    assert_cleans_up(&["dash"], "true");
}

/// Fails the check of a leader with this program. Returns its output.
fn output_after_a_failed_check(sandbox: &Sandbox, program: &[&str]) -> String {
    let leader = start(sandbox.redlock("elect", CHECK).args(program));

    sandbox.write("broken", "");
    leader.finish().exits(75).stdout
}

/// Stops a leader whose script begins with `prelude`, and which these words start.
fn assert_cleans_up(shell: &[&str], prelude: &str) {
    let script = format!("{prelude}; {TRAP}; {STEP}");
    assert_eq!(
        output_after_a_failed_check(&Sandbox::new(), &[shell, &["-c", &script]].concat()),
        "cleaned\n"
    );
}

#[test]
fn advised_tee_keeps_the_output_of_the_trap() {
    assert_cleans_up(&["bash"], "exec > >(trap '' TERM; exec tee log)");
}

#[test]
#[cfg(linux_side)] // Only `/proc` shows the pipes.
fn log_reader_outlives_the_trap() {
    for prelude in [
        "exec > >(tee log)",
        "exec > >(tee log | tee copy)",
        "exec > >(cat)",
        // Any program may read a log that includes stderr. There, bash reports the end of its step.
        "exec > >(while read line; do [[ $line = *Terminated* ]] || echo $line; done) 2>&1",
        // This reader prints only at the end of its input, after the script has exited.
        "exec > >(read line; echo $line; lines=$(grep -v Terminated); sleep 0.2; echo $lines) 2>&1",
    ] {
        assert_cleans_up(&["bash"], prelude);
    }
}

#[test]
#[cfg(linux_side)] // Only `/proc` shows the pipes.
fn log_reader_outlives_the_trap_after_a_signal() {
    let sandbox = Sandbox::new();
    // dash moves its own output to another descriptor during the step.
    let step = "sh -c 'echo ready >&3; exec sleep 1000' >/dev/null";
    let jobs = [
        ("bash", format!("exec > >(tee log); {TRAP}; {STEP}")),
        ("dash", format!("exec 3>&1; mkfifo pipe; cat <pipe & exec >pipe; {TRAP}; {step}")),
    ]
    .map(|(shell, script)| start(&sandbox.run(&["--stop-timeout", "6", shell, shell, "-c", &script])));

    jobs.iter().for_each(|job| job.signal(Signal::TERM));
    assert_eq!(jobs.map(|job| job.finish().exits(0).stdout), ["cleaned\n"; 2]);
}

/// Fails the check of a leader whose script pipes a step with a trap into `rest`. Returns the output.
#[cfg(linux_side)]
fn output_of_stopped_pipeline(rest: &str) -> String {
    let sandbox = Sandbox::new();
    sandbox.write("step", &format!("{TRAP}; {STEP}"));
    output_after_a_failed_check(&sandbox, &["bash", "-c", &format!("trap exit TERM; bash step {rest}")])
}

#[test]
#[cfg(linux_side)] // Only `/proc` shows the pipes.
fn log_reader_outlives_the_trap_of_a_step() {
    for rest in ["| tee log", "2>/dev/null | tee log | tee copy"] {
        assert_eq!(output_of_stopped_pipeline(rest), "cleaned\n", "{rest}");
    }
}

#[test]
#[cfg(linux_side)] // Only `/proc` tells the background jobs of a script from its steps.
fn reader_of_data_is_stopped_before_its_input_ends() {
    let upload = "(read line; echo $line; cat >/dev/null; echo published)";
    for rest in [
        format!("| {upload}"),
        format!("| tee copy | {upload}"),
        format!("2>&1 | {upload}"),
        format!("> >( {upload} ) 2>&1"),
    ] {
        assert_eq!(output_of_stopped_pipeline(&rest), "", "{rest}");
    }
}

#[test]
#[cfg(linux_side)] // Only `/proc` shows the pipes.
fn reader_of_data_is_stopped_while_its_writer_has_redirected_a_step() {
    let sandbox = Sandbox::new();
    sandbox.write("dump", &format!("{TRAP}; sh -c 'echo ready >&3; exec sleep 1000' >/dev/null"));
    let script = "trap exit TERM; dash dump 3>&1 > >(cat >/dev/null; echo published) 2>&1";
    assert_eq!(output_after_a_failed_check(&sandbox, &["bash", "-c", script]), "");
}

#[test]
#[cfg(linux_side)] // Only `/proc` shows the pipes.
fn reader_of_the_data_of_a_script_is_stopped_before_its_input_ends() {
    let upload = "read line; echo $line; cat >/dev/null; echo published";
    for prelude in [
        format!("exec > >({upload})"),
        "exec 3> >(cat >/dev/null; echo published)".to_owned(),
        format!("exec > >(tee log | ({upload}))"),
        format!("exec > >(tee >({upload}) >/dev/null)"),
        format!("exec > >({upload}) 2> >(tee log)"),
    ] {
        let script = format!("trap 'rm -f scratch' EXIT; {prelude}; {STEP}; echo next");
        assert_eq!(output_after_a_failed_check(&Sandbox::new(), &["bash", "-c", &script]), "", "{prelude}");
    }
}

#[test]
fn log_reader_that_runs_on_is_terminated() {
    let sandbox = Sandbox::new();
    let script = format!("exec > >(cat; exec sleep 1000) 2>&1; trap 'exit 0' TERM; {STEP} & wait");
    let job = start(&sandbox.run(&["--grace", "1", "--stop-timeout", "1h", "a", "bash", "-c", &script]));

    job.signal(Signal::TERM);
    job.finish().exits(0);
}

#[test]
#[cfg(target_os = "linux")] // It needs setpriv.
fn advised_change_of_user_runs_the_trap_as_root() {
    assert_cleans_up(&["setpriv", "--reuid", "daemon", "--regid", "daemon", "--init-groups", "bash"], "cd /");
}

#[test]
#[cfg(target_os = "linux")] // Only `/proc` renames a program whose file was deleted.
fn updated_shell_runs_the_trap() {
    let sandbox = Sandbox::new();
    finish(Command::new("cp").arg("/bin/bash").arg(sandbox.path("bash"))).exits(0);
    let script = format!("rm bash; {TRAP}; {STEP}");
    let job = start(sandbox.run(MAX_TIME).args(["a", "./bash", "-c", &script]));
    assert_eq!(job.finish().exits(124).stdout, "cleaned\n");
}

#[test]
fn trap_runs_if_the_caller_ignores_sigint() {
    let (sandbox, script) = (Sandbox::new(), format!("{TRAP}; {STEP}"));
    let jobs = ["bash", "dash"].map(|shell| {
        let run = sandbox.run(&["--max-time", "5", "--stop-timeout", "6", shell, shell, "-c", &script]);
        start(&wrapped(&["env", "--ignore-signal=INT,QUIT"], &run))
    });
    assert_eq!(jobs.map(|job| job.finish().exits(124).stdout), ["cleaned\n"; 2]);
}

#[test]
fn stop_timeout_runs_the_trap() {
    let (sandbox, script) = (Sandbox::new(), format!("{TRAP}; {STEP}"));
    let jobs = ["bash", "dash"]
        .map(|shell| start(&sandbox.run(&["--stop-timeout", "6", shell, shell, "-c", &script])));
    jobs.iter().for_each(|job| job.signal(Signal::TERM));
    assert_eq!(jobs.map(|job| job.finish().exits(0).stdout), ["cleaned\n"; 2]);
}

#[test]
fn revocation_and_outage_run_the_trap() {
    let (fleets, script) = ([fleet(1), fleet(1)], format!("{TRAP}; {STEP}"));
    let arguments = ["run", "--ttl", "15", "--grace", "6", "a", "bash", "-c", &script];
    let jobs = fleets.each_ref().map(|fleet| start(&on(fleet, &arguments)));
    let _revoke = Process::start(on(&fleets[0], &["revoke", "a"]));
    fleets[1].iter().for_each(RedisServer::kill);

    for (job, cause) in jobs.into_iter().zip(["was revoked", "could not be renewed"]) {
        assert_eq!(job.finish().exits(75).reports(cause).stdout, "cleaned\n");
    }
}

#[test]
#[cfg(linux_side)] // Only `/proc` tells the background jobs of a script from its steps.
fn service_drains_its_own_workers() {
    let worker = "echo ready; until [ -e told ]; do sleep 0.05; done; sleep 0.3; echo drained";
    let script = r#"trap ': >told' TERM; sh -c "$0" & wait; wait"#;
    let server = "import signal, subprocess, sys
signal.signal(signal.SIGTERM, lambda *_: open('told', 'w').close())
worker = subprocess.Popen(['sh', '-c', sys.argv[1]])
worker.wait(1000)";
    for service in [
        &["bash", "-c", script][..],
        &["dash", "-c", script],
        &["sh", "-c", r#"trap : TERM; python3 -c "$0" "$1""#, server],
    ] {
        let output = output_after_a_failed_check(&Sandbox::new(), &[service, &[worker]].concat());
        assert_eq!(output, "drained\n", "{service:?}");
    }
}

#[test]
fn service_with_sigwait_gets_one_sigterm() {
    let service = "import signal
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
print('ready')
while True: print(signal.sigwait([signal.SIGTERM]).name)";
    let sandbox = Sandbox::new();
    let [signalled, broken] = [("a", "true"), ("b", "test ! -e broken")].map(|(name, check)| {
        let options = ["--check", check, "--check-interval", "50ms", "--stop-timeout", "5", name];
        start(sandbox.redlock("elect", &options).args(["python3", "-uc", service]))
    });
    signalled.signal(Signal::TERM);
    sandbox.write("broken", "");
    assert_eq!([signalled, broken].map(|leader| leader.finish().stdout), ["SIGTERM\n"; 2]);
}

#[test]
fn killed_worker_leaves_the_job_due() {
    let sandbox = Sandbox::new();
    let script = "trap 'exit 0' TERM; (trap '' TERM; echo ready; exec sleep 1000) & wait";
    for limit in ["--grace", "--stop-timeout"] {
        let options = ["--once-per", "1h", "--retry-failed", limit, "0.5", "--", limit];
        let job = start(sandbox.run(&options).args(["sh", "-c", script]));
        job.signal(Signal::TERM);
        job.finish().exits(137);
        finish(sandbox.run(&options).arg("true")).exits(0);
    }
}

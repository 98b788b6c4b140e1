//! Callers that need the terminal or its keys, while the command has a group of its own.

use super::*;

#[test]
fn keys_reach_a_caller_of_another_user_as_root() {
    const LOOP: &str = "bash -c 'for host in a b; do nobody locked work $host; done'";
    let rows: &[Row] = &[
        (LOOP, &[RUNS, CTRL_C, INTERRUPTED]),
        (LOOP, &[RUNS, CTRL_Z, SUSPENDED, FG, END, See("b runs"), END, SUCCESS]),
        // After a prompt, the command has the terminal and gets the first key alone.
        (
            "bash -c 'nobody locked sh -c \"ask; exec work a\"; exit'",
            &[ASKS, PASSWORD, RUNS, CTRL_Z, Stopped, CTRL_Z, SUSPENDED, FG, END, SUCCESS],
        ),
    ];
    follow(rows, Wrapper::Run);
}

#[test]
#[cfg(linux_side)] // Only `/proc` shows that the caller handles the key.
fn caller_restores_the_terminal_after_ctrl_c() {
    const RESTORED: Step = See("restored");
    let rows: &[Row] = &[
        ("restoring locked sh -c 'trap : INT; work a; work b'", &[RUNS, CTRL_C, RESTORED, END, SUCCESS]),
        (
            "restoring locked inner sh -c 'trap : INT; work a; work b'",
            &[RUNS, CTRL_C, RESTORED, END, SUCCESS],
        ),
        // A command that survives gets the terminal again, with a request or without one.
        (
            "restoring locked sh -c 'trap : INT; work a; work b; ask'",
            &[RUNS, CTRL_C, RESTORED, END, ASKS, PASSWORD, See("got secret"), SUCCESS],
        ),
        (
            "restoring locked sh -c 'trap : INT; work a; work b; until foreground | grep =1; do sleep 0.1; done'",
            &[RUNS, CTRL_C, RESTORED, END, See("foreground=1"), SUCCESS],
        ),
    ];

    follow(rows, Wrapper::Run);
}

#[test]
fn command_of_a_script_keeps_the_terminal_after_ctrl_c() {
    let line = "bash -c 'locked sh -c \"trap : INT; work a; sleep 0.2; foreground\"; exit'";
    screen("bash", Wrapper::Run, line, &[RUNS, CTRL_C, See("foreground=1"), SUCCESS]);
}

#[test]
fn suspended_caller_is_told_of_the_option() {
    let line = "bash -c 'locked sh -c \"echo >cue; read end <food\" <&0 & read go <cue; ask; wait'";
    let steps = [See("--foreground"), Stopped, FG, ASKS, PASSWORD, See("got secret"), END, SUCCESS];
    assert_eq!(screen("bash", Wrapper::Run, line, &steps).matches("--foreground").count(), 1);

    // The option would not help a job in the background. `fg` continues a job only if bash knows that
    // it is stopped, which `set -b` reports at once.
    let steps = [See("Stopped"), Stopped, FG, ASKS, PASSWORD, See("got secret"), END, SUCCESS];
    assert!(!screen("bash", Wrapper::Run, &format!("set -b; {line} &"), &steps).contains("--foreground"));

    // The manual's other advice for such a caller.
    screen("bash", Wrapper::Run, &line.replace("<&0", "</dev/null"), &steps[3..]);
}

#[test]
#[cfg(linux_side)] // The portable side limits this wait by itself.
fn worker_that_survives_ctrl_c_is_named() {
    let line = "locked xargs -a /dev/null survives";
    let steps = [RUNS, CTRL_C, See("these processes exit: survives (pid "), CTRL_BACKSLASH, INTERRUPTED];
    screen("bash", Wrapper::Run, line, &steps);

    let line = "${WRAPPER% a} --stop-timeout 0.2 a xargs -a /dev/null survives";
    screen("bash", Wrapper::Run, line, &[RUNS, CTRL_C, INTERRUPTED]);
}

/// The script dies of Ctrl-C, so no SIGHUP reaches its job later.
pub(super) const FORGOTTEN_JOB: Row = (
    "WRAPPER=\"${WRAPPER% a} --grace 0.1 a\" abandon C 'xargs -a /dev/null locked xargs -a /dev/null survives'",
    &[SUCCESS],
);

#[test]
fn closed_terminal_ends_a_worker_that_has_survived_ctrl_c() {
    follow(&[FORGOTTEN_JOB], Wrapper::Run);
}

/// The command can exit before the listener has reported its request. That is a race, so the line
/// repeats it.
#[test]
fn brief_use_of_the_terminal_suspends_no_caller() {
    let line = "sh -ec 'for turn in $(seq 12); do echo | locked stty -F /dev/tty -echo; done'";
    screen("bash", Wrapper::Run, line, &[SUCCESS]);
}

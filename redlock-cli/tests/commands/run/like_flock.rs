//! Types the same lines into bash and dash, with flock(1) and with `redlock run`, and compares the
//! screens.

mod callers;
#[cfg(linux_side)] // The portable side refuses the option.
mod foreground;
mod session;

use session::Step::{Feed, Hold, Release, See, Stopped, Type, Waiting};
use session::{Step, Wrapper, screen};

const CTRL_C: Step = Type("\u{3}");
const CTRL_BACKSLASH: Step = Type("\u{1c}");
const CTRL_Z: Step = Type("\u{1a}");
/// The prompt shows the last exit code.
const PROMPT: Step = See(">>");
const SUCCESS: Step = See("code=0>>");
const INTERRUPTED: Step = See("code=130>>");
const SUSPENDED: Step = See("code=148>>");
const RUNS: Step = See("a runs");
const END: Step = Feed("end");
const FG: Step = Type("fg\n");
const ASKS: Step = See("password:");
const PASSWORD: Step = Type("secret\n");
const PAGE: Step = See("More");

/// A line, and what the user then does. `locked` is the wrapper; `session.rs` has the other
/// programs.
type Row = (&'static str, &'static [Step]);

/// These rows also hold for `elect`.
const BASIC: &[Row] = &[
    ("locked work a", &[RUNS, CTRL_C, INTERRUPTED]),
    ("locked work a", &[RUNS, CTRL_Z, SUSPENDED, FG, END, SUCCESS]),
    ("for host in a b; do locked work $host; done", &[RUNS, CTRL_C, INTERRUPTED]),
    ("$SHELL deploy", &[RUNS, CTRL_C, INTERRUPTED]),
    ("$SHELL deploy", &[Hold, Waiting, CTRL_C, INTERRUPTED]),
    ("locked seq 99999 | more", &[PAGE, Type("q"), SUCCESS]),
    ("locked seq 99999 | { read first; ask; }", &[ASKS, PASSWORD, See("got secret"), SUCCESS]),
    ("echo | locked ask", &[ASKS, PASSWORD, See("got secret"), SUCCESS]),
];

const KEYS: &[Row] = &[
    ("locked work a", &[RUNS, CTRL_BACKSLASH, See("code=131>>")]),
    ("locked work a", &[RUNS, CTRL_Z, SUSPENDED, Type("bg; wait\n"), END, SUCCESS]),
    ("locked work a", &[RUNS, CTRL_Z, SUSPENDED, FG, Feed("on"), See("fed on"), CTRL_C, INTERRUPTED]),
    (
        "locked work a",
        &[RUNS, CTRL_Z, SUSPENDED, FG, Feed("on"), See("fed on"), CTRL_Z, SUSPENDED, FG, END, SUCCESS],
    ),
    ("locked work a", &[Hold, Waiting, CTRL_C, INTERRUPTED]),
    ("locked work a", &[Hold, Waiting, CTRL_BACKSLASH, See("code=131>>")]),
    ("locked work a", &[Hold, Waiting, CTRL_Z, SUSPENDED, Stopped, Release, FG, RUNS, END, SUCCESS]),
    (
        "locked work a",
        &[Hold, Waiting, CTRL_Z, SUSPENDED, Stopped, Release, Type("bg; wait\n"), RUNS, END, SUCCESS],
    ),
    ("locked sh -c 'trap \"\" TSTP; exec work a'", &[RUNS, CTRL_Z, SUSPENDED, FG, See("TSTP"), END, SUCCESS]),
];

const CALLERS: &[Row] = &[
    ("for host in a b; do locked work $host; done", &[Hold, Waiting, CTRL_C, INTERRUPTED]),
    ("for host in a b; do locked sh -c 'trap \"exit 130\" INT; work a'; done", &[RUNS, CTRL_C, INTERRUPTED]),
    (
        "for host in a b; do locked sh -c 'ask; exec work a'; done",
        &[ASKS, PASSWORD, RUNS, CTRL_C, INTERRUPTED],
    ),
    ("bash deploy", &[RUNS, CTRL_BACKSLASH, See("b runs"), END, SUCCESS]),
    ("dash deploy", &[RUNS, CTRL_BACKSLASH, See("code=131>>")]),
    ("$SHELL deploy", &[RUNS, END, See("b runs"), END, SUCCESS]),
    ("$SHELL deploy", &[RUNS, CTRL_Z, SUSPENDED, FG, END, See("b runs"), CTRL_C, INTERRUPTED]),
    ("$SHELL deploy", &[Hold, Waiting, CTRL_Z, SUSPENDED, Stopped, Release, FG, RUNS, CTRL_C, INTERRUPTED]),
    ("$SHELL -c 'locked sh -c \"kill -INT \\$\\$\"; echo went on'", &[See("went on"), SUCCESS]),
    ("$SHELL -c 'locked ask; ask'", &[ASKS, PASSWORD, ASKS, PASSWORD, SUCCESS]),
    // The message and the code of an interrupted make depend on timing.
    ("make -sk 2>/dev/null | cat", &[RUNS, CTRL_C, INTERRUPTED]),
    ("make -sk 2>/dev/null | cat", &[Hold, Waiting, CTRL_C, INTERRUPTED]),
    ("make -s", &[RUNS, CTRL_Z, SUSPENDED, FG, END, See("b runs"), END, SUCCESS]),
    ("echo a b | xargs -n1 locked work", &[RUNS, CTRL_C, INTERRUPTED]),
    ("xargs -a hosts -n1 locked work", &[RUNS, CTRL_C, INTERRUPTED]),
    ("xargs -a hosts -n1 locked work", &[RUNS, CTRL_Z, SUSPENDED, FG, END, See("b runs"), END, SUCCESS]),
];

const PIPELINES: &[Row] = &[
    ("locked work a | cat", &[RUNS, CTRL_C, INTERRUPTED]),
    ("locked work a | cat", &[RUNS, CTRL_Z, SUSPENDED, FG, END, SUCCESS]),
    ("cat | locked cat | cat", &[Type("through\n"), See("through"), CTRL_C, INTERRUPTED]),
    ("cat | locked cat | cat", &[Type("through\n"), See("through"), Type("\u{4}"), SUCCESS]),
    ("ask | locked cat", &[ASKS, PASSWORD, See("got secret"), SUCCESS]),
    ("echo | locked work a", &[RUNS, CTRL_C, INTERRUPTED]),
    ("seq 99999 | locked cat | more", &[PAGE, Type("q"), SUCCESS]),
    ("seq 99999 | locked more", &[PAGE, Type("q"), SUCCESS]),
    #[cfg(linux_side)] // Only `/proc` shows the reader that must pause during the prompt.
    (
        "$SHELL -c 'locked sh -c \"ask; seq 99999\" | { read first; more; }'",
        &[ASKS, PASSWORD, PAGE, Type("q"), SUCCESS],
    ),
    ("word=$(locked ask); echo \"[$word]\"", &[ASKS, PASSWORD, See("[got secret]"), SUCCESS]),
    ("word=$(locked work a >&2); echo went on", &[RUNS, CTRL_C, INTERRUPTED]),
    ("word=$(locked work a >&2)", &[RUNS, CTRL_Z, END, SUCCESS]),
];

const BACKGROUND: &[Row] = &[
    ("locked work a >log & read line; wait", &[Feed("end"), Type("mine\n"), SUCCESS]),
    ("locked work a >log & work b", &[See("b runs"), CTRL_C, INTERRUPTED, Type("wait\n"), END, SUCCESS]),
    (
        "locked sh -c 'read line; echo got $line' & stopped $!",
        &[PROMPT, FG, Type("typed\n"), See("got typed"), SUCCESS],
    ),
    ("locked work a", &[RUNS, CTRL_Z, SUSPENDED, Type("bg; kill %1; wait %1\n"), See("code=143>>")]),
];

const ROLLED_BACK: &[Step] =
    &[RUNS, CTRL_C, SUCCESS, END, See("rolled back"), Type("locked true\n"), SUCCESS];
const CONTINUED: &[Step] = &[See("continued"), END, SUCCESS];
const WENT_ON: &[Step] = &[See("went on"), SUCCESS];
const ANSWERED: &[Step] = &[ASKS, PASSWORD, See("got secret"), SUCCESS];

/// A helper that takes SIGHUP for a reload must not keep the lock. flock(1) fails these rows.
const HANG_UPS: &[Row] = &[
    (
        "WRAPPER=\"${WRAPPER% a} --grace 0.1 a\" remote sh -c 'locked sh -c \"reloads & wait\"; exit'",
        &[See("helper runs"), SUCCESS],
    ),
    (
        "WRAPPER=\"${WRAPPER% a} --grace 0.1 a\" remote locked sh -c 'reloads & wait'",
        &[See("helper runs"), SUCCESS],
    ),
];

/// The shell exits and leaves a suspended job behind.
const SUSPENDED_JOB: Row = ("abandon Z 'locked work a'", &[SUCCESS]);

/// The command has a process group of its own. flock(1) fails these rows.
const OWN_GROUP: &[Row] = &[
    (
        "remote sh -c '${WRAPPER% a} -o a sh -c \"work a >&3 &\"; echo deployed; read line' 3>&1",
        &[See("deployed"), SUCCESS, END, See("a ends")],
    ),
    (
        "locked timeout 1000 sh -c 'ask; echo $$ >worker; exec work a'",
        &[
            ASKS,
            PASSWORD,
            See("got secret"),
            RUNS,
            CTRL_Z,
            SUSPENDED,
            Type("stopped $(cat worker)\n"),
            SUCCESS,
            FG,
            END,
            SUCCESS,
        ],
    ),
    ("echo | locked timeout 1000 ask", ANSWERED),
    (
        "sh -c 'inner work b >log & locked sh -c \"kill 0\"; echo went on; wait $!'",
        &[See("went on"), END, SUCCESS],
    ),
    ("sh -c 'locked sh -c \"kill -INT 0\" | cat; echo went on'", WENT_ON),
];

/// Another process kills the wrapper after Ctrl-C, or pauses the command. The order of the output
/// depends on timing.
const THIRD_PARTIES: &[Row] = &[
    ("impatient locked rollback", ROLLED_BACK),
    ("impatient locked rollback </dev/null", ROLLED_BACK),
    ("sh -c 'locked sh -c \"echo \\$\\$ >cue; exec work a\" & pause; wait'", CONTINUED),
    ("sh -c 'pause & locked sh -c \"echo \\$\\$ >cue; exec work a\"; wait'", CONTINUED),
];

/// Keys and the terminal pass between several process groups.
const GROUPS: &[Row] = &[
    ("for host in a b; do locked inner work $host; done", &[RUNS, CTRL_C, INTERRUPTED]),
    ("locked inner work a", &[RUNS, CTRL_Z, SUSPENDED, FG, END, SUCCESS]),
    (
        "for host in a b; do locked sh -c 'ask; exec work a >/dev/tty' </dev/null >log 2>&1; done",
        &[ASKS, PASSWORD, RUNS, CTRL_C, INTERRUPTED],
    ),
    ("echo | locked inner ask", ANSWERED),
    ("locked work a </dev/null", &[RUNS, CTRL_Z, SUSPENDED, FG, END, SUCCESS]),
    (
        "sh -c '{ read go <cue; inner ask; } & locked sh -c \"echo >cue; read end <food\"; wait'",
        &[ASKS, PASSWORD, See("got secret"), END, SUCCESS],
    ),
    #[cfg(linux_side)] // Only `/proc` shows the reader that must pause during the prompt.
    (
        "sh -c 'locked sh -c \"ask; seq 99999\" | { read first; ask; }'",
        &[ASKS, PASSWORD, ASKS, PASSWORD, See("got secret"), SUCCESS],
    ),
    // The manual's advice for a program that cannot wait for the terminal.
    ("locked sh -c 'echo | foreground | cat'", &[See("foreground=1"), SUCCESS]),
];

/// A script or another wrapper calls `redlock run`, or the command changes its own state.
const SCRIPTS: &[Row] = &[
    (
        "sh -c 'locked sh -c \"foreground; ask\"; ask'",
        &[See("foreground=1"), ASKS, PASSWORD, ASKS, PASSWORD, SUCCESS],
    ),
    ("sh -c 'echo | locked ask; ask'", &[ASKS, PASSWORD, See("got secret"), ASKS, PASSWORD, SUCCESS]),
    (
        "sh -c 'trap : INT; locked sh -c \"echo a runs; exec \\$WRAPPER true\"; exit'",
        &[RUNS, CTRL_C, INTERRUPTED],
    ),
    ("sh -c 'trap : INT; locked timeout 1000 work a; exit'", &[RUNS, CTRL_C, INTERRUPTED]),
    ("echo | locked bash -c 'work a; work b'", &[RUNS, CTRL_C, INTERRUPTED]),
    ("locked sh -c 'kill -STOP $$; exit 3'", &[See("Stopped"), PROMPT, FG, See("code=3>>")]),
];

/// Takes the steps of each row, without a comparison.
fn follow(rows: &[Row], wrapper: Wrapper) {
    for (line, steps) in rows {
        screen("bash", wrapper, line, steps);
    }
}

fn compare(rows: &[Row], wrapper: Wrapper) {
    for (line, steps) in rows {
        for shell in ["bash", "dash"] {
            let [expected, found] =
                [Wrapper::Flock, wrapper].map(|wrapper| screen(shell, wrapper, line, steps));
            assert_eq!(found, expected, "{shell}: {line}");
        }
    }
}

#[test]
fn loops_end_and_pagers_work() {
    compare(BASIC, Wrapper::Run);
}

#[test]
fn first_row_of_each_slow_table_holds() {
    compare(&[KEYS[0], CALLERS[0], PIPELINES[0], BACKGROUND[0]], Wrapper::Run);
    compare(&BASIC[..1], Wrapper::Elect);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn loops_end_and_pagers_work_with_elect() {
    compare(BASIC, Wrapper::Elect);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn keys_have_the_same_effect() {
    compare(KEYS, Wrapper::Run);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn callers_get_the_keys_too() {
    compare(CALLERS, Wrapper::Run);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn pipelines_share_the_terminal() {
    compare(PIPELINES, Wrapper::Run);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn background_jobs_leave_the_terminal_alone() {
    compare(BACKGROUND, Wrapper::Run);
}

#[test]
fn closed_terminal_frees_the_lock() {
    follow(HANG_UPS, Wrapper::Run);
    follow(&[SUSPENDED_JOB], Wrapper::Run);
}

#[test]
fn command_has_a_group_of_its_own() {
    follow(OWN_GROUP, Wrapper::Run);
}

#[test]
fn script_keeps_its_terminal_and_its_keys() {
    follow(SCRIPTS, Wrapper::Run);
}

#[test]
fn long_wait_is_explained_and_suspension_keeps_the_lock() {
    let steps = [Hold, See("redlock: waits: a is held by "), Release, RUNS, CTRL_Z, SUSPENDED];
    let try_lock = [Type("${WRAPPER% a} -n a true\n"), See("code=1>>"), FG, END, SUCCESS];
    screen("bash", Wrapper::Run, "locked work a", &[&steps[..], &try_lock].concat());
}

#[test]
fn ctrl_z_is_ignored_without_a_shell() {
    let line = "exec sh -c 'trap - TSTP; locked work a; echo went on; read line'";
    for wrapper in [
        Wrapper::Run,
        #[cfg(linux_side)] // The portable side refuses the option.
        Wrapper::Foreground("run"),
        #[cfg(linux_side)]
        Wrapper::Foreground("elect"),
    ] {
        // The command must still be running when the key arrives, and not just be exiting.
        screen("dash", wrapper, line, &[RUNS, CTRL_Z, Feed("on"), See("fed on"), END, See("went on")]);
    }
}

#[test]
fn rollback_and_pause_end_normally() {
    follow(THIRD_PARTIES, Wrapper::Flock);
    follow(THIRD_PARTIES, Wrapper::Run);
}

#[test]
fn several_groups_act_as_one_job() {
    follow(GROUPS, Wrapper::Flock);
    follow(GROUPS, Wrapper::Run);
}

#[test]
fn late_request_for_the_terminal_spares_a_rollback() {
    screen("bash", Wrapper::Run, "impatient locked asks_twice", ROLLED_BACK);
}

#[test]
#[cfg(linux_side)] // Only `/proc` shows the reader that must pause during the prompt.
fn second_report_of_a_request_leaves_the_terminal_to_the_reader() {
    // A request of a busy command is served after one second.
    let reader = "{ touch reading; read first; sleep 1.5; foreground; touch checked; }";
    let line = format!("sh -c 'locked reported_twice | {reader}'");

    screen("bash", Wrapper::Run, &line, &[See("foreground=1"), SUCCESS]);
}

#[test]
fn rollback_keeps_the_lock_without_the_front() {
    let try_lock = Type("${WRAPPER% a} -n a true\n");
    let steps = [RUNS, CTRL_C, SUCCESS, try_lock, See("code=1>>"), END, Type("locked true\n"), SUCCESS];
    screen("bash", Wrapper::Run, "impatient locked rollback", &steps);
}

#[test]
#[cfg(linux_side)] // Only `/proc` shows who reads a pipe.
fn command_before_a_filter_starts_in_the_foreground() {
    // The first line shows that the filter has started.
    let line = "{ echo piped; read go; locked foreground; } | cat";
    screen("bash", Wrapper::Run, line, &[See("piped"), Type("\n"), See("foreground=1"), SUCCESS]);
}

#[test]
fn command_that_handles_ctrl_c_decides_the_exit_code() {
    let line = "locked sh -c 'trap \"exit 5\" INT; work a'";
    screen("bash", Wrapper::Flock, line, &[RUNS, CTRL_C, INTERRUPTED]);
    screen("bash", Wrapper::Run, line, &[RUNS, CTRL_C, See("code=5>>")]);
    // The manual's advice for such a loop.
    let line = "for host in a b; do locked sh -c 'trap \"exit 5\" INT; work $0' $host || break; done";
    assert!(!screen("bash", Wrapper::Run, line, &[RUNS, CTRL_C, PROMPT]).contains("b runs"));
}

#[test]
#[cfg(linux_side)] // Only `/proc` shows that the keeper was killed, so that the front can say so.
fn worker_of_a_suspended_job_dies_with_the_keeper() {
    // The lock stays until it expires, so it has another name.
    let line = "${WRAPPER% a} b sh -c 'trap \"\" TSTP; echo $PPID >keeper; work a; :'";
    let kill = Type("kill -9 $(cat keeper)\n");
    let steps =
        [RUNS, CTRL_Z, SUSPENDED, kill, See("was killed, and the command with it"), Type("wait\n"), PROMPT];
    screen("bash", Wrapper::Run, line, &steps);
    screen("bash", Wrapper::Foreground("run"), line, &steps);
}

#[test]
fn ctrl_c_restarts_no_service() {
    screen("bash", Wrapper::Elect, "${WRAPPER% a} --restart a work a", &[RUNS, CTRL_C, INTERRUPTED]);
}

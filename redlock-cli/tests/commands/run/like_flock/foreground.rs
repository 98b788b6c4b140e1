//! `--foreground` on a terminal.

use super::*;

const RUN: Wrapper = Wrapper::Foreground("run");
const ELECT: Wrapper = Wrapper::Foreground("elect");

/// These rows fail without the option.
const SHARED_GROUP: &[Row] = &[
    (
        "bash -c 'locked sh -c \"echo >cue; read end <food\" <&0 & read go <cue; ask; wait'",
        &[ASKS, PASSWORD, See("got secret"), END, SUCCESS],
    ),
    // pv sets this mode, and prints its bar beside the command.
    (
        "stty tostop; bash -c '{ read go <cue; echo bar >&2; } | locked sh -c \"echo row; echo >cue; cat\"'",
        &[See("row"), See("bar"), SUCCESS],
    ),
    ("locked setsid sh -c 'exit 3'", &[See("code=3>>")]),
    ("echo | locked foreground", &[See("foreground=1"), SUCCESS]),
];

#[test]
fn caller_and_command_share_the_terminal() {
    for wrapper in [Wrapper::Flock, RUN, ELECT] {
        follow(SHARED_GROUP, wrapper);
    }
}

#[test]
fn keys_reach_the_whole_job() {
    for wrapper in [RUN, ELECT] {
        follow(&BASIC[..4], wrapper);
        follow(&[("impatient locked late_rollback", ROLLED_BACK)], wrapper);
    }
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn every_table_holds() {
    for rows in [BASIC, KEYS, CALLERS, PIPELINES, BACKGROUND] {
        compare(rows, RUN);
    }
    compare(BASIC, ELECT);

    for wrapper in [RUN, ELECT] {
        follow(&THIRD_PARTIES[2..], wrapper);
        follow(GROUPS, wrapper);
    }
}

#[test]
fn ctrl_c_is_noticed_after_the_exit_of_the_command() {
    screen("bash", RUN, "locked sh -c 'trap \"exit 5\" INT; work a'", &[RUNS, CTRL_C, See("code=5>>")]);
    screen("bash", ELECT, "${WRAPPER% a} --restart a work a", &[RUNS, CTRL_C, INTERRUPTED]);
}

#[test]
fn closed_terminal_frees_the_lock() {
    for wrapper in [RUN, ELECT] {
        follow(HANG_UPS, wrapper);
        follow(&[callers::FORGOTTEN_JOB, SUSPENDED_JOB], wrapper);
    }
}

#[test]
fn slow_front_reports_ctrl_c_before_the_closed_terminal() {
    let line = "WRAPPER=\"${WRAPPER% a} --grace 0.1 a\" \
                delay_front locked sh -c 'echo $$ >command; exec xargs -a /dev/null survives'";
    screen("bash", RUN, line, &[SUCCESS]);
}

#[test]
fn terminal_returns_from_a_killed_shell() {
    follow(&[("sh -c 'locked dash -ic \"kill -9 \\$\\$\"; ask'", ANSWERED)], RUN);
}

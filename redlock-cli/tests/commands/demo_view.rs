//! The demo on a terminal: what is redrawn, what is left at the end, and that the terminal is as it
//! was.

use std::process::Command;

use crate::support::{Process, eventually, redlock};
use crate::terminal::{Shown, Terminal};

/// Long enough for some frames.
const OPTIONS: [&str; 7] = ["--contenders", "10", "--rounds", "20", "--processes", "2", "--nodes=3"];
/// The lines of the view begin so.
const VIEW: [&str; 3] = ["contenders  ", "holder  ", "nodes   "];

/// Runs a successful demo on a terminal of this width.
fn demo(columns: u16, options: &[&str], environment: &[(&str, &str)]) -> Shown {
    let terminal = Terminal::new(columns);
    let mut command = redlock(["demo"]);
    command.args(OPTIONS).args(options).stdout(terminal.stdio());
    command.env("TERM", "xterm").envs(environment.iter().copied());
    let status = Process::spawn(&mut command).wait();
    // The command has the other side of the terminal open.
    drop(command);
    let shown = terminal.finish();
    assert_eq!(status.code(), Some(0), "{}", shown.written);
    shown
}

/// How many control sequences end with this letter: `A` moves the cursor up to redraw the view, `m`
/// sets a colour.
fn sequences(written: &str, letter: char) -> usize {
    let sequences = written.split("\x1b[").skip(1);
    sequences.filter(|text| text.trim_start_matches(|c: char| !c.is_alphabetic()).starts_with(letter)).count()
}

fn assert_no_view_is_left(lines: &[String]) {
    assert!(!lines.iter().any(|line| VIEW.iter().any(|begin| line.starts_with(begin))), "{lines:#?}");
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn view_redraws_in_place_and_leaves_only_events() {
    let shown = demo(100, &[], &[]);
    assert!(sequences(&shown.written, 'A') > 1, "{}", shown.written);
    for part in [VIEW[0], VIEW[1], VIEW[2], " of 200", "\x1b[1;32m2 up", "10 done"] {
        assert!(shown.written.contains(part), "{part}: {}", shown.written);
    }
    let lines = shown.lines();
    assert_no_view_is_left(&lines);
    assert_eq!(lines.iter().filter(|line| line.contains("node 1 killed after ")).count(), 1, "{lines:#?}");
    assert!(lines.iter().any(|line| line.starts_with("OK: the counter is exact")), "{lines:#?}");
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn view_respects_width_and_colour_settings() {
    let shown = demo(24, &[], &[("NO_COLOR", "1")]);
    assert!(sequences(&shown.written, 'A') > 1 && sequences(&shown.written, 'm') == 0, "{}", shown.written);
    assert_no_view_is_left(&shown.lines());
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn plain_flag_or_dumb_terminal_disables_the_view() {
    for (options, environment) in [(&["--plain"][..], ("NO_COLOR", "1")), (&[], ("TERM", "dumb"))] {
        let shown = demo(80, options, &[environment]);
        assert!(!shown.written.contains('\x1b'), "{}", shown.written);
        assert!(shown.written.contains(" of 200 increments"), "{}", shown.written);
    }
    let written = demo(80, &["--plain"], &[]).written;
    assert!(sequences(&written, 'm') > 0 && sequences(&written, 'A') == 0, "{written}");
}

#[test]
fn ctrl_c_restores_the_terminal() {
    let mut terminal = Terminal::new(80);
    let modes = |terminal: &Terminal| {
        let modes = terminal.modes();
        (modes.local_modes, modes.input_modes, modes.output_modes)
    };
    let before = modes(&terminal);

    // Ctrl-C is a signal only on the controlling terminal.
    let mut command = Command::new("setsid");
    command.args([
        "--ctty",
        "--wait",
        env!("CARGO_BIN_EXE_redlock"),
        "demo",
        "--rounds=10000",
        "--limit=300",
    ]);
    command.env("TERM", "xterm");
    command.stdin(terminal.stdio()).stdout(terminal.stdio()).stderr(terminal.stdio());
    let mut demo = Process::spawn(command);
    eventually("the view was redrawn", || sequences(&terminal.output(), 'A') >= 3);

    terminal.type_in("\x03");
    assert_eq!(demo.wait().code(), Some(130));
    assert_eq!(modes(&terminal), before);

    let shown = terminal.finish();
    // Such sequences hide the cursor or change modes, and a killed demo could not undo them.
    assert!(!shown.written.contains("\x1b[?"), "{}", shown.written);
    let lines = shown.lines();
    assert!(lines.iter().any(|line| line.starts_with("Stopped by signal 2")), "{lines:#?}");
    assert_no_view_is_left(&lines);
}

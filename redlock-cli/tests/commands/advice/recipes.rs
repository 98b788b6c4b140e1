//! Command lines of the manual, as they are written there.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::{Command, Stdio};

use futures::executor::block_on;
use redlock::testing::servers::RedisFleet;
use rustix::process::Signal;

use crate::support::{Process, Sandbox, client, config, eventually, finish, fleet, on};

const ELECTIONS: &str = include_str!("../../../../docs/elections.md");
const COMMANDS: &str = include_str!("../../../../docs/commands.md");
const RECIPES: &str = include_str!("../../../../examples/recipes.md");

/// The line of a page that contains `part`. Its last word names a program, which gets this script.
fn recipe(page: &str, part: &str, script: &str, fleet: &RedisFleet, sandbox: &Sandbox) -> Command {
    let line = page.lines().find(|line| line.starts_with("redlock ") && line.contains(part)).unwrap();
    let words: Vec<&str> = line.split(' ').skip(1).collect();

    sandbox.write_program(words.last().unwrap(), &format!("#!/bin/sh\n{script}\n"));

    let mut command = on(fleet, &words);
    command.current_dir(sandbox.path(""));
    command
}

#[test]
fn crontab_line_runs_the_job_once_with_only_the_variables_of_cron() {
    let fleet = fleet(3);
    let home = Sandbox::new();
    fs::create_dir_all(home.path(".cargo/bin")).unwrap();
    symlink(env!("CARGO_BIN_EXE_redlock"), home.path(".cargo/bin/redlock")).unwrap();
    home.write("lock.toml", &config(&fleet.urls(), ""));
    home.write_program("report.sh", "#!/bin/sh\necho runs");

    let line = COMMANDS.lines().find_map(|line| line.strip_prefix("0 3 * * * ")).unwrap();
    let mut job = Command::new("/bin/sh");
    job.args(["-c", line]).stdin(Stdio::null());
    job.env_clear().env("HOME", home.path("")).env("PATH", "/usr/bin:/bin");

    assert_eq!(finish(&mut job).exits(0).stdout, "runs\n");
    assert_eq!(finish(&mut job).exits(0).stdout, "");
}

#[test]
fn one_runs_one_waits_and_the_rest_skip() {
    let fleet = fleet(1);
    let sandbox = Sandbox::new();
    let locks = block_on(client(&fleet.urls()).build()).unwrap();
    let mut job = recipe(RECIPES, "sync-queue", "echo runs; read go; exit 0", &fleet, &sandbox);

    let mut first = Process::start(&mut job);
    assert_eq!(first.line(), "runs");
    let mut second = Process::start(&mut job);
    eventually("the second one waits", || block_on(locks.look("sync")).unwrap().waiters() == Some(1));

    assert_eq!(finish(&mut job).exits(0).stdout, "");
    assert_eq!(second.stdout(), "");

    first.close_stdin();
    first.finish().exits(0);
    assert_eq!(second.line(), "runs");
    second.close_stdin();
    second.finish().exits(0);
}

/// The manual's import with slots. It prints its arguments, and runs until its stdin is closed.
fn import(file: &str, fleet: &RedisFleet, sandbox: &Sandbox) -> Process {
    let line = COMMANDS.lines().find(|line| line.starts_with("redlock run --slots")).unwrap();
    let (options, script) = line.split_once(" -c ").unwrap();
    let script = script.trim_matches('\'').replace("orders.csv", file);

    let words: Vec<&str> = options.split(' ').skip(1).chain(["-c", &script]).collect();
    Process::start(on(fleet, &words).current_dir(sandbox.path("")))
}

#[test]
fn slots_choose_the_account_and_each_file_is_imported() {
    let fleet = fleet(1);
    let sandbox = Sandbox::new();
    sandbox.write_program("import", "#!/bin/sh\necho \"$2\"; read go; echo \"$3\" >>imported");

    let mut running = ["a", "b", "c"].map(|file| import(file, &fleet, &sandbox));
    let mut accounts = running.each_mut().map(Process::line);
    let mut last = import("d", &fleet, &sandbox);
    running[0].close_stdin();
    assert_eq!(last.line(), accounts[0], "the released slot is reused");
    for mut process in running.into_iter().chain([last]) {
        process.close_stdin();
        process.finish().exits(0);
    }

    accounts.sort();
    assert_eq!(accounts, ["importer-0", "importer-1", "importer-2"]);
    let imported = fs::read_to_string(sandbox.path("imported")).unwrap();
    let mut files: Vec<_> = imported.lines().collect();
    files.sort_unstable();
    assert_eq!(files, ["a", "b", "c", "d"]);
}

/// Starts the manual's leader, with a clean-up in a child process.
fn leader(seconds: u32, fleet: &RedisFleet, sandbox: &Sandbox) -> Process {
    let script = format!("trap 'sleep {seconds} && echo cleaned; exit 0' TERM; echo leads; read go");
    let mut leader = Process::start(recipe(ELECTIONS, "--grace", &script, fleet, sandbox));
    assert_eq!(leader.line(), "leads");
    leader
}

fn assert_cleans_up_in_a_shutdown(seconds: u32) {
    let fleet = fleet(1);
    let sandbox = Sandbox::new();
    let mut leader = leader(seconds, &fleet, &sandbox);

    leader.signal(Signal::TERM);
    assert_eq!(leader.line(), "cleaned");
    let ran = leader.finish().exits(0);
    assert!(!ran.stderr.contains("--stop-timeout"), "{ran}");
}

#[test]
fn short_clean_up_gets_no_warning() {
    assert_cleans_up_in_a_shutdown(0);
}

#[test]
#[ignore = "second tier: needs real time"]
fn clean_up_of_the_manual_ends_in_a_shutdown() {
    assert_cleans_up_in_a_shutdown(6);
}

#[test]
#[ignore = "second tier: needs real time"]
fn clean_up_of_the_manual_ends_in_an_outage() {
    let fleet = fleet(1);
    let sandbox = Sandbox::new();
    let mut leader = leader(6, &fleet, &sandbox);

    fleet.server(0).kill();
    assert_eq!(leader.line(), "cleaned");
}

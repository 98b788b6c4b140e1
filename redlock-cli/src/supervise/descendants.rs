//! Finds all processes below this one in `/proc`, and signals them.
//!
//! Orphans among them become our children (see [`super`]), so no process drops out of the tree. It is empty exactly when we have no
//! child.
//!
//! A PID namespace or a cgroup would need privileges that users often lack.

use std::fmt;

use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open, pidfd_send_signal};

use super::Delivery;

/// A process as `/proc` shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Process {
    pid: i32,
    program: String,
    parent: i32,
    group: i32,
    session: i32,
    is_zombie: bool,
    /// Tells two processes with the same id apart.
    start_time: u64,
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (pid {})", self.program, self.pid)
    }
}

/// Sends a signal to every process below this one but `except`.
pub(super) fn signal_all(signal: Signal, except: Option<Pid>) -> Delivery {
    let own = rustix::process::getpid().as_raw_pid();
    let mut delivery = Delivery::default();
    for process in below(own, &all()) {
        if process.is_zombie || except.is_some_and(|one| one.as_raw_pid() == process.pid) {
            continue;
        }
        match send(&process, signal) {
            Err(rustix::io::Errno::PERM) => delivery.refused.push(process.to_string()),
            Ok(()) => delivery.signalled.push(process.to_string()),
            // The process has ended.
            Err(_) => {}
        }
    }
    delivery
}

/// Whether this process descends from another one.
pub(crate) fn is_ancestor(pid: u32) -> bool {
    let all = all();
    let parent = |pid: i32| all.iter().find(|process| process.pid == pid).map(|process| process.parent);
    let own = rustix::process::getpid().as_raw_pid();
    // `/proc` changes while it is read, so the parents may form a circle.
    std::iter::successors(parent(own), |&pid| parent(pid))
        .take(all.len())
        .any(|ancestor| u32::try_from(ancestor) == Ok(pid))
}

fn send(process: &Process, signal: Signal) -> rustix::io::Result<()> {
    let Some(pid) = Pid::from_raw(process.pid) else { return Ok(()) };
    match pidfd_open(pid, PidfdFlags::empty()) {
        Ok(file) => {
            if read(process.pid).is_some_and(|now| now.start_time == process.start_time) {
                return pidfd_send_signal(file, signal);
            }
            Ok(())
        }
        // Linux before 5.3, or a sandbox that forbids the call.
        Err(rustix::io::Errno::NOSYS | rustix::io::Errno::PERM) => kill_process(pid, signal),
        Err(error) => Err(error),
    }
}

/// Whether no shell could continue this process's group after a stop. A shell with job control is in the same session, but in another
/// group.
pub(super) fn is_orphaned_group() -> bool {
    let own = rustix::process::getpgrp().as_raw_pid();
    let all = all();
    !all.iter().filter(|process| process.group == own && !process.is_zombie).any(|member| {
        let parent = all.iter().find(|process| process.pid == member.parent);
        parent.is_some_and(|parent| parent.group != own && parent.session == member.session)
    })
}

fn below(root: i32, all: &[Process]) -> Vec<Process> {
    let mut found: Vec<Process> = Vec::new();
    let mut parents = vec![root];
    while let Some(parent) = parents.pop() {
        for child in all.iter().filter(|process| process.parent == parent && process.pid != root) {
            // `/proc` changes while it is read, so this may be no tree.
            if !found.iter().any(|seen| seen.pid == child.pid) {
                found.push(child.clone());
                parents.push(child.pid);
            }
        }
    }
    found
}

fn all() -> Vec<Process> {
    let Ok(entries) = std::fs::read_dir("/proc") else { return Vec::new() };
    entries.flatten().filter_map(|entry| read(entry.file_name().to_str()?.parse().ok()?)).collect()
}

fn read(pid: i32) -> Option<Process> {
    let text = std::fs::read(format!("/proc/{pid}/stat")).ok()?;
    parse(pid, &String::from_utf8_lossy(&text))
}

/// Parses a line in the format of proc(5). The program's name is in brackets, and may contain brackets itself.
fn parse(pid: i32, line: &str) -> Option<Process> {
    let (start, rest) = line.rsplit_once(')')?;
    let (_, program) = start.split_once('(')?;
    let fields: Vec<&str> = rest.split_whitespace().collect();
    Some(Process {
        pid,
        program: program.to_owned(),
        is_zombie: matches!(*fields.first()?, "Z" | "X"),
        parent: fields.get(1)?.parse().ok()?,
        group: fields.get(2)?.parse().ok()?,
        session: fields.get(3)?.parse().ok()?,
        start_time: fields.get(19)?.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_parsed_whatever_the_program_is_called() {
        let line = "7 (a) b) (c) S 1 5 3 0 -1 4194560 1 2 3 4 5 6 7 8 20 0 1 0 4242 9 9";
        let process = Process {
            pid: 7,
            program: "a) b) (c".to_owned(),
            parent: 1,
            group: 5,
            session: 3,
            is_zombie: false,
            start_time: 4_242,
        };
        assert_eq!(parse(7, line), Some(process));
        assert_eq!(parse(7, "7 (a) S 1"), None);
    }

    #[test]
    fn everything_below_is_found_and_nothing_else() {
        let process = |pid, parent| {
            let program = String::new();
            Process { pid, program, parent, group: 0, session: 0, is_zombie: false, start_time: 0 }
        };
        let all = [process(5, 4), process(2, 1), process(3, 2), process(4, 3), process(6, 1), process(7, 7)];
        let mut found: Vec<_> = below(2, &all).iter().map(|process| process.pid).collect();
        found.sort_unstable();
        assert_eq!(found, [3, 4, 5]);
        assert!(below(9, &all).is_empty());
    }
}

//! Finds the processes that read the log of another process of the command, as the `tee` of
//! `exec > >(tee log)` does.
//!
//! They get SIGTERM last, because a writer that cleans up would die of SIGPIPE without them. Most
//! need no signal, and exit at the end of their input.
//!
//! The other readers of a pipeline are not spared. In `pg_dump | upload`, the upload would take the
//! end of its input for the end of the data, and publish half a backup.

use rustix::process::Signal;

use crate::supervise::system::process::Process;

const STDIN: i32 = 0;
const STDOUT: i32 = 1;
const STDERR: i32 = 2;

/// The log readers among the processes of the command.
pub(super) fn find(tree: &[Process], is_daemon: impl Fn(&Process) -> bool) -> Vec<&Process> {
    // A writer with a handler may clean up. A daemon keeps a log open after the command has ended.
    let may_write = |process: &&Process| process.caught.contains(Signal::TERM) || is_daemon(process);
    let writers: Vec<_> = tree.iter().filter(may_write).collect();
    let piped: Vec<_> = tree.iter().filter_map(|process| Some((process, process.pipe(STDIN)?))).collect();

    let mut readers = Vec::new();
    for &(process, input) in &piped {
        if writers.iter().any(|writer| is_log(input, writer, process)) {
            readers.push(process);
        }
    }

    // A reader needs its children, and the rest of its own pipeline.
    let mut unvisited = readers.clone();
    while let Some(reader) = unvisited.pop() {
        let output = reader.pipe(STDOUT);
        let next = piped.iter().filter(|(_, input)| Some(*input) == output).map(|(process, _)| *process);
        let children = tree.iter().filter(|child| child.parent == reader.pid);
        for process in next.chain(children) {
            if !readers.contains(&process) {
                readers.push(process);
                unvisited.push(process);
            }
        }
    }

    // `tee` itself is safe to spare in any pipeline, but the programs behind it may get data.
    for &(process, input) in &piped {
        if process.program == "tee" && writers.iter().any(|writer| writer.pipe(STDOUT) == Some(input)) {
            readers.push(process);
        }
    }
    readers
}

/// Whether the pipe from which `reader` reads is a log of `writer`.
fn is_log(pipe: (u64, u64), writer: &Process, reader: &Process) -> bool {
    if writer.pipe(STDERR) == Some(pipe) {
        return true;
    }

    // During a step with a redirection, a shell may keep its own output in another descriptor.
    reader.parent == writer.pid && writer.is_shell() && writer.writes_to(pipe)
}

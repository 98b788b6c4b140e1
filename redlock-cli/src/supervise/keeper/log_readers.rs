//! Finds the processes that read the log of another process of the command, as the `tee` of
//! `exec > >(tee log)` does.
//!
//! They get SIGTERM last, because a writer that cleans up would die of SIGPIPE without them. Most
//! need no signal, and exit at the end of their input.
//!
//! The other readers of a pipeline are not spared. In `pg_dump | upload`, the upload would take the
//! end of its input for the end of the data, and publish half a backup, also behind `2>&1`. So a
//! reader is spared only if it is a known logger, or if a script has started it for its own stderr.
//!
//! After a script has succeeded, its output is complete. Any reader is then spared that only waits
//! for a `sleep` to close the pipe.

use rustix::process::Signal;

use crate::supervise::system::process::Process;

const STDIN: i32 = 0;
const STDOUT: i32 = 1;
const STDERR: i32 = 2;
/// The descriptors in which bash keeps the pipe of a `>(...)` until its command has ended.
const SUBSTITUTIONS: [i32; 4] = [63, 62, 61, 60];

/// Programs that only copy their input, so that it does no harm if the input ends early.
const LOGGERS: [&str; 4] = ["tee", "logger", "ts", "systemd-cat"];

/// The device and inode of a pipe.
type Pipe = (u64, u64);

/// The log readers among the processes of the command.
pub(super) fn find(tree: &[Process], is_daemon: impl Fn(&Process) -> bool) -> Vec<&Process> {
    // A writer with a handler may clean up. A daemon keeps a log open after the command has ended.
    let may_write = |process: &&Process| process.caught.contains(Signal::TERM) || is_daemon(process);
    let writers: Vec<_> = tree.iter().filter(may_write).collect();
    let piped: Vec<_> = tree.iter().filter_map(|process| Some((process, process.pipe(STDIN)?))).collect();

    let mut readers = stderr_readers(tree, &writers, &piped);
    readers.extend(loggers(&writers, &piped));
    readers
}

/// The readers that have all the output of a finished script, with their children. Their input
/// stays open only because processes that do no work have inherited it.
pub(super) fn find_with_complete_input(
    tree: &[Process],
    is_work: impl Fn(&Process) -> bool,
) -> Vec<&Process> {
    let outputs: Vec<_> = tree.iter().map(|process| (process, process.output_pipes())).collect();
    let inputs: Vec<_> = tree.iter().map(|process| (process, writers_to_stdin(process, &outputs))).collect();

    let mut readers: Vec<&Process> = Vec::new();
    loop {
        let known = readers.len();
        for (process, writers) in &inputs {
            if readers.contains(process) {
                continue;
            }

            // An older writer feeds the pipe on purpose, as in `setsid dump | upload`.
            let is_idle = |writer: &Process| writer.is_younger_than(process) && !is_work(writer);
            let is_complete = writers.iter().all(|writer| readers.contains(writer) || is_idle(writer));
            let is_child = readers.iter().any(|reader| reader.pid == process.parent);
            if is_child || (is_complete && !writers.is_empty()) {
                readers.push(process);
            }
        }

        if readers.len() == known {
            return readers;
        }
    }
}

fn writers_to_stdin<'a>(reader: &Process, outputs: &[(&'a Process, Vec<Pipe>)]) -> Vec<&'a Process> {
    let Some(input) = reader.pipe(STDIN) else { return Vec::new() };
    outputs.iter().filter(|(_, pipes)| pipes.contains(&input)).map(|(writer, _)| *writer).collect()
}

/// The processes that read the stderr of both a writer and their own script, with their children
/// and the rest of their own pipelines.
fn stderr_readers<'a>(
    tree: &'a [Process],
    writers: &[&Process],
    piped: &[(&'a Process, Pipe)],
) -> Vec<&'a Process> {
    let logs: Vec<_> = writers.iter().filter_map(|writer| writer.pipe(STDERR)).collect();
    let mut readers = Vec::new();
    for &(process, input) in piped {
        if logs.contains(&input) && is_stderr_of_script(tree, process, input) {
            readers.push(process);
        }
    }

    let mut unvisited = readers.clone();
    while let Some(reader) = unvisited.pop() {
        // An output that the reader has inherited from the script may carry the script's data.
        let output = reader.pipe(STDOUT).filter(|&output| !is_shared_with_parent(tree, reader, output));
        let next = piped.iter().filter(|(_, input)| Some(*input) == output).map(|(process, _)| *process);
        let children = tree.iter().filter(|child| child.parent == reader.pid);
        for process in next.chain(children) {
            if !readers.contains(&process) {
                readers.push(process);
                unvisited.push(process);
            }
        }
    }
    readers
}

/// Whether the parent of a reader is a shell with this stderr, as after `exec > >(filter) 2>&1`.
fn is_stderr_of_script(tree: &[Process], reader: &Process, input: Pipe) -> bool {
    let Some(parent) = reader.parent_in(tree) else { return false };
    parent.is_shell() && parent.pipe(STDERR) == Some(input) && !is_output_of_one_command(parent, input)
}

/// Whether the pipe is that of `./dump > >(./upload) 2>&1`. The reader is then a child of `dump`
/// too, but it is a part of a pipeline.
fn is_output_of_one_command(writer: &Process, pipe: Pipe) -> bool {
    // The third copy is stdout, which a shell moves elsewhere during a step with a redirection.
    let copies = writer.output_pipes().into_iter().filter(|&output| output == pipe).count();
    copies >= 3 && SUBSTITUTIONS.into_iter().any(|descriptor| writer.pipe(descriptor) == Some(pipe))
}

fn is_shared_with_parent(tree: &[Process], process: &Process, pipe: Pipe) -> bool {
    tree.iter().any(|parent| parent.pid == process.parent && parent.writes_to(pipe))
}

/// The known loggers that get the output of a writer, directly or through each other. Other programs
/// behind them may get data, as in `tee >(upload)`.
fn loggers<'a>(writers: &[&Process], piped: &[(&'a Process, Pipe)]) -> Vec<&'a Process> {
    let mut loggers = Vec::new();
    for &(process, input) in piped {
        if writers.iter().any(|writer| is_logger_of(writer, process, input)) {
            loggers.push(process);
        }
    }

    let mut unvisited = loggers.clone();
    while let Some(logger) = unvisited.pop() {
        for &(process, input) in piped {
            if is_logger(process) && !loggers.contains(&process) && logger.writes_to(input) {
                loggers.push(process);
                unvisited.push(process);
            }
        }
    }
    loggers
}

fn is_logger_of(writer: &Process, reader: &Process, input: Pipe) -> bool {
    // `systemd-cat` replaces itself with `cat`. Elsewhere, `cat` may be a step of an upload.
    let is_own_cat = reader.program == "cat" && reader.parent == writer.pid;
    if !is_logger(reader) && !is_own_cat {
        return false;
    }

    // During a step with a redirection, a shell may keep its own output in another descriptor.
    let is_output = writer.pipe(STDOUT) == Some(input) || writer.pipe(STDERR) == Some(input);
    is_output || (writer.is_shell() && writer.writes_to(input))
}

fn is_logger(process: &Process) -> bool {
    LOGGERS.contains(&process.program.as_str())
}

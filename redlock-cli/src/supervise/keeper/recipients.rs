//! Decides which processes get a stop or reload signal. No I/O.
//!
//! A wrapper such as `sh -c` passes no signal on. The service is therefore the first process on
//! each branch that handles the signal. Its workers get nothing, because a server stops them in its
//! own order.

use rustix::process::Signal;

use crate::supervise::signal_rule::Meaning;
use crate::supervise::system::process::Process;

/// The processes that a signal is meant for.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Recipients<'a> {
    /// The wrappers above the service, from the top. They get a stop signal, or they would start
    /// their next step.
    pub(super) wrappers: Vec<&'a Process>,
    pub(super) service: Vec<&'a Process>,
}

/// A search in a tree of processes.
pub(super) struct Search<'a> {
    pub(super) tree: &'a [Process],
    pub(super) signal: Signal,
    pub(super) meaning: Meaning,
    pub(super) is_shell: fn(&Process) -> bool,
}

impl<'a> Search<'a> {
    /// The recipients among these processes and below them. None, if no process would react to the
    /// signal.
    pub(super) fn under(&self, roots: impl IntoIterator<Item = &'a Process>) -> Recipients<'a> {
        let mut all = Recipients::default();
        for found in roots.into_iter().map(|root| self.visit(root)) {
            all.wrappers.extend(found.wrappers);
            all.service.extend(found.service);
        }
        all
    }

    /// The recipients on the branch that begins with this process.
    fn visit(&self, process: &'a Process) -> Recipients<'a> {
        let children = self.tree.iter().filter(|child| child.parent == process.pid);

        let mut found = Recipients::default();
        if self.is_wrapper(process) {
            found = self.under(children.clone());
        }

        if found.service.is_empty() && self.meaning == Meaning::Stop && self.defers(process) {
            // Only the end of its children ends this shell.
            found.service = children.filter(|child| !child.ignored.contains(self.signal)).collect();
        }

        // A process can be the service only if there is none below it.
        if !found.service.is_empty() {
            found.wrappers.insert(0, process);
        } else if self.reacts(process) {
            found.service.push(process);
        }
        found
    }

    /// Whether the process would not pass the signal on, so that the search continues below it.
    fn is_wrapper(&self, process: &Process) -> bool {
        let is_caught = process.caught.contains(self.signal);
        let is_ignored = process.ignored.contains(self.signal);
        if !is_caught && !is_ignored {
            return !self.dumps(process);
        }
        if self.defers(process) {
            return true;
        }

        // A shell under `nohup` ignores the signal, and its service may still handle it.
        is_ignored && self.meaning == Meaning::Reload && (self.is_shell)(process)
    }

    /// Whether it is a shell that only waits for its command. Shells catch SIGINT by themselves,
    /// and bash ignores SIGQUIT. A script that passes signals on has a trap for SIGTERM too.
    fn defers(&self, process: &Process) -> bool {
        let is_built_in = match self.signal {
            Signal::INT => process.caught.contains(Signal::INT),
            Signal::QUIT => process.ignored.contains(Signal::QUIT),
            _ => false,
        };
        is_built_in && !process.caught.contains(Signal::TERM) && (self.is_shell)(process)
    }

    /// Whether the default action is wanted: SIGABRT asks a service that hangs for a core dump.
    fn dumps(&self, process: &Process) -> bool {
        self.signal == Signal::ABORT && !(self.is_shell)(process)
    }

    /// Whether the process has an intended reaction to the signal, as a service has.
    fn reacts(&self, process: &Process) -> bool {
        if process.caught.contains(self.signal) && !self.defers(process) {
            return true;
        }

        // Shells and `nohup` make background processes ignore other stop signals. Waiting for these
        // would never end.
        let is_own_choice = self.meaning == Meaning::Reload || self.signal == Signal::TERM;
        if process.ignored.contains(self.signal) && is_own_choice {
            return true;
        }

        self.dumps(process)
    }
}

/// The children of a script that count as its steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    /// The script's foreground children. A script may stop its background jobs itself.
    Foreground,
    /// The background jobs too, except the services that a script stops itself.
    All,
}

/// The processes that the shell scripts among `service` run, parents first. The workers of a
/// program that handles SIGTERM are left out.
pub(super) fn steps<'a>(
    tree: &'a [Process],
    service: &[&'a Process],
    reach: Reach,
    is_shell: fn(&Process) -> bool,
    has_null_input: fn(&Process) -> bool,
) -> Vec<&'a Process> {
    let mut parents: Vec<&Process> = service.iter().copied().filter(|process| is_shell(process)).collect();
    let mut found = Vec::new();

    while let Some(parent) = parents.pop() {
        // A parent without a handler cannot stop its background jobs.
        let includes_background = reach == Reach::All || !parent.caught.contains(Signal::TERM);

        for child in tree.iter().filter(|child| child.parent == parent.pid) {
            if !includes_background && !is_foreground(child, is_shell) {
                continue;
            }

            // A script with a trap passes the signal on, and a second one often aborts a clean-up.
            let both_handle_it = parent.caught.contains(Signal::TERM) && child.caught.contains(Signal::TERM);
            if !both_handle_it || !is_background_job(child, parent, is_shell, has_null_input) {
                found.push(child);
            }

            if is_shell(child) || !child.caught.contains(Signal::TERM) {
                parents.push(child);
            }
        }
    }
    found
}

/// Whether a script has started this child with `&`, which also gives it `/dev/null` as stdin.
///
/// That is better evidence than the signals, which runtimes such as Go and Node.js set up anew. It
/// is lost if the script has the same stdin, because it is a background job itself.
fn is_background_job(
    child: &Process,
    script: &Process,
    is_shell: fn(&Process) -> bool,
    has_null_input: fn(&Process) -> bool,
) -> bool {
    if has_null_input(script) {
        return !is_foreground(child, is_shell);
    }

    has_null_input(child) || (child.ignored.contains(Signal::INT) && !script.ignored.contains(Signal::INT))
}

/// Whether a script waits for this child. A shell starts background jobs with SIGINT and SIGQUIT
/// ignored.
fn is_foreground(child: &Process, is_shell: fn(&Process) -> bool) -> bool {
    if child.ignored.contains(Signal::INT) {
        return false;
    }

    // A handler hides that a signal was ignored. For a shell SIGQUIT proves nothing, because bash
    // always ignores it.
    let has_set_quit = child.ignored.contains(Signal::QUIT) || child.caught.contains(Signal::QUIT);
    !has_set_quit || is_shell(child)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::supervise::system::signals::SignalSet;

    fn process(pid: i32, parent: i32, program: &str, caught: &[Signal]) -> Process {
        let caught = caught.iter().copied().fold(SignalSet::default(), SignalSet::with);
        Process { pid, parent, program: program.to_owned(), caught, ..Process::default() }
    }

    /// The ids of the wrappers and of the service, under the first process.
    fn found(tree: &[Process], signal: Signal, meaning: Meaning) -> [Vec<i32>; 2] {
        let search = Search { tree, signal, meaning, is_shell: |process| process.program == "sh" };
        let Recipients { wrappers, service } = search.under(tree.first());
        [wrappers, service].map(|list| list.iter().map(|process| process.pid).collect())
    }

    #[test]
    fn service_is_found_behind_wrappers() {
        let both = [Signal::TERM, Signal::INT];
        let tree = [
            process(1, 0, "sh", &[Signal::INT]),
            process(2, 1, "time", &[]),
            process(3, 2, "server", &both),
            process(4, 3, "worker", &both),
            process(5, 1, "tee", &[]),
        ];
        for signal in both {
            assert_eq!(found(&tree, signal, Meaning::Stop), [vec![1, 2], vec![3]]);
        }
        assert_eq!(found(&tree, Signal::HUP, Meaning::Reload), [[0; 0]; 2]);
    }

    #[test]
    fn script_with_traps_is_the_service() {
        let both = [Signal::TERM, Signal::INT];
        let tree = [process(1, 0, "sh", &both), process(2, 1, "server", &both)];
        assert_eq!(found(&tree, Signal::INT, Meaning::Stop), [vec![], vec![1]]);
    }

    #[test]
    fn steps_exclude_the_workers_of_a_server() {
        let tree = [
            process(1, 0, "sh", &[Signal::TERM]),
            process(2, 1, "tar", &[]),
            process(3, 2, "gzip", &[]),
            process(4, 1, "server", &[Signal::TERM, Signal::INT, Signal::QUIT]),
            process(5, 4, "worker", &[]),
            Process { ignored: SignalSet::default().with(Signal::INT), ..process(6, 1, "job", &[]) },
        ];
        let pids = |service: usize, reach| -> Vec<i32> {
            let steps = steps(&tree, &[&tree[service]], reach, |process| process.program == "sh", |_| false);
            steps.iter().map(|process| process.pid).collect()
        };
        assert_eq!(pids(0, Reach::Foreground), [2, 3]);
        assert_eq!(pids(0, Reach::All), [2, 4, 6, 3]);
        assert!(pids(3, Reach::All).is_empty());
    }

    #[test]
    fn background_service_is_left_to_its_script() {
        let term = &[Signal::TERM][..];
        let all = &[Signal::TERM, Signal::INT, Signal::QUIT][..];
        let no_interrupt = SignalSet::default().with(Signal::INT);
        let tree = [
            process(1, 0, "sh", term),
            Process { ignored: no_interrupt, ..process(2, 1, "python", term) },
            process(3, 1, "node &", term),
            process(4, 1, "go &", all),
            process(5, 1, "go", all),
            process(6, 1, "sleep &", &[]),
            Process { ignored: no_interrupt, ..process(7, 1, "sh", term) },
            process(8, 7, "sleep", &[]),
        ];
        let pids = |has_null_input| -> Vec<i32> {
            let steps =
                steps(&tree, &[&tree[0]], Reach::All, |process| process.program == "sh", has_null_input);
            steps.iter().map(|process| process.pid).collect()
        };

        assert_eq!(pids(|process| process.program.ends_with('&')), [5, 6, 8]);
        assert_eq!(pids(|_| true), [3, 6, 8], "only the signals are evidence");
    }

    #[test]
    fn interrupt_reaches_the_step_of_a_shell() {
        let background = SignalSet::default().with(Signal::INT);
        let tree = [
            process(1, 0, "sh", &[Signal::INT]),
            process(2, 1, "sleep", &[]),
            Process { ignored: background, ..process(3, 1, "sleep", &[]) },
        ];
        assert_eq!(found(&tree, Signal::INT, Meaning::Stop), [[1], [2]]);
    }
}

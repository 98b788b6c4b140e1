//! An interactive shell on a terminal, with the programs that the rows call.

use std::fs::{self, File};
use std::io::Write as _;
use std::process::Command;

use crate::processes::{children, is_alive, is_suspended};
use crate::support::{Process, Sandbox, client, config, eventually, finish, path};
use crate::terminal::Terminal;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wrapper {
    Flock,
    Run,
    Elect,
    /// This subcommand with `--foreground`.
    Foreground(&'static str),
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Step {
    /// Another process holds the lock before the line is typed.
    Hold,
    Release,
    /// Waits until the wrapper waits for the lock.
    Waiting,
    /// Waits until it is suspended. A script is reported before that.
    Stopped,
    See(&'static str),
    Type(&'static str),
    /// Gives `work` a word. It exits after `end`.
    Feed(&'static str),
}

/// Writes the programs. A child of another test could inherit a file that this process writes, and
/// keep it from being executed.
const SET_UP: &str = r#"
# `sh` may be bash, which ignores SIGQUIT.
dash=$(command -v dash)
program() { printf '#!%s\n%s\n' "$dash" "$2" >"$1"; }
program locked 'echo $$ >pid; exec $WRAPPER "$@"'
program work 'echo "$1 runs"; while read -r word && [ "$word" != end ]; do echo "fed $word"; done <food; echo "$1 ends"'
program ask 'stty -echo </dev/tty; printf password: >/dev/tty; read -r word </dev/tty; echo "got $word"'
program stopped 'while grep -q "^State:.[^T]" /proc/$1/task/*/status; do sleep 0.01; done'
program rollback 'trap "echo >cue; work rollback; stty -echo 2>/dev/null; echo rolled back; exit 130" INT; work a'
# Its signal stands for a late report of the request that stty has made.
program asks_twice 'trap "echo >cue; work rollback; stty -echo 2>/dev/null; kill -TTOU 0; sleep 1 && echo rolled back; exit" INT; work a'
# Asks for the terminal twice while its keeper is stopped, and then stays busy.
program reported_twice 'setsid sh -c "until [ -e reading ]; do sleep 0.01; done; kill -STOP $PPID; stopped $PPID
kill -TTOU -$$; kill -TTIN -$$; stopped $$; touch asked; kill -CONT $PPID" &
until [ -e asked ]; do :; done; echo output; until [ -e checked ]; do :; done; wait'
program reloads 'trap : HUP; echo helper runs; while :; do sleep 0.1; done 2>/dev/null'
program pause 'read -r pid <cue; kill -STOP $pid; stopped $pid; sleep 0.1; kill -CONT $pid; echo continued'
program foreground 'set -- $(cat /proc/$$/stat); echo foreground=$(($5 == $8))'
program inner 'exec ${WRAPPER}2 "$@"'
# As `subprocess.run`, but it waits for the rollback to begin, and not for 0.25 s.
program impatient 'exec python3 -Sc "import signal, subprocess, sys
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
child = subprocess.Popen(sys.argv[1:], preexec_fn=lambda: signal.pthread_sigmask(signal.SIG_SETMASK, []))
signal.sigwait([signal.SIGINT])
open(\"cue\").read()
child.kill()
child.wait()" "$@"'
# As `ssh -t`. The connection breaks after the first line of output.
program remote 'exec python3 -Sc "import os, pty, sys
pid, terminal = pty.fork()
if pid == 0: os.execvp(sys.argv[1], sys.argv[1:])
with open(terminal) as screen: print(screen.readline())
os.wait()" "$@"'
# As watch(1), which restores the terminal after Ctrl-C.
program restoring 'exec python3 -Sc "import signal, subprocess, sys, termios
def restore(*_):
    termios.tcsetattr(0, termios.TCSANOW, termios.tcgetattr(0))
    print(\"restored\")
signal.signal(signal.SIGINT, restore)
subprocess.call(sys.argv[1:])" "$@"'
program nobody 'chmod -R a+rwX . 2>/dev/null; exec setpriv --reuid 65534 --regid 65534 --clear-groups "$@"'
# As `rollback`, but it begins when the front has passed Ctrl-C on. A later signal comes back after that one.
program late_rollback 'trap : INT; trap back=1 URG; work a; kill -URG $(cat pid); until [ "$back" ]; do sleep 0.01; done
echo >cue; work rollback; stty -echo 2>/dev/null; echo rolled back'
program survives 'trap : INT HUP; echo a runs; while :; do sleep 0.1; done 2>/dev/null'
# As `remote`, with a shell that signals no job at a hang-up. Types a line and a key, and hangs up at the next prompt.
program abandon 'exec python3 -Sc "import os, pty, sys
pid, terminal = pty.fork()
if pid == 0: os.execvp(\"env\", [\"env\", \"PS1=>>\", \"dash\", \"-i\"])
for keys, awaited in (sys.argv[2] + chr(10), b\"runs\"), (chr(ord(sys.argv[1]) - 64), b\">>\"):
    os.write(terminal, keys.encode())
    screen = bytes()
    while awaited not in screen: screen += os.read(terminal, 999)
os.close(terminal)
os.wait()" "$@"'
# Keeps the front stopped while Ctrl-C ends the command and the terminal closes. The session's leader stays, so no job gets SIGHUP.
program delay_front 'exec python3 -Sc "import os, pty, signal, subprocess, sys
pid, terminal = pty.fork()
if pid == 0:
    for caught in signal.SIGINT, signal.SIGHUP: signal.signal(caught, lambda *_: None)
    sys.exit(subprocess.call(sys.argv[1:]))
screen = bytes()
while b\"runs\" not in screen: screen += os.read(terminal, 999)
os.system(\"kill -STOP \$(cat pid); stopped \$(cat pid)\")
os.write(terminal, bytes([3]))
os.system(\"while [ -e /proc/\$(cat command) ]; do sleep 0.01; done\")
os.close(terminal)
os.system(\"kill -CONT \$(cat pid)\")
os.wait()" "$@"'
echo 'for host in a b; do locked work $host; done' >deploy
printf 'all: a b\na b:\n\tlocked work $@\n' >Makefile
echo a b >hosts
chmod +x locked work ask stopped rollback asks_twice reported_twice reloads pause foreground inner impatient remote restoring nobody late_rollback survives abandon delay_front
mkfifo food cue"#;

/// Typed text is not echoed, because the echo may come before or after the output.
const START: &str = "ulimit -c 0; stty -echo noflsh; exec \"$@\"";

struct Session {
    sandbox: Sandbox,
    wrapper: Wrapper,
    terminal: Option<Terminal>,
    title: String,
}

impl Session {
    fn command(&self, program: &str) -> Command {
        let wrapper = match self.wrapper {
            Wrapper::Flock => "flock file".to_owned(),
            Wrapper::Run => "redlock run --config etc.toml --ttl 30 a".to_owned(),
            Wrapper::Elect => "redlock elect --config etc.toml --ttl 30 a".to_owned(),
            Wrapper::Foreground(subcommand) => {
                format!("redlock {subcommand} --foreground --config etc.toml --ttl 30 a")
            }
        };
        let path = format!("{}:{}", self.sandbox.path("").display(), path().display());
        let mut command = Command::new(program);
        command.env_clear().env("PATH", path).env("WRAPPER", wrapper).current_dir(self.sandbox.path(""));
        command
    }

    /// The process id of the latest wrapper.
    fn pid(&self) -> Option<i32> {
        fs::read_to_string(self.sandbox.path("pid")).ok()?.trim().parse().ok()
    }

    fn is_waiting(&self) -> bool {
        let Some(pid) = self.pid() else { return false };
        let has_thread = |pid: i32, name: &str| {
            let mut threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
            threads.any(|thread| {
                fs::read_to_string(thread.path().join("comm")).is_ok_and(|found| found.trim() == name)
            })
        };
        has_thread(pid, "flock") || children(pid).into_iter().any(|child| has_thread(child, "redlock-io"))
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if let Some(terminal) = &self.terminal {
            eprintln!("{}\n{}", self.title, terminal.output());
        }
    }
}

/// Types a line, takes the steps, and returns the words on the screen. The lock must be free then,
/// and no process left.
pub(super) fn screen(shell: &str, wrapper: Wrapper, line: &str, steps: &[Step]) -> String {
    let title = format!("{wrapper:?} in {shell}: {line} {steps:?}");
    let mut session = Session { sandbox: Sandbox::new(), wrapper, terminal: None, title };
    session.sandbox.write("etc.toml", &config(&[session.sandbox.nodes()], ""));
    finish(session.command("sh").args(["-ec", SET_UP])).exits(0);
    let mut food = File::options().read(true).write(true).open(session.sandbox.path("food")).unwrap();
    let mut holder = matches!(steps[0], Step::Hold).then(|| {
        let mut holder =
            Process::start(session.command("sh").args(["-c", "exec $WRAPPER sh -c 'echo held; read go'"]));
        assert_eq!(holder.line(), "held");
        holder
    });
    let mut release = || {
        if let Some(mut holder) = holder.take() {
            holder.say("go");
            holder.finish().exits(0);
        }
    };

    let (terminal, mut start) = (Terminal::new(80), session.command("setsid"));
    start.args(["--ctty", "sh", "-c", START, "sh", "env", "PS1=code=$?>> ", shell]);
    start.args(if shell == "bash" { &["--norc", "--noediting", "-i"][..] } else { &["-i"] });
    start.env("SHELL", format!("/bin/{shell}")).env("TERM", "dumb").env("HISTFILE", "");
    let mut shell =
        Process::spawn(start.stdin(terminal.stdio()).stdout(terminal.stdio()).stderr(terminal.stdio()));
    drop(start);
    let terminal = session.terminal.insert(terminal);
    terminal.shows(">>");
    terminal.type_in(&format!("{line}\n"));
    for step in steps {
        match step {
            Step::Hold => {}
            Step::Release => release(),
            Step::Waiting => eventually("the wrapper waits for the lock", || session.is_waiting()),
            Step::Stopped => {
                eventually("the wrapper is suspended", || session.pid().is_some_and(is_suspended))
            }
            Step::See(text) => session.terminal.as_mut().unwrap().shows(text),
            Step::Type(keys) => session.terminal.as_mut().unwrap().type_in(keys),
            Step::Feed(word) => food.write_all(format!("{word}\n").as_bytes()).unwrap(),
        }
    }
    // With xargs or dash as its caller, the prompt may return before the wrapper has exited.
    eventually("the wrapper has exited", || !session.pid().is_some_and(is_alive));
    release();
    if wrapper != Wrapper::Flock {
        let locks = client(&[session.sandbox.nodes()]).build_blocking().unwrap();
        assert!(locks.lock("a").try_acquire().unwrap().is_some(), "the lock is free");
    }
    session.terminal.as_mut().unwrap().type_in("exit\n");
    shell.wait();
    words(&session.terminal.take().unwrap().finish().written)
}

/// Leaves out process ids, core dumps, and two notices that depend on timing: of a long wait, and
/// of a finished job.
fn words(screen: &str) -> String {
    let lines = screen.lines().map(|line| {
        let notice =
            if line.contains(" Done ") || line.contains(" Terminated ") { "[1]" } else { "redlock: waits: " };
        line.split(notice).next().unwrap().replace("(core dumped)", "").replace("Terminated", "")
    });
    let text = lines.collect::<Vec<_>>().join(" ");
    let words = text.split_whitespace().map(|word| if word.parse::<u32>().is_ok() { "N" } else { word });
    words.collect::<Vec<_>>().join(" ")
}

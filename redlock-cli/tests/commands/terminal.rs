//! A pseudo-terminal: what a test types, and what somebody would see.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{Termios, Winsize, tcgetattr, tcsetwinsize};

use crate::support::eventually;

pub(crate) struct Terminal {
    /// The user's side.
    master: File,
    /// The side of the programs. It stays open until [`Terminal::finish`], so that the terminal
    /// outlives them.
    slave: Option<File>,
    columns: usize,
    output: Arc<Mutex<Vec<u8>>>,
    /// How much of the output [`Terminal::shows`] has passed.
    seen: usize,
    reader: Option<JoinHandle<()>>,
}

impl Terminal {
    pub(crate) fn new(columns: u16) -> Self {
        let master = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
        grantpt(&master).unwrap();
        unlockpt(&master).unwrap();
        let name = ptsname(&master, Vec::new()).unwrap().into_string().unwrap();
        let slave = File::options().read(true).write(true).open(name).unwrap();
        let size = Winsize { ws_row: 24, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 };
        tcsetwinsize(&slave, size).unwrap();
        let master = File::from(master);
        let output = Arc::new(Mutex::new(Vec::new()));
        let reader = {
            let (mut master, output) = (master.try_clone().unwrap(), Arc::clone(&output));
            thread::spawn(move || {
                let mut bytes = [0; 4_096];
                // Reading fails once all programs have closed the terminal.
                while let Ok(count @ 1..) = master.read(&mut bytes) {
                    output.lock().unwrap().extend_from_slice(&bytes[..count]);
                }
            })
        };
        Self { master, slave: Some(slave), columns: columns.into(), output, seen: 0, reader: Some(reader) }
    }

    /// For a program's stdin, stdout or stderr.
    pub(crate) fn stdio(&self) -> Stdio {
        self.slave.as_ref().unwrap().try_clone().unwrap().into()
    }

    pub(crate) fn type_in(&mut self, keys: &str) {
        self.master.write_all(keys.as_bytes()).unwrap();
    }

    /// Waits until a text is shown, after those that were waited for before.
    #[track_caller]
    pub(crate) fn shows(&mut self, text: &str) {
        eventually(&format!("{text:?} is shown"), || {
            let output = self.output.lock().unwrap();
            let found = output[self.seen..].windows(text.len()).position(|part| part == text.as_bytes());
            self.seen += found.map_or(0, |at| at + text.len());
            found.is_some()
        });
    }

    /// Echo, line editing and the like.
    pub(crate) fn modes(&self) -> Termios {
        tcgetattr(self.slave.as_ref().unwrap()).unwrap()
    }

    pub(crate) fn output(&self) -> String {
        String::from_utf8_lossy(&self.output.lock().unwrap()).into_owned()
    }

    /// Waits until no program has the terminal any more.
    pub(crate) fn finish(mut self) -> Shown {
        drop(self.slave.take());
        let reader = self.reader.take().unwrap();
        eventually("all programs have closed the terminal", || reader.is_finished());
        reader.join().unwrap();
        Shown { written: self.output(), columns: self.columns }
    }
}

/// All that was written to a terminal.
pub(crate) struct Shown {
    pub(crate) written: String,
    columns: usize,
}

impl Shown {
    /// The final lines, scrolled back to the first one. Panics at control sequences that our
    /// programs do not use.
    pub(crate) fn lines(&self) -> Vec<String> {
        let mut screen: Vec<Vec<char>> = vec![Vec::new()];
        let (mut row, mut column) = (0_usize, 0_usize);
        let mut rest = self.written.chars();
        while let Some(character) = rest.next() {
            match character {
                '\r' => column = 0,
                '\n' => row += 1,
                '\x1b' => {
                    assert_eq!(rest.next(), Some('['));
                    let (mut number, mut end) = (String::new(), rest.next().unwrap());
                    while !end.is_alphabetic() {
                        number.push(end);
                        end = rest.next().unwrap();
                    }
                    match end {
                        'm' => {}
                        'A' => row = row.saturating_sub(number.parse().unwrap()),
                        'K' => screen[row].truncate(column),
                        'J' => {
                            screen.truncate(row + 1);
                            screen[row].truncate(column);
                        }
                        other => panic!("unknown sequence {number}{other}"),
                    }
                }
                shown => {
                    if column == self.columns {
                        (row, column) = (row + 1, 0);
                    }
                    screen.resize(screen.len().max(row + 1), Vec::new());
                    let line = &mut screen[row];
                    line.resize(line.len().max(column + 1), ' ');
                    line[column] = shown;
                    column += 1;
                }
            }
            screen.resize(screen.len().max(row + 1), Vec::new());
        }
        screen.into_iter().map(|line| line.into_iter().collect::<String>().trim_end().to_owned()).collect()
    }
}

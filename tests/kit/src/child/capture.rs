//! The output of one pipe, which a thread collects line by line.

use std::io::{self, BufRead as _, BufReader, Read};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

/// Longer than any test or benchmark is silent.
const TIMEOUT: Duration = Duration::from_secs(120);

pub(super) struct Capture {
    shared: Arc<(Mutex<Output>, Condvar)>,
    /// The length of the text that [`Capture::line`] has returned.
    consumed: usize,
}

struct Output {
    text: String,
    is_open: bool,
}

impl Capture {
    /// Without a pipe, the output is empty and has ended.
    pub(super) fn start(
        pipe: Option<impl Read + Send + 'static>,
        mut on_line: impl FnMut(String) + Send + 'static,
    ) -> Self {
        let output = Output { text: String::new(), is_open: pipe.is_some() };
        let shared = Arc::new((Mutex::new(output), Condvar::new()));
        if let Some(mut pipe) = pipe.map(BufReader::new) {
            let shared = Arc::clone(&shared);
            thread::spawn(move || {
                let (output, changed) = &*shared;
                let mut bytes = Vec::new();
                while let Ok(1..) = pipe.read_until(b'\n', &mut bytes) {
                    let line = String::from_utf8_lossy(&bytes);
                    on_line(line.trim_end().to_owned());
                    output.lock().unwrap().text.push_str(&line);
                    changed.notify_all();
                    bytes.clear();
                }
                output.lock().unwrap().is_open = false;
                changed.notify_all();
            });
        }
        Self { shared, consumed: 0 }
    }

    pub(super) fn text(&self) -> String {
        self.shared.0.lock().unwrap().text.clone()
    }

    pub(super) fn line(&mut self) -> io::Result<Option<String>> {
        let output = self.wait(|text| text.len() > self.consumed)?;
        let Some(line) = output.text[self.consumed..].split_inclusive('\n').next() else { return Ok(None) };
        let (length, line) = (line.len(), line.trim_end().to_owned());
        drop(output);
        self.consumed += length;
        Ok(Some(line))
    }

    pub(super) fn rest(&self) -> io::Result<String> {
        Ok(self.wait(|_| false)?.text[self.consumed..].to_owned())
    }

    #[track_caller]
    pub(super) fn wait_for(&self, part: &str) {
        let is_found = self.wait(|text| text.contains(part)).is_ok_and(|output| output.text.contains(part));
        assert!(is_found, "the process has not printed {part:?}");
    }

    /// Waits until the text is enough, or the pipe is closed.
    fn wait(&self, is_enough: impl Fn(&str) -> bool) -> io::Result<MutexGuard<'_, Output>> {
        let (output, changed) = &*self.shared;
        let is_pending = |output: &mut Output| output.is_open && !is_enough(&output.text);
        let (output, result) =
            changed.wait_timeout_while(output.lock().unwrap(), TIMEOUT, is_pending).unwrap();
        if result.timed_out() {
            let why = format!("the process has neither replied nor exited within {TIMEOUT:?}");
            return Err(io::Error::new(io::ErrorKind::TimedOut, why));
        }
        Ok(output)
    }
}

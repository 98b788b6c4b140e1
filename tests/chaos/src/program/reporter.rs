//! The program's side of the report protocol.

use std::env;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use super::REPORT_VARIABLE;

/// A connection to the run that started this process.
pub struct Reporter(BufReader<TcpStream>);

impl Reporter {
    pub fn from_env() -> io::Result<Self> {
        let address = env::var(REPORT_VARIABLE).map_err(|_| {
            io::Error::other(format!(
                "{REPORT_VARIABLE} is not set; run this under `redlock-chaos -- PROGRAM`"
            ))
        })?;
        let stream = TcpStream::connect(&address)
            .map_err(|error| io::Error::other(format!("cannot report to {address}: {error}")))?;
        Ok(Self(BufReader::new(stream)))
    }

    /// Sends one line, and waits for `ok`.
    pub fn report(&mut self, line: &str) -> io::Result<()> {
        self.0.get_mut().write_all(format!("{line}\n").as_bytes())?;
        let mut reply = String::new();
        self.0.read_line(&mut reply)?;
        match reply.trim_end() {
            "ok" => Ok(()),
            "" => Err(io::Error::other("the run has ended")),
            other => Err(io::Error::other(format!("the reply to {line:?} was {other:?}"))),
        }
    }
}

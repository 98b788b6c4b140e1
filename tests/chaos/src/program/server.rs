//! Receives reports on one port for each client, and takes the time of each line.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::time::{sleep, timeout};

use super::protocol::{self, MAX_LINE, ProtocolError};
use super::reports::{Reports, Task};
use super::{locked, now};
use crate::history::nanos;

/// An error quotes this many bytes of a line.
const QUOTED: usize = 120;
/// During a delayed reply, the server checks this often that the holder is still alive.
const DELAY_STEP: Duration = Duration::from_millis(10);

/// Dropping the server closes all connections.
pub(super) struct Server {
    runtime: Runtime,
    pub(super) reports: Arc<Mutex<Reports>>,
}

impl Server {
    pub(super) fn start(ttl: Duration) -> io::Result<Self> {
        let runtime =
            Builder::new_multi_thread().worker_threads(1).thread_name("reports").enable_all().build()?;
        let server = Self { runtime, reports: Arc::default() };
        server.set_ttl(ttl);
        Ok(server)
    }

    pub(super) fn set_ttl(&self, ttl: Duration) {
        // A pause in the middle of a line lasts less than three TTLs.
        locked(&self.reports).line_timeout = Duration::from_secs(10) + 3 * ttl;
    }

    pub(super) fn listen(&self, host: Ipv4Addr, client: usize) -> io::Result<SocketAddr> {
        let listener = self.runtime.block_on(TcpListener::bind((host, 0)))?;
        let address = listener.local_addr()?;

        let reports = Arc::clone(&self.reports);
        self.runtime.spawn(async move {
            let error = loop {
                match listener.accept().await {
                    Ok((stream, _)) => drop(tokio::spawn(serve(stream, client, Arc::clone(&reports)))),
                    Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                    Err(error) => break error,
                }
            };
            locked(&reports).fail(format!("cannot accept a report of client {client}: {error}"));
        });

        Ok(address)
    }
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    /// A killed program resets its connection.
    #[error(transparent)]
    Closed(#[from] io::Error),
    #[error(transparent)]
    Protocol(#[from] ProtocolError),
}

async fn serve(stream: TcpStream, client: usize, reports: Arc<Mutex<Reports>>) {
    let mut stream = BufReader::new(stream);
    let mut task = Task { client, hold: None, connected_at: now(), last_ok: 0 };
    let mut line = Vec::new();

    let result = reply_to_lines(&mut stream, &mut task, &mut line, &reports).await;
    locked(&reports).close(&mut task);

    // A signal handler may report while the interrupted work awaits its reply, or holds nothing.
    if locked(&reports).stopping.contains(&client) {
        return;
    }

    if let Err(Failure::Protocol(error)) = result {
        let quoted = String::from_utf8_lossy(&line[..line.len().min(QUOTED)]);
        locked(&reports).fail(format!("client {client} reported {:?}: {error}", quoted.trim_end()));
        // The run reports the error even if the program has gone.
        let _ = stream.write_all(format!("error: {error}\n").as_bytes()).await;
    }
}

/// Serves a connection until its end. After an error, `line` is the one that has caused it.
async fn reply_to_lines(
    stream: &mut BufReader<TcpStream>,
    task: &mut Task,
    line: &mut Vec<u8>,
    reports: &Mutex<Reports>,
) -> Result<(), Failure> {
    while read_line(stream, line, reports).await? {
        let parsed = protocol::parse(line)?;
        let at = now();
        if !is_waiting(stream)? {
            break;
        }

        let delay = locked(reports).record(task, at, parsed)?;
        let until = at + nanos(delay);
        while let Some(index) = task.hold
            && now() < until
        {
            sleep(DELAY_STEP).await;
            let at = now();
            if !is_waiting(stream)? {
                return Ok(());
            }
            locked(reports).holds[index].delayed(at, until);
        }

        task.last_ok = now();
        stream.write_all(b"ok\n").await?;
    }

    Ok(())
}

/// Returns `false` at the end of the connection.
async fn read_line(
    stream: &mut BufReader<TcpStream>,
    line: &mut Vec<u8>,
    reports: &Mutex<Reports>,
) -> Result<bool, Failure> {
    line.clear();
    stream.fill_buf().await?;

    let limit = locked(reports).line_timeout;
    let mut bounded = stream.take(MAX_LINE as u64);
    timeout(limit, bounded.read_until(b'\n', line)).await.map_err(|_| ProtocolError::Unfinished)??;

    let is_complete = line.ends_with(b"\n");
    if !is_complete && line.len() == MAX_LINE {
        return Err(ProtocolError::TooLong.into());
    }
    Ok(is_complete)
}

/// Checks that the sender still waits for its reply. Otherwise it may have died and lost its lock
/// before the time of its line was taken.
fn is_waiting(stream: &BufReader<TcpStream>) -> Result<bool, ProtocolError> {
    if !stream.buffer().is_empty() {
        return Err(ProtocolError::Pipelined);
    }

    // Asks the kernel directly, because the readiness that tokio has cached may be out of date.
    match rustix::io::read(stream.get_ref(), &mut [0_u8; 1]) {
        Err(rustix::io::Errno::AGAIN) => Ok(true),
        Ok(0) | Err(_) => Ok(false),
        Ok(_) => Err(ProtocolError::Pipelined),
    }
}

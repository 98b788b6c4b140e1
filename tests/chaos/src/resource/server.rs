//! The server of the sets, on a Unix socket.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};

use super::{SetKind, Sets};
use crate::history::RunEvent;

/// The resource of a run, served by threads of this process until it is dropped.
pub struct Resource {
    path: PathBuf,
    shared: Arc<Shared>,
    listening: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    sets: Mutex<Sets>,
    stop: AtomicBool,
}

impl Resource {
    /// Starts the server with a socket in this directory.
    /// The socket's path must be shorter than about 100 bytes.
    pub fn start(directory: &Path) -> io::Result<Self> {
        let path = directory.join("resource.sock");
        let listener = UnixListener::bind(&path).map_err(|error| {
            let message = format!("cannot listen at {}: {error}; use a shorter directory", path.display());
            io::Error::new(error.kind(), message)
        })?;

        let shared = Arc::new(Shared::default());
        let listening = thread::Builder::new().name("resource".to_owned()).spawn({
            let shared = Arc::clone(&shared);
            move || listen(&listener, &shared)
        })?;

        Ok(Self { path, shared, listening: Some(listening) })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The current elements of the sets, as an event of the history.
    pub fn sets(&self) -> RunEvent {
        let sets = self.shared.sets.lock().unwrap_or_else(PoisonError::into_inner);
        RunEvent::Sets { fenced: sets.elements(SetKind::Fenced), unfenced: sets.elements(SetKind::Unfenced) }
    }

    /// The number of reads of all sets.
    pub fn reads(&self) -> usize {
        self.shared.sets.lock().unwrap_or_else(PoisonError::into_inner).reads()
    }
}

impl Drop for Resource {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::SeqCst);

        // A connection wakes the thread that is blocked in `accept`. Without one, the join would
        // never end.
        let is_woken = UnixStream::connect(&self.path).is_ok();
        if is_woken && let Some(listening) = self.listening.take() {
            let _ = listening.join();
        }

        let _ = std::fs::remove_file(&self.path);
    }
}

/// Serves connections until the resource is dropped, and then joins their threads.
fn listen(listener: &UnixListener, shared: &Arc<Shared>) {
    let mut connections: Vec<Connection> = Vec::new();

    for stream in listener.incoming() {
        if shared.stop.load(Ordering::SeqCst) {
            break;
        }

        connections.retain(|connection| !connection.thread.is_finished());
        let Ok(stream) = stream else { continue };
        if let Ok(connection) = Connection::start(stream, Arc::clone(shared)) {
            connections.push(connection);
        }
    }

    for connection in connections {
        let _ = connection.stream.shutdown(Shutdown::Both);
        let _ = connection.thread.join();
    }
}

/// A client's connection, and the thread that serves it.
struct Connection {
    /// A second handle of the socket. Shutting it down ends the thread.
    stream: UnixStream,
    thread: JoinHandle<()>,
}

impl Connection {
    fn start(stream: UnixStream, shared: Arc<Shared>) -> io::Result<Self> {
        let second_handle = stream.try_clone()?;
        let thread = thread::Builder::new().name("resource".to_owned()).spawn(move || {
            // A malformed request or a killed client ends only this thread.
            let _ = serve(&stream, &shared);

            // The second handle would keep the connection open, and the client would wait for a
            // reply.
            let _ = stream.shutdown(Shutdown::Both);
        })?;

        Ok(Self { stream: second_handle, thread })
    }
}

fn serve(mut stream: &UnixStream, shared: &Shared) -> io::Result<()> {
    for line in BufReader::new(stream).lines() {
        let request = serde_json::from_str(&line?)?;
        let reply = shared.sets.lock().unwrap_or_else(PoisonError::into_inner).answer(request);

        let mut line = serde_json::to_vec(&reply)?;
        line.push(b'\n');
        stream.write_all(&line)?;
    }
    Ok(())
}

//! The server side of a proxied connection.

use std::collections::VecDeque;
use std::io;
use std::mem;
use std::net;
use std::os::fd::AsFd as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::held::{Inlet, Mark};
use super::observer::Tap;
use super::proxy::Proxy;
use super::resp::Command;
use super::route::{Route, Translator};
use super::scanner::Scanner;
use super::tamper::{Falsification, Rewrite, Treatment, rewrite_lines};
use crate::armed::ArmedFault;

/// How much is read at a time.
const BUFFER: usize = 16 * 1024;

/// How many commands may lack their replies; more are held up.
const UNANSWERED: usize = 10_000;

/// Commands that get no ordinary reply.
const SUBSCRIPTIONS: [&str; 6] =
    ["SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE", "UNSUBSCRIBE", "PUNSUBSCRIBE", "SUNSUBSCRIBE"];

/// A connection to a server, whose replies are read as long as this lives.
pub(super) struct Leg {
    pub(super) address: Arc<str>,
    server: Arc<TcpStream>,
    unanswered: Arc<Unanswered>,
    reader: JoinHandle<()>,
}

/// A command that lacks its reply.
#[derive(Clone)]
pub(super) struct Pending {
    /// The name of the command, in upper case.
    pub(super) word: String,
    pub(super) falsification: Option<Falsification>,
    /// The excerpt, if observers have seen the command.
    pub(super) command: Option<Arc<Command>>,
}

/// The commands that lack their replies.
#[derive(Default)]
struct Unanswered {
    words: Mutex<VecDeque<Pending>>,
    fewer: Notify,
}

impl Leg {
    pub(super) async fn begin(
        address: Arc<str>,
        proxy: &Arc<Proxy>,
        route: &Route,
        replies: Inlet,
        is_opaque: Arc<AtomicBool>,
        tap: Tap,
    ) -> io::Result<Self> {
        let server = Arc::new(TcpStream::connect(&*address).await?);
        server.set_nodelay(true)?;
        let unanswered = Arc::<Unanswered>::default();
        let reading = read_replies(
            Arc::clone(&server),
            Arc::clone(proxy),
            route.translator(),
            replies,
            Arc::clone(&unanswered),
            is_opaque,
            tap,
        );
        Ok(Self { address, server, unanswered, reader: tokio::spawn(reading) })
    }

    pub(super) fn server(&self) -> Weak<TcpStream> {
        Arc::downgrade(&self.server)
    }

    /// Waits until every command has its reply.
    pub(super) async fn answered(&self) {
        self.unanswered.fewer_than(1).await;
    }

    /// To be called ahead of a command's last bytes.
    pub(super) async fn expect_reply_to(&self, pending: Pending) {
        if !SUBSCRIPTIONS.contains(&pending.word.as_str()) {
            self.unanswered.fewer_than(UNANSWERED).await;
            self.unanswered.words().push_back(pending);
        }
    }

    /// Ignores errors, because the end of the replies shows that the server has gone.
    pub(super) async fn write(&self, bytes: &[u8]) {
        let _ = write(&self.server, bytes).await;
    }

    pub(super) fn end(&self) {
        shut_down(&self.server, net::Shutdown::Write);
    }
}

impl Drop for Leg {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

impl Unanswered {
    fn words(&self) -> MutexGuard<'_, VecDeque<Pending>> {
        self.words.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn fewer_than(&self, count: usize) {
        while self.words().len() >= count {
            self.fewer.notified().await;
        }
    }
}

async fn read_replies(
    server: Arc<TcpStream>,
    proxy: Arc<Proxy>,
    mut translator: Option<Translator>,
    inlet: Inlet,
    unanswered: Arc<Unanswered>,
    is_opaque: Arc<AtomicBool>,
    tap: Tap,
) {
    let mut scanner = Scanner::for_replies(proxy.protocol());
    let mut reader = Reader::new(&server, proxy.tampering().reply_lines);
    let mut is_reply = false;
    let mut falsification = None;
    let mut command = None;
    // A reply that is to be falsified is held back until it is complete.
    let mut withheld = Vec::new();
    // Earlier replies that are sent before the next one, and behind it.
    let mut repeated: Option<(Vec<u8>, ArmedFault)> = None;
    let mut swapped = Vec::new();
    while let Some(mut chunk) = reader.next().await {
        if let Some(translator) = &mut translator {
            chunk = translator.translate(&chunk);
        }
        let mut bytes = &chunk[..];
        while !bytes.is_empty() {
            let begins = scanner.is_between_messages().then(|| proxy.count());
            let scanned = scanner.scan(bytes);
            let (part, rest) = bytes.split_at(scanned.used);
            bytes = rest;
            let mut mark = Mark::Nothing;
            if begins.is_some() {
                let asked = unanswered.words().front().cloned();
                is_reply = asked.is_some() && !scanner.is_push() && !scanner.is_opaque();
                if scanner.is_opaque() || is_opaque.load(Ordering::SeqCst) {
                    mark = Mark::BeginsReply(None);
                } else if is_reply && let Some(asked) = asked {
                    mark = Mark::BeginsReply(Some(asked.word));
                    falsification = asked.falsification;
                    command = asked.command;
                }
            }
            let answered = command.take_if(|_| scanned.ends).filter(|_| !scanner.is_opaque());
            if begins.is_some()
                && let Some((copy, fault)) = repeated.take()
            {
                fault.fire();
                inlet.put(copy, Some(proxy.count()), Mark::Nothing, None).await;
            }
            if falsification.is_none() {
                let observed = answered.map(|command| {
                    let reply = scanner.reply(&command);
                    tap.received(command, Some(reply), None)
                });
                inlet.put(part.to_vec(), begins, mark, observed).await;
            } else {
                withheld.extend_from_slice(part);
            }
            let overtaken = if scanned.ends { mem::take(&mut swapped) } else { Vec::new() };
            if scanned.ends
                && let Some((treatment, fault)) = falsification.take()
            {
                match treatment {
                    // The client sees nothing wrong until the copy is sent.
                    Treatment::Repeat => repeated = Some((withheld.clone(), fault)),
                    Treatment::Swap => {
                        swapped.clone_from(&withheld);
                        fault.fire();
                    }
                    _ => fault.fire(),
                }
                let drained = async {
                    while reader.next().await.is_some() {
                        unanswered.words().clear();
                        unanswered.fewer.notify_one();
                    }
                };
                if treatment.apply(&mem::take(&mut withheld), &proxy, &inlet, drained).await.is_break() {
                    return inlet.end();
                }
            }
            if !overtaken.is_empty() {
                inlet.put(overtaken, Some(proxy.count()), Mark::Nothing, None).await;
            }
            if scanner.is_opaque() {
                // Commands must not pile up, because no later reply can be matched.
                unanswered.words().clear();
                unanswered.fewer.notify_one();
            } else if scanned.ends && is_reply {
                unanswered.words().pop_front();
                unanswered.fewer.notify_one();
            }
        }
    }
    inlet.end();
}

/// Reads one direction of a connection.
pub(super) struct Reader<'a> {
    from: &'a TcpStream,
    rewrite: Option<(Rewrite, ArmedFault)>,
    buffer: Vec<u8>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(from: &'a TcpStream, rewrite: Option<(Rewrite, ArmedFault)>) -> Self {
        Self { from, rewrite, buffer: vec![0; BUFFER] }
    }

    /// The next bytes, or `None` at the end. They are whole lines if lines are rewritten.
    pub(super) async fn next(&mut self) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        while let Ok(count @ 1..) = read(self.from, &mut self.buffer).await {
            bytes.extend_from_slice(&self.buffer[..count]);
            match &self.rewrite {
                None => return Some(bytes),
                Some((rewrite, fault)) if bytes.ends_with(b"\n") => {
                    return Some(rewrite_lines(&bytes, *rewrite, fault));
                }
                Some(_) => {}
            }
        }
        None
    }
}

/// Reads the available bytes. Returns 0 at the end of the stream.
async fn read(from: &TcpStream, buffer: &mut [u8]) -> io::Result<usize> {
    loop {
        from.readable().await?;
        match from.try_read(buffer) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            done => return done,
        }
    }
}

pub(super) fn shut_down(stream: &TcpStream, how: net::Shutdown) {
    // The peer may have disconnected already.
    if let Ok(same) = stream.as_fd().try_clone_to_owned() {
        let _ = net::TcpStream::from(same).shutdown(how);
    }
}

pub(super) async fn write(to: &TcpStream, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        to.writable().await?;
        match to.try_write(bytes) {
            Ok(count) => bytes = &bytes[count..],
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

//! A socket that can be observed and aborted from outside the gRPC channel that owns it.
//!
//! Dropping a client is not enough to close its socket, because requests and the watch stream hold
//! clones of the client.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use futures::task::AtomicWaker;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;

use crate::backend::fault::Fault;

/// The handle of one socket.
pub(super) struct Socket {
    pub(super) peer: SocketAddr,
    reads: AtomicU64,
    state: watch::Sender<State>,
    /// Wakes the one task that reads and writes.
    waker: AtomicWaker,
}

enum State {
    Open,
    /// This client has aborted the socket for the given reason.
    Failed(Fault),
    /// The channel has dropped the socket.
    Closed,
}

impl Socket {
    /// Returns the handle, and the stream for the channel.
    pub(super) fn wrap<S>(stream: S, peer: SocketAddr) -> (Arc<Self>, SocketStream<S>) {
        let state = watch::Sender::new(State::Open);
        let socket = Arc::new(Self { peer, reads: AtomicU64::new(0), state, waker: AtomicWaker::new() });
        (Arc::clone(&socket), SocketStream { stream, socket })
    }

    /// The number of reads so far. It shows progress even in the middle of a long reply.
    pub(super) fn reads(&self) -> u64 {
        self.reads.load(Ordering::Relaxed)
    }

    pub(super) fn is_open(&self) -> bool {
        matches!(*self.state.borrow(), State::Open)
    }

    pub(super) async fn until_ended(&self) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.state.subscribe().wait_for(|state| !matches!(state, State::Open)).await;
    }

    /// Fails all requests on the socket. The channel opens another one for the next request.
    pub(super) fn fail(&self, reason: Fault) {
        self.state.send_replace(State::Failed(reason));
        self.waker.wake();
    }

    /// The reason that was given to [`fail`](Self::fail).
    pub(super) fn failure(&self) -> Option<Fault> {
        match &*self.state.borrow() {
            State::Failed(reason) => Some(reason.clone()),
            State::Open | State::Closed => None,
        }
    }
}

/// The byte stream of a [`Socket`].
pub(super) struct SocketStream<S> {
    stream: S,
    socket: Arc<Socket>,
}

impl<S: Unpin> SocketStream<S> {
    fn unless_failed(&mut self, context: &Context<'_>) -> io::Result<Pin<&mut S>> {
        self.socket.waker.register(context.waker());
        if !self.socket.is_open() {
            // Do not wrap the `Fault` in this error. It would be mistaken for a failure to
            // connect, which implies that the request had no effect.
            return Err(io::ErrorKind::TimedOut.into());
        }

        Ok(Pin::new(&mut self.stream))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for SocketStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.unless_failed(context)?.poll_read(context, buffer))?;
        self.socket.reads.fetch_add(1, Ordering::Relaxed);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for SocketStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.unless_failed(context)?.poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.unless_failed(context)?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.unless_failed(context)?.poll_shutdown(context)
    }
}

impl<S> Drop for SocketStream<S> {
    fn drop(&mut self) {
        if self.socket.is_open() {
            self.socket.state.send_replace(State::Closed);
        }
    }
}

//! A byte stream to a server.

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

pub(crate) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

pub(crate) type BoxedStream = Box<dyn Duplex>;
pub(crate) type ReadHalf = Box<dyn AsyncRead + Send + Unpin>;
pub(crate) type WriteHalf = Box<dyn AsyncWrite + Send + Unpin>;

pub(crate) enum Stream {
    /// TCP in plain text.
    Tcp(TcpStream),
    /// A Unix socket.
    #[cfg(unix)]
    Unix(tokio::net::UnixStream),
    /// TLS over TCP.
    #[cfg(feature = "_tls")]
    Tls(BoxedStream),
}

impl Stream {
    pub(crate) fn boxed(self) -> BoxedStream {
        match self {
            Self::Tcp(stream) => Box::new(stream),
            #[cfg(unix)]
            Self::Unix(stream) => Box::new(stream),
            #[cfg(feature = "_tls")]
            Self::Tls(stream) => stream,
        }
    }

    /// Splits the stream into a read half and a write half. The halves share a mutex only for TLS.
    pub(crate) fn split(self) -> (ReadHalf, WriteHalf) {
        match self {
            Self::Tcp(stream) => boxed_halves(stream.into_split()),
            #[cfg(unix)]
            Self::Unix(stream) => boxed_halves(stream.into_split()),
            #[cfg(feature = "_tls")]
            Self::Tls(stream) => boxed_halves(tokio::io::split(stream)),
        }
    }
}

fn boxed_halves(
    (read, write): (impl AsyncRead + Send + Unpin + 'static, impl AsyncWrite + Send + Unpin + 'static),
) -> (ReadHalf, WriteHalf) {
    (Box::new(read), Box::new(write))
}

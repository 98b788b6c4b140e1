//! Addresses at which no server replies.

use std::net::{TcpListener, TcpStream};
use std::time::Duration;

/// An address that drops connection requests, because its listener's backlog is full.
pub(super) struct BlackHole {
    pub(super) address: String,
    _sockets: (TcpListener, Vec<TcpStream>),
}

impl BlackHole {
    pub(super) fn new() -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
        let _context = runtime.enter();
        let listener = closed_port().listen(1).unwrap().into_std().unwrap();
        let address = listener.local_addr().unwrap();
        let connect = || TcpStream::connect_timeout(&address, Duration::from_millis(200)).ok();
        Self { address: address.to_string(), _sockets: (listener, std::iter::from_fn(connect).collect()) }
    }
}

/// Reserves a port that refuses connections.
pub(super) fn closed_port() -> tokio::net::TcpSocket {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    socket
}

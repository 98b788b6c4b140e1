//! A fake TCP server and a load balancer, on free loopback ports.

use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{io, thread};

/// Listens on a free loopback port until the process exits. Each connection gets its own thread.
pub fn fake_server(serve: impl FnOnce(TcpStream) + Clone + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let serve = serve.clone();
            thread::spawn(move || serve(stream));
        }
    });
    address
}

/// A load balancer that leads each new connection to the next of these servers. Runs until the
/// process exits.
pub fn balancer(servers: Vec<String>) -> SocketAddr {
    let connections = Arc::new(AtomicUsize::new(0));
    router(move || servers[connections.fetch_add(1, Ordering::SeqCst) % servers.len()].clone())
}

/// A proxy that asks `choose` for the server of each new connection. Runs until the process exits.
pub fn router(choose: impl FnOnce() -> String + Clone + Send + 'static) -> SocketAddr {
    fake_server(move |client| {
        let Ok(server) = TcpStream::connect(choose()) else { return };

        thread::scope(|scope| {
            scope.spawn(|| forward(&client, &server));
            forward(&server, &client);
        });
    })
}

fn forward(mut from: &TcpStream, mut to: &TcpStream) {
    let _ = to.set_nodelay(true);
    let _ = io::copy(&mut from, &mut to);
    let _ = to.shutdown(Shutdown::Both);
}

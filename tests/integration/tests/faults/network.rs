//! Tests of the proxies between clients and real servers: they are transparent by default, and each
//! fault works.

mod armed;
mod cuts;
mod lateness;
mod passing;
mod replies;

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;

use redlock::testing::servers::RedisServer;
use redlock_testkit::network::{Network, Proxy};
use redlock_testkit::support::LIMIT;

/// A server behind a proxy.
fn server_and_way() -> (RedisServer, Network) {
    let server = RedisServer::start().unwrap();
    let network = Network::start(&[server.address()], 1).unwrap();
    (server, network)
}

fn exists(server: &RedisServer, key: &str) -> bool {
    server.command(&["EXISTS", key]).unwrap().integer() == Some(1)
}

/// A raw connection that the test writes and reads.
struct Raw {
    stream: TcpStream,
    replies: BufReader<TcpStream>,
}

impl Raw {
    fn connect(proxy: &Proxy) -> Self {
        Self::to(&proxy.reached_at())
    }

    fn to(address: &str) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(LIMIT)).unwrap();
        Self { replies: BufReader::new(stream.try_clone().unwrap()), stream }
    }

    fn write(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).unwrap();
    }

    /// Sends a command.
    fn send(&mut self, words: &[&str]) {
        self.write(&encoded(words));
    }

    /// The next line that comes.
    fn line(&mut self) -> String {
        let mut line = String::new();
        self.replies.read_line(&mut line).unwrap();
        line.trim_end().to_owned()
    }

    fn ask(&mut self, words: &[&str]) -> String {
        self.send(words);
        self.line()
    }

    fn bytes(&mut self, count: usize) -> Vec<u8> {
        let mut bytes = vec![0; count];
        self.replies.read_exact(&mut bytes).unwrap();
        bytes
    }

    /// Waits until the other end closes or resets the connection. No data may arrive before that.
    fn assert_ends_without_a_word(&mut self) {
        let mut left = Vec::new();
        match self.replies.read_to_end(&mut left) {
            Ok(_) => {}
            Err(error) => assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset),
        }
        assert_eq!(String::from_utf8_lossy(&left), "");
    }

    /// Whether no data has arrived so far.
    fn has_nothing(&self) -> bool {
        self.stream.set_nonblocking(true).unwrap();
        let peeked = self.stream.peek(&mut [0]);
        self.stream.set_nonblocking(false).unwrap();
        peeked.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
    }
}

fn encoded(words: &[&str]) -> Vec<u8> {
    let words = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len()));
    let (count, words) = (words.len(), words.collect::<String>());
    format!("*{count}\r\n{words}").into_bytes()
}

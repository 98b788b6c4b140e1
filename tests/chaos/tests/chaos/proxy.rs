//! The proxies report commands and replies, and hold them back on request.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::sync::{Arc, Mutex};

use redlock::testing::servers::RedisServer;
use redlock_testkit::network::{Barrier, Message, Network, Stage, Value};
use redlock_testkit::support::{LIMIT, eventually};

/// A connection of client 1 to node 0, with a log of its messages.
struct Fixture {
    server: RedisServer,
    network: Network,
    stream: BufReader<TcpStream>,
    log: Arc<Mutex<Vec<Message>>>,
}

impl Fixture {
    fn start() -> Self {
        let server = RedisServer::start().unwrap();
        let network = Network::start(&[server.address()], 2).unwrap();
        let log = Arc::<Mutex<Vec<Message>>>::default();
        let shared = Arc::clone(&log);
        network.observe(move |message| {
            shared.lock().unwrap().push(message.clone());
            None
        });
        let stream = TcpStream::connect(network.proxy(1, 0).reached_at()).unwrap();
        stream.set_read_timeout(Some(LIMIT)).unwrap();
        stream.set_nodelay(true).unwrap();
        Self { server, network, stream: BufReader::new(stream), log }
    }

    fn send(&mut self, bytes: impl AsRef<[u8]>) {
        self.stream.get_mut().write_all(bytes.as_ref()).unwrap();
    }

    fn read_replies(&mut self) {
        self.send("PING\r\n");
        assert!((&mut self.stream).lines().any(|line| line.unwrap() == "+PONG"));
    }

    /// Reads all replies so far, and returns them as the observer saw them.
    fn replies(&mut self) -> Vec<Message> {
        self.read_replies();
        let mut replies = self.log.lock().unwrap().clone();
        replies.retain(|message| message.stage == Stage::Forwarded && message.reply.is_some());
        replies.retain(|message| message.command.name != "PING");
        replies
    }

    fn has_key(&self) -> bool {
        self.server.command(&["EXISTS", "job"]).unwrap().integer() == Some(1)
    }
}

fn encoded(words: &[&str]) -> String {
    let strings: String = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    format!("*{}\r\n{strings}", words.len())
}

fn values(message: &Message) -> &[Value] {
    &message.reply.as_ref().unwrap().values
}

#[test]
fn pipelined_and_inline_commands_get_their_replies() {
    for version in ["2", "3"] {
        let mut fixture = Fixture::start();
        let commands = encoded(&["HELLO", version])
            + &encoded(&["set", "job", "a", "NX"])
            + "\r\nSET job b NX\nEVAL \"return {7, 'x y'}\" 0\r\nINCR job\r\n";
        commands.as_bytes().chunks(7).for_each(|piece| fixture.send(piece));
        let replies = fixture.replies();
        let [_, set, refused, script, error] = &replies[..] else { panic!("{replies:?}") };
        assert_eq!((set.client, set.node, set.command.name.as_str()), (1, 0, "SET"));
        assert_eq!(set.command.arguments, ["job", "a", "NX"]);
        assert_eq!(values(set), [Value::Status("OK".to_owned())]);
        assert_eq!(values(refused), [Value::Nil]);
        assert_eq!(script.command.arguments, ["return {7, 'x y'}", "0"]);
        assert_eq!(values(script), [Value::Integer(7), Value::Text("x y".to_owned())]);
        assert!(matches!(values(error), [Value::Error(text)] if text.starts_with("ERR value")));
        assert!(replies.is_sorted_by_key(|reply| reply.at));
    }
}

#[test]
fn excerpts_are_short_and_have_no_passwords() {
    let mut fixture = Fixture::start();
    fixture.send(encoded(&["SET", "big", &"ä".repeat(100_000)]) + "GET big\r\n");
    fixture.send(format!("MGET{}\r\n", " none".repeat(1_000)));
    // From version 7.2, a server omits its reply to a refused login if other replies are pending.
    for login in ["AUTH secret", "auth user secret", "HELLO 2 AUTH user secret", "HELLO 2 secret"] {
        fixture.read_replies();
        fixture.send(format!("{login}\r\n"));
    }
    fixture.send("CONFIG SET masterauth secret\r\nCONFIG GET masterauth\r\nACL SETUSER user >secret\r\n");
    fixture.send(
        encoded(&["AUTH secret"]) + "HELLO secret\r\nMIGRATE 127.0.0.1 1 key 0 0 AUTH2 user secret\r\n",
    );
    fixture.send("MULTI\r\nCONFIG GET masterauth\r\nEXEC\r\n");

    let replies = fixture.replies();
    assert_eq!(replies.len(), 16);
    for text in replies.iter().map(|reply| format!("{reply:?}")) {
        assert!(text.len() < 1_000 && !text.to_lowercase().contains("secret"), "{text}");
    }
}

#[test]
fn a_barrier_holds_a_command_until_it_is_dropped() {
    let mut fixture = Fixture::start();
    let barrier = Arc::new(Mutex::new(Some(Barrier::default())));
    let shared = Arc::clone(&barrier);
    fixture.network.observe(move |_| shared.lock().unwrap().as_ref().map(Barrier::hold));
    fixture.send("SET job a\r\n");
    eventually("the command is received", || fixture.log.lock().unwrap().len() == 1);
    assert!(!fixture.has_key());
    barrier.lock().unwrap().take();
    assert_eq!(fixture.replies().len(), 1);
    assert!(fixture.has_key());
}

//! A proxy without faults is transparent.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::thread::{self, JoinHandle};

use redlock_testkit::network::{Network, Protocol};

use super::{Raw, encoded, server_and_way};

#[test]
fn values_of_many_megabytes_pass_unchanged() {
    let (_server, network) = server_and_way();
    let mut client = Raw::connect(network.proxy(0, 0));
    let value: String = ('a'..='z').cycle().take(5_000_000).collect();
    assert_eq!(client.ask(&["SET", "big", &value]), "+OK");
    assert_eq!(client.ask(&["GET", "big"]), "$5000000");
    assert!(client.bytes(5_000_000) == value.as_bytes());
}

#[test]
fn pipelined_commands_are_answered_in_order() {
    let (_server, network) = server_and_way();
    let mut client = Raw::connect(network.proxy(0, 0));
    let commands: Vec<u8> = (0..10_000).flat_map(|index| encoded(&["ECHO", &index.to_string()])).collect();
    let mut writer = client.stream.try_clone().unwrap();
    let writing = thread::spawn(move || writer.write_all(&commands).unwrap());
    for index in 0..10_000 {
        client.line();
        assert_eq!(client.line(), index.to_string());
    }
    writing.join().unwrap();
}

/// Starts a server that echoes blocks of eight bytes on one connection. Returns its address and
/// thread.
fn echo() -> (String, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let echoing = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut bytes = [0; 8];
        while stream.read_exact(&mut bytes).is_ok() {
            stream.write_all(&bytes).unwrap();
        }
    });
    (address, echoing)
}

#[test]
fn non_resp_bytes_pass_unchanged() {
    let (address, echoing) = echo();
    let network = Network::start(&[address], 1).unwrap();
    let mut client = Raw::connect(network.proxy(0, 0));
    // The start of a TLS handshake, followed by bytes that look like RESP.
    for bytes in [b"\x16\x03\x01*9\r\n$", b"*1\r\n$4\r\n", b"\xff\0$-9\r\n*"] {
        client.write(bytes);
        assert_eq!(client.bytes(8), bytes);
    }
    // Losing a reply here means losing the next bytes.
    network.proxy(0, 0).lose_reply_to("EVALSHA");
    client.write(b"\x17\x03\x01lost!");
    client.assert_ends_without_a_word();
    echoing.join().unwrap();
}

#[test]
fn byte_protocol_is_not_parsed_as_resp() {
    let (address, echoing) = echo();
    let network = Network::start_for(Protocol::Bytes, &[address], 1).unwrap();
    let mut client = Raw::connect(network.proxy(0, 0));
    // In RESP this would start a long message that includes the following bytes.
    let begun = b"*9\r\n$90\r";
    client.write(&begun[..8]);
    assert_eq!(client.bytes(8), begun[..8]);
    network.proxy(0, 0).lose_next_reply();
    client.write(b"12345678");
    client.assert_ends_without_a_word();
    echoing.join().unwrap();
}

#[test]
fn server_disconnect_reaches_the_client() {
    let (server, network) = server_and_way();
    let mut client = Raw::connect(network.proxy(0, 0));
    assert_eq!(client.ask(&["PING"]), "+PONG");
    server.kill();
    client.assert_ends_without_a_word();
    // Nobody listens there.
    let mut another = Raw::connect(network.proxy(0, 0));
    another.send(&["PING"]);
    another.assert_ends_without_a_word();
    server.restart().unwrap();
    assert_eq!(Raw::connect(network.proxy(0, 0)).ask(&["PING"]), "+PONG");
}

#[test]
fn dropped_network_frees_connections_and_ports() {
    let (_server, network) = server_and_way();
    let address = network.proxy(0, 0).reached_at();
    let mut client = Raw::connect(network.proxy(0, 0));
    assert_eq!(client.ask(&["PING"]), "+PONG");
    network.proxy(0, 0).cut(redlock_testkit::network::Direction::Both);
    let mut hanging = Raw::connect(network.proxy(0, 0));
    hanging.send(&["PING"]);
    drop(network);
    client.assert_ends_without_a_word();
    hanging.assert_ends_without_a_word();
    assert!(TcpStream::connect(address).is_err());
}

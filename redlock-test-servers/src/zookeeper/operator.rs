//! Inspects a server by four-letter commands, and by requests in ZooKeeper's protocol. Each uses a
//! new connection.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use crate::lock_user;

const TIMEOUT: Duration = Duration::from_secs(3);
const CREATE: i32 = 1;
const GET_DATA: i32 = 4;
const SET_DATA: i32 = 5;
const GET_CHILDREN: i32 = 8;
const SYNC: i32 = 9;
const CLOSE: i32 = -11;
const NO_NODE: i32 = -101;
const NO_AUTH: i32 = -102;
const NODE_EXISTS: i32 = -110;
const ALL_PERMISSIONS: i32 = 31;
const ANY_VERSION: i32 = -1;

fn open(port: u16) -> io::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&SocketAddr::from(([127, 0, 0, 1], port)), TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// The reply to a four-letter command.
pub(super) fn word(port: u16, word: &str) -> io::Result<String> {
    let mut stream = open(port)?;
    stream.write_all(word.as_bytes())?;
    let mut reply = String::new();
    stream.read_to_string(&mut reply)?;
    Ok(reply)
}

pub(super) fn children(port: u16, path: &str) -> io::Result<Option<Vec<String>>> {
    let Some(body) = read(port, GET_CHILDREN, path)? else { return Ok(None) };
    let mut rest = body.as_slice();
    let count = usize::try_from(number(&mut rest)?).map_err(io::Error::other)?;
    let names = (0..count).map(|_| String::from_utf8(buffer(&mut rest)?).map_err(io::Error::other));
    names.collect::<io::Result<_>>().map(Some)
}

pub(super) fn data(port: u16, path: &str) -> io::Result<Option<Vec<u8>>> {
    let Some(body) = read(port, GET_DATA, path)? else { return Ok(None) };
    buffer(&mut body.as_slice()).map(Some)
}

/// Gives each prefix a random id with a version above 0. Idempotent.
pub(super) fn admit(port: u16, prefixes: &[&str]) -> io::Result<()> {
    let mut requests = Vec::new();
    for prefix in prefixes {
        let path = format!("/{prefix}/#redlock:id");
        let id = lock_user::new_password()?;
        requests.extend([creation(&format!("/{prefix}"), ""), creation(&path, &id), rewrite(&path, &id)]);
    }

    let mut stream = open_session(port)?;
    for request in requests {
        send(&mut stream, &request)?;
        let reply = receive(&mut stream)?;
        match number(&mut after_header(&reply)?)? {
            0 | NODE_EXISTS => {}
            code => return Err(unexpected(code)),
        }
    }
    close_session(stream)
}

/// The request for a persistent znode that is open to everybody.
fn creation(path: &str, data: &str) -> Vec<u8> {
    let mut body = request(1, CREATE);
    put(&mut body, path);
    put(&mut body, data);

    // The list of permissions has one entry, and is followed by the flags.
    body.extend(1_i32.to_be_bytes());
    body.extend(ALL_PERMISSIONS.to_be_bytes());
    put(&mut body, "world");
    put(&mut body, "anyone");
    body.extend(0_i32.to_be_bytes());
    body
}

fn rewrite(path: &str, data: &str) -> Vec<u8> {
    let mut body = request(1, SET_DATA);
    put(&mut body, path);
    put(&mut body, data);
    body.extend(ANY_VERSION.to_be_bytes());
    body
}

fn open_session(port: u16) -> io::Result<TcpStream> {
    let mut stream = open(port)?;

    // The fields are: protocol version, last zxid, timeout, session id, password, and the read-only
    // flag.
    let mut hello = Vec::new();
    hello.extend(0_i32.to_be_bytes());
    hello.extend(0_i64.to_be_bytes());
    hello.extend(10_000_i32.to_be_bytes());
    hello.extend(0_i64.to_be_bytes());
    hello.extend(16_i32.to_be_bytes());
    hello.extend([0; 17]);
    send(&mut stream, &hello)?;
    receive(&mut stream)?;
    Ok(stream)
}

fn close_session(mut stream: TcpStream) -> io::Result<()> {
    send(&mut stream, &request(3, CLOSE))?;
    let _ = receive(&mut stream);
    Ok(())
}

/// Opens a session, reads the data or the children at `path`, and closes the session.
fn read(port: u16, operation: i32, path: &str) -> io::Result<Option<Vec<u8>>> {
    let mut stream = open_session(port)?;

    // Get the latest state, even from a server that lags behind.
    let mut sync = request(1, SYNC);
    put(&mut sync, "/");
    send(&mut stream, &sync)?;
    receive(&mut stream)?;

    let mut question = request(2, operation);
    put(&mut question, path);
    question.push(0);
    send(&mut stream, &question)?;
    let reply = receive(&mut stream)?;
    close_session(stream)?;

    let mut rest = after_header(&reply)?;
    match number(&mut rest)? {
        0 => Ok(Some(rest.to_vec())),
        NO_NODE => Ok(None),
        NO_AUTH => Err(io::ErrorKind::PermissionDenied.into()),
        code => Err(unexpected(code)),
    }
}

/// The part of a reply that begins with its error code.
fn after_header(reply: &[u8]) -> io::Result<&[u8]> {
    reply.get(12..).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

fn unexpected(code: i32) -> io::Error {
    io::Error::other(format!("the server answered with code {code}"))
}

fn request(id: i32, operation: i32) -> Vec<u8> {
    [id.to_be_bytes(), operation.to_be_bytes()].concat()
}

fn put(request: &mut Vec<u8>, text: &str) {
    request.extend((text.len() as u32).to_be_bytes());
    request.extend(text.as_bytes());
}

fn send(stream: &mut TcpStream, body: &[u8]) -> io::Result<()> {
    let mut frame = (body.len() as u32).to_be_bytes().to_vec();
    frame.extend(body);
    stream.write_all(&frame)
}

fn receive(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut body = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut body)?;
    Ok(body)
}

fn number(rest: &mut &[u8]) -> io::Result<i32> {
    let (bytes, after) = rest.split_first_chunk::<4>().ok_or(io::ErrorKind::UnexpectedEof)?;
    *rest = after;
    Ok(i32::from_be_bytes(*bytes))
}

fn buffer(rest: &mut &[u8]) -> io::Result<Vec<u8>> {
    let length = usize::try_from(number(rest)?).unwrap_or(0);
    let (bytes, after) = rest.split_at_checked(length).ok_or(io::ErrorKind::UnexpectedEof)?;
    *rest = after;
    Ok(bytes.to_vec())
}

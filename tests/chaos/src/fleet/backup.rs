//! Fetches all data of a Redis like `redis-cli --rdb`. The server treats the caller as a new
//! replica.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

/// The timeout for connecting and for each read. The server sends empty lines while it saves its
/// data.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Fetches a server's data as its default user, and discards it.
pub(super) fn take(address: &str, password: Option<&str>) -> Result<(), String> {
    fetch(address, password).map_err(|error| format!("its data cannot be fetched: {error}"))
}

fn fetch(address: &str, password: Option<&str>) -> io::Result<()> {
    let server = address.parse().map_err(io::Error::other)?;
    let stream = TcpStream::connect_timeout(&server, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    let mut stream = BufReader::new(stream);

    if let Some(password) = password {
        write!(stream.get_mut(), "AUTH {password}\r\n")?;
        let reply = read_line(&mut stream)?;
        if reply != "+OK" {
            return Err(io::Error::other(reply));
        }
    }

    write!(stream.get_mut(), "SYNC\r\n")?;
    let mut reply = read_line(&mut stream)?;
    while reply.is_empty() {
        reply = read_line(&mut stream)?;
    }

    let Some(length) = reply.strip_prefix('$').and_then(|length| length.parse().ok()) else {
        return Err(io::Error::other(reply));
    };

    let fetched = io::copy(&mut stream.take(length), &mut io::sink())?;
    if fetched < length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(())
}

fn read_line(stream: &mut BufReader<TcpStream>) -> io::Result<String> {
    let mut line = String::new();
    match stream.read_line(&mut line)? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(line.trim_end().to_owned()),
    }
}

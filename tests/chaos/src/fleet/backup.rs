//! All data of a Redis, fetched as `redis-cli --rdb` does: to the server, whoever asks for it is a replica that begins to follow it.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

/// How long a server may take to connect, and between two of its answers. While it writes its data down it sends empty lines.
const LIMIT: Duration = Duration::from_secs(10);

/// Fetches the data of the server at this address, as its default user, and forgets it.
pub(super) fn take(address: &str, password: Option<&str>) -> Result<(), String> {
    fetch(address, password).map_err(|error| format!("its data cannot be fetched: {error}"))
}

fn fetch(address: &str, password: Option<&str>) -> io::Result<()> {
    let server = address.parse().map_err(io::Error::other)?;
    let stream = TcpStream::connect_timeout(&server, LIMIT)?;
    stream.set_read_timeout(Some(LIMIT))?;
    stream.set_write_timeout(Some(LIMIT))?;
    let mut stream = BufReader::new(stream);
    if let Some(password) = password {
        write!(stream.get_mut(), "AUTH {password}\r\n")?;
        let answer = line(&mut stream)?;
        if answer != "+OK" {
            return Err(io::Error::other(answer));
        }
    }
    write!(stream.get_mut(), "SYNC\r\n")?;
    let answer = loop {
        let answer = line(&mut stream)?;
        if !answer.is_empty() {
            break answer;
        }
    };
    let Some(length) = answer.strip_prefix('$').and_then(|length| length.parse().ok()) else {
        return Err(io::Error::other(answer));
    };
    let fetched = io::copy(&mut stream.take(length), &mut io::sink())?;
    if fetched < length { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
}

fn line(stream: &mut BufReader<TcpStream>) -> io::Result<String> {
    let mut line = String::new();
    match stream.read_line(&mut line)? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(line.trim_end().to_owned()),
    }
}

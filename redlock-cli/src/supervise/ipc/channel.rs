//! The socket between front and keeper: lines of text, and once the front's stdin.

use std::io::{self, ErrorKind, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;

use rustix::io::ioctl_fionread;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags, recvmsg, sendmsg,
};
use rustix::stdio::dup2_stdin;
use serde::{Serialize, de::DeserializeOwned};

/// One end of the socket. It never blocks, because the other process may be stopped.
pub(crate) struct Channel {
    socket: tokio::net::UnixStream,
    /// Bytes that were read, and not yet returned as a line.
    received: Vec<u8>,
    /// Bytes that the socket has not accepted yet.
    unsent: Vec<u8>,
    is_closed: bool,
}

impl Channel {
    pub(crate) fn new(socket: UnixStream) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        let socket = tokio::net::UnixStream::from_std(socket)?;
        Ok(Self { socket, received: Vec::new(), unsent: Vec::new(), is_closed: false })
    }

    /// Whether the other process has closed its end. Lines that came before can still be read.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Whether the other process does not read what was sent.
    pub(crate) fn is_blocked(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Whether the other process has sent something that was not yet returned as a line.
    pub(crate) fn has_unread(&self) -> bool {
        // Ask the kernel, because the runtime may not have noticed the data yet.
        !self.received.is_empty() || ioctl_fionread(&self.socket).is_ok_and(|count| count > 0)
    }

    pub(crate) fn send(&mut self, message: &impl Serialize) {
        self.send_line(&serde_json::to_string(message).unwrap_or_default());
    }

    /// Sends a line now, or as soon as the other process reads.
    pub(crate) fn send_line(&mut self, line: &str) {
        self.unsent.extend_from_slice(line.as_bytes());
        self.unsent.push(b'\n');
        self.flush();
    }

    /// Writes as much as the socket accepts without blocking.
    fn flush(&mut self) {
        while !self.unsent.is_empty() {
            match self.socket.try_write(&self.unsent) {
                Ok(count) => {
                    self.unsent.drain(..count);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                // Reading will find that the socket is closed.
                Err(_) => self.unsent.clear(),
            }
        }
    }

    /// Waits until something was received or sent. Cancel safe.
    pub(crate) async fn wait(&mut self) {
        tokio::select! {
            _ = self.socket.readable() => self.read(),
            _ = self.socket.writable(), if !self.unsent.is_empty() => self.flush(),
        }
    }

    /// Reads all that has arrived.
    pub(crate) fn read(&mut self) {
        let mut bytes = [0; 4_096];
        while !self.is_closed {
            match self.socket.try_read(&mut bytes) {
                Ok(count @ 1..) => self.received.extend_from_slice(bytes.get(..count).unwrap_or_default()),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                Ok(_) | Err(_) => self.is_closed = true,
            }
        }
    }

    /// The next message that was read. Other lines are skipped.
    pub(crate) fn next_message<M: DeserializeOwned>(&mut self) -> Option<M> {
        std::iter::from_fn(|| self.next_line()).find_map(|line| serde_json::from_str(&line).ok())
    }

    /// The next whole line that was read.
    pub(crate) fn next_line(&mut self) -> Option<String> {
        let end = self.received.iter().position(|&byte| byte == b'\n')?;
        let line: Vec<u8> = self.received.drain(..=end).collect();
        Some(String::from_utf8_lossy(line.get(..end)?).into_owned())
    }
}

/// Passes an open file to the process at the other end.
pub(crate) fn send_file(socket: &UnixStream, file: impl AsFd) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut ancillary = SendAncillaryBuffer::new(&mut space);
    let files = [file.as_fd()];
    if !ancillary.push(SendAncillaryMessage::ScmRights(&files)) {
        return Err(ErrorKind::InvalidInput.into());
    }

    // A stream socket passes a file only together with at least one byte.
    sendmsg(socket, &[IoSlice::new(b"\n")], &mut ancillary, SendFlags::empty())?;
    Ok(())
}

/// Replaces stdin, which is a socket, with the file that arrives on it. Returns the socket.
pub(crate) fn receive_stdin() -> io::Result<UnixStream> {
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    dup2_stdin(receive_file(&socket)?)?;
    Ok(socket)
}

/// Waits for the file that [`send_file`] passes.
fn receive_file(socket: &UnixStream) -> io::Result<OwnedFd> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut ancillary = RecvAncillaryBuffer::new(&mut space);
    let mut byte = [0];

    recvmsg(socket, &mut [IoSliceMut::new(&mut byte)], &mut ancillary, RecvFlags::empty())?;

    for message in ancillary.drain() {
        if let RecvAncillaryMessage::ScmRights(mut files) = message
            && let Some(file) = files.next()
        {
            // Children must not inherit the descriptor.
            rustix::io::fcntl_setfd(&file, rustix::io::FdFlags::CLOEXEC)?;
            return Ok(file);
        }
    }
    Err(io::Error::new(ErrorKind::UnexpectedEof, "the parent redlock process has exited"))
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};

    use super::*;

    #[tokio::test]
    async fn lines_arrive_whole_and_before_the_end() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let mut channel = Channel::new(ours).unwrap();
        theirs.write_all(b"fre").unwrap();
        channel.wait().await;
        assert_eq!(channel.next_line(), None);
        theirs.write_all(b"e\nstopped 1\nun").unwrap();
        drop(theirs);
        while !channel.is_closed() {
            channel.wait().await;
        }
        assert_eq!([channel.next_line(), channel.next_line()].map(Option::unwrap), ["free", "stopped 1"]);
        assert_eq!(channel.next_line(), None);
    }

    #[test]
    fn a_file_goes_over_a_socket() {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let (mut end, other) = UnixStream::pair().unwrap();
        send_file(&ours, &other).unwrap();
        drop(other);
        let mut received = UnixStream::from(receive_file(&theirs).unwrap());
        received.write_all(b"x").unwrap();
        drop(received);
        let mut text = String::new();
        end.read_to_string(&mut text).unwrap();
        assert_eq!(text, "x");
        drop(ours);
        assert!(receive_file(&theirs).is_err());
    }
}

//! Faults that hit one request of any protocol, and affect only its connection.

use std::future::pending;
use std::mem;
use std::net::Shutdown;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, sleep_until};

use super::held::{Inlet, Mark};
use super::leg::{Reader, shut_down, write};
use super::proxy::lock;
use RequestFault::*;

/// The time that a server gets to run a request before its connection ends.
const LINGER: Duration = Duration::from_millis(150);
/// Writes that follow each other within this time count as one request.
const PIPELINE_GAP: Duration = Duration::from_millis(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestFault {
    /// Closes the connection instead of delivering the request.
    RequestLost,
    /// Delays the request, and all behind it.
    RequestLate(Duration),
    /// Closes the client's connection, and delivers the request after this time.
    Orphan(Duration),
    /// Delivers the request, and closes the connection instead of replying.
    ReplyLost,
    /// Delays the reply, and all behind it.
    ReplyLate(Duration),
    /// Delays one reply of plain HTTP/2 and lets the others pass, as a slow etcd does.
    StreamLate(Duration),
    /// Delivers the request, and replies with bytes that no protocol accepts.
    Garbage,
    /// Delivers the request, and nothing more in either direction.
    Silence,
}

pub(super) type Chooser = Arc<dyn Fn(&[u8]) -> Option<RequestFault> + Send + Sync>;

/// Applies the chosen faults to one connection.
pub(super) struct Injector<'a> {
    pub(super) client: &'a TcpStream,
    pub(super) replies: &'a Inlet,
    pub(super) choose: Option<Chooser>,
    pub(super) state: Arc<Mutex<State>>,
}

#[derive(Default)]
pub(super) struct State {
    /// A fault that ends the connection, and lets no further reply pass.
    fatal: Option<RequestFault>,
    replies_resume: Option<Instant>,
    late_stream: Option<[u8; 4]>,
    late_frames: Vec<u8>,
}

impl Injector<'_> {
    /// The next bytes to deliver to the server, or `None` at the end of the connection.
    pub(super) async fn next_request(&self, reader: &mut Reader<'_>) -> Option<Vec<u8>> {
        let Some(choose) = &self.choose else { return reader.next().await };
        let fatal = lock(&self.state).fatal;
        if let Some(fault) = fatal {
            sleep(LINGER).await;
            match fault {
                Silence => pending().await,
                Garbage => write(self.client, &[&[0xff; 30][..], b"\r\n"].concat()).await.ok()?,
                _ => {}
            }
            shut_down(self.client, Shutdown::Both);
            return None;
        }

        let mut request = reader.next().await?;
        sleep(PIPELINE_GAP).await;
        request.extend(reader.next().now_or_never().flatten().unwrap_or_default());

        match choose(&request) {
            None => {}
            Some(RequestLate(delay)) => sleep(delay).await,
            Some(ReplyLate(delay)) => lock(&self.state).replies_resume = Some(Instant::now() + delay),
            Some(StreamLate(delay)) => self.delay_stream(&request, delay),
            Some(fault) => {
                lock(&self.state).fatal = Some(fault);
                if fault == RequestLost {
                    request.clear();
                } else if let Orphan(delay) = fault {
                    shut_down(self.client, Shutdown::Both);
                    sleep(delay).await;
                }
            }
        }
        Some(request)
    }

    /// Holds back the replies on the stream of the request's largest frame.
    fn delay_stream(&self, request: &[u8], delay: Duration) {
        let largest = frames(request).max_by_key(|(_, frame)| frame.len());
        lock(&self.state).late_stream = largest.map(|(stream, _)| stream);

        let (state, replies) = (Arc::clone(&self.state), self.replies.clone());
        tokio::spawn(async move {
            sleep(delay).await;
            let State { late_frames, .. } = mem::take(&mut *lock(&state));
            replies.put(late_frames, None, Mark::Nothing, None).await;
        });
    }

    /// Waits until replies may pass, and returns the part of these bytes that the client gets now.
    pub(super) async fn filter_reply(&self, bytes: Vec<u8>) -> Vec<u8> {
        let resume = lock(&self.state).replies_resume.take();
        if let Some(resume) = resume {
            sleep_until(resume).await;
        }

        let mut state = lock(&self.state);
        let Some(late_stream) = state.late_stream else {
            return if state.fatal.is_some() { Vec::new() } else { bytes };
        };
        let mut passing = Vec::new();
        for (stream, frame) in frames(&bytes) {
            if stream == late_stream { &mut state.late_frames } else { &mut passing }.extend(frame);
        }
        passing
    }
}

/// Splits whole frames of HTTP/2, and returns each with its stream id. Reordering them is harmless
/// once the first call has filled the connection's header table.
fn frames(mut bytes: &[u8]) -> impl Iterator<Item = ([u8; 4], &[u8])> {
    std::iter::from_fn(move || {
        let &[a, b, c, _, _, ref stream @ ..] = bytes.first_chunk::<9>()?;
        let length = 9 + u32::from_be_bytes([0, a, b, c]) as usize;
        Some((*stream, bytes.split_off(..length.min(bytes.len()))?))
    })
}

//! A proxy for one member. It injects errors that a real member cannot produce on demand.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;

use bytes::Bytes;
use h2::client::SendRequest;
use h2::server::SendResponse;
use h2::{RecvStream, SendStream};
use http::{Request, Response};
use tokio::net::{TcpListener, TcpStream};

/// An error that replaces the member's reply.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Answer {
    /// The suffix of the method's path, such as `Txn`. An empty suffix matches all methods.
    pub(crate) to: &'static str,
    pub(crate) error: &'static str,
    /// Whether the member runs the request first.
    pub(crate) carried_out: bool,
}

/// Forwards requests and replies.
pub(crate) struct Relay {
    /// `127.0.0.1:PORT`
    pub(crate) address: String,
    shared: Arc<Shared>,
}

/// The suffix of a method, and the action before its next call.
type Hook = (&'static str, Box<dyn FnOnce() + Send>);

struct Shared {
    hook: Mutex<Option<Hook>>,
    member: String,
    answer: Mutex<Option<Answer>>,
    /// The suffix of the methods that go to another server, and its address.
    diversion: Mutex<Option<(&'static str, String)>>,
    /// The number of injected errors so far.
    given: AtomicUsize,
}

impl Relay {
    pub(crate) fn to(member: String) -> Self {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        listener.set_nonblocking(true).unwrap();
        let shared = Arc::new(Shared {
            hook: Mutex::default(),
            member,
            answer: Mutex::default(),
            diversion: Mutex::default(),
            given: AtomicUsize::new(0),
        });
        let serving = Arc::clone(&shared);
        thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
            runtime.block_on(async move {
                let listener = TcpListener::from_std(listener).unwrap();
                while let Ok((stream, _)) = listener.accept().await {
                    // The peer may close the connection at any time.
                    tokio::spawn(connection(stream, Arc::clone(&serving)));
                }
            });
        });
        Self { address, shared }
    }

    pub(crate) fn answers(&self, answer: Option<Answer>) {
        *self.shared.answer.lock().unwrap() = answer;
    }

    /// Sends the methods with this suffix to another server, also on open connections.
    pub(crate) fn divert(&self, method: &'static str, server: String) {
        *self.shared.diversion.lock().unwrap() = Some((method, server));
    }

    /// Holds back the next call of a method with this suffix, until `action` has run.
    pub(crate) fn before_next(&self, method: &'static str, action: impl FnOnce() + Send + 'static) {
        *self.shared.hook.lock().unwrap() = Some((method, Box::new(action)));
    }

    pub(crate) fn given(&self) -> usize {
        self.shared.given.load(Ordering::SeqCst)
    }
}

type AnyError = Box<dyn std::error::Error + Send + Sync>;

async fn connection(stream: TcpStream, shared: Arc<Shared>) -> Result<(), AnyError> {
    let member = connect(&shared.member).await?;
    stream.set_nodelay(true)?;
    let mut requests = h2::server::handshake(stream).await?;

    while let Some(request) = requests.accept().await {
        let (request, respond) = request?;
        let diversion = shared.diversion.lock().unwrap().clone();
        let server = match diversion {
            Some((method, server)) if request.uri().path().ends_with(method) => connect(&server).await?,
            _ => member.clone(),
        };
        tokio::spawn(exchange(request, respond, server, Arc::clone(&shared)));
    }
    Ok(())
}

async fn connect(server: &str) -> Result<SendRequest<Bytes>, AnyError> {
    let stream = TcpStream::connect(server).await?;
    stream.set_nodelay(true)?;
    let (sender, connection) = h2::client::handshake(stream).await?;
    tokio::spawn(connection);
    Ok(sender)
}

async fn exchange(
    request: Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
    member: SendRequest<Bytes>,
    shared: Arc<Shared>,
) -> Result<(), h2::Error> {
    let hook = shared.hook.lock().unwrap().take_if(|(method, _)| request.uri().path().ends_with(*method));
    if let Some((_, action)) = hook {
        tokio::task::spawn_blocking(action).await.unwrap();
    }

    let answer = *shared.answer.lock().unwrap();
    let answer = answer.filter(|answer| request.uri().path().ends_with(answer.to));
    let (head, body) = request.into_parts();
    if answer.is_none_or(|answer| answer.carried_out) {
        let (response, sender) = member.ready().await?.send_request(Request::from_parts(head, ()), false)?;
        tokio::spawn(pass(body, sender));
        let (head, mut body) = response.await?.into_parts();
        if answer.is_none() {
            let is_over = body.is_end_stream();
            let sender = respond.send_response(Response::from_parts(head, ()), is_over)?;
            return if is_over { Ok(()) } else { pass(body, sender).await };
        }
        while let Some(part) = body.data().await {
            body.flow_control().release_capacity(part?.len())?;
        }
    }
    let Some(answer) = answer else { return Ok(()) };
    shared.given.fetch_add(1, Ordering::SeqCst);
    let response = Response::builder()
        .header("content-type", "application/grpc")
        // Status 14 is `Unavailable`. Only the message matters.
        .header("grpc-status", "14")
        .header("grpc-message", answer.error);
    respond.send_response(response.body(()).unwrap(), true).map(drop)
}

/// Passes a body on as it comes, with its trailers.
async fn pass(mut body: RecvStream, mut sender: SendStream<Bytes>) -> Result<(), h2::Error> {
    while let Some(part) = body.data().await {
        let part = part?;
        body.flow_control().release_capacity(part.len())?;
        sender.send_data(part, false)?;
    }
    match body.trailers().await? {
        Some(trailers) => sender.send_trailers(trailers),
        None => sender.send_data(Bytes::new(), true),
    }
}

//! A proxy for one member. It injects errors that a real member cannot produce on demand.
//!
//! It chooses calls by their gRPC method, so it ends HTTP/2 on both sides. For faults of a whole
//! connection, use the proxy of the test kit.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;

use bytes::Bytes;
use h2::client::SendRequest;
use h2::server::SendResponse;
use h2::{RecvStream, SendStream};
use http::{Request, Response};
use redlock_testkit::armed::{ArmedFault, ArmedFaults};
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

/// Forwards requests and replies. Dropping it panics if a fault has never fired.
pub(crate) struct Relay {
    /// `127.0.0.1:PORT`
    pub(crate) address: String,
    shared: Arc<Shared>,
    faults: ArmedFaults,
}

/// The suffix of a method, and the action before its next call.
type Hook = (&'static str, Box<dyn FnOnce() + Send>);

#[derive(Default)]
struct Shared {
    hook: Mutex<Option<(Hook, ArmedFault)>>,
    member: String,
    answer: Mutex<Option<(Answer, ArmedFault)>>,
    next_answer: Mutex<Option<(Answer, ArmedFault)>>,
    /// The suffix of the methods that go to another server, and its address.
    diversion: Mutex<Option<(&'static str, String, ArmedFault)>>,
    /// The number of injected errors so far.
    given: AtomicUsize,
    /// The paths of all calls so far.
    calls: Mutex<Vec<String>>,
}

impl Relay {
    pub(crate) fn to(member: String) -> Self {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        listener.set_nonblocking(true).unwrap();
        let shared = Arc::new(Shared { member, ..Shared::default() });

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
        Self { address, shared, faults: ArmedFaults::default() }
    }

    /// Gives this answer to every matching call.
    #[track_caller]
    pub(crate) fn answers(&self, answer: Answer) {
        *self.shared.answer.lock().unwrap() = Some((answer, self.faults.arm(format!("{answer:?}"))));
    }

    /// Fails the methods with this suffix, without forwarding them.
    #[track_caller]
    pub(crate) fn refuses(&self, to: &'static str, error: &'static str) {
        self.answers(Answer { to, error, carried_out: false });
    }

    pub(crate) fn be_honest(&self) {
        *self.shared.answer.lock().unwrap() = None;
    }

    /// Gives this answer to the next matching call only. It takes precedence over
    /// [`Self::answers`].
    #[track_caller]
    pub(crate) fn answers_once(&self, answer: Answer) -> ArmedFault {
        let fault = self.faults.arm(format!("{answer:?}"));
        *self.shared.next_answer.lock().unwrap() = Some((answer, fault.clone()));
        fault
    }

    /// Sends the methods with this suffix to another server, also on open connections.
    #[track_caller]
    pub(crate) fn divert(&self, method: &'static str, server: String) {
        let fault = self.faults.arm(format!("a diversion of {method:?}"));
        *self.shared.diversion.lock().unwrap() = Some((method, server, fault));
    }

    /// Holds back the next call of a method with this suffix, until `action` has run.
    #[track_caller]
    pub(crate) fn before_next(&self, method: &'static str, action: impl FnOnce() + Send + 'static) {
        let fault = self.faults.arm(format!("an action before {method:?}"));
        *self.shared.hook.lock().unwrap() = Some(((method, Box::new(action)), fault));
    }

    /// Holds back the next call of a method. The receiver reports its arrival, and dropping the
    /// sender lets it pass.
    #[track_caller]
    pub(crate) fn hold_next(&self, method: &'static str) -> (mpsc::Receiver<()>, mpsc::Sender<()>) {
        let (arrived, arrival) = mpsc::channel();
        let (resume, resumed) = mpsc::channel();
        self.before_next(method, move || {
            arrived.send(()).unwrap_or_default();
            resumed.recv().unwrap_or_default();
        });
        (arrival, resume)
    }

    /// The number of calls of the methods with this suffix.
    pub(crate) fn calls(&self, method: &str) -> usize {
        self.shared.calls.lock().unwrap().iter().filter(|path| path.ends_with(method)).count()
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
        shared.calls.lock().unwrap().push(request.uri().path().to_owned());

        let diversion = shared.diversion.lock().unwrap().clone();
        let server = match diversion {
            Some((method, server, fault)) if request.uri().path().ends_with(method) => {
                fault.fire();
                connect(&server).await?
            }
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
    let hook =
        shared.hook.lock().unwrap().take_if(|((method, _), _)| request.uri().path().ends_with(*method));
    if let Some(((_, action), fault)) = hook {
        fault.fire();
        tokio::task::spawn_blocking(action).await.unwrap();
    }

    let applies = |(answer, _): &(Answer, ArmedFault)| request.uri().path().ends_with(answer.to);
    let next_answer = shared.next_answer.lock().unwrap().take_if(|next| applies(next));
    let answer = next_answer.or_else(|| shared.answer.lock().unwrap().clone().filter(applies));
    let (head, body) = request.into_parts();
    if answer.as_ref().is_none_or(|(answer, _)| answer.carried_out) {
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
    let Some((answer, fault)) = answer else { return Ok(()) };
    fault.fire();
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

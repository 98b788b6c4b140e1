//! The connections of a proxy: each is one task, and one more that reads from the server.

use std::future::pending;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use futures::FutureExt as _;
use tokio::io::Interest;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::held::{Inlet, Mark, Part, queue};
use super::injector::Injector;
use super::leg::{Leg, Pending, Reader};
use super::observer::Tap;
use super::proxy::{Conditions, Proxy};
use super::resp::{Command, script_source};
use super::route::Route;
use super::scanner::Scanner;

/// For how long a connection whose reply was lost is silent before it is reset.
const SILENCE: Duration = Duration::from_secs(1);

/// The resolution of tokio's timers.
const TICK: Duration = Duration::from_millis(1);

/// Takes connections for as long as the network runs.
pub(super) async fn accept(
    listener: TcpListener,
    proxy: Arc<Proxy>,
    route: Arc<Route>,
    new_tap: impl Fn() -> Tap,
) {
    let mut connections = JoinSet::new();
    loop {
        match listener.accept().await {
            Ok((client, _)) => {
                connections.spawn(serve(Arc::new(client), Arc::clone(&proxy), Arc::clone(&route), new_tap()));
            }
            // Too many files are open: some may be closed soon.
            Err(_) => sleep(Duration::from_millis(10)).await,
        }
        while connections.try_join_next().is_some() {}
    }
}

enum End {
    Closed,
    Reset,
}

async fn serve(client: Arc<TcpStream>, proxy: Arc<Proxy>, route: Arc<Route>, tap: Tap) {
    let _open = proxy.count_connection();
    let mut conditions = proxy.watch();
    let resets = conditions.borrow().resets;
    let server = Mutex::new(Weak::new());
    let end = tokio::select! {
        biased;
        _ = conditions.wait_for(|now| now.resets != resets) => End::Reset,
        end = until_crash(&proxy, carry(&client, &proxy, &route, &server, &tap)) => end,
    };
    if let End::Reset = end {
        let server = server.lock().unwrap_or_else(PoisonError::into_inner).upgrade();
        for stream in server.iter().chain([&client]) {
            // The other side may have gone before.
            let _ = stream.set_zero_linger();
        }
    }
}

/// Runs `traffic` until the proxy crashes, and then never returns.
async fn until_crash(proxy: &Proxy, traffic: impl Future<Output = End>) -> End {
    let mut conditions = proxy.watch();
    let Conditions { crashes, is_down, .. } = *conditions.borrow();
    if is_down {
        return End::Reset;
    }

    // The future outlives the crash, because dropping it would close the connection to the server.
    let mut traffic = pin!(traffic);
    tokio::select! {
        biased;
        _ = conditions.wait_for(|now| now.crashes != crashes) => {}
        end = &mut traffic => return end,
    }
    pending().await
}

/// Forwards traffic until the connection ends. Stores the current server in `server`, so that a
/// reset can reach it.
async fn carry(
    client: &TcpStream,
    proxy: &Arc<Proxy>,
    route: &Route,
    server: &Mutex<Weak<TcpStream>>,
    tap: &Tap,
) -> End {
    if is_stillborn(client, proxy).await || client.set_nodelay(true).is_err() {
        return End::Closed;
    }
    let is_opaque = Arc::new(AtomicBool::new(false));
    let [(requests, requests_out), (replies, replies_out)] = proxy.wires.clone().map(queue);
    let injector =
        Injector { client, replies: &replies, choose: proxy.tampering().chooser, state: Arc::default() };
    tokio::select! {
        end = pass_replies(replies_out, &injector, proxy) => end,
        end = pass_requests(requests_out, proxy, route, server, &replies, &is_opaque, tap) => end,
        () = read_requests(&injector, proxy, &requests, &is_opaque, tap) => End::Closed,
    }
}

/// Whether the client opened this connection during a cut, and closed it before the cut was mended.
async fn is_stillborn(client: &TcpStream, proxy: &Proxy) -> bool {
    let mut conditions = proxy.watch();
    if !conditions.borrow_and_update().is_cut() {
        return false;
    }
    // This cannot fail, because the proxy outlives this call.
    let _ = conditions.wait_for(|now| !now.is_cut()).await;
    let ready = client.ready(Interest::READABLE).now_or_never();
    matches!(ready, Some(Ok(ready)) if ready.is_read_closed())
}

/// Never returns, because requests that were read may still be waiting.
async fn read_requests(
    injector: &Injector<'_>,
    proxy: &Proxy,
    inlet: &Inlet,
    is_opaque: &AtomicBool,
    tap: &Tap,
) {
    let mut scanner = Scanner::for_commands(proxy.protocol());
    let mut reader = Reader::new(injector.client, proxy.tampering().request_lines);
    while let Some(chunk) = injector.next_request(&mut reader).await {
        let mut bytes = &chunk[..];
        while !bytes.is_empty() {
            let begins = scanner.is_between_messages().then(|| proxy.count());
            let scanned = scanner.scan(bytes);
            let (part, rest) = bytes.split_at(scanned.used);
            bytes = rest;
            if scanner.is_opaque() {
                is_opaque.store(true, Ordering::SeqCst);
            }
            let (mark, observed) = match scanner.words() {
                words @ [name, arguments @ ..] if scanned.ends && scanner.is_command() => {
                    let falsification = proxy.tampering().on_command(words);
                    let command = tap.is_active().then(|| Arc::new(Command::new(name, arguments)));
                    let observed = command.map(|command| {
                        let source = script_source(&command.name, arguments);
                        tap.received(command, None, source)
                    });
                    (Mark::EndsCommand(name.to_ascii_uppercase(), falsification), observed)
                }
                _ => (Mark::Nothing, None),
            };
            inlet.put(part.to_vec(), begins, mark, observed).await;
        }
    }
    inlet.end();
    pending().await
}

/// Returns if there is no server.
async fn pass_requests(
    mut requests: UnboundedReceiver<Part>,
    proxy: &Arc<Proxy>,
    route: &Route,
    server: &Mutex<Weak<TcpStream>>,
    replies: &Inlet,
    is_opaque: &Arc<AtomicBool>,
    tap: &Tap,
) -> End {
    let mut conditions = proxy.watch();
    let mut leg: Option<Leg> = None;
    while let Some(part) = requests.recv().await {
        match part {
            Part::Bytes { bytes, begins, mark, mut observed, arrived, _room } => {
                if let Some(observed) = &mut observed {
                    observed.wait_for_barriers().await;
                }
                let late = cross_wire(arrived, begins.is_some()).await;
                let leads_to = gate(proxy, &mut conditions, late, |now| now.requests_are_cut).await;
                let leads_to = route.destination(leads_to);
                let leg = match &mut leg {
                    // A message is not divided between two servers.
                    Some(leg) if begins.is_none() || leg.address == leads_to => leg,
                    _ => {
                        if let Some(leg) = leg.take() {
                            leg.answered().await;
                        }
                        let begun = Leg::begin(
                            leads_to,
                            proxy,
                            route,
                            replies.clone(),
                            Arc::clone(is_opaque),
                            tap.clone(),
                        )
                        .await;
                        let Ok(begun) = begun else { return End::Reset };
                        *server.lock().unwrap_or_else(PoisonError::into_inner) = begun.server();
                        leg.insert(begun)
                    }
                };
                if let Mark::EndsCommand(word, falsification) = mark {
                    let command = observed.as_ref().map(|observed| observed.command());
                    leg.expect_reply_to(Pending { word, falsification, command }).await;
                }
                if let Some(observed) = observed {
                    observed.forwarded();
                }
                leg.write(&bytes).await;
            }
            Part::End => {
                gate(proxy, &mut conditions, None, |now| now.requests_are_cut).await;
                match &leg {
                    Some(leg) => leg.end(),
                    None => return End::Closed,
                }
            }
        }
    }
    // The server may still send replies.
    pending().await
}

async fn pass_replies(mut replies: UnboundedReceiver<Part>, injector: &Injector<'_>, proxy: &Proxy) -> End {
    let mut conditions = proxy.watch();
    let mut is_there = true;
    while let Some(part) = replies.recv().await {
        match part {
            Part::Bytes { bytes, begins, mark, mut observed, arrived, _room } => {
                if let Some(observed) = &mut observed {
                    observed.wait_for_barriers().await;
                }
                let late = cross_wire(arrived, begins.is_some()).await;
                gate(proxy, &mut conditions, late, |now| now.replies_are_cut).await;
                if let Mark::BeginsReply(word) = mark
                    && proxy.takes_reply_to(word.as_deref())
                {
                    // Keep reading, so that the server notices nothing.
                    let _ = timeout(SILENCE, async { while replies.recv().await.is_some() {} }).await;
                    return End::Reset;
                }
                if let Some(observed) = observed {
                    observed.forwarded();
                }
                let bytes = injector.filter_reply(bytes).await;
                // The server keeps running the requests of a client that has gone.
                is_there = is_there && super::leg::write(injector.client, &bytes).await.is_ok();
            }
            Part::End => break,
        }
    }
    gate(proxy, &mut conditions, None, |now| now.replies_are_cut).await;
    End::Closed
}

/// Waits for the bandwidth. Returns the start of the delay, which only the first part of a message
/// has.
async fn cross_wire(arrived: Instant, is_first: bool) -> Option<Instant> {
    if arrived > Instant::now() {
        sleep_until(arrived).await;
    }
    is_first.then_some(arrived)
}

/// Waits until a part may pass, and returns the current destination. The delay applies only if
/// `arrived` is set.
async fn gate(
    proxy: &Proxy,
    conditions: &mut watch::Receiver<Conditions>,
    arrived: Option<Instant>,
    is_cut: impl Fn(&Conditions) -> bool,
) -> Arc<str> {
    let mut drawn = None;
    loop {
        let now = conditions.borrow_and_update().clone();
        let due = match (&now.delay, arrived) {
            (Some(range), Some(arrived)) => Some(arrived + *drawn.get_or_insert_with(|| proxy.draw(range))),
            _ => None,
        };
        let due = due.filter(|&due| due > Instant::now());
        // The waits cannot fail, because the proxy and its sender outlive this call.
        if is_cut(&now) {
            let _ = conditions.changed().await;
        } else if let Some(due) = due
            && now.delay.is_some_and(|range| range.end <= TICK)
        {
            // A timer of tokio would double so short a delay.
            let _ = spawn_blocking(move || std::thread::sleep(due.saturating_duration_since(Instant::now())))
                .await;
        } else if let Some(due) = due {
            tokio::select! {
                () = sleep_until(due) => {}
                _ = conditions.changed() => {}
            }
        } else {
            return now.leads_to;
        }
    }
}

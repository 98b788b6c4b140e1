//! Reports when the addresses of one node lead to different stores. The rule itself is in
//! `protocol::safety::addresses`.

use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Mutex;

use futures::future::BoxFuture;

use super::dial::Dialer;
use crate::backend::fault::Fault;
use crate::backend::settings::endpoint::Endpoint;
use crate::compact::join_all;
use crate::env::lock;
use crate::node::{Code, Finding, NodeErrorKind, Severity};
use crate::protections::Protections;
use crate::protocol::safety::addresses::{Agreement, Evidence, group_by_store};
use crate::protocol::safety::shared_name::StoreIdentity;
use crate::telemetry::events;

/// The number of connections that an operator's check opens to each address. A load balancer that
/// picks one of two servers at random goes undetected in one of 128 checks.
const CONNECTIONS: usize = 8;

pub(crate) const STRAY_ADVICE: &str = "remove that address from the list, or let its server join the others";

/// The store-specific parts of this module's messages.
#[derive(Debug)]
pub(crate) struct Wording {
    /// The plural name of the store, such as "etcd clusters". Completes the phrase "lead to
    /// different ...".
    pub(crate) stores: &'static str,
    /// The advice to give when the addresses lead to different stores.
    pub(crate) remedy: &'static str,
}

impl Wording {
    /// The error for a node whose addresses `first` and `second` lead to different stores.
    pub(crate) fn conflict(&self, first: &dyn Display, second: &dyn Display) -> Fault {
        let detail = format!("{}; {}", self.describe_conflict(first, second), self.remedy);
        Fault::not_applied(NodeErrorKind::Foreign, detail)
    }

    fn describe_conflict(&self, first: &dyn Display, second: &dyn Display) -> String {
        format!(
            "{first} and {second} lead to different {}, which would each grant the same lock",
            self.stores
        )
    }

    pub(crate) fn describe_stray(&self, stray: &Endpoint, member: &Endpoint) -> String {
        format!("{stray} is left out, because it and {member} lead to different {}", self.stores)
    }
}

/// Logs each stray address of a node once. An address is only logged again if it has rejoined the
/// store in between.
#[derive(Debug, Default)]
pub(crate) struct StrayLog {
    logged: Mutex<Vec<usize>>,
}

impl StrayLog {
    /// Logs the strays that are new. The indices in `agreement` refer to `addresses`.
    pub(crate) fn record(
        &self,
        node: &str,
        wording: &Wording,
        addresses: &[Endpoint],
        agreement: &Agreement,
    ) {
        let Agreement::Agreed { members, strays } = agreement else { return };

        let mut logged = lock(&self.logged);
        logged.retain(|address| !members.contains(address));
        let new: Vec<usize> = strays.iter().copied().filter(|stray| !logged.contains(stray)).collect();
        logged.extend(&new);
        drop(logged);

        for stray in new {
            let reason = wording.describe_stray(&addresses[stray], &addresses[members[0]]);
            events::stray_address(node, &reason, STRAY_ADVICE);
        }
    }
}

/// Checks that all addresses lead to the same store, by opening several connections to each. Runs
/// at an operator's request.
///
/// `identify` opens a new connection to one resolved address of a server, and reads the identity of
/// its store. Its result is `None` if that fails or times out.
pub(crate) async fn compare_all<'a, T: StoreIdentity + Send>(
    dialer: &Dialer,
    wording: &Wording,
    addresses: &'a [Endpoint],
    identify: impl Fn(&'a Endpoint, SocketAddr) -> BoxFuture<'a, Option<T>> + Send + Sync + 'a,
) -> Vec<Finding> {
    let findings = compare_once(dialer, wording, addresses, &identify).await;
    if findings.iter().all(|finding| finding.severity() == Severity::Unknown) {
        return findings;
    }

    // A server that restarts between two connections looks like two stores, so repeat the check
    // before reporting a problem.
    compare_once(dialer, wording, addresses, &identify).await
}

type Identify<'a, T> = dyn Fn(&'a Endpoint, SocketAddr) -> BoxFuture<'a, Option<T>> + Sync + 'a;

async fn compare_once<'a, T: StoreIdentity + Send>(
    dialer: &Dialer,
    wording: &Wording,
    addresses: &'a [Endpoint],
    identify: &Identify<'a, T>,
) -> Vec<Finding> {
    let samples = join_all(addresses.iter().map(|address| sample(dialer, address, identify))).await;

    let mut findings = Vec::new();
    let mut evidence = Vec::new();
    // The node works, so at least one address should have replied. If one did, the check still
    // counts as complete when another address is down.
    let has_no_reply = samples.iter().all(|sample| sample.replies.is_empty());

    for (address, Sample { mut replies, is_incomplete }) in addresses.iter().zip(samples) {
        if is_incomplete || has_no_reply {
            findings.push(unchecked(address, replies.len()));
        }
        if group_by_store(&replies).len() > 1 {
            findings.push(shared_address(wording, address));
            replies.clear();
        }
        evidence.push(replies.pop().unwrap_or(Evidence::Missing));
    }

    findings.extend(disagreements(wording, addresses, &Agreement::of(&evidence, Protections::default())));
    findings
}

/// The replies on several connections to one address.
struct Sample<T> {
    replies: Vec<Evidence<T>>,
    /// Whether a server replied on its first connection, but not on enough of the others.
    is_incomplete: bool,
}

impl<T> Sample<T> {
    const EMPTY: Self = Self { replies: Vec::new(), is_incomplete: false };
}

/// Reads the store's identity from every IP address that the host name resolves to.
async fn sample<'a, T: Send>(
    dialer: &Dialer,
    address: &'a Endpoint,
    identify: &Identify<'a, T>,
) -> Sample<T> {
    let resolved = dialer.resolve_fresh(address).await.unwrap_or_default();
    let count = CONNECTIONS.div_ceil(resolved.len().max(1));
    let queries = resolved.iter().map(|&target| identify_repeatedly(address, target, count, identify));

    let mut all = Sample::EMPTY;
    for of_target in &mut join_all(queries).await {
        all.replies.append(&mut of_target.replies);
        all.is_incomplete |= of_target.is_incomplete;
    }
    all
}

async fn identify_repeatedly<'a, T: Send>(
    address: &'a Endpoint,
    target: SocketAddr,
    count: usize,
    identify: &Identify<'a, T>,
) -> Sample<T> {
    // Open the first connection on its own, so that a failure means that the server is down, and
    // not that we have overloaded it.
    let Some(first) = identify(address, target).await else { return Sample::EMPTY };

    // Open the others concurrently, because a least-connections load balancer would send sequential
    // ones to the same server.
    let queries = (1..count).map(|_| identify(address, target));
    let mut replies = vec![Evidence::Store(first)];
    for store in join_all(queries).await.into_iter().flatten() {
        replies.push(Evidence::Store(store));
    }

    // The server may not cope with that many logins at once, so retry the failed connections one at
    // a time.
    while replies.len() < count {
        let Some(store) = identify(address, target).await else { break };
        replies.push(Evidence::Store(store));
    }
    Sample { is_incomplete: replies.len() < count, replies }
}

fn unchecked(address: &Endpoint, replies: usize) -> Finding {
    Code::AddressUnchecked
        .unknown(format!(
            "{address} identified its store on only {replies} of {CONNECTIONS} connections, so there may be \
             several stores behind it"
        ))
        .with_advice("check its load, its connection limit and any load balancer, and try again")
}

fn shared_address(wording: &Wording, address: &Endpoint) -> Finding {
    let stores = wording.stores;
    several_stores(
        format!("connections to {address} lead to different {stores}, which can each grant the same lock"),
        "use each server's own address, not a load balancer or a host name that several servers share",
    )
}

fn disagreements(wording: &Wording, addresses: &[Endpoint], agreement: &Agreement) -> Vec<Finding> {
    match agreement {
        Agreement::Undecided | Agreement::Unknown => Vec::new(),
        Agreement::Conflict { first, second } => {
            vec![several_stores(
                wording.describe_conflict(&addresses[*first], &addresses[*second]),
                wording.remedy,
            )]
        }
        Agreement::Agreed { members, strays } => {
            let mut findings = Vec::new();
            for &stray in strays {
                let what = wording.describe_stray(&addresses[stray], &addresses[members[0]]);
                findings.push(Code::StrayAddress.warning(what).with_advice(STRAY_ADVICE));
            }
            findings
        }
    }
}

fn several_stores(what: String, advice: &str) -> Finding {
    Code::SeveralStores.error(what).with_advice(advice)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::backend::connection::fixture::{ManualEnv, local};

    struct Store(usize);

    impl StoreIdentity for Store {
        fn is_same_store(&self, other: &Self) -> bool {
            self.0 == other.0
        }
    }

    /// Compares three addresses. `store_of` maps a port and a connection number to the store that
    /// replies.
    async fn severities(store_of: fn(usize, usize) -> Option<usize>) -> Vec<Severity> {
        let dialer = Dialer::new(&Default::default(), Default::default(), &(ManualEnv::new() as _)).unwrap();
        let wording = Wording { stores: "stores", remedy: "" };
        let connections = AtomicUsize::new(0);

        let addresses = [1, 2, 3].map(local);
        let findings = compare_all(&dialer, &wording, &addresses, |address, _| {
            let store = store_of(address.port.into(), connections.fetch_add(1, Ordering::Relaxed));
            Box::pin(std::future::ready(store.map(Store)))
        })
        .await;
        findings.iter().map(Finding::severity).collect()
    }

    #[tokio::test]
    async fn stray_is_a_warning_and_a_tie_is_an_error() {
        assert_eq!(severities(|port, _| Some(port % 2)).await, [Severity::Warning]);
        assert_eq!(severities(|port, _| (port < 3).then_some(port)).await, [Severity::Error]);
    }

    #[tokio::test]
    async fn address_of_several_stores_is_one_error() {
        let found = severities(|port, connection| Some(if port == 1 { connection } else { 0 })).await;
        assert_eq!(found, [Severity::Error]);
    }

    #[tokio::test]
    async fn restart_or_silent_address_is_no_finding() {
        assert_eq!(severities(|_, connection| Some(connection.min(1))).await, []);
        assert_eq!(severities(|port, _| (port == 1).then_some(0)).await, []);
    }

    #[tokio::test]
    async fn failed_samples_are_repeated() {
        let found = severities(|port, connection| match (port, connection % 31) {
            (1, 1..8) => None,
            (1, 8) => Some(1),
            _ => Some(0),
        })
        .await;
        assert_eq!(found, [Severity::Error]);
    }

    #[tokio::test]
    async fn missing_samples_leave_the_result_unknown() {
        let found = severities(|port, connection| (port > 1 || connection == 0).then_some(0)).await;
        assert_eq!(found, [Severity::Unknown]);
        assert_eq!(severities(|_, _| None).await, [Severity::Unknown; 3]);
    }
}

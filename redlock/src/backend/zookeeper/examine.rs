//! Reads the settings of an ensemble, for preflight. Settings that it does not report count as
//! unknown.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::connect::{connect_at, credentials};
use super::four_letter_words;
use super::identity::{EnsembleIdentity, Layout, WORDING};
use super::session::Session;
use super::state::ZooKeeperState;
use crate::backend::access::credentials::Credentials;
use crate::backend::connection::addresses;
use crate::backend::connection::task::within;
use crate::backend::examine::diagnosis;
use crate::backend::settings::endpoint::Endpoint;
use crate::node::{Code, Examination, Finding, NodeError, Severity, is_this_machine};

/// How many round trips are measured.
const ROUND_TRIPS: usize = 3;

pub(super) async fn examine(
    shared: &Arc<ZooKeeperState>,
    session: &Session,
) -> Result<Examination, NodeError> {
    let round_trips = measure_round_trips(shared, session).await?;

    let version = match four_letter_words::version(shared, session.member).await {
        Ok(version) => Finding::version(&version),
        Err(reason) => Finding::unreadable("its version (srvr)", &reason),
    };
    let mut findings = vec![version];
    findings.extend(check_session_timeout(shared, session));
    check_security(shared, &mut findings);

    let mut examination = Examination::new(findings);
    if let [only] = &shared.config.server.endpoints[..] {
        examination.host = Some(only.host.to_string());
    }
    examination.quarantine = shared.quarantine.left();
    examination.clock = shared.clock();
    examination.round_trips = round_trips;
    examination.address_check =
        Some(diagnosis::on_io_thread(&shared.env, shared, |shared, _| Box::pin(compare_addresses(shared))));

    // Only read-only clients check every member. A hung member must not delay the startup of a
    // client that takes locks.
    if shared.config.for_reader {
        for finding in four_letter_words::absent_members(shared, session.member).await {
            examination.absent_members.push(finding.text().to_owned());
            examination.findings.push(finding);
        }
    }
    Ok(examination)
}

async fn compare_addresses(shared: Arc<ZooKeeperState>) -> Vec<Finding> {
    let shared = &*shared;
    let Ok(credentials) = credentials(shared).await else { return Vec::new() };
    let credentials = credentials.as_ref();

    addresses::compare_all(&shared.dialer, &WORDING, &shared.config.server.endpoints, |member, address| {
        Box::pin(identify(shared, member, address, credentials))
    })
    .await
}

async fn identify(
    shared: &ZooKeeperState,
    member: &Endpoint,
    address: SocketAddr,
    credentials: Option<&Credentials>,
) -> Option<EnsembleIdentity> {
    // Open the session before sending `srvr`, so that the concurrent probes open their sessions
    // back to back. If sessions and `srvr` connections alternated, a round-robin balancer with two
    // servers would send every session to the same one.
    let client = connect_at(shared, member, address, credentials).await.ok()?;
    let is_standalone = four_letter_words::is_standalone(shared, address).await;

    // A former member that now runs standalone still stores its old ensemble's id and member list,
    // so ignore them.
    if is_standalone {
        let layout = Layout::Standalone { session: client.session_id().0 };
        return Some(EnsembleIdentity { id: None, layout, markers: Vec::new() });
    }

    let identity = EnsembleIdentity::read(&client, &shared.tree);
    within(&*shared.env, shared.config.server.access.connect_timeout, identity).await?.ok()
}

async fn measure_round_trips(shared: &ZooKeeperState, session: &Session) -> Result<Vec<Duration>, NodeError> {
    let mut round_trips = Vec::with_capacity(ROUND_TRIPS);
    for _ in 0..ROUND_TRIPS {
        let sent = shared.env.now();
        let reply = session.client.check_stat(shared.tree.shown_root()).await;
        reply.map_err(|error| shared.failed(error))?;
        round_trips.push(shared.env.now().saturating_since(sent));
    }
    Ok(round_trips)
}

/// Reports on TLS and on the login. An ensemble on this machine needs neither.
fn check_security(shared: &ZooKeeperState, findings: &mut Vec<Finding>) {
    let is_local = shared.config.server.endpoints.iter().all(|member| is_this_machine(&member.host));

    if shared.config.server.access.tls.is_some() {
        findings.push(Finding::encrypted());
    } else if !is_local {
        findings.push(Finding::plain_text());
    }

    if !shared.config.server.access.login.is_set() && !is_local {
        findings.push(
            Code::NoLogin
                .warning("anybody who can connect to it can change the locks")
                .with_advice("give a user and a password: the znodes then belong to that user alone"),
        );
    }
}

/// Reports a granted session timeout that is too short for the longest TTL.
fn check_session_timeout(shared: &ZooKeeperState, session: &Session) -> Option<Finding> {
    let granted = session.timeout;
    let max_ttl = granted.saturating_sub(shared.config.overhead());
    if max_ttl >= shared.config.longest_ttl {
        return None;
    }

    let severity = if max_ttl < Duration::from_secs(1) { Severity::Error } else { Severity::Warning };
    let limit = if max_ttl.is_zero() {
        format!(
            "is too short for any lock: a session must outlast the TTL by 1.5 x touchDelay ({:?})",
            shared.config.overhead()
        )
    } else {
        format!("allows a TTL of at most {max_ttl:?}")
    };
    let what = format!("sessions last {granted:?} there, which {limit}");
    Some(Code::ShortSessions.finding(severity, what).with_advice(shared.advice_on_short_session(session)))
}

//! Reads the settings of an ensemble, for preflight. Settings that it does not report count as unknown.

use std::time::Duration;

use super::core::Core;
use super::four_letter_words;
use super::session::Session;
use crate::node::{Examination, FindingKind, NodeError, Severity, is_this_machine};

const ROUND_TRIPS: usize = 3;

pub(super) async fn examine(core: &Core, session: &Session) -> Result<Examination, NodeError> {
    let mut round_trips = Vec::with_capacity(ROUND_TRIPS);
    for _ in 0..ROUND_TRIPS {
        let sent = core.env.now();
        let reply = session.client.check_stat(core.tree.shown_root()).await;
        reply.map_err(|error| core.failed(error))?;
        round_trips.push(core.env.now().saturating_since(sent));
    }
    let mut findings = Vec::new();
    match four_letter_words::version(core).await {
        Ok(version) => findings.push(FindingKind::Version { version }),
        Err(reason) => {
            findings.push(FindingKind::Unreadable { what: vec!["its version (srvr)".into()], reason });
        }
    }
    findings.extend(sessions(core, session));
    let hosts: Vec<_> = core.config.members.iter().map(|member| &*member.host).collect();
    let is_local = hosts.iter().all(|host| is_this_machine(host));
    match (&core.config.access.tls, is_local) {
        (Some(_), _) => findings.push(FindingKind::Encrypted),
        (None, false) => findings.push(FindingKind::PlainText),
        (None, true) => {}
    }
    if !core.config.access.login.is_set() && !is_local {
        findings.push(FindingKind::Other {
            severity: Severity::Warning,
            what: "anybody who reaches it may change the locks".into(),
            advice: Some("give a user and a password: the znodes then belong to that user alone".into()),
        });
    }
    let mut examination = Examination::new(findings);
    examination.host = (hosts.len() == 1).then(|| hosts[0].to_owned());
    examination.clock = core.clock();
    examination.round_trips = round_trips;
    // A member that hangs must not delay the start of a client that locks.
    if core.config.for_reader {
        examination.absent_members = four_letter_words::absent_members(core).await;
    }
    Ok(examination)
}

/// Whether sessions are long enough for the longest locks.
fn sessions(core: &Core, session: &Session) -> Option<FindingKind> {
    let granted = session.timeout;
    let carries = granted.saturating_sub(core.config.overhead());
    (carries < core.config.longest_ttl).then(|| FindingKind::Other {
        severity: if carries < Duration::from_secs(1) { Severity::Error } else { Severity::Warning },
        what: format!("sessions last {granted:?} there, which allows a TTL of at most {carries:?}"),
        advice: Some("raise maxSessionTimeout on the servers, or lower maxExpiration".into()),
    })
}

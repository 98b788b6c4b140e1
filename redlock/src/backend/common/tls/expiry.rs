//! Finds certificates that expire soon. The verifier reports their dates in its errors, so no parser is needed.

use std::net::Ipv4Addr;
use std::sync::Mutex;
use std::time::Duration;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, Error};

use crate::env::lock;
use crate::node::{FindingKind, Severity};

const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;

/// The dates of a certificate, in seconds since 1970. The one that ends first is the smallest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Validity {
    end: u64,
    start: u64,
}

impl Validity {
    /// Verifies no signature, because the dates are checked first.
    pub(super) fn of(certificate: &CertificateDer<'_>, verifier: &WebPkiServerVerifier) -> Option<Self> {
        // Every certificate has expired at the end of time, and nearly none was valid in 1970.
        let end = violated_date(certificate, verifier, u64::MAX)?;
        let start = violated_date(certificate, verifier, 0).unwrap_or(0);
        Some(Self { end, start })
    }

    /// The remaining time, if it is short. Short-lived certificates are renewed late, so the limit follows the lifetime.
    fn remaining_if_short(self, now: u64) -> Option<String> {
        let limit = (self.end.saturating_sub(self.start) / 5).clamp(10 * MINUTE, 14 * DAY);
        match self.end.saturating_sub(now) {
            left if left > limit => None,
            left if left >= 2 * DAY => Some(format!("{} days", left / DAY)),
            left if left >= 2 * HOUR => Some(format!("{} h", left / HOUR)),
            left => Some(format!("{} min", left.div_ceil(MINUTE))),
        }
    }
}

/// The start or end date that makes a certificate invalid at this time, in seconds since 1970.
fn violated_date(
    certificate: &CertificateDer<'_>,
    verifier: &WebPkiServerVerifier,
    seconds: u64,
) -> Option<u64> {
    let name = ServerName::IpAddress(Ipv4Addr::UNSPECIFIED.into());
    let time = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
    let verified = verifier.verify_server_cert(certificate, &[], &name, &[], time);
    let Err(Error::InvalidCertificate(error)) = verified else { return None };

    match error {
        CertificateError::ExpiredContext { not_after, .. } => Some(not_after.as_secs()),
        CertificateError::NotValidYetContext { not_before, .. } => Some(not_before.as_secs()),
        _ => None,
    }
}

/// The dates of a node's certificates.
#[derive(Debug)]
pub(crate) struct Expiry {
    client: Option<Validity>,
    /// The first to end among those that servers have shown.
    server: Mutex<Option<Validity>>,
}

impl Expiry {
    pub(super) fn new(client: Option<Validity>) -> Self {
        Self { client, server: Mutex::default() }
    }

    pub(super) fn record_server(&self, shown: Option<Validity>) {
        let Some(shown) = shown else { return };

        let mut first = lock(&self.server);
        if first.is_none_or(|first| shown < first) {
            *first = Some(shown);
        }
    }

    pub(crate) fn warnings(&self, now: u64) -> Vec<FindingKind> {
        let server = *lock(&self.server);
        let mut warnings = Vec::new();

        for (whose, validity) in [("the server's", server), ("this client's", self.client)] {
            let Some(validity) = validity else { continue };
            let Some(remaining) = validity.remaining_if_short(now) else { continue };
            warnings.push(FindingKind::Other {
                severity: Severity::Warning,
                what: format!("{whose} certificate expires in {remaining}"),
                advice: Some("renew it; no new connection succeeds after that".to_owned()),
            });
        }

        warnings
    }
}

#[test]
fn warning_time_follows_the_lifetime() {
    let rest = |lifetime, left| Validity { start: 0, end: lifetime }.remaining_if_short(lifetime - left);
    assert_eq!([rest(365 * DAY, 15 * DAY), rest(DAY, 8 * HOUR)], [None, None]);
    let rests = [rest(365 * DAY, 13 * DAY), rest(DAY, 3 * HOUR), rest(MINUTE, 20)];
    assert_eq!(rests.map(Option::unwrap), ["13 days", "3 h", "1 min"]);
}

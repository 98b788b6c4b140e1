//! Finds certificates that expire soon.

use std::time::Duration;

use rustls::pki_types::CertificateDer;
use x509_parser::parse_x509_certificate;
use x509_parser::time::ASN1Time;

use crate::id::Instant;
use crate::node::{Code, Finding};

const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;

/// The earliest that a warning starts before a certificate expires.
const MAX_NOTICE: u64 = 14 * DAY;

/// The shortest time between two handshakes that only fetch a server's certificate.
const RECHECK_INTERVAL: Duration = Duration::from_secs(HOUR);
/// How long a warning stays up without being confirmed again. This is long enough to survive two
/// failed handshakes, after which the server has probably been removed.
const MAX_CONFIRMATION_AGE: Duration = Duration::from_secs(2 * HOUR + 30 * MINUTE);

/// The validity period of a certificate, in seconds since 1970. Values are ordered by their end
/// date first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Validity {
    end: u64,
    start: u64,
}

impl Validity {
    /// Reads the dates of a certificate, without verifying it.
    pub(super) fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        let (_, parsed) = parse_x509_certificate(certificate).ok()?;
        let seconds = |date: ASN1Time| u64::try_from(date.timestamp()).unwrap_or(0);
        Some(Self { end: seconds(parsed.validity.not_after), start: seconds(parsed.validity.not_before) })
    }

    /// The warning about this certificate, if it expires soon. `subject` begins the sentence.
    pub(crate) fn warning(self, subject: &str, now: u64) -> Option<Finding> {
        let remaining = self.remaining_if_short(now)?;
        let what = if now > self.end {
            format!("{subject} has expired")
        } else {
            format!("{subject} expires in {remaining}")
        };

        // The advice says "that verifies it" because an expired client certificate is harmless if
        // the server does not ask for it.
        let advice = "renew it; once it has expired, each new connection that verifies it fails";
        Some(Code::CertificateExpires.warning(what).with_advice(advice))
    }

    /// Whether the certificate should have been renewed by now. A running client warns from this
    /// point on.
    pub(crate) fn is_overdue(self, now: u64) -> bool {
        // Automatic renewal may wait until only a tenth of the lifetime is left. Warn later than
        // that, so that we do not raise an alert in every cycle.
        let notice = (self.lifetime() / 20).min(MAX_NOTICE);
        self.end.saturating_sub(now) <= notice
    }

    pub(super) fn includes(self, date: u64) -> bool {
        (self.start..=self.end).contains(&date)
    }

    fn lifetime(self) -> u64 {
        self.end.saturating_sub(self.start)
    }

    /// How long before expiry a preflight check starts to warn.
    fn notice(self) -> u64 {
        (self.lifetime() / 5).min(MAX_NOTICE)
    }

    /// Formats the remaining time, if it is within the notice period or at most ten minutes.
    fn remaining_if_short(self, now: u64) -> Option<String> {
        let limit = self.notice().max(10 * MINUTE);
        match self.end.saturating_sub(now) {
            left if left > limit => None,
            left if left >= 2 * DAY => Some(format!("{} days", left / DAY)),
            left if left >= 2 * HOUR => Some(format!("{} h", left / HOUR)),
            left => Some(format!("{} min", left.div_ceil(MINUTE))),
        }
    }
}

/// The certificate of one server, as far as this client knows it.
///
/// A server can load a new certificate while its connections stay open, so the dates that we know
/// may be outdated. A running client therefore only warns after a *recheck*, which is an extra
/// handshake to fetch the certificate. `date` is always in seconds since 1970.
#[derive(Debug, Default)]
pub(crate) struct ServerCertificate {
    /// The dates from the latest full handshake.
    pub(crate) validity: Option<Validity>,
    /// Whether the server has shown a certificate since the latest recheck began.
    is_fresh: bool,
    rechecked_at: Option<Instant>,
    /// When a recheck last confirmed that the certificate expires soon.
    confirmed_at: Option<Instant>,
}

impl ServerCertificate {
    pub(super) fn record(&mut self, validity: Option<Validity>, date: u64) {
        self.validity = validity;
        self.is_fresh = true;

        if !self.expires_soon(date) {
            self.confirmed_at = None;
        }
    }

    pub(crate) fn needs_recheck(&self, date: u64, now: Instant) -> bool {
        self.expires_soon(date)
            && self.rechecked_at.is_none_or(|at| now.saturating_since(at) >= RECHECK_INTERVAL)
    }

    pub(crate) fn begin_recheck(&mut self, now: Instant) {
        self.rechecked_at = Some(now);
        self.is_fresh = false;
    }

    pub(crate) fn end_recheck(&mut self, date: u64, now: Instant) {
        if self.is_fresh {
            self.confirmed_at = self.expires_soon(date).then_some(now);
            return;
        }

        // The server did not present a certificate and may have been removed. Forget its expired
        // certificate, so that we do not recheck it forever.
        let has_expired = self.validity.is_some_and(|validity| date > validity.end);
        if has_expired && self.confirmed(now).is_none() {
            self.validity = None;
        }
    }

    /// Returns the dates if a recent recheck has confirmed that the certificate expires soon.
    pub(crate) fn confirmed(&self, now: Instant) -> Option<Validity> {
        let age = now.saturating_since(self.confirmed_at?);
        if age > MAX_CONFIRMATION_AGE { None } else { self.validity }
    }

    fn expires_soon(&self, date: u64) -> bool {
        self.validity.is_some_and(|validity| validity.is_overdue(date))
    }
}

#[cfg(test)]
mod tests;

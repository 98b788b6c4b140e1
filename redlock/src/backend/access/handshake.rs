//! Turns TLS handshake errors into messages that users can act on.

use std::io;

use crate::backend::fault::Fault;
use crate::node::{Cause, NodeErrorKind};

/// Substrings of the errors that rustls reports when the server replies in plain text.
const PLAIN_TEXT: &[&str] = &["InvalidContentType", "corrupt message"];

/// Explanations of rustls errors. Each error is matched by a substring of its message or of its
/// name, because client libraries may pass on either.
const MEANINGS: &[(&[&str], &str)] = &[
    (
        &["presented: []", "not valid for any names"],
        "the server's certificate names no host (it has no subjectAltName, and its common name does not count); issue one with the host \
         name or IP address that clients use",
    ),
    (
        &["NotValidForName", "not valid for name"],
        "the server's certificate is for another host; issue one with the host name or IP address that \
         clients use, or connect with a name that it lists",
    ),
    (
        // `BadSignature` occurs if the issuer has the same name as a trusted authority, but a
        // different key.
        &["UnknownIssuer", "BadSignature"],
        "the server's certificate was issued by an authority that is not trusted here; configure that \
         authority's certificate (caFile, REDLOCK_CA_FILE)",
    ),
    (
        &["CaUsedAsEndEntity"],
        "the server presented a self-signed certificate or a CA certificate; add it to the trusted \
         ones (caFile, REDLOCK_CA_FILE), or issue one for the server",
    ),
    (&["UnsupportedCertVersion"], "a certificate has X.509 version 1; issue it again as version 3"),
    (
        &["IntermediateOutOfDate"],
        "an intermediate certificate that the server sends has expired or is not valid yet, although the \
         server's own is valid; renew the chain in the server's certificate file",
    ),
    (&["NotValidYet", "not valid yet"], "the server's certificate is not valid yet; compare the clocks"),
    (&["Expired", "certificate expired"], "the server's certificate has expired"),
];

/// As [`MEANINGS`], for the alerts with which a server rejects this client's certificate.
const REJECTIONS: &[(&[&str], &str)] = &[
    (
        &["alert: CertificateExpired", "AlertReceived(CertificateExpired"],
        "the certificate of this client, or one that has issued it, has expired (certFile)",
    ),
    (
        &["alert: UnsupportedCertificate", "AlertReceived(UnsupportedCertificate"],
        "the server does not accept this client's certificate (certFile) for this purpose; issue it \
         with the extended key usage clientAuth",
    ),
    (
        &["CertificateRequired", "BadCertificate", "UnknownCa", "UnknownCA", "alert: DecryptError"],
        "the server requires a trusted client certificate (certFile, keyFile) that allows clientAuth",
    ),
];

/// Explains why a handshake failed, and what to do.
pub(crate) fn failed(kind: NodeErrorKind, error: &str) -> Fault {
    let has_any = |parts: &[&str]| parts.iter().any(|part| error.contains(part));
    let failure = |reason: &str| Fault::not_applied(kind, reason).about("TLS failed");

    // The names of some alerts contain those of this client's own errors, so they come first.
    if let Some((_, meaning)) = REJECTIONS.iter().find(|(parts, _)| has_any(parts)) {
        return failure(meaning).with_cause(Cause::CertificateRejected);
    }
    if let Some((_, meaning)) = MEANINGS.iter().find(|(parts, _)| has_any(parts)) {
        return failure(meaning);
    }
    if has_any(PLAIN_TEXT) {
        return failure("the server does not speak TLS on this port").with_cause(Cause::PlainText);
    }

    // Redis closes connections beyond its limit before the handshake, so it cannot tell us why.
    // This can also happen with settings that have worked before, so keep the hint out of the TLS
    // question, which is removed in that case.
    let reason = if kind == NodeErrorKind::Unreachable {
        format!("{error}; the server may be restarting, or at its connection limit (Redis: maxclients)")
    } else {
        error.to_owned()
    };
    failure(&reason)
        .with_tls_question("does the server speak TLS, and do both sides trust each other's certificates?")
}

/// Adds a hint to a handshake timeout that the server may not speak TLS.
pub(crate) fn may_lack_tls(timeout: Fault) -> Fault {
    timeout.with_tls_question("does the server speak TLS?")
}

/// Classifies an error on a TLS stream. rustls reports a rejected handshake as `InvalidData`.
pub(crate) fn of_io(error: &io::Error) -> Fault {
    let kind = match error.kind() {
        io::ErrorKind::InvalidData => NodeErrorKind::Tls,
        _ => NodeErrorKind::Unreachable,
    };
    failed(kind, &error.to_string())
}

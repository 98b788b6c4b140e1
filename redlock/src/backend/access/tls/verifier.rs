//! Verifies the certificates of servers.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, Error, OtherError, SignatureScheme};

use super::expiry::{ServerCertificate, Validity};
use crate::env::lock;

/// Host names to accept in a server's certificate when we connect to that server by IP address.
#[derive(Debug)]
pub(crate) struct Aliases {
    /// Each of these names is accepted for all servers.
    configured: Vec<String>,
    /// The host names of individual servers, as reported by another server.
    reported: Mutex<Vec<(IpAddr, String)>>,
}

impl Aliases {
    pub(super) fn new(configured: Vec<String>) -> Self {
        Self { configured, reported: Mutex::default() }
    }

    pub(crate) fn set_reported(&self, names: Vec<(IpAddr, String)>) {
        *lock(&self.reported) = names;
    }

    fn of_server(&self, ip: IpAddr) -> Vec<ServerName<'static>> {
        let reported = lock(&self.reported);
        let names = reported.iter().filter(|(known, _)| *known == ip).map(|(_, name)| name);
        names.chain(&self.configured).filter_map(|name| ServerName::try_from(name.clone()).ok()).collect()
    }
}

/// The server's own certificate is within its validity period, but an issuer's certificate is not.
/// The explanation of a failed handshake matches on this error's name.
#[derive(Debug, thiserror::Error)]
#[error("IntermediateOutOfDate")]
struct IntermediateOutOfDate;

/// Verifies as usual, and also accepts pinned certificates and aliases.
#[derive(Debug, Clone)]
pub(super) struct Verifier {
    pub(super) inner: Arc<WebPkiServerVerifier>,
    /// The certificates in the CA file. If a server presents one of these as its own, its issuer
    /// and host name are not checked. The server must still prove that it has the private key.
    pub(super) pinned: Arc<[CertificateDer<'static>]>,
    pub(super) aliases: Arc<Aliases>,
    /// Receives the dates of each certificate, for warnings.
    pub(super) shown: Arc<Mutex<ServerCertificate>>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let validity = Validity::of(end_entity);
        lock(&self.shown).record(validity, now.as_secs());

        let verify = |name: &ServerName<'_>| {
            self.inner.verify_server_cert(end_entity, intermediates, name, ocsp_response, now)
        };
        let verified = verify(server_name);
        let Err(Error::InvalidCertificate(error)) = &verified else { return verified };

        // webpki checks the dates first, so returning a date error here also enforces the dates of
        // pinned certificates.
        if is_date_error(error) {
            // The error does not say which certificate of the chain it is about.
            if validity.is_some_and(|own| own.includes(now.as_secs())) {
                return Err(CertificateError::Other(OtherError(Arc::new(IntermediateOutOfDate))).into());
            }
            return verified;
        }

        let is_pinned = self.pinned.iter().any(|pinned| pinned[..] == end_entity[..]);
        if is_pinned {
            return Ok(ServerCertVerified::assertion());
        }

        // If we connected by IP address and the name does not match, repeat the whole verification
        // with each alias.
        if is_name_error(error)
            && let ServerName::IpAddress(ip) = server_name
        {
            for alias in self.aliases.of_server((*ip).into()) {
                if let Ok(accepted) = verify(&alias) {
                    return Ok(accepted);
                }
            }
        }

        verified
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}

fn is_date_error(error: &CertificateError) -> bool {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    matches!(error, Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. })
}

fn is_name_error(error: &CertificateError) -> bool {
    matches!(error, CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reported_name_counts_only_for_its_own_address() {
        let [first, second] = [1, 2].map(|host| IpAddr::from([127, 0, 0, host]));
        let aliases = Aliases::new(Vec::new());

        aliases.set_reported(vec![(first, "first.test".to_owned()), (second, "second.test".to_owned())]);

        assert_eq!(aliases.of_server(first), [ServerName::try_from("first.test").unwrap()]);
    }
}

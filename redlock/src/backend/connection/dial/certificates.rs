//! Finds out whether the certificates of a node expire soon.
//!
//! The expiry dates are recorded during ordinary handshakes. We only do extra I/O when a date is
//! near, to see whether the certificate has been replaced.

use std::sync::{Arc, Weak};

use rustls::ClientConfig;
use rustls::client::Resumption;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::Dialer;
use crate::backend::access::tls::{Tls, TlsServer, handshake};
use crate::backend::fault::Fault;
use crate::backend::settings::endpoint::Endpoint;
use crate::compact::join_all;
use crate::env::lock;
use crate::node::{Diagnosis, Expiring, Finding, Forecast, Hazard, Level};

/// Returns warnings based on the recorded dates, along with a check that confirms them.
pub(super) fn expiring(dialer: &Arc<Dialer>, tls: &Tls) -> Expiring {
    let earliest = tls.servers().iter().filter_map(|server| lock(&server.certificate).validity).min();
    let of_server = earliest.and_then(|validity| validity.warning("the server's certificate", dialer.date()));
    let findings = of_server.into_iter().chain(dialer.client_warning(tls)).collect();

    // Use a weak reference, so that a caller who keeps the examination does not keep the node's
    // threads alive.
    let dialer = Arc::downgrade(dialer);
    let recheck = Diagnosis::new(move |_| Box::pin(recheck_if_alive(dialer.clone())));
    Expiring { findings, recheck: Some(recheck) }
}

async fn recheck_if_alive(dialer: Weak<Dialer>) -> Vec<Forecast> {
    let Some(dialer) = dialer.upgrade() else { return Vec::new() };
    dialer.recheck_certificates().await
}

impl Dialer {
    /// The TLS configuration for a server, from the current files. `None` if TLS is not configured.
    pub(crate) async fn tls_config(&self, server: &Endpoint) -> Option<Arc<ClientConfig>> {
        self.current_tls().await?;
        Some(self.tls.as_ref()?.config_for(server))
    }

    /// Checks whether the certificates that a new connection would use expire soon. Must be called
    /// on the I/O thread.
    pub(crate) async fn recheck_certificates(&self) -> Vec<Forecast> {
        let Some(tls) = &self.tls else { return Vec::new() };

        // The client's files may have been replaced since its latest connection.
        if self.is_client_overdue(tls) {
            self.current_tls().await;
        }

        let servers = tls.servers();
        let mut forecasts = join_all(servers.iter().map(|server| self.recheck_server(server))).await;
        let of_client = if self.is_client_overdue(tls) { self.client_warning(tls) } else { None };
        forecasts.push(forecast(Hazard::ClientCertificate, of_client));
        forecasts
    }

    async fn recheck_server(&self, server: &TlsServer) -> Forecast {
        let TlsServer { endpoint, certificate, .. } = server;
        let date = self.date();
        let now = self.env.now();

        let is_due = lock(certificate).needs_recheck(date, now);
        if is_due {
            lock(certificate).begin_recheck(now);
            // Ignore errors. The verifier records the certificate even if the handshake fails, for
            // example because the certificate has expired.
            let _ = self.fetch_certificate(endpoint).await;
            lock(certificate).end_recheck(date, now);
        }

        let Some(validity) = lock(certificate).confirmed(now) else {
            return Forecast::harmless(Hazard::Certificate);
        };
        forecast(
            Hazard::Certificate,
            validity.warning(&format!("at {endpoint}, the server's certificate"), date),
        )
    }

    /// Makes a full handshake and closes the connection, without sending a password or a request.
    async fn fetch_certificate(&self, server: &Endpoint) -> Result<(), Fault> {
        let Some(config) = self.tls_config(server).await else { return Ok(()) };

        // The server does not send its certificate when a session is resumed.
        let mut config = Arc::unwrap_or_clone(config);
        config.resumption = Resumption::disabled();

        let (stream, _) = self.open_tcp(self.resolve(server).await?).await?;
        let exchange = async {
            let mut stream = handshake(Arc::new(config), &server.host, stream).await?;

            // Closing with unread session tickets would reset the connection, which servers log as
            // an error.
            let _ = stream.shutdown().await;
            let _ = stream.read_u8().await;
            Ok(())
        };
        self.timed("the TLS handshake", exchange).await
    }

    fn is_client_overdue(&self, tls: &Tls) -> bool {
        tls.current().validity.is_some_and(|validity| validity.is_overdue(self.date()))
    }

    fn client_warning(&self, tls: &Tls) -> Option<Finding> {
        tls.current().validity?.warning("this client's certificate", self.date())
    }

    /// The current time in seconds since 1970.
    fn date(&self) -> u64 {
        self.env.wall_micros() / 1_000_000
    }
}

fn forecast(hazard: Hazard, warning: Option<Finding>) -> Forecast {
    match warning {
        Some(warning) => Forecast::new(hazard, Level::WellAbove, warning),
        None => Forecast::harmless(hazard),
    }
}

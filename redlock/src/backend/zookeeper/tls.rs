//! TLS for ZooKeeper connections. The client library can only use the process's default crypto
//! provider, so ours is installed as the default if there is none.

use rustls::crypto::CryptoProvider;
use rustls::pki_types::ServerName;
use zookeeper_client::{Error, TlsCa, TlsCerts, TlsIdentity, TlsOptions};

use super::config::MEMBERS;
use crate::backend::access::crypto;
use crate::backend::access::tls::{CA, CERT, KEY, TlsPems};
use crate::backend::access::tls_files::TlsFiles;
use crate::backend::connection::dial::Dialer;
use crate::backend::fault::Fault;
use crate::backend::settings::config_error::StoreConfigError;
use crate::backend::settings::endpoint::Endpoint;
use crate::node::NodeErrorKind;

/// Checks that the TLS files are regular files, and that each member's host is a valid certificate
/// name, which the client library assumes. Also installs the process's default crypto provider if
/// there is none.
pub(super) fn check(files: &TlsFiles, members: &[Endpoint]) -> Result<(), StoreConfigError> {
    if let Some(index) = members.iter().position(|member| ServerName::try_from(&*member.host).is_err()) {
        let reason = "the host is not a valid name for a certificate".to_owned();
        return Err(StoreConfigError::Address { number: index + 1, of: MEMBERS, reason });
    }

    // Reject pipes, which can be read only once. Each session reads the files again, so that
    // certificates can be renewed.
    for (path, expected) in [(&files.ca, CA), (&files.cert, CERT), (&files.key, KEY)] {
        let Some(path) = path else { continue };
        if path.metadata().is_ok_and(|data| !data.is_file()) {
            let reason = "it is not a regular file".to_owned();
            return Err(StoreConfigError::TlsFile { path: path.clone(), expected, reason });
        }
    }

    let provider = crypto::provider().map_err(|error| StoreConfigError::Tls { reason: error.to_string() })?;
    if CryptoProvider::get_default().is_none() {
        // Ignore the error if another thread has just installed a provider.
        drop(CryptoProvider::clone(&provider).install_default());
    }
    Ok(())
}

/// Reads the files again, and returns the options for a new session.
pub(super) async fn options(dialer: &Dialer) -> Result<Option<TlsOptions>, Fault> {
    let Some(tls) = dialer.current_tls().await else { return Ok(None) };
    let certs = convert(&tls.pems).map_err(|error| {
        Fault::not_applied(NodeErrorKind::Tls, format!("cannot use the TLS files: {error}"))
    })?;
    Ok(Some(TlsOptions::new().with_certs(certs)))
}

fn convert(pems: &TlsPems) -> Result<TlsCerts, Error> {
    let mut builder = TlsCerts::builder();
    if let Some(ca) = &pems.ca {
        builder = builder.with_ca(TlsCa::from_pem(&ca.text)?);
    }
    if let Some((cert, key)) = &pems.identity {
        builder = builder.with_identity(TlsIdentity::from_pem(&cert.text, &key.text)?);
    }
    builder.build()
}

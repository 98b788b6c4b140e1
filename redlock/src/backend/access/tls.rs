//! Builds a rustls client configuration from the TLS files.

mod expiry;
mod verifier;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use rustls_native_certs::load_native_certs;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::crypto::provider;
use super::tls_files::{TlsFiles, TlsProblem, TlsProfile};
use super::{handshake, small_file};
use crate::backend::connection::task::Connect;
use crate::backend::fault::{Fault, lacks_descriptors};
use crate::backend::settings::endpoint::Endpoint;
use crate::backend::settings::typos;
use crate::env::lock;
use crate::node::NodeErrorKind;
use expiry::{ServerCertificate, Validity};
use verifier::{Aliases, Verifier};

/// The expected content of the CA file, for errors.
pub(crate) const CA: &str = "certificates of the authorities to trust";
/// The expected content of the certificate file, for errors.
pub(crate) const CERT: &str = "the client's certificate";
/// The expected content of the key file, for errors.
pub(crate) const KEY: &str = "the private key of the client's certificate";

/// The first byte of a binary certificate or key.
const DER_SEQUENCE: u8 = 0x30;

/// The error text when an OpenSSL server cannot resume a session. We match the text because fred
/// passes on nothing else.
const REJECTED_RESUMPTION: &str = "alert: InternalError";

/// Sentinels and Clusters can keep announcing new servers, so only this many are remembered.
const MAX_SERVERS: usize = 256;

/// The TLS settings of a node. The files are reread for new connections, to pick up changes.
pub(crate) struct Tls {
    files: TlsFiles,
    profile: TlsProfile,
    pub(crate) aliases: Arc<Aliases>,
    current: Mutex<Arc<LoadedTls>>,
    /// The servers that were dialled, with the most recent one last.
    servers: Mutex<Vec<TlsServer>>,
    /// Whether a server has aborted a handshake with the alert that suggests a rejected session
    /// resumption.
    is_resumption_rejected: AtomicBool,
}

/// The TLS state for one server. Each server has its own verifier, because rustls does not tell a
/// verifier which port a certificate came from.
#[derive(Clone)]
pub(crate) struct TlsServer {
    pub(crate) endpoint: Endpoint,
    pub(crate) certificate: Arc<Mutex<ServerCertificate>>,
    /// Kept between connections, because rustls only resumes a session with the same verifier.
    config: Arc<ClientConfig>,
    /// The version of the files on which `config` is based.
    files: Arc<LoadedTls>,
}

impl TlsServer {
    fn new(endpoint: Endpoint, certificate: Arc<Mutex<ServerCertificate>>, files: Arc<LoadedTls>) -> Self {
        let verifier = Verifier { shown: Arc::clone(&certificate), ..files.verifier.clone() };
        let mut config = ClientConfig::clone(&files.config);
        config.dangerous().set_certificate_verifier(Arc::new(verifier));
        Self { endpoint, certificate, config: Arc::new(config), files }
    }
}

/// A valid version of the TLS files, and the configuration built from it.
pub(crate) struct LoadedTls {
    pub(crate) pems: TlsPems,
    pub(crate) config: Arc<ClientConfig>,
    /// The dates of the client's own certificate.
    pub(crate) validity: Option<Validity>,
    verifier: Verifier,
}

impl Tls {
    /// Reads the files; blocks the thread meanwhile.
    pub(crate) fn load(files: &TlsFiles, profile: TlsProfile) -> Result<Self, TlsProblem> {
        let aliases = Arc::new(Aliases::new(profile.aliases.clone()));
        let current = Mutex::new(TlsPems::read(files)?.load(&profile, &aliases)?);
        let [ca, cert, key] = files.paths().map(|path| path.map(small_file::absolute));
        Ok(Self {
            files: TlsFiles { ca, cert, key },
            profile,
            aliases,
            current,
            servers: Mutex::default(),
            is_resumption_rejected: AtomicBool::new(false),
        })
    }

    /// Rereads the files, blocking the thread. On an error, the last valid version stays in use.
    pub(crate) fn reload(&self) -> Result<(), TlsProblem> {
        if self.files.paths().into_iter().flatten().any(small_file::is_stream) {
            return Ok(());
        }

        let pems = TlsPems::read(&self.files)?;
        if pems != self.current().pems {
            let loaded = pems.load(&self.profile, &self.aliases)?;
            *lock(&self.current) = loaded;
        }
        Ok(())
    }

    pub(crate) fn current(&self) -> Arc<LoadedTls> {
        Arc::clone(&lock(&self.current))
    }

    /// The current configuration for one server. Its handshakes record that server's certificate.
    pub(crate) fn config_for(&self, endpoint: &Endpoint) -> Arc<ClientConfig> {
        let files = self.current();
        let mut servers = lock(&self.servers);
        let position = servers.iter().position(|server| server.endpoint == *endpoint);
        let known = position.map(|position| servers.remove(position));

        let server = match known {
            Some(known) if Arc::ptr_eq(&known.files, &files) => known,
            Some(outdated) => TlsServer::new(outdated.endpoint, outdated.certificate, files),
            None => TlsServer::new(endpoint.clone(), Arc::default(), files),
        };
        let mut config = Arc::clone(&server.config);
        if self.is_resumption_rejected.load(Ordering::Relaxed) {
            Arc::make_mut(&mut config).resumption = Resumption::disabled();
        }

        if servers.len() == MAX_SERVERS {
            servers.remove(0);
        }
        servers.push(server);
        config
    }

    /// Runs `connect`, and repeats it once if the server has rejected a resumed session. The node
    /// then makes only full handshakes.
    ///
    /// An OpenSSL server that asks for client certificates but has no session cache aborts every
    /// resumption, and rustls would offer the same session again. This also affects clients without
    /// a certificate, for example with `tls-auth-clients optional`.
    pub(crate) async fn retry_without_resumption<T>(&self, connect: Connect<'_, T>) -> Result<T, Fault> {
        let may_resume = !self.is_resumption_rejected.load(Ordering::Relaxed);

        match connect().await {
            Err(failure) if may_resume && failure.detail().contains(REJECTED_RESUMPTION) => {}
            result => return result,
        }

        self.is_resumption_rejected.store(true, Ordering::Relaxed);
        connect().await
    }

    pub(crate) fn servers(&self) -> Vec<TlsServer> {
        lock(&self.servers).clone()
    }
}

pub(crate) fn server_name(host: &str) -> Result<ServerName<'static>, TlsProblem> {
    ServerName::try_from(host.to_owned())
        .map_err(|_| unusable("the host is neither an IP address nor a valid name for a certificate"))
}

pub(crate) async fn handshake(
    config: Arc<ClientConfig>,
    host: &str,
    stream: TcpStream,
) -> Result<TlsStream<TcpStream>, Fault> {
    let name =
        server_name(host).map_err(|problem| Fault::not_applied(NodeErrorKind::Tls, problem.to_string()))?;
    Box::pin(TlsConnector::from(config).connect(name, stream)).await.map_err(|error| handshake::of_io(&error))
}

/// The content of [`TlsFiles`]. Every file was read once and validated.
#[derive(PartialEq)]
pub(crate) struct TlsPems {
    pub(crate) ca: Option<PemFile>,
    /// The client's certificate and its private key.
    pub(crate) identity: Option<(PemFile, PemFile)>,
}

#[derive(PartialEq)]
pub(crate) struct PemFile {
    path: PathBuf,
    expected: &'static str,
    pub(crate) text: String,
}

impl TlsPems {
    /// Reads the files; blocks the thread meanwhile.
    fn read(files: &TlsFiles) -> Result<Self, TlsProblem> {
        if let Some((given, missing)) = files.incomplete() {
            return Err(TlsProblem::Incomplete { given, missing });
        }

        let read = |path: &Option<PathBuf>, expected| {
            path.as_deref().map(|path| PemFile::read(path, expected)).transpose()
        };
        let ca = read(&files.ca, CA)?;
        let cert = read(&files.cert, CERT)?;
        let key = read(&files.key, KEY)?;

        // Parsing validates the content.
        for file in ca.iter().chain(&cert) {
            file.certificates()?;
        }
        if let Some(key) = &key {
            key.private_key()?;
        }

        Ok(Self { ca, identity: cert.zip(key) })
    }

    fn load(self, profile: &TlsProfile, aliases: &Arc<Aliases>) -> Result<Arc<LoadedTls>, TlsProblem> {
        let provider = provider().map_err(unusable)?;
        let verifier = self.verifier(&provider, aliases)?;
        let validity = match &self.identity {
            Some((cert, _)) => cert.certificates()?.first().and_then(Validity::of),
            None => None,
        };

        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(unusable)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier.clone()));
        let mut config = match &self.identity {
            None => builder.with_no_client_auth(),
            Some((cert, key)) => builder
                .with_client_auth_cert(cert.certificates()?, key.private_key()?)
                .map_err(|error| refused_identity(&error, cert, key))?,
        };

        config.alpn_protocols.extend(profile.alpn.map(Vec::from));

        // Do not resume sessions with a client certificate. A Redis that verifies clients rejects
        // every resumption if it has `tls-session-caching no`.
        if profile.no_resumption || self.identity.is_some() {
            config.resumption = Resumption::disabled();
        }

        Ok(Arc::new(LoadedTls { pems: self, config: Arc::new(config), validity, verifier }))
    }

    /// Builds the verifier for server certificates.
    fn verifier(
        &self,
        provider: &Arc<CryptoProvider>,
        aliases: &Arc<Aliases>,
    ) -> Result<Verifier, TlsProblem> {
        let roots = Arc::new(self.roots()?);
        let inner = WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(provider))
            .build()
            .map_err(unusable)?;

        let pinned = match &self.ca {
            Some(ca) => ca.certificates()?,
            None => Vec::new(),
        };

        Ok(Verifier { inner, pinned: pinned.into(), aliases: Arc::clone(aliases), shown: Arc::default() })
    }

    /// The authorities to trust: those of the CA file, or else those of the platform.
    fn roots(&self) -> Result<RootCertStore, TlsProblem> {
        let mut roots = RootCertStore::empty();
        if let Some(ca) = &self.ca {
            for certificate in ca.certificates()? {
                roots.add(certificate).map_err(|error| ca.problem(error))?;
            }
            return Ok(roots);
        }

        let found = load_native_certs();
        // Fail if we ran out of file descriptors. The roots are cached, so any that we missed now
        // would stay missing.
        for error in &found.errors {
            if let rustls_native_certs::ErrorKind::Io { inner, .. } = &error.kind
                && lacks_descriptors(inner)
            {
                return Err(unusable(inner));
            }
        }

        // Unparsable roots are common, and are skipped. Without any root, no server could be
        // trusted.
        roots.add_parsable_certificates(found.certs);
        if roots.is_empty() {
            let why = found.errors.first().map_or_else(String::new, |error| format!(" ({error})"));
            return Err(unusable(format!("the platform has no root certificates{why}; name a CA file")));
        }
        Ok(roots)
    }
}

impl PemFile {
    fn read(path: &Path, expected: &'static str) -> Result<Self, TlsProblem> {
        let mut file = Self { path: path.to_owned(), expected, text: String::new() };
        let bytes = small_file::read(path).map_err(|error| file.problem(error))?;

        // Comments between the sections may have any encoding.
        let (text, _, _) = encoding_rs::UTF_8.decode(&bytes);
        if bytes.starts_with(&[DER_SEQUENCE]) && !text.contains("-----BEGIN") {
            return Err(file.problem("it looks like DER or PKCS #12, so convert it"));
        }

        // Trim each line, because concatenated files can have byte order marks in the middle, and
        // text copied from YAML is indented.
        let lines = text.split(['\r', '\n']).map(typos::trim).filter(|line| !line.is_empty());
        file.text = lines.flat_map(|line| [line, "\n"]).collect();
        Ok(file)
    }

    fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, TlsProblem> {
        let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(self.text.as_bytes()).collect();
        let certificates = found.map_err(|_| self.problem("not valid PEM"))?;
        if certificates.is_empty() {
            return Err(self.problem("there is no certificate in it"));
        }

        Ok(certificates)
    }

    fn private_key(&self) -> Result<PrivateKeyDer<'static>, TlsProblem> {
        if let Ok(key) = PrivateKeyDer::from_pem_slice(self.text.as_bytes()) {
            return Ok(key);
        }

        if self.text.contains("ENCRYPTED") {
            return Err(self.problem("the key is encrypted, so save it without a passphrase"));
        }
        Err(self.problem("there is no valid private key in it"))
    }

    /// Builds an error about this file. `reason` must not quote the content, which may be a private
    /// key.
    fn problem(&self, reason: impl ToString) -> TlsProblem {
        TlsProblem::File { path: self.path.clone(), expected: self.expected, reason: reason.to_string() }
    }
}

/// Rewords a rustls error about the client's certificate or key, so that it names the file at
/// fault. rustls would call the client's own certificate a "peer certificate".
fn refused_identity(error: &rustls::Error, cert: &PemFile, key: &PemFile) -> TlsProblem {
    let cert = cert.path.display();
    let key = key.path.display();

    unusable(match error {
        _ if error.to_string().contains("UnsupportedCertVersion") => {
            format!("the client certificate {cert} has X.509 version 1; issue it again as version 3")
        }
        rustls::Error::InvalidCertificate(reason) => {
            format!("the client certificate {cert} is invalid: {reason}")
        }
        rustls::Error::InconsistentKeys(_) => {
            format!("the key {key} does not belong to the first certificate in {cert}")
        }
        _ => format!("the key {key} cannot be used: {error}"),
    })
}

fn unusable(error: impl ToString) -> TlsProblem {
    TlsProblem::Unusable { reason: error.to_string() }
}

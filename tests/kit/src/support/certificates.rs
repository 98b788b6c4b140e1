//! Certificates for servers and clients of a test.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
};
use redlock::backend::redis::TlsFiles;
use redlock::testing::servers;
use tempfile::TempDir;

/// An authority (`ca.crt`, `ca.pem`), and a certificate for a server on 127.0.0.1 (`server.crt`,
/// `server.key`, both in `server.pem`) and one for a client (`client.*`), as PEM files in a
/// directory that is removed on drop.
#[derive(Debug)]
pub struct Certificates {
    directory: TempDir,
}

impl Certificates {
    /// Generates new certificates.
    #[allow(clippy::new_without_default, reason = "they are drawn at random")]
    pub fn new() -> Self {
        Self::for_server("127.0.0.1")
    }

    /// The same for a server with this name or IP address, and no other.
    pub fn for_server(name: &str) -> Self {
        Self::for_names(vec![name.to_owned()], |_, _| {})
    }

    /// The same for a legacy server certificate that has only a common name.
    pub fn without_names() -> Self {
        Self::for_names(Vec::new(), |_, _| {})
    }

    /// The server has a self-signed certificate without host names, as `openssl req -x509` makes
    /// it.
    pub fn self_signed(expiry_year: i32) -> Self {
        let made = Self::new();
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = rcgen::date_time_ymd(expiry_year, 1, 1);
        let key = KeyPair::generate().unwrap();
        fs::write(made.path("server.crt"), params.self_signed(&key).unwrap().pem()).unwrap();
        fs::write(made.path("server.key"), key.serialize_pem()).unwrap();
        made
    }

    /// The certificates of server and client expire after this time.
    pub fn expiring_in(time: Duration) -> Self {
        Self::with_lifetime(Duration::from_secs(730 * 24 * 3_600), time)
    }

    /// The certificates of server and client last for `lifetime` in all, of which `left` remains.
    pub fn with_lifetime(lifetime: Duration, left: Duration) -> Self {
        let now = rcgen::date_time_ymd(1970, 1, 1) + SystemTime::UNIX_EPOCH.elapsed().unwrap();
        Self::for_names(vec!["127.0.0.1".to_owned()], |_, params| {
            params.not_after = now + left;
            params.not_before = params.not_after - lifetime;
        })
    }

    /// The client's certificate lists its purposes: `serverAuth`, and `clientAuth` if it is
    /// allowed.
    pub fn with_client_auth(is_allowed: bool) -> Self {
        Self::for_names(vec!["127.0.0.1".to_owned()], |file, params| {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
            if file == "client" && is_allowed {
                params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
            }
        })
    }

    /// The server sends its certificate with an intermediate one. They expire in these years.
    pub fn with_intermediate(intermediate_expiry_year: i32, server_expiry_year: i32) -> Self {
        let root =
            CertifiedIssuer::self_signed(authority("test root"), KeyPair::generate().unwrap()).unwrap();
        let mut params = authority("test intermediate");
        params.not_after = rcgen::date_time_ymd(intermediate_expiry_year, 1, 1);
        let intermediate = CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), &root).unwrap();

        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
        params.not_after = rcgen::date_time_ymd(server_expiry_year, 1, 1);
        let server = params.signed_by(&key, &intermediate).unwrap();

        // The client keeps its certificate from the usual authority.
        let made = Self::new();
        let trusted = fs::read_to_string(made.path("ca.crt")).unwrap();
        fs::write(made.path("ca.crt"), trusted + &root.pem()).unwrap();
        fs::write(made.path("server.crt"), server.pem() + &intermediate.pem()).unwrap();
        fs::write(made.path("server.key"), key.serialize_pem()).unwrap();
        made
    }

    /// `adjust` changes the certificates `server` and `client`.
    fn for_names(names: Vec<String>, adjust: impl Fn(&str, &mut CertificateParams)) -> Self {
        let made = Self { directory: TempDir::new().unwrap() };
        let params = authority("test authority");
        let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        // Java detects the format by the file extension.
        for file in ["ca.crt", "ca.pem"] {
            fs::write(made.path(file), authority.pem()).unwrap();
        }
        for (file, names) in [("server", names), ("client", vec!["locker".to_owned()])] {
            let key = KeyPair::generate().unwrap();
            let mut params = CertificateParams::new(names).unwrap();
            adjust(file, &mut params);
            let certificate = params.signed_by(&key, &authority).unwrap();
            let (key, certificate) = (key.serialize_pem(), certificate.pem());
            fs::write(made.path(&format!("{file}.key")), &key).unwrap();
            fs::write(made.path(&format!("{file}.crt")), &certificate).unwrap();
            fs::write(made.path(&format!("{file}.pem")), key + &certificate).unwrap();
        }
        made
    }

    pub fn path(&self, file: &str) -> PathBuf {
        self.directory.path().join(file)
    }

    pub fn text(&self, file: &str) -> String {
        self.path(file).display().to_string()
    }

    /// The TLS files of a server, and whether it requires client certificates.
    pub fn server(&self, verify_clients: bool) -> servers::TlsFiles {
        let (certificate, key) = (self.path("server.crt"), self.path("server.key"));
        servers::TlsFiles { certificate, key, authority: self.path("ca.crt"), verify_clients }
    }

    pub fn trusting(&self) -> TlsFiles {
        TlsFiles::platform().ca(self.path("ca.crt"))
    }

    /// The TLS files of a client with its own certificate.
    pub fn mutual(&self) -> TlsFiles {
        self.trusting().cert(self.path("client.crt")).key(self.path("client.key"))
    }
}

fn authority(name: &str) -> CertificateParams {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    // OpenSSL takes a certificate with its issuer's name for a self-signed one.
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

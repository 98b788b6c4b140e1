//! Refused certificates and logins are blamed on the right thing.

use redlock::testing::servers::RedisServer;
use redlock_testkit::support::Certificates;

use super::run;
use crate::support::{Finished, mutual_tls};

const VALID: i32 = 2200;
const EXPIRED: i32 = 2001;

/// Runs a job on a server that requires a client certificate.
fn job_with(certificates: &Certificates) -> Finished {
    let server = RedisServer::options().tls(certificates.server(true)).start().unwrap();
    run(&server.tls_url().unwrap(), &mutual_tls(certificates), &["run", "job", "true"])
}

#[test]
fn expired_intermediate_is_named() {
    let ran = job_with(&Certificates::with_intermediate(EXPIRED, VALID));

    let ran = ran.exits(78).reports("an intermediate certificate that the server sends has expired");
    assert!(!ran.stderr.contains("the server's certificate has expired"), "{ran}");
}

#[test]
fn valid_intermediate_is_not_blamed() {
    job_with(&Certificates::with_intermediate(VALID, VALID)).exits(0);

    let ran = job_with(&Certificates::with_intermediate(VALID, EXPIRED));

    ran.exits(78).reports("the server's certificate has expired");
}

#[test]
fn client_certificate_without_client_auth_is_named() {
    let ran = job_with(&Certificates::with_client_auth(false));

    ran.exits(78).reports("(certFile)").reports("clientAuth");
    job_with(&Certificates::with_client_auth(true)).exits(0);
}

#[cfg(feature = "zookeeper")]
mod zookeeper {
    use redlock::testing::servers::ZooKeeperEnsemble;

    use super::run;

    fn url_with_login(ensemble: &ZooKeeperEnsemble) -> String {
        ensemble.url().replace("://", "://locker:hunter2@")
    }

    fn requiring(scheme: &str) -> ZooKeeperEnsemble {
        ZooKeeperEnsemble::options()
            .setting("authProvider.1", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider")
            .setting("enforce.auth.enabled", "true")
            .setting("enforce.auth.schemes", scheme)
            .start(1)
            .unwrap()
    }

    #[test]
    #[ignore = "second tier: ensembles start slowly"]
    fn required_sasl_is_named() {
        let ensemble = requiring("sasl");

        for url in [ensemble.url(), url_with_login(&ensemble)] {
            let report = run(&url, "", &["doctor"]).prints("must not require SASL");
            assert!(!report.stdout.contains("these credentials"), "{report}");
        }
    }

    #[test]
    #[ignore = "second tier: ensembles start slowly"]
    fn required_digest_needs_only_a_password() {
        let ensemble = requiring("digest");

        run(&ensemble.url(), "", &["doctor"]).prints("a user and a password");

        run(&url_with_login(&ensemble), "", &["doctor", "--fail-on", "error"]).exits(0);
    }
}

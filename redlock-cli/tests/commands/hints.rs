//! A user with only a list of nodes can follow advice that names a key of the configuration file.

use std::process::Command;

use redlock::testing::servers::RedisServer;
use redlock_testkit::support::{Certificates, LIMIT, poll};

use crate::support::{Finished, at, finish, mutual_tls, redlock, with_file, with_password_apart};

/// Returns the first run that prints this text. A list has the default timeouts, which a busy
/// machine can exceed.
fn run_until(command: &mut Command, text: &str) -> Finished {
    let has_text = |ran: &Finished| ran.stdout.contains(text) || ran.stderr.contains(text);
    let ran = poll(LIMIT, || finish(&mut *command), has_text);
    assert!(has_text(&ran), "{ran}");
    ran
}

/// The binary with this URL in `--nodes`.
fn with_option(subcommand: &str, url: &str) -> Command {
    with_password_apart(redlock([subcommand, "--nodes"]), &[url])
}

/// Runs a job with the file that the hint at the end of a failure describes.
fn follow_hint(failure: &Finished, url: &str, settings: &str) {
    let (_, hint) = failure.stderr.rsplit_once("has no flag").unwrap();
    let quoted: Vec<_> = hint.split('`').skip(1).step_by(2).collect();
    let head = quoted.join("\n").replace("URL", url).replace(", ...", "");

    finish(with_file(&format!("{head}\n{settings}"), &["run", "-w", "20", "job", "true"])).exits(0);
}

#[test]
fn advice_on_the_restart_guard_works_with_a_list() {
    const SETTING: &str = "restartGuard = false";
    let server = RedisServer::start().unwrap();
    let url = server.url();

    let of_file = finish(at(&[server.url()], &["run", "-n", "job", "true"])).reports(SETTING);
    assert!(!of_file.stderr.contains("has no flag"), "{of_file}");

    let failure = run_until(with_option("run", &url).args(["-n", "job", "true"]), SETTING);
    follow_hint(&failure, &url, SETTING);
}

#[test]
fn advice_on_a_client_certificate_works_with_a_list() {
    const HINT: &str = "certFile has no flag";
    let certificates = Certificates::new();
    let server = RedisServer::options().tls(certificates.server(true)).start().unwrap();
    let url = server.tls_url().unwrap();
    let ca = certificates.text("ca.crt");

    run_until(with_option("doctor", &url).env("REDLOCK_CA_FILE", &ca), HINT);
    let spare = RedisServer::options().tls(certificates.server(true)).start().unwrap();
    let spare = format!("rediss://{}", spare.tls_url().unwrap().rsplit_once('@').unwrap().1);
    let add = ["nodes", "add", &spare, "--step", "1", "--yes"];
    for command in [&["wait"][..], &["init", "--yes"], &["list"], &["elect", "job", "true"], &add] {
        run_until(redlock(command).env("REDLOCK_NODES", &url).env("REDLOCK_CA_FILE", &ca), HINT);
    }
    let failure = run_until(with_option("run", &url).args(["job", "true"]).env("REDLOCK_CA_FILE", &ca), HINT);

    follow_hint(&failure, &url, &format!("{}\nrestartGuard = false", mutual_tls(&certificates)));
}

#[test]
fn advice_on_a_self_signed_certificate_works_with_a_list() {
    let certificates = Certificates::self_signed(2100);
    let server = RedisServer::options().tls(certificates.server(false)).start().unwrap();
    let mut init = with_option("init", &server.tls_url().unwrap());
    init.arg("--yes");

    run_until(init.env("SSL_CERT_FILE", certificates.path("ca.crt")), "(caFile, REDLOCK_CA_FILE)");
    run_until(init.env("REDLOCK_CA_FILE", certificates.path("server.crt")), "Admitted:").exits(0);
}

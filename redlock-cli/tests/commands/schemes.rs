//! Lists with a missing or repeated scheme, and settings that ask for TLS where a node has none.

use std::io::Read as _;
use std::process::Command;
use std::sync::mpsc::{Receiver, channel};

use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::{EtcdEnsemble, MemcachedServer, RedisFleet, RedisServer, ZooKeeperEnsemble};
use redlock_testkit::support::{Certificates, fake_server};

use crate::support::{AS_CLUSTER, Sandbox, at, client, configured, finish, redlock, with_password_apart};

const PASSWORD: &str = "sesame";

/// A listener that reports the first bytes of each connection and closes it, as a server with TLS
/// does.
fn recorder() -> (String, Receiver<String>) {
    let (sender, receiver) = channel();
    let address = fake_server(move |mut stream| {
        let mut bytes = [0; 4_096];
        let length = stream.read(&mut bytes).unwrap_or(0);
        let _ = sender.send(String::from_utf8_lossy(&bytes[..length]).into_owned());
    });
    (address.to_string(), receiver)
}

#[test]
fn missing_scheme_sends_no_password() {
    let certificates = Certificates::new();
    for scheme in ["rediss", "memcached", "memcacheds"] {
        let servers = [recorder(), recorder(), recorder()];
        let mut urls = servers.each_ref().map(|(address, _)| address.clone());
        urls[0] = format!("{scheme}://{}", urls[0]);
        let (list, advice) = (urls.join(","), format!("repeat the scheme for each node: {scheme}://"));

        for command in [
            &mut at(&urls, &["run"]),
            &mut redlock(["run", "--nodes", &list]),
            &mut configured(&urls, AS_CLUSTER, &["run"]),
            redlock(["run"]).env("REDLOCK_NODES", &list),
        ] {
            command.env("REDLOCK_PASSWORD", PASSWORD).env("SSL_CERT_FILE", certificates.path("ca.crt"));
            finish(command.args(["a", "true"])).exits(69).reports(&advice);
        }

        let error = client(&urls).password(PASSWORD).build_blocking().unwrap_err();
        assert!(error.to_string().contains(&advice), "{error}");

        let seen: String = servers.iter().flat_map(|(_, seen)| seen.try_iter()).collect();
        assert!(seen.contains("PING") && !seen.contains(PASSWORD), "{seen}");
    }
}

#[test]
fn memcached_needs_its_scheme_repeated() {
    let servers = [(); 3].map(|()| MemcachedServer::start().unwrap());
    let urls = [servers[0].url(), servers[1].address(), servers[2].address()];
    finish(at(&urls, &["run", "a", "true"])).reports("repeat the scheme for each node: memcached://");
}

#[test]
fn mixed_list_works_only_on_plain_ports() {
    let certificates = Certificates::new();
    let options = RedisServer::options().tls(certificates.server(false)).arg("--requirepass", PASSWORD);
    let fleet = RedisFleet::start_with(3, &options).unwrap();
    let tls = |index| fleet.server(index).tls_url().unwrap().rsplit(['@', '/']).next().unwrap().to_owned();
    let run = |others: [String; 2], arguments: &[&str]| {
        let urls = [&[format!("rediss://{}", tls(0))], &others[..]].concat();
        let mut command = configured(&urls, "restartGuard = false", arguments);
        finish(command.env("REDLOCK_PASSWORD", PASSWORD).env("SSL_CERT_FILE", certificates.path("ca.crt")))
    };
    let (job, plain) =
        (["run", "--log", "text", "a", "true"], [1, 2].map(|index| fleet.server(index).address()));
    run(plain.clone(), &job).exits(0).reports("is configured without TLS");
    run(plain, &["doctor"]).exits(1).prints("is configured without TLS");
    run([1, 2].map(tls), &job).reports("no password was sent");
    let advised = run([1, 2].map(|index| format!("rediss://{}", tls(index))), &job).exits(0);
    assert!(!advised.stderr.contains("without TLS"), "{advised}");
}

/// Each way to give this URL or table to a job, beside a setting that asks for TLS.
fn jobs_that_expect_tls(url: &str, table: &str, sandbox: &Sandbox, ca: &str) -> Vec<Command> {
    let job = |option: &[&str]| redlock([&["run", "-n"], option, &["a", "true"]].concat());
    let file = |name, text: String| sandbox.write(name, &text).display().to_string();
    let plain = file("plain.toml", table.to_owned());
    let mut jobs = vec![
        with_password_apart(redlock(["run", "-n", "--nodes"]), &[url, "a", "true"]),
        job(&["--config", &plain]),
        job(&[]),
        job(&[]),
    ];
    jobs[2].env("REDLOCK_NODES", url);
    jobs[3].env("REDLOCK_CONFIG", &plain);
    jobs.iter_mut().for_each(|job| _ = job.env("REDLOCK_CA_FILE", ca));
    if !url.starts_with("redis") {
        let keys = format!("[lock.redlock]\nnodes = ['{url}']\ncaFile = {ca:?}\nrestartGuard = false");
        jobs.push(job(&["--config", &file("ca.toml", keys)]));
    }
    jobs
}

/// The schemes of the stores in this build, with the names of their tables.
fn stores() -> impl Iterator<Item = (&'static str, &'static str)> {
    let stores =
        [("redis", "redis"), ("memcached", "memcache"), ("zookeeper", "zookeeper"), ("etcd", "etcd")];
    stores.into_iter().filter(|&(scheme, _)| scheme != "etcd" || cfg!(feature = "etcd"))
}

#[test]
fn expected_tls_keeps_every_password_off_the_wire() {
    let (certificates, sandbox) = (Certificates::new(), Sandbox::new());
    let ca = certificates.text("ca.crt");
    for (scheme, table) in stores() {
        let (address, seen) = recorder();
        let url = format!("{scheme}://app:{PASSWORD}@{address}");
        let table = format!(
            "[lock.{table}]\nprefix = 'redlock'\naddrs = ['{address}']\nusername = 'app'\npassword = '{PASSWORD}'"
        );

        let mut jobs = jobs_that_expect_tls(&url, &table, &sandbox, &ca);
        if scheme == "redis" {
            let sentinels = format!("{table}\nmasterName = 'm'\nsentinelPassword = '{PASSWORD}'");
            let sentinels = sandbox.write("sentinels.toml", &sentinels).display().to_string();
            for option in [["--nodes", &address], ["--config", &sentinels]] {
                let mut job = redlock([&["run", "-n"][..], &option, &["a", "true"]].concat());
                job.env("REDLOCK_CA_FILE", &ca).env("REDLOCK_PASSWORD", PASSWORD);
                jobs.push(job);
            }
        }

        for job in jobs {
            finish(job).exits(78).reports("TLS").reports("caFile");
        }
        assert_eq!(seen.try_iter().count(), 0, "a refused job has connected");

        let builder = client(&[]).redis(RedisConfig::new("127.0.0.1").port(1).tls(certificates.trusting()));
        let error = builder.nodes([url]).build_blocking().unwrap_err();
        assert!(error.to_string().contains("no password was sent"), "{error}");

        let seen: String = seen.try_iter().collect();
        assert!(!seen.is_empty() && !seen.contains(PASSWORD), "{seen}");
    }
}

#[test]
#[ignore = "second tier: starts every store"]
fn plain_servers_get_their_password_after_a_reply() {
    let (certificates, sandbox) = (Certificates::new(), Sandbox::new());
    let memcached = MemcachedServer::options().user("app", PASSWORD).start().unwrap();
    let (zookeeper, etcd) =
        (ZooKeeperEnsemble::start(1).unwrap(), EtcdEnsemble::options().auth().start(1).unwrap());
    // The first member is down.
    let members = format!("zookeeper://app:{PASSWORD}@127.0.0.1:1,{}", zookeeper.addresses()[0]);
    for url in [memcached.url(), members].into_iter().chain(cfg!(feature = "etcd").then(|| etcd.url())) {
        assert!(url.contains('@'), "it has a login");

        // The node with TLS is down too, so the job needs the plain server's vote.
        let nodes = [url, sandbox.nodes(), "rediss://127.0.0.1:1".to_owned()];
        let mut job = configured(&nodes, "restartGuard = false", &["run", "-w", "30", "a", "true"]);
        finish(job.env("SSL_CERT_FILE", certificates.text("ca.crt"))).exits(0);
    }
}

#[test]
#[cfg(feature = "etcd")]
fn ensemble_as_several_nodes_leads_to_its_spelling() {
    let etcd = EtcdEnsemble::start(1).unwrap();
    let member = &etcd.addresses()[0];
    let list = format!("etcd://{member},etcd://{}", member.replace("127.0.0.1", "localhost"));
    finish(redlock(["run", "--nodes", &list, "a", "true"])).exits(78).reports("etcd://A,B,C");
    finish(redlock(["run", "--nodes", &list.replace(",etcd://", ","), "a", "true"])).exits(0);
}

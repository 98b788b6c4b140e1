//! TLS uses the program's crypto provider. The test is isolated, because a process can install only
//! one.

use std::collections::BTreeSet;
use std::env;
use std::io::Write as _;
use std::net::TcpListener;
use std::process::Command;
use std::sync::Arc;

use redlock::Protections;
use redlock::backend::memcached::{MemcachedConfig, MemcachedNode};
use redlock::backend::redis::{RedisConfig, RedisNode};
use redlock::backend::zookeeper::{ZooKeeperConfig, ZooKeeperNode};
use redlock::node::Node;
use redlock::testing::real_env;
use redlock::testing::servers::free_port;
use redlock_testkit::isolated;
use redlock_testkit::support::{CONNECT_TIMEOUT, Certificates};
use rustls::CipherSuite;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::server::Acceptor;

/// The cipher suites that a node offers when it connects to a local port.
fn offered(start: impl FnOnce(u16) -> Arc<dyn Node>) -> Vec<CipherSuite> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let node = start(listener.local_addr().unwrap().port());
    // Some nodes connect only on their first request.
    let asking = std::thread::spawn(move || drop(futures::executor::block_on(node.probe())));
    let (mut stream, _) = listener.accept().unwrap();
    drop(listener);
    let mut acceptor = Acceptor::default();
    let accepted = loop {
        acceptor.read_tls(&mut stream).unwrap();
        if let Some(accepted) = acceptor.accept().map_err(|(error, _)| error).unwrap() {
            break accepted;
        }
    };
    let suites = accepted.client_hello().cipher_suites().to_vec();
    // A fatal alert: handshake_failure.
    stream.write_all(&[21, 3, 3, 0, 2, 2, 40]).unwrap();
    drop(stream);
    asking.join().unwrap();
    suites
}

#[test]
fn the_program_chooses_its_provider_and_the_library_uses_that() {
    isolated(|| {
        let files = Certificates::new();
        let redis = |port| -> Arc<dyn Node> {
            let config = RedisConfig::new("127.0.0.1")
                .port(port)
                .connect_timeout(CONNECT_TIMEOUT)
                .tls(files.trusting());
            RedisNode::start(config, real_env().unwrap(), Protections::default()).unwrap()
        };
        let memcached = |port| -> Arc<dyn Node> {
            let config = MemcachedConfig::new("127.0.0.1")
                .port(port)
                .connect_timeout(CONNECT_TIMEOUT)
                .tls(files.trusting());
            MemcachedNode::start(config, real_env().unwrap(), Protections::default()).unwrap()
        };
        assert!(
            offered(redis).len() > 3 && offered(memcached).len() > 3,
            "all suites of a provider that nobody chose"
        );
        assert!(CryptoProvider::get_default().is_none(), "the choice is still the program's");

        let mut chosen = aws_lc_rs::default_provider();
        let only = CipherSuite::TLS13_CHACHA20_POLY1305_SHA256;
        chosen.cipher_suites.retain(|suite| suite.suite() == only);
        chosen.install_default().expect("nobody has installed one");
        for suites in [offered(redis), offered(memcached)] {
            let strange = |suite: &&CipherSuite| {
                **suite != only && **suite != CipherSuite::TLS_EMPTY_RENEGOTIATION_INFO_SCSV
            };
            assert!(suites.contains(&only) && suites.iter().find(strange).is_none(), "{suites:?}");
        }
        // ZooKeeper's client needs an installed provider, and must keep the program's.
        let closed = format!("127.0.0.1:{}", free_port("127.0.0.1").unwrap());
        let config = ZooKeeperConfig::new([closed]).unwrap().ca_file(files.path("ca.crt"));
        drop(ZooKeeperNode::start(config, real_env().unwrap(), Protections::default()).unwrap());
        assert_eq!(rustls::crypto::CryptoProvider::get_default().unwrap().cipher_suites.len(), 1);
    });
}

/// The providers that are compiled in with these features of the library alone.
/// `ClientConfig::builder()` panics where there are two and the program has installed none.
fn compiled(features: &str) -> BTreeSet<String> {
    let arguments = ["tree", "--offline", "--locked", "--package", "redlock-quorum", "--no-default-features"];
    let shown = ["--edges", "normal", "--prefix", "none", "--format", "{lib} {f}", "--features", features];
    let cargo = env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let tree = Command::new(cargo)
        .args(arguments)
        .args(shown)
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .unwrap();
    assert!(tree.status.success(), "{}", String::from_utf8_lossy(&tree.stderr));
    let tree = String::from_utf8(tree.stdout).unwrap();
    let rustls = tree.lines().find_map(|line| line.strip_prefix("rustls ")).expect("rustls is in the tree");
    let is_provider = |feature: &&str| ["ring", "aws_lc_rs"].contains(feature);
    rustls.split([',', ' ']).filter(is_provider).map(str::to_owned).collect()
}

#[test]
#[ignore = "second tier: runs cargo for each set of features"]
fn a_feature_brings_the_providers_that_the_crate_page_names() {
    for (features, expected) in [
        ("tls,redis,memcached,etcd", &["ring"][..]),
        ("tls,zookeeper", &["aws_lc_rs", "ring"]),
        ("tls-aws-lc-rs,redis,memcached,etcd,zookeeper", &["aws_lc_rs"]),
        ("tls-no-provider,redis", &["ring"]),
        ("tls-no-provider,etcd", &[]),
        ("tls-no-provider,memcached", &[]),
        ("tls-no-provider,zookeeper", &["aws_lc_rs"]),
    ] {
        let found = compiled(features);
        assert!(found.iter().eq(expected), "{features}: {found:?}");
    }
}

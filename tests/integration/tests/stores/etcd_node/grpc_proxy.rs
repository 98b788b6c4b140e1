//! etcd's own proxy, `etcd grpc-proxy`.

use std::net::TcpStream;
use std::process::Command;

use redlock::testing::servers::{EtcdEnsemble, free_port};
use redlock_testkit::child::Process;
use redlock_testkit::support::eventually;
use tempfile::TempDir;

/// A running proxy. Dropping it ends the process.
pub(crate) struct GrpcProxy {
    pub(crate) address: String,
    _process: Process,
    _data: TempDir,
}

impl GrpcProxy {
    pub(crate) fn to(ensemble: &EtcdEnsemble) -> Self {
        let address = format!("127.0.0.1:{}", free_port("127.0.0.1").unwrap());
        let data = tempfile::tempdir().unwrap();

        let mut command = Command::new("etcd");
        command.args(["grpc-proxy", "start", "--endpoints", &ensemble.addresses().join(",")]);
        command.args(["--listen-addr", &address, "--advertise-client-url", &address]);
        command.arg("--data-dir").arg(data.path());
        let process = Process::start_server(command);

        eventually("the proxy listens", || TcpStream::connect(&address).is_ok());
        Self { address, _process: process, _data: data }
    }
}

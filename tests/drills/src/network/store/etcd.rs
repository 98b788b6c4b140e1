//! Three members of etcd, with its default timeouts.

use anyhow::Result;

use super::Store;
use crate::network::host::Host;
use crate::network::machine::Machine;

const PORT: u16 = 2379;

pub(super) struct Etcd;

impl Store for Etcd {
    fn port(&self) -> u16 {
        PORT
    }

    fn launch(&self, machine: &mut Machine) -> Result<()> {
        let host = machine.host;
        let members = Host::SERVERS.map(|member| format!("{}={}", member.name(), peer_url(member)));
        let arguments = [
            format!("--name={}", host.name()),
            format!("--initial-cluster={}", members[..self.size()].join(",")),
            format!("--listen-peer-urls={}", peer_url(host)),
            format!("--initial-advertise-peer-urls={}", peer_url(host)),
            format!("--listen-client-urls=http://0.0.0.0:{PORT}"),
            format!("--advertise-client-urls=http://{}:{PORT}", host.ip()),
            // This is the default since etcd 3.5. Without it, a member that rejoins forces an
            // election.
            "--pre-vote".to_owned(),
        ];
        machine.launch("etcd", &arguments)
    }

    fn is_ready(&self, machine: &Machine) -> bool {
        get(machine, "/health").contains(r#""health":"true""#)
    }

    fn is_leader(&self, machine: &Machine) -> bool {
        get(machine, "/metrics").contains("\netcd_server_is_leader 1")
    }
}

fn peer_url(host: Host) -> String {
    format!("http://{}:2380", host.ip())
}

fn get(machine: &Machine, path: &str) -> String {
    machine.ask(PORT, &format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n"))
}

//! The bridge between the machines. Packets are dropped here, so their sender learns nothing of it.

use std::time::Duration;

use anyhow::{Context as _, Result};

use super::host::Host;
use super::namespace::Namespace;

/// The chain `faults` is emptied when the network heals. Forgotten connections never work again.
const RULES: &str = "table bridge drills {
    counter dropped {}
    set absent { type ipv4_addr; flags timeout; }
    chain faults { type filter hook forward priority 0; }
    chain forgotten { type filter hook forward priority 1; }
}
";

pub(super) struct Switch(Namespace);

impl Switch {
    pub(super) fn new() -> Result<Self> {
        let switch = Self(Namespace::new()?);
        ip(&switch.0, "link add switch up type bridge")?;
        switch.nft(RULES)?;
        Ok(switch)
    }

    /// Creates a namespace whose only link leads to this switch.
    pub(super) fn plug_in(&self, host: Host) -> Result<Namespace> {
        let namespace = Namespace::new()?;
        let peer = format!("name eth0 address {} netns {}", host.mac(), namespace.path());
        ip(&self.0, &format!("link add port{} up master switch type veth peer {peer}", host.number()))?;

        // A failed ARP query would tell a sender that its peer is gone. Behind a router it gets no
        // such hint.
        let mut commands =
            format!("link set lo up\nlink set eth0 up\naddress add {}/24 dev eth0\n", host.ip());
        commands += &format!("address add {}/24 dev eth0\n", host.spare_ip());
        for other in Host::ALL {
            for address in [other.ip(), other.spare_ip()] {
                commands += &format!("neighbour add {address} lladdr {} dev eth0\n", other.mac());
            }
        }
        ip(&namespace, &commands)?;
        Ok(namespace)
    }

    pub(super) fn unplug(&self, host: Host) -> Result<()> {
        ip(&self.0, &format!("link delete port{}", host.number()))
    }

    pub(super) fn cut(&self, side: &[Host], other_side: &[Host]) -> Result<()> {
        self.drop_packets("faults", &[direction(side, other_side), direction(other_side, side)])
    }

    /// Cuts a host off from all others. The kernel ends this cut, so a busy machine cannot lengthen
    /// it.
    pub(super) fn cut_for(&self, host: Host, duration: Duration) -> Result<()> {
        self.drop_packets("faults", &["ip saddr @absent".to_owned(), "ip daddr @absent".to_owned()])?;

        let element = format!("{} timeout {}ms", host.ip(), duration.as_millis());
        self.nft(&format!("add element bridge drills absent {{ {element} }}\n")).map(drop)
    }

    pub(super) fn cut_one_way(&self, from: &[Host], to: &[Host]) -> Result<()> {
        self.drop_packets("faults", &[direction(from, to)])
    }

    pub(super) fn lose(&self, percent: u8) -> Result<()> {
        self.drop_packets("faults", &[format!("ether type ip numgen random mod 100 < {percent}")])
    }

    /// Silences the TCP connections that have these local ports on the host.
    pub(super) fn forget(&self, host: Host, ports: &[u16]) -> Result<()> {
        let ports = set(ports.iter());
        let outgoing = format!("ip saddr {} tcp sport {ports}", host.ip());
        let incoming = format!("ip daddr {} tcp dport {ports}", host.ip());
        self.drop_packets("forgotten", &[outgoing, incoming])
    }

    pub(super) fn heal(&self) -> Result<()> {
        self.nft("flush chain bridge drills faults\n").map(drop)
    }

    pub(super) fn dropped_packets(&self) -> Result<u64> {
        let counter = self.nft("list counter bridge drills dropped\n")?;
        let count = counter.split_whitespace().skip_while(|&word| word != "packets").nth(1);
        Ok(count.with_context(|| format!("nft has listed no packet count: {counter}"))?.parse()?)
    }

    /// All rules take effect at the same moment.
    fn drop_packets(&self, chain: &str, conditions: &[String]) -> Result<()> {
        let mut rules = String::new();
        for condition in conditions {
            rules += &format!("add rule bridge drills {chain} {condition} counter name dropped drop\n");
        }
        self.nft(&rules).map(drop)
    }

    fn nft(&self, commands: &str) -> Result<String> {
        self.0.run("nft", &["-f", "-"], commands)
    }
}

fn ip(namespace: &Namespace, commands: &str) -> Result<()> {
    namespace.run("ip", &["-batch", "-"], commands).map(drop)
}

fn direction(from: &[Host], to: &[Host]) -> String {
    let sources = set(from.iter().map(|host| host.ip()));
    let destinations = set(to.iter().map(|host| host.ip()));
    format!("ip saddr {sources} ip daddr {destinations}")
}

fn set(elements: impl Iterator<Item = impl ToString>) -> String {
    let elements: Vec<_> = elements.map(|element| element.to_string()).collect();
    format!("{{ {} }}", elements.join(", "))
}

//! Independent Redis masters, Sentinel and Cluster.

use anyhow::Result;
use redlock::testing::servers::{RedisSentinels, RedisServer, redis_program};
use redlock_testkit::servers::wait_until;
use redlock_testkit::support::Certificates;

use super::Store;
use crate::network::host::Host;
use crate::network::machine::Machine;

const PORT: u16 = 6379;
const TLS_PORT: u16 = 6380;
const SENTINEL_PORT: u16 = 26379;
const NAME: &str = RedisSentinels::MASTER_NAME;
const FIRST_MASTER: Host = Host::SERVERS[0];
const CLUSTER_REPLICA: Host = Host::SERVERS[3];
const SLOTS: usize = 16_384;
/// The time after which a Cluster replaces a silent master, and the timeout of a failover by
/// sentinels. Cells without a failover keep the defaults.
const FAILURE_TIMEOUT_MS: u32 = 3_000;
const DOWN_AFTER: &str = "down-after-milliseconds 5000";

pub(super) struct Masters {
    pub(super) count: usize,
    pub(super) certificates: Option<Certificates>,
}

impl Store for Masters {
    fn size(&self) -> usize {
        self.count
    }

    fn port(&self) -> u16 {
        if self.certificates.is_some() { TLS_PORT } else { PORT }
    }

    fn client_settings(&self) -> String {
        let Some(certificates) = &self.certificates else { return String::new() };
        format!("caFile = {:?}", certificates.text("ca.crt"))
    }

    fn launch(&self, machine: &mut Machine) -> Result<()> {
        // A single server needs its AOF to keep its locks through a power loss.
        let mut lines = vec!["appendonly yes\nappendfsync always".to_owned()];
        if let Some(certificates) = &self.certificates {
            lines.push(format!("tls-port {TLS_PORT}\ntls-auth-clients no"));
            lines.push(format!("tls-cert-file {}", certificates.text("server.crt")));
            lines.push(format!("tls-key-file {}", certificates.text("server.key")));
        }
        launch_redis(machine, lines)
    }

    fn is_ready(&self, machine: &Machine) -> bool {
        ask(machine, PORT, "PING").starts_with("+PONG")
    }
}

/// Three machines, each with a Redis and a sentinel. They have the safeguards that the manual
/// advises.
pub(super) struct Sentinel {
    pub(super) fails_over: bool,
}

impl Store for Sentinel {
    fn port(&self) -> u16 {
        SENTINEL_PORT
    }

    fn quarantines_successor(&self) -> bool {
        true
    }

    fn launch(&self, machine: &mut Machine) -> Result<()> {
        // Nothing but the client stops a master that is cut off.
        let mut lines = Vec::new();
        if machine.host != FIRST_MASTER {
            lines.push(format!("replicaof {} {PORT}", FIRST_MASTER.ip()));
        }
        launch_redis(machine, lines)?;

        machine.write("sentinel.conf", &["protected-mode no".to_owned()])?;
        machine.launch(redis_program()?, &["sentinel.conf", "--sentinel"])
    }

    fn assemble(&self, machines: &[Machine]) -> Result<()> {
        // A sentinel that misses a replica at first looks again only after 10 s.
        wait_for_reply(&machines[0], PORT, "INFO replication", "connected_slaves:2")?;

        let mut commands = vec![format!("SENTINEL MONITOR {NAME} {} {PORT} 2", FIRST_MASTER.ip())];
        if self.fails_over {
            commands.push(format!("SENTINEL SET {NAME} {DOWN_AFTER}"));
            commands.push(format!("SENTINEL SET {NAME} failover-timeout {FAILURE_TIMEOUT_MS}"));
        }
        for machine in machines {
            for command in &commands {
                wait_for_reply(machine, SENTINEL_PORT, command, "+OK")?;
            }
        }
        Ok(())
    }

    fn is_ready(&self, machine: &Machine) -> bool {
        let info = ask(machine, SENTINEL_PORT, "INFO sentinel");
        info.contains("status=ok") && info.contains("slaves=2,sentinels=3")
    }

    fn is_leader(&self, machine: &Machine) -> bool {
        ask(machine, SENTINEL_PORT, "INFO sentinel").contains(&format!("address={}:", machine.host.ip()))
    }
}

/// From Redis 8.12 on, a member without TLS starts only if this setting is off.
const BUS_PROTECTION: &str = "cluster-bus-port-protected-mode";

fn has_setting(name: &str) -> Result<bool> {
    Ok(!RedisServer::start()?.command(&["CONFIG", "GET", name])?.texts().is_empty())
}

/// Three masters, and a replica of the first one.
pub(super) struct Cluster {
    pub(super) fails_over: bool,
}

impl Store for Cluster {
    fn size(&self) -> usize {
        4
    }

    fn port(&self) -> u16 {
        PORT
    }

    fn launch(&self, machine: &mut Machine) -> Result<()> {
        // A Cluster lists a replica only after that has received something, such as a ping.
        let mut lines = vec!["cluster-enabled yes\nrepl-ping-replica-period 1".to_owned()];
        if has_setting(BUS_PROTECTION)? {
            lines.push(format!("{BUS_PROTECTION} no"));
        }
        if self.fails_over {
            lines.push(format!("cluster-node-timeout {FAILURE_TIMEOUT_MS}"));
        }
        launch_redis(machine, lines)
    }

    fn assemble(&self, machines: &[Machine]) -> Result<()> {
        let slots: Vec<_> = (0..SLOTS).map(|slot| slot.to_string()).collect();
        for (master, share) in machines.iter().zip(slots.chunks(SLOTS.div_ceil(3))) {
            wait_for_reply(master, PORT, &format!("CLUSTER ADDSLOTS {}", share.join(" ")), "+OK")?;
        }

        // Gossip would take some seconds longer.
        for (index, machine) in machines.iter().enumerate() {
            wait_for_reply(machine, PORT, &format!("CLUSTER SET-CONFIG-EPOCH {}", index + 1), "+OK")?;
            for other in &machines[..index] {
                wait_for_reply(machine, PORT, &format!("CLUSTER MEET {} {PORT}", other.host.ip()), "+OK")?;
            }
        }

        let reply = ask(&machines[0], PORT, "CLUSTER MYID");
        let master_id = reply.lines().nth(1).unwrap_or_default();
        wait_for_reply(&machines[3], PORT, &format!("CLUSTER REPLICATE {master_id}"), "+OK")?;
        for machine in machines {
            wait_for_reply(machine, PORT, "CLUSTER SLOTS", &CLUSTER_REPLICA.ip().to_string())?;
        }
        Ok(())
    }

    fn is_ready(&self, machine: &Machine) -> bool {
        ask(machine, PORT, "CLUSTER INFO").contains("cluster_state:ok")
    }

    /// Only the first shard can fail over, so the other masters do not count.
    fn is_leader(&self, machine: &Machine) -> bool {
        [FIRST_MASTER, CLUSTER_REPLICA].contains(&machine.host)
            && ask(machine, PORT, "INFO replication").contains("role:master")
    }
}

fn launch_redis(machine: &mut Machine, mut lines: Vec<String>) -> Result<()> {
    lines.push("protected-mode no\nsave ''\nrepl-diskless-sync-delay 0".to_owned());
    machine.write("redis.conf", &lines)?;
    machine.launch(redis_program()?, &["redis.conf"])
}

fn ask(machine: &Machine, port: u16, command: &str) -> String {
    // Redis hangs up after a protocol error. Some versions of Sentinel do not know `QUIT`.
    machine.ask(port, &format!("{command}\r\n*end\r\n"))
}

/// Repeats a command until its reply contains the text.
fn wait_for_reply(machine: &Machine, port: u16, command: &str, text: &str) -> Result<()> {
    let expectation = format!("{} replied `{text}` to `{command:.40}`", machine.host.name());
    wait_until(&expectation, || ask(machine, port, command).contains(text))
}

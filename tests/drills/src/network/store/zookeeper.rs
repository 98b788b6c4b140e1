//! Three members of ZooKeeper, with the timeouts of its sample configuration.

use std::env;

use anyhow::Result;

use super::Store;
use crate::network::host::Host;
use crate::network::machine::Machine;

const PORT: u16 = 2181;
/// ZooKeeper cannot parse a path of one character.
const SETTINGS: &str = "tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir=./.\nadmin.enableServer=false";
const USUAL_CLASS_PATH: &str =
    "/usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar:/usr/share/zookeeper/lib/*";

pub(super) struct ZooKeeper;

impl Store for ZooKeeper {
    fn port(&self) -> u16 {
        PORT
    }

    fn launch(&self, machine: &mut Machine) -> Result<()> {
        let mut lines = vec![SETTINGS.to_owned(), format!("clientPort={PORT}")];
        for member in &Host::SERVERS[..self.size()] {
            lines.push(format!("server.{}={}:2888:3888", member.number(), member.ip()));
        }
        machine.write("zoo.cfg", &lines)?;
        machine.write("myid", &[machine.host.number().to_string()])?;

        let class_path = env::var("ZOOKEEPER_HOME").map(|home| format!("{home}/lib/*"));
        let arguments = [
            "-Xmx128m",
            "-XX:+UseSerialGC",
            "-XX:TieredStopAtLevel=1",
            // Java would leave this data in the machine's /tmp.
            "-XX:-UsePerfData",
            "-cp",
            class_path.as_deref().unwrap_or(USUAL_CLASS_PATH),
            "org.apache.zookeeper.server.quorum.QuorumPeerMain",
            "./zoo.cfg",
        ];
        machine.launch("java", &arguments)
    }

    fn is_ready(&self, machine: &Machine) -> bool {
        machine.ask(PORT, "srvr").contains("Mode: ")
    }

    fn is_leader(&self, machine: &Machine) -> bool {
        machine.ask(PORT, "srvr").contains("Mode: leader")
    }
}

//! The name server of a network. It answers every query itself, and forwards none.

use std::net::Ipv4Addr;

use anyhow::Result;
use redlock_testkit::servers::wait_until;
use rustix::process::Signal;

use super::fault::{FailedLookup, Fault};
use super::host::Host;
use super::machine::Machine;
use super::switch::Switch;

const RECORDS_FILE: &str = "names";

pub(super) struct NameServer(Machine);

impl NameServer {
    pub(super) fn start(switch: &Switch, fault: Fault) -> Result<Self> {
        let mut machine = Machine::new(Host::NAME_SERVER, switch)?;
        write_records(&machine, &Host::ALL.map(|host| (host, host.ip())))?;

        let records = format!("--addn-hosts={}", machine.folder().join(RECORDS_FILE).display());
        let mut arguments =
            vec!["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", &records];

        // Without this option, dnsmasq refuses a query for an unknown name.
        if fault != Fault::NewAddresses(FailedLookup::TemporaryError) {
            arguments.push("--local=/#/");
        }
        machine.launch("dnsmasq", &arguments)?;

        let ready = wait_until("the name server listened", || {
            machine.ports("-lu").is_ok_and(|ports| ports.contains(&53))
        });
        machine.check_processes()?;
        ready.map(|()| Self(machine))
    }

    /// Replaces all records.
    pub(super) fn publish(&self, records: &[(Host, Ipv4Addr)]) -> Result<()> {
        write_records(&self.0, records)?;
        self.0.signal(Signal::HUP);
        Ok(())
    }
}

fn write_records(machine: &Machine, records: &[(Host, Ipv4Addr)]) -> Result<()> {
    let lines: Vec<_> = records.iter().map(|(host, address)| format!("{address} {}", host.name())).collect();
    machine.write(RECORDS_FILE, &lines)
}

//! A machine: a network namespace with an address, a folder and processes.

use std::ffi::OsStr;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use anyhow::{Result, ensure};
use redlock_testkit::child::Process;
use rustix::process::Signal;
use tempfile::TempDir;

use super::host::Host;
use super::namespace::Namespace;
use super::switch::Switch;

const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Machine {
    pub(super) host: Host,
    processes: Vec<Process>,
    namespace: Namespace,
    folder: TempDir,
}

impl Machine {
    pub(super) fn new(host: Host, switch: &Switch) -> Result<Self> {
        Ok(Self { host, processes: Vec::new(), namespace: switch.plug_in(host)?, folder: TempDir::new()? })
    }

    pub(super) fn write(&self, file: &str, lines: &[String]) -> Result<()> {
        Ok(fs::write(self.folder.path().join(file), lines.join("\n") + "\n")?)
    }

    pub(super) fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub(super) fn signal(&self, signal: Signal) {
        self.processes.iter().for_each(|process| process.signal(signal));
    }

    pub(super) fn command(&self, program: &Path) -> Command {
        self.namespace.command(program)
    }

    /// Starts a server in this machine's folder.
    pub(super) fn launch(
        &mut self,
        program: impl AsRef<OsStr>,
        arguments: &[impl AsRef<OsStr>],
    ) -> Result<()> {
        let mut command = self.namespace.command(program);
        command.args(arguments).current_dir(self.folder.path());

        // etcd would send its peers' traffic to the user's HTTP proxy.
        command.env_clear().env("PATH", env::var_os("PATH").unwrap_or_default());

        self.processes.push(Process::try_spawn(&mut command, drop)?);
        Ok(())
    }

    /// Fails with the output of a server that has exited.
    pub(super) fn check_processes(&mut self) -> Result<()> {
        for process in &mut self.processes {
            let name = self.host.name();
            ensure!(
                process.is_running(),
                "a server on {name} has exited: {}{}",
                process.stdout(),
                process.stderr()
            );
        }
        Ok(())
    }

    /// Kills all processes after cutting the machine off, so that no peer learns of their end.
    pub(super) fn power_off(&mut self, switch: &Switch) -> Result<()> {
        switch.cut(&[self.host], &Host::ALL)?;
        self.processes.clear();
        Ok(())
    }

    /// Replaces the network stack with one that knows no connection. The files remain.
    pub(super) fn reboot(&mut self, switch: &Switch) -> Result<()> {
        switch.unplug(self.host)?;
        self.namespace = switch.plug_in(self.host)?;
        Ok(())
    }

    /// The local ports of the sockets that these arguments of `ss` select.
    pub(super) fn ports(&self, selection: &str) -> Result<Vec<u16>> {
        let sockets = self.namespace.run("ss", &["-Hn", selection], "")?;
        Ok(sockets.lines().filter_map(local_port).collect())
    }

    /// Sends a request over this machine's loopback, which no fault affects, and reads until the
    /// server hangs up. The reply is empty if the server is not up.
    pub(super) fn ask(&self, port: u16, request: &str) -> String {
        let mut reply = String::new();
        let _ = self.namespace.enter(|| {
            let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
            stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
            stream.write_all(request.as_bytes())?;
            stream.read_to_string(&mut reply)
        });
        reply
    }
}

fn local_port(socket: &str) -> Option<u16> {
    let (_, port) = socket.split_whitespace().find_map(|column| column.rsplit_once(':'))?;
    port.parse().ok()
}

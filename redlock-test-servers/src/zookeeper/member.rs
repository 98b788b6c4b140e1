//! One server of a ZooKeeper ensemble.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::super::ServerError;
use super::super::home::{self, Home, impl_process_control};
use super::START_TIMEOUT;
use super::operator;

/// Keeps the server small: little memory, little JIT compilation, no forced writes and a small log
/// file.
const FLAGS: &[&str] = &[
    "-Xmx64m",
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    "-XX:-UsePerfData",
    // Verifying ZooKeeper's classes slows each start down. A later Java may lack the option.
    "-XX:+IgnoreUnrecognizedVMOptions",
    "-XX:+UnlockDiagnosticVMOptions",
    "-XX:-BytecodeVerificationRemote",
    "-Dzookeeper.forceSync=no",
    "-Dzookeeper.preAllocSize=64",
    "-Dzookeeper.jmx.log4j.disable=true",
];

/// One server of a [`ZooKeeperEnsemble`](super::ZooKeeperEnsemble).
pub struct ZooKeeperMember {
    java: PathBuf,
    class_path: String,
    port: u16,
    home: Home,
}

impl ZooKeeperMember {
    /// Writes the files of the server.
    pub(super) fn create(
        java: &Path,
        class_path: &str,
        id: usize,
        port: u16,
        settings: &str,
    ) -> Result<Self, ServerError> {
        let server = format!("zookeeper on 127.0.0.1:{port}");
        let home = Home::create("zookeeper", None)?;

        let written = write_configuration(home.path(), id, port, settings);
        written.map_err(|error| home::failed(&server, "write its configuration", error))?;
        Ok(Self { java: java.to_owned(), class_path: class_path.to_owned(), port, home })
    }

    /// The port. It stays the same after a restart.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// `127.0.0.1:PORT`
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Kills the process if it is running, starts a new one with the same port and files, and waits
    /// until it accepts clients. For that it needs a majority of the members.
    ///
    /// # Errors
    /// As [`ZooKeeperOptions::start`](super::ZooKeeperOptions::start). The member is not running
    /// then.
    pub fn restart(&self) -> Result<(), ServerError> {
        self.launch()?;
        self.wait_until_ready(START_TIMEOUT)
    }

    /// `leader`, `follower` or `standalone`, as reported by the server. `None` if it does not
    /// accept clients.
    pub fn mode(&self) -> Option<String> {
        let reply = operator::word(self.port, "srvr").ok()?;
        reply.lines().find_map(|line| line.strip_prefix("Mode: ")).map(str::to_owned)
    }

    /// The reply to a four-letter command such as `mntr`.
    ///
    /// # Errors
    /// [`ServerError::Io`] if there is no reply within a few seconds.
    pub fn word(&self, word: &str) -> Result<String, ServerError> {
        operator::word(self.port, word).map_err(|error| self.failed(&format!("answer `{word}`"), error))
    }

    /// The names of the znodes directly below `path`; `None` if it does not exist.
    pub(super) fn children(&self, path: &str) -> Result<Option<Vec<String>>, ServerError> {
        operator::children(self.port, path).map_err(|error| self.failed("list znodes", error))
    }

    /// The data of the znode at `path`; `None` if it does not exist.
    pub(super) fn data(&self, path: &str) -> Result<Option<Vec<u8>>, ServerError> {
        operator::data(self.port, path).map_err(|error| self.failed("read a znode", error))
    }

    /// Stores what `init` leaves below these prefixes.
    pub(super) fn admit(&self, prefixes: &[&str]) -> Result<(), ServerError> {
        operator::admit(self.port, prefixes).map_err(|error| self.failed("admit its prefixes", error))
    }

    /// Kills the process if it is running, and starts a new one with the same port and files. Does
    /// not wait for it.
    ///
    /// # Errors
    /// [`ServerError::Io`] if it cannot be started.
    pub fn launch(&self) -> Result<(), ServerError> {
        let mut command = Command::new(&self.java);
        command
            .args(FLAGS)
            .args(["-cp", &self.class_path, "org.apache.zookeeper.server.quorum.QuorumPeerMain"])
            .arg("./zoo.cfg");
        // Without a character set, Java cannot open a path that is not ASCII.
        command.env("LC_CTYPE", "C.UTF-8");
        self.home.launch(&self.name(), &mut command)
    }

    /// Waits until it accepts clients. For that it needs a majority of the members. If it fails,
    /// the process is killed.
    ///
    /// # Errors
    /// [`ServerError::NotStarted`] with the end of its log.
    pub fn wait_until_ready(&self, limit: Duration) -> Result<(), ServerError> {
        self.home.wait_until_ready(&self.name(), limit, || self.mode().is_some())
    }
}

impl_process_control!(ZooKeeperMember, "zookeeper");

fn write_configuration(directory: &Path, id: usize, port: u16, settings: &str) -> io::Result<()> {
    let data = directory.join("data");
    fs::create_dir(&data)?;
    fs::write(data.join("myid"), id.to_string())?;

    // The server runs in `directory`. An absolute path would need the escapes of a Java properties
    // file.
    let text = format!("{settings}\nclientPort={port}\ndataDir=./data\n");
    fs::write(directory.join("zoo.cfg"), escape_unicode(&text))
}

/// Java reads a properties file as Latin-1, and has escapes for all other characters.
fn escape_unicode(text: &str) -> String {
    let mut escaped = String::new();
    for unit in text.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte) if byte.is_ascii() => escaped.push(char::from(byte)),
            _ => escaped.push_str(&format!("\\u{unit:04x}")),
        }
    }
    escaped
}

//! One server process of an etcd ensemble.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use super::EtcdOptions;
use super::operator::texts;
use crate::home::{Home, impl_process_control};
use crate::{ServerError, program};

/// How long a member may take to get ready. It is long because the machine may be busy with other
/// tests.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// One member of an [`EtcdEnsemble`](super::EtcdEnsemble).
pub struct EtcdMember {
    program: PathBuf,
    port: u16,
    /// The port for the requests of this fixture, without TLS.
    operator_port: u16,
    arguments: Vec<String>,
    pub(super) home: Home,
}

impl EtcdMember {
    /// Creates a member without starting it. `ports` are those for clients, for this fixture and
    /// for the other members.
    pub(super) fn new(
        index: usize,
        ports: [u16; 3],
        cluster: &str,
        options: &EtcdOptions,
    ) -> Result<Self, ServerError> {
        let program = program::etcd()?;
        let home = Home::create("etcd", None)?;

        let [port, operator_port, peer] = ports;
        let scheme = if options.tls.is_some() { "https" } else { "http" };
        let client = format!("{scheme}://127.0.0.1:{port}");
        let peer = format!("http://127.0.0.1:{peer}");
        let mut arguments = vec![
            format!("--name=m{index}"),
            format!("--data-dir={}", home.path().join("data").display()),
            format!("--listen-client-urls={client},http://127.0.0.1:{operator_port}"),
            format!("--advertise-client-urls={client}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster={cluster}"),
        ];

        let fixed = ["--heartbeat-interval=50", "--election-timeout=500", "--bcrypt-cost=4", "--logger=zap"];
        arguments.extend(fixed.map(str::to_owned));

        if let Some(files) = &options.tls {
            arguments.push(format!("--cert-file={}", files.certificate.display()));
            arguments.push(format!("--key-file={}", files.key.display()));
            if files.verify_clients {
                arguments.push(format!("--trusted-ca-file={}", files.authority.display()));
                arguments.push("--client-cert-auth".to_owned());
            }
        }

        arguments.extend(options.args.iter().cloned());
        Ok(Self { program, port, operator_port, arguments, home })
    }

    /// The client address, `127.0.0.1:PORT`. It stays the same after a restart.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Kills the process if it is running, starts a new one with the same ports and data, and waits
    /// until it accepts requests. For that it needs a majority of the members.
    ///
    /// # Errors
    /// As [`EtcdOptions::start`]. The member is not running then.
    pub fn restart(&self) -> Result<(), ServerError> {
        self.launch()?;
        self.wait_until_ready()
    }

    /// Kills the process if it is running, and starts a new one with the same ports and data. Does
    /// not wait for it.
    ///
    /// # Errors
    /// [`ServerError::Io`] if it cannot be started.
    pub fn launch(&self) -> Result<(), ServerError> {
        self.home.launch(&self.name(), Command::new(&self.program).args(&self.arguments))
    }

    /// Waits until it accepts requests. For that it needs a majority of the members.
    ///
    /// # Errors
    /// As [`EtcdOptions::start`]. The member is not running then.
    pub fn wait_until_ready(&self) -> Result<(), ServerError> {
        self.home.wait_until_ready(&self.name(), START_TIMEOUT, || self.is_healthy().unwrap_or(false))
    }

    /// Whether it can read with the consent of a majority.
    fn is_healthy(&self) -> io::Result<bool> {
        Ok(self.talk("GET /health HTTP/1.0\r\n\r\n")?.contains(r#""health":"true""#))
    }

    /// Whether it considers itself the leader.
    pub(super) fn leads(&self, token: Option<&str>) -> bool {
        let status = self.post("maintenance/status", "{}", token).unwrap_or_default();
        let leaders = texts(&status, "leader");
        let Some(leader) = leaders.first() else { return false };

        texts(&status, "member_id").first() == Some(leader)
    }

    /// Sends a request to etcd's JSON interface.
    pub(super) fn post(&self, path: &str, request: &str, token: Option<&str>) -> Result<String, ServerError> {
        let token = token.map_or_else(String::new, |token| format!("Authorization: {token}\r\n"));
        let length = request.len();
        let text = format!("POST /v3/{path} HTTP/1.0\r\n{token}Content-Length: {length}\r\n\r\n{request}");
        let reply = self.talk(&text).map_err(|error| self.failed(&format!("ask for {path}"), error))?;

        let (head, body) = reply.split_once("\r\n\r\n").unwrap_or((&reply, ""));
        if head.lines().next().is_some_and(|line| line.contains(" 200 ")) {
            return Ok(body.to_owned());
        }

        Err(ServerError::Refused {
            server: self.name(),
            command: path.to_owned(),
            message: body.trim().to_owned(),
        })
    }

    /// Sends one HTTP request on a new connection, and reads the reply.
    fn talk(&self, text: &str) -> io::Result<String> {
        let limit = Duration::from_secs(5);
        let address = SocketAddr::from(([127, 0, 0, 1], self.operator_port));
        let mut connection = TcpStream::connect_timeout(&address, limit)?;
        connection.set_read_timeout(Some(limit))?;
        connection.write_all(text.as_bytes())?;

        let mut reply = String::new();
        connection.read_to_string(&mut reply)?;
        Ok(reply)
    }
}

impl_process_control!(EtcdMember, "etcd");

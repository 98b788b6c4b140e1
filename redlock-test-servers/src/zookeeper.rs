//! Starts a ZooKeeper ensemble: a single server, or three with a leader.

mod member;
mod operator;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use super::{ServerError, port, program};
pub use member::ZooKeeperMember;

/// How long an ensemble may take to get ready. It is long because the machine may be busy with
/// other tests.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// The prefixes that have no quarantine: the default, and that of due.
const ADMITTED_PREFIXES: &[&str] = &["redlock", "due:lock"];

/// Where distributions install the jars. `ZOOKEEPER_HOME` takes precedence.
const USUAL_JARS: &[&str] =
    &["/usr/share/java/zookeeper.jar", "/usr/share/zookeeper", "/opt/zookeeper", "/usr/local/zookeeper"];

/// Whether ZooKeeper is installed.
pub fn zookeeper_is_installed() -> bool {
    program::java().is_ok() && class_path().is_some()
}

/// Options to start a [`ZooKeeperEnsemble`]; see [`ZooKeeperEnsemble::options`].
#[derive(Debug, Clone)]
pub struct ZooKeeperOptions {
    tick: Duration,
    longest_session: Duration,
    settings: Vec<String>,
}

impl ZooKeeperOptions {
    /// Sets `tickTime`, in whole milliseconds. The default is 200 ms. Sessions end at multiples of
    /// it.
    #[must_use]
    pub fn tick(mut self, tick: Duration) -> Self {
        self.tick = tick;
        self
    }

    /// Sets `maxSessionTimeout`. The default is 60 s.
    #[must_use]
    pub fn longest_session(mut self, timeout: Duration) -> Self {
        self.longest_session = timeout;
        self
    }

    /// Adds a line to `zoo.cfg`, for example `.setting("globalOutstandingLimit", "10")`.
    #[must_use]
    pub fn setting(mut self, key: &str, value: &str) -> Self {
        self.settings.push(format!("{key}={value}"));
        self
    }

    /// Starts 1 or 3 members, and waits until they accept clients.
    ///
    /// # Errors
    /// [`ServerError::NotInstalled`] if Java or ZooKeeper is not installed.
    /// [`ServerError::NotStarted`], with the end of the log, if a member ends or is not ready in
    /// time. [`ServerError::Io`] otherwise.
    pub fn start(&self, members: usize) -> Result<ZooKeeperEnsemble, ServerError> {
        port::retry_if_taken(None, || self.start_once(members))
    }

    fn start_once(&self, members: usize) -> Result<ZooKeeperEnsemble, ServerError> {
        let java = program::java()?;
        let class_path = class_path().ok_or(ServerError::NotInstalled {
            programs: &["zookeeper.jar"],
            install: "`apt-get install zookeeperd`, or set ZOOKEEPER_HOME to an unpacked release",
        })?;

        let mut peers = String::new();
        if members > 1 {
            for index in 1..=members {
                let quorum_port = free_port()?;
                let election_port = free_port()?;
                let _ = writeln!(peers, "server.{index}=127.0.0.1:{quorum_port}:{election_port}");
            }
        }

        let common = format!(
            "tickTime={}\ninitLimit=20\nsyncLimit=5\nadmin.enableServer=false\n4lw.commands.whitelist=*\n\
             maxClientCnxns=0\nminSessionTimeout={}\nmaxSessionTimeout={}\nclientPortAddress=127.0.0.1\n{}\n{peers}",
            self.tick.as_millis(),
            self.tick.as_millis() * 2,
            self.longest_session.as_millis(),
            self.settings.join("\n"),
        );
        let members = (1..=members)
            .map(|id| ZooKeeperMember::create(&java, &class_path, id, free_port()?, &common))
            .collect::<Result<Vec<_>, _>>()?;

        // Start all members before waiting, because none is ready without a majority.
        members.iter().try_for_each(ZooKeeperMember::launch)?;
        members.iter().try_for_each(|member| member.wait_until_ready(START_TIMEOUT))?;

        // A server that demands a login refuses the fixture's session.
        let needs_login = self.settings.iter().any(|line| line == "enforce.auth.enabled=true");
        let ensemble = ZooKeeperEnsemble { members };
        if !needs_login {
            ensemble.query(|member| member.admit(ADMITTED_PREFIXES))?;
        }
        Ok(ensemble)
    }
}

fn free_port() -> Result<u16, ServerError> {
    port::free_for("zookeeper", "127.0.0.1")
}

/// A ZooKeeper ensemble for a test. Dropping it kills its members and removes their directories.
///
/// The prefixes `redlock` and `due:lock` grant locks at once, as after
/// `LocksBuilder::init`. Any other prefix needs that call, or waits once.
#[derive(Debug)]
pub struct ZooKeeperEnsemble {
    members: Vec<ZooKeeperMember>,
}

impl ZooKeeperEnsemble {
    /// Starts 1 or 3 members on free ports of 127.0.0.1, and waits until they accept clients.
    ///
    /// # Errors
    /// As [`ZooKeeperOptions::start`].
    pub fn start(members: usize) -> Result<Self, ServerError> {
        Self::options().start(members)
    }

    /// Options to start an ensemble differently.
    pub fn options() -> ZooKeeperOptions {
        ZooKeeperOptions {
            tick: Duration::from_millis(200),
            longest_session: Duration::from_secs(60),
            settings: Vec::new(),
        }
    }

    /// The address of every member, `127.0.0.1:PORT`, in order.
    pub fn addresses(&self) -> Vec<String> {
        self.members.iter().map(ZooKeeperMember::address).collect()
    }

    /// `zookeeper://127.0.0.1:PORT,127.0.0.1:PORT`
    pub fn url(&self) -> String {
        format!("zookeeper://{}", self.addresses().join(","))
    }

    /// The member at `index`, counted from 0.
    ///
    /// # Panics
    /// If the index is out of range.
    pub fn member(&self, index: usize) -> &ZooKeeperMember {
        &self.members[index]
    }

    /// The number of members, including those that are not running.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Always false, because there is at least one member.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// The index of the leader, or of the only member. `None` if there is no leader now.
    pub fn leader(&self) -> Option<usize> {
        self.members
            .iter()
            .position(|member| matches!(member.mode().as_deref(), Some("leader" | "standalone")))
    }

    /// The names of the znodes directly below `path`, sorted. Empty if it does not exist.
    ///
    /// # Errors
    /// [`ServerError::Io`] if no member replies within a few seconds.
    pub fn children(&self, path: &str) -> Result<Vec<String>, ServerError> {
        let mut children = self.query(|member| member.children(path))?.unwrap_or_default();
        children.sort_unstable();
        Ok(children)
    }

    /// The data of the znode at `path`; `None` if it does not exist.
    ///
    /// # Errors
    /// As [`children`](Self::children), and if reading it requires credentials.
    pub fn data(&self, path: &str) -> Result<Option<Vec<u8>>, ServerError> {
        self.query(|member| member.data(path))
    }

    /// The paths of all ephemeral znodes, which end with the session of their client, sorted.
    ///
    /// # Errors
    /// As [`children`](Self::children).
    pub fn ephemerals(&self) -> Result<Vec<String>, ServerError> {
        let dump = self.query(|member| member.word("dump"))?;
        // The output lists sessions by number, and their znodes by path.
        let mut paths: Vec<_> =
            dump.lines().map(str::trim).filter(|line| line.starts_with('/')).map(str::to_owned).collect();
        paths.sort_unstable();
        Ok(paths)
    }

    /// Asks the members one after the other, starting with the leader, until one replies. After a
    /// kill this can take a moment.
    fn query<T>(
        &self,
        question: impl Fn(&ZooKeeperMember) -> Result<T, ServerError>,
    ) -> Result<T, ServerError> {
        let deadline = Instant::now() + START_TIMEOUT / 4;
        loop {
            let mut error = None;
            let leader = self.leader().unwrap_or(0);
            for index in (leader..self.members.len()).chain(0..leader) {
                match question(&self.members[index]) {
                    Ok(reply) => return Ok(reply),
                    // The other members would refuse it as well.
                    Err(ServerError::Io { source, server, action })
                        if source.kind() == std::io::ErrorKind::PermissionDenied =>
                    {
                        return Err(ServerError::Io { server, action, source });
                    }
                    Err(failed) => error = error.or(Some(failed)),
                }
            }

            if let Some(error) = error
                && Instant::now() >= deadline
            {
                return Err(error);
            }
            thread::sleep(Duration::from_millis(20));
        }
    }
}

/// The class path for ZooKeeper.
fn class_path() -> Option<String> {
    let homes = std::env::var_os("ZOOKEEPER_HOME").map(PathBuf::from);
    let mut places = homes.into_iter().chain(USUAL_JARS.iter().map(PathBuf::from));
    places.find_map(class_path_at)
}

/// The class path for one jar, or for the directory of a release.
fn class_path_at(place: PathBuf) -> Option<String> {
    if place.is_file() {
        // The manifest of the jar names its dependencies, except for a logger and the jars for TLS.
        let beside = ["slf4j-simple.jar", "netty-codec.jar", "netty-resolver.jar"];
        let beside = beside.iter().map(|jar| place.with_file_name(jar)).filter(|jar| jar.is_file());
        let all = std::iter::once(place.clone()).chain(beside).map(|jar| jar.display().to_string());
        return Some(all.collect::<Vec<_>>().join(":"));
    }

    let folder = [place.join("lib"), place].into_iter().find(|folder| has_zookeeper_jar(folder))?;
    Some(format!("{}/*", folder.display()))
}

fn has_zookeeper_jar(folder: &Path) -> bool {
    let Ok(files) = std::fs::read_dir(folder) else { return false };
    files.flatten().any(|file| {
        let name = file.file_name().to_string_lossy().into_owned();
        name.starts_with("zookeeper") && name.ends_with(".jar")
    })
}

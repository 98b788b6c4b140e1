//! The options that name the nodes. Most subcommands share them.

mod access;
mod local;
pub(crate) mod variables;

use std::env;
use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::time::Duration;

use redlock::config::Reader;
use redlock::node::MemoryStatus;
use redlock::{BuildError, Holding, Locks, LocksBuilder, Readable, Ttl};

use crate::duration;
use crate::exit::CliError;
use crate::hints;
use crate::log;
use crate::parse::{self, Lenient};
use crate::supervise::Margins;

/// The library's default `maxExpiration`.
pub(crate) const DEFAULT_MAX_TTL: Duration = Duration::from_secs(30);

/// How long the shutdown of a client waits for its last releases.
pub(crate) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// The variable that stands for `--max-ttl`.
const MAX_EXPIRATION: &str = "REDLOCK_MAX_EXPIRATION";

/// The variable that stands for `--trust-aof`.
const TRUST_AOF: &str = "REDLOCK_TRUST_AOF";

/// The help of `--nodes`, with the schemes that this build has.
fn nodes_help() -> String {
    let forms = [
        ("redis://[user@]host[:port][/db]", true),
        ("rediss:// for TLS", cfg!(any(feature = "tls", feature = "tls-aws-lc-rs"))),
        ("unix:///path", true),
        ("memcached://host:port", cfg!(feature = "memcached")),
        ("etcd://host:port,...", cfg!(feature = "etcd")),
        ("zookeeper://host:port,...", cfg!(feature = "zookeeper")),
        ("file:///directory", true),
    ];

    let built_in: Vec<_> =
        forms.into_iter().filter_map(|(form, is_built)| is_built.then_some(form)).collect();
    format!("The nodes, without passwords and separated by commas: {}", built_in.join(", "))
}

/// Names the nodes.
#[derive(Debug, clap::Args)]
pub(crate) struct Source {
    #[arg(long, value_name = "URL,...", conflicts_with = "config", help = nodes_help())]
    nodes: Option<String>,
    /// The clients' configuration file
    ///
    /// A lock has the key PREFIX:NAME, so prefix a with name b:c is the same lock as prefix a:b
    /// with name c.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// A file with the password for all nodes that have none in their URL or in the configuration
    ///
    /// The file is read for each new connection, so the password can change. REDLOCK_PASSWORD_FILE
    /// names such a file too. The password can also be in REDLOCK_PASSWORD, which the command that
    /// runs under a lock does not inherit. A password in a URL of --nodes is refused,
    /// because other users can read it there.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// The number of this list of nodes (nodeSet), if `redlock nodes` has changed it
    /// [default: from the configuration, or 0]
    #[arg(long, value_name = "NUMBER", value_parser = Lenient(clap::value_parser!(u64)))]
    node_set: Option<u64>,
    /// Accept a Redis or memcached that evicts keys, and so can lose locks when its memory is full
    #[arg(long)]
    allow_eviction: bool,
    /// Let a Redis with `appendfsync always` grant locks immediately after a restart (trustAof)
    ///
    /// The default is REDLOCK_TRUST_AOF (true or false), or else the value in the configuration
    /// file. Set it on every client: one without it starts a quarantine if it reaches a restarted
    /// server first. `redlock doctor` shows what the servers need.
    #[arg(long)]
    trust_aof: bool,
    /// The longest TTL of any client (maxExpiration): 30s, 1m30s; a plain number is seconds
    ///
    /// The default is REDLOCK_MAX_EXPIRATION, or else the value in the configuration file. With
    /// only a list of nodes it is read from them. They forget it if all of them restart, so a lock
    /// is then valid for at most 30 s after each renewal, whatever its TTL.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    max_ttl: Option<Duration>,
}

impl Source {
    /// The nodes of `--nodes` or `--config`, or else of the environment.
    pub(crate) fn builder(&self) -> Result<LocksBuilder, CliError> {
        let builder = self.configured()?.ok_or_else(|| {
            let nothing = "no nodes: give --nodes or --config, or set REDLOCK_CONFIG or REDLOCK_NODES";
            CliError::Misconfigured(nothing.to_owned())
        })?;
        show_warnings(&builder);
        Ok(builder)
    }

    /// The builder with all options and variables applied. `None` if nothing names any nodes.
    fn configured(&self) -> Result<Option<LocksBuilder>, CliError> {
        variables::record_unused(self.unused_variables(false));
        // The library logs them if it reads the environment.
        if !log::is_on() || self.has_node_option() {
            variables::warn();
        }

        if !self.is_file() {
            hints::record_source("the list of nodes");
        }

        let Some(builder) = self.read_configuration()? else { return Ok(None) };
        let mut builder = self.with_access(builder);
        if self.allow_eviction {
            builder = builder.allow_eviction(true);
        }
        if let Some(number) = self.node_set {
            builder = builder.node_set(number);
        }
        Ok(Some(builder))
    }

    /// Reads the list, the file or the environment, and overrides its trustAof and maxExpiration if
    /// they are stated.
    fn read_configuration(&self) -> Result<Option<LocksBuilder>, CliError> {
        let reader = self.reader()?;
        let config = match (&self.nodes, &self.config) {
            (Some(list), _) => reader.nodes(list, "--nodes").map(Some),
            (None, Some(file)) => reader.file(file).map(Some),
            (None, None) => reader.env(),
        };
        let Some(mut config) = config.map_err(BuildError::from)? else { return Ok(None) };

        if let Some(list) = &self.nodes {
            access::refuse_password(list)?;
        }

        if let Some((trust_aof, origin)) = self.stated_trust_aof()? {
            config = config.with_trust_aof(trust_aof, origin).map_err(BuildError::from)?;
        }

        if let Some(max) = self.stated_max_ttl()? {
            config = config.with_max_ttl(max).map_err(BuildError::from)?;
        }

        let builder = config.into_builder()?;
        Ok(Some(if self.reads_max_ttl() { builder.max_ttl_from_nodes() } else { builder }))
    }

    /// The value of `--max-ttl` or of its variable.
    pub(crate) fn stated_max_ttl(&self) -> Result<Option<Duration>, CliError> {
        if self.max_ttl.is_some() {
            return Ok(self.max_ttl);
        }

        let Some(text) = env::var_os(MAX_EXPIRATION) else { return Ok(None) };
        match duration::parse(&text.to_string_lossy()) {
            Ok(max_ttl) => Ok(Some(max_ttl)),
            Err(why) => Err(CliError::Misconfigured(format!("{MAX_EXPIRATION}: {why}"))),
        }
    }

    /// The value of `--trust-aof` or of its variable, and the name of the one that has set it.
    fn stated_trust_aof(&self) -> Result<Option<(bool, &'static str)>, CliError> {
        if self.trust_aof {
            return Ok(Some((true, "--trust-aof")));
        }

        let Some(text) = env::var_os(TRUST_AOF) else { return Ok(None) };
        match parse::boolean(&text) {
            Some(value) => Ok(Some((value, TRUST_AOF))),
            None => Err(CliError::Misconfigured(format!("{TRUST_AOF}: expected true, false, 1 or 0"))),
        }
    }

    /// Whether the longest TTL is read from the nodes, because no option, variable or file states
    /// it.
    pub(crate) fn reads_max_ttl(&self) -> bool {
        !self.is_file() && matches!(self.stated_max_ttl(), Ok(None))
    }

    /// Whether an option names the nodes. Otherwise the library reads the environment.
    fn has_node_option(&self) -> bool {
        self.nodes.is_some() || self.config.is_some()
    }

    /// Whether the nodes come from a file. A file also has the settings that all clients must agree
    /// on, a list of URLs does not.
    fn is_file(&self) -> bool {
        self.config.is_some() || (self.nodes.is_none() && env::var_os("REDLOCK_CONFIG").is_some())
    }
}

/// Shows the warnings about suspicious settings, which may explain why the client then fails to
/// start. With `--log`, the library has logged them already.
pub(crate) fn show_warnings(builder: &LocksBuilder) {
    if log::is_on() {
        return;
    }

    for warning in builder.warnings() {
        log::warn(format_args!("warning: {}; {}", warning.text(), warning.advice().unwrap_or_default()));
    }
}

/// [`Source`] or `--local`, for subcommands that take or inspect locks.
#[derive(Debug, clap::Args)]
pub(crate) struct LockSource {
    #[command(flatten)]
    source: Source,
    /// Lock only between the processes of this user on this machine; no nodes are required
    ///
    /// A reboot frees all these locks. Fencing tokens keep increasing unless the clock was set
    /// back.
    #[arg(long, conflicts_with_all = ["nodes", "config", "allow_eviction", "trust_aof", "max_ttl"])]
    local: bool,
    /// How long the nodes keep the lock without renewal: 30s, 500ms; a plain number is seconds
    /// [default: from the configuration]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    ttl: Option<Duration>,
}

impl LockSource {
    /// The configured locks, with the TTL of `--ttl` if it is given.
    pub(crate) fn builder(&self) -> Result<LocksBuilder, CliError> {
        let builder = self.quiet_builder()?;
        show_warnings(&builder);
        Ok(builder)
    }

    /// As [`builder`](Self::builder), for a caller that reports the builder's warnings itself.
    pub(crate) fn quiet_builder(&self) -> Result<LocksBuilder, CliError> {
        let builder = if self.local {
            variables::record_unused(self.source.unused_variables(true));
            variables::warn();
            hints::record_source("--local");

            // The reader refuses the variables that contradict this directory.
            let config = Reader::new().nodes(&local::directory()?.address(), "--local");
            config.map_err(BuildError::from)?.into_builder()?
        } else {
            // There is no default. Two machines that are not configured would otherwise both
            // believe that they hold the lock.
            self.source.configured()?.ok_or_else(|| {
                let nothing = "nothing is configured: give --nodes or --config, or set REDLOCK_CONFIG or \
                               REDLOCK_NODES; to lock on this machine only, use --local";
                CliError::Misconfigured(nothing.to_owned())
            })?
        };
        Ok(match self.ttl {
            // Local locks have no other clients to agree with on the longest TTL.
            Some(ttl) if self.local => builder.ttl(ttl).max_ttl(ttl),
            Some(ttl) => builder.ttl(ttl),
            None => builder,
        })
    }

    /// Says under which key prefix a query has found nothing. A file can have another prefix than
    /// URLs, so an operator can easily miss a holder. Local locks have one prefix, and no note.
    ///
    /// Only a terminal gets the advice, because scripts search the output.
    pub(crate) fn prefix_note(&self, out: &impl IsTerminal) -> Option<String> {
        if self.local {
            return None;
        }

        let (fact, advice) = if self.source.is_file() {
            ("Only the file's key prefix was checked.", "Clients with URLs have the prefix \"redlock\".")
        } else {
            (
                "Only the key prefix \"redlock\" was checked.",
                "A file can set another one, so pass --config if the clients use a file.",
            )
        };
        Some(if out.is_terminal() { format!("{fact} {advice}") } else { fact.to_owned() })
    }

    /// Prints the [note](Self::prefix_note) on stderr if that is a terminal. Finding nothing is
    /// normal in a cron job, and cron would mail the note each time.
    pub(crate) fn report_prefix(&self) {
        let stderr = io::stderr();
        if stderr.is_terminal()
            && let Some(note) = self.prefix_note(&stderr)
        {
            log::info(note);
        }
    }

    /// Raises the longest TTL of local locks, which have no other clients to agree with, to cover
    /// this minimum hold time or takeover delay. A waiter that sees the directory removed then
    /// waits for that time too.
    pub(crate) fn allow_extra_time(&self, builder: LocksBuilder, time: Duration) -> LocksBuilder {
        if !self.local {
            return builder;
        }

        let ttl = self.ttl.unwrap_or(DEFAULT_MAX_TTL);
        let builder = builder.max_ttl(ttl.saturating_add(time).clamp(DEFAULT_MAX_TTL, Ttl::MAX));

        // `revoke --force` would wait for all of that time. An invalid TTL is reported at the start.
        match Ttl::new(ttl) {
            Ok(ttl) => builder.max_validity(ttl),
            Err(_) => builder,
        }
    }

    /// Says what keeps a lock, with a command that can be pasted.
    pub(crate) fn explain(&self, holding: &Holding) -> Option<String> {
        holding.why().map(|why| self.complete_advice(why))
    }

    /// Adds the options for these nodes to the command with which a text advises freeing a lock.
    pub(crate) fn complete_advice(&self, text: impl ToString) -> String {
        let Source { nodes, config, password_file, node_set, allow_eviction, trust_aof, max_ttl } =
            &self.source;
        let path = |path: &PathBuf| path.display().to_string();
        let values = [
            ("--nodes", nodes.clone()),
            ("--config", config.as_ref().map(path)),
            ("--password-file", password_file.as_ref().map(path)),
            ("--node-set", node_set.map(|number| number.to_string())),
            ("--max-ttl", max_ttl.map(|time| format!("{}ms", time.as_millis()))),
        ];

        let flags =
            [(" --local", self.local), (" --allow-eviction", *allow_eviction), (" --trust-aof", *trust_aof)];
        let mut options: String =
            flags.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag)).collect();
        for (option, value) in values {
            let Some(value) = value else { continue };
            options += &format!(" {option} {}", Readable(&shlex::try_quote(&value).unwrap_or_default()));
        }
        text.to_string().replace("`redlock revoke --force", &format!("`redlock revoke{options} --force"))
    }

    /// Waits for a lock or a leadership, or returns `None` once the longest TTL must be read again:
    /// the nodes were down at the start, or were initialised since. That never happens if an
    /// option or a variable states the value. `is_outdated` must send no request.
    pub(crate) async fn unless_outdated<T>(
        &self,
        is_outdated: impl Fn() -> bool,
        wait: impl Future<Output = T>,
    ) -> Option<T> {
        let outdated = async {
            loop {
                tokio::time::sleep(Duration::from_millis(500)).await;
                if is_outdated() {
                    return;
                }
            }
        };

        tokio::select! {
            biased;
            result = wait => Some(result),
            () = outdated, if !self.local && matches!(self.source.stated_max_ttl(), Ok(None)) => None,
        }
    }

    /// The margins of a command under these locks. A `grace` that only suits the whole TTL is
    /// shortened if the validity is shorter than that.
    pub(crate) fn margins(&self, locks: &Locks, grace: Option<Duration>) -> Result<Margins, CliError> {
        let valid = locks.ttl();

        // A file's `expiration` may be longer than the validity, and has then raised the limit.
        let may_be_capped = valid == DEFAULT_MAX_TTL && self.source.is_file();
        let ttl = self.ttl.unwrap_or(if may_be_capped { locks.max_ttl() } else { valid });
        let requested = Margins::new(ttl, grace).map_err(CliError::Usage)?;
        if let Ok(margins) = Margins::new(valid, grace) {
            return Ok(margins);
        }

        let grace = Margins::max_grace(valid);
        log::info(format_args!(
            "--grace is shortened from {:?} to {grace:?}: without --max-ttl or {MAX_EXPIRATION}, a lock is \
             valid for {valid:?} after each renewal",
            requested.grace
        ));
        Margins::new(valid, Some(grace)).map_err(CliError::Usage)
    }
}

/// Whether a quorum stores a longer maxExpiration than this client has. If some markers do and none
/// agrees with the client, the stores without markers count towards that quorum.
pub(crate) fn has_longer_max_ttl(locks: &Locks) -> bool {
    let statuses: Vec<_> = locks.nodes().iter().map(|node| node.memory_status()).collect();
    let stored: Vec<_> = statuses.iter().copied().filter_map(stored_max_ttl).collect();
    let longer = stored.iter().filter(|&&max_ttl| max_ttl > locks.max_ttl()).count();
    if longer == 0 || stored.contains(&locks.max_ttl()) {
        return longer >= locks.quorum().size();
    }

    let unguarded = statuses.iter().filter(|&&status| status == MemoryStatus::Unguarded).count();
    longer + unguarded >= locks.quorum().size()
}

/// The number of nodes that store another longest TTL than this client has. Sends no request.
pub(crate) fn count_other_max_ttl(locks: &Locks) -> usize {
    let stored = locks.nodes().iter().filter_map(|node| stored_max_ttl(node.memory_status()));
    stored.filter(|&max_ttl| max_ttl != locks.max_ttl()).count()
}

/// The longest TTL in a node's marker, or in the marker that it had before it lost its data.
pub(crate) fn stored_max_ttl(status: MemoryStatus) -> Option<Duration> {
    match status {
        MemoryStatus::Marked(marker) => Some(marker.node_set.max_ttl),
        MemoryStatus::Unmarked(Some(earlier)) => Some(earlier.max_ttl),
        _ => None,
    }
}

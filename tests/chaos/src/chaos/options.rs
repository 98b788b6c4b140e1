//! The options of a run, and their defaults.

use std::ffi::OsString;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::EnumValueParser;
use clap::{Args, ValueEnum as _, value_parser};
use redlock::backend::redis::RedisConfig;

use crate::fault::{self, Course, FaultKind, Plan, Scope, sizing};
use crate::fleet::{self, Fleet, UrlFleet};
use crate::program::DockerRun;
use crate::text::option_value;
use crate::value::{Lenient, duration, items, normalise, one_of};

/// The default faults for a program. Plain Redlock promises to survive them.
const BASIC_FAULTS: [FaultKind; 9] = [
    FaultKind::Kill,
    FaultKind::Pause,
    FaultKind::Partition,
    FaultKind::ClientKill,
    FaultKind::ClientPause,
    FaultKind::Stall,
    FaultKind::LateGrant,
    FaultKind::LateRelease,
    FaultKind::ClientStop,
];
const MIN_HANDOVERS: usize = 20;
/// The length of a run without --for. A program may need longer.
pub(super) const DEFAULT_LENGTH: Duration = Duration::from_secs(60);

const KINDS: &str = "\
The faults to inject, separated by commas
[default: kill,pause,partition,client-kill,client-pause,stall,late-grant,late-release,client-stop;
with --fleet sentinel, promote in place of kill; without a PROGRAM: all]

kill          a node restarts with its data
pause         a node freezes
outage        some nodes stay down while another one restarts
amnesia       a node restarts empty
power         a node restarts without its last second of writes
flush         a node is emptied
promote       a failover: a lagging replica replaces a node
switchover    a planned failover by sentinels: the old master still accepts writes
replica       a replica follows a node
backup        all nodes are backed up
full          a node is out of memory
clock, slew   a node's clock jumps, or drifts by up to 8 %
partition     the network blocks messages, or clients reach different nodes
delay, reset  the network delays messages, or resets connections
reply-lost    a request arrives, but its reply does not
client-kill   all processes of a client are killed
client-pause  all processes of a client freeze
client-stop   a PROGRAM's main process gets SIGTERM, and SIGKILL 10 s later
stall         a PROGRAM freezes between two commands
late-grant    a PROGRAM gets a granting reply after the TTL
late-release  a PROGRAM's release arrives when the next holder has the lock
all           every fault that the fleet supports";

#[derive(Debug, Clone, Args)]
pub struct Options {
    /// The program to test, with its arguments, or `docker run [OPTIONS] IMAGE`. Without one,
    /// built-in clients test this library
    #[arg(last = true, conflicts_with_all = ["tasks", "names", "no_election", "without"])]
    pub program: Vec<OsString>,
    /// The faults to inject, separated by commas; --help lists them
    #[arg(long, value_parser = Lenient(fault_list), value_name = "KINDS", long_help = KINDS)]
    faults: Vec<FaultList>,
    /// How many nodes fail together [default: mixed; majority for a PROGRAM if nodes lose data]
    #[arg(long, value_parser = Lenient(EnumValueParser::<Scope>::new()))]
    scope: Option<Scope>,
    /// The number of clients [default: 3; without a PROGRAM: 8]
    #[arg(long, value_name = "N", value_parser = Lenient(value_parser!(u32).range(1..=64)))]
    clients: Option<u32>,
    /// How long to inject faults [default: until each fault is tested; without a PROGRAM: 60s]
    ///
    /// A complete run takes about 80 s with a TTL of 2 s, 3 min with 10 s, and 8 min with 30 s.
    #[arg(long = "for", value_name = "DURATION", value_parser = duration)]
    pub length: Option<Duration>,
    /// The TTL of the locks. The length of the faults depends on it
    /// [default: 2s; with --fleet sentinel: 5s]
    ///
    /// Without this option, the faults grow to fit a longer validity that the PROGRAM reports at
    /// startup.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    ttl: Option<Duration>,
    /// The seed of the fault schedule [default: random]
    #[arg(long, value_parser = Lenient(str::parse::<u64>))]
    pub seed: Option<u64>,
    /// The minimum number of handovers under faults for a conclusive run [default: 20]
    #[arg(long, value_name = "N", value_parser = Lenient(str::parse::<usize>))]
    min_handovers: Option<usize>,
    /// End the faults once the run is conclusive and has this many handovers under faults
    #[arg(long, value_name = "N", value_parser = Lenient(str::parse::<usize>))]
    pub until_handovers: Option<usize>,
    /// End the faults at the first violation
    #[arg(long)]
    pub fail_fast: bool,

    /// A shell command that tests your data after the run. A failure is a violation
    #[arg(long, value_name = "CMD", requires = "program", help_heading = "Your program")]
    pub check: Option<String>,
    /// How long --check may take
    #[arg(long, default_value = "5m", value_name = "DURATION", value_parser = duration, help_heading = "Your program")]
    pub check_timeout: Duration,
    /// How long to wait for a hold at the start, and again after the faults
    #[arg(long, default_value = "30s", value_name = "DURATION", value_parser = duration, help_heading = "Your program")]
    pub timeout: Duration,
    /// Require that each job starts at most once in this period, which must be at least two TTLs
    #[arg(long, value_name = "DURATION", value_parser = duration, requires = "program", help_heading = "Your program")]
    pub once_per: Option<Duration>,
    /// Copy the program's output to stderr
    #[arg(long, requires = "program", help_heading = "Your program")]
    pub show_output: bool,
    /// The IPv4 address on which the proxies and the report endpoint listen
    ///
    /// A container in a Docker network needs the gateway of that network, such as 172.17.0.1.
    /// Anyone who can reach the address can use the nodes during the run.
    #[arg(long, default_value_t = Ipv4Addr::LOCALHOST, value_name = "IP", help_heading = "Your program")]
    #[arg(value_parser = Lenient(str::parse::<Ipv4Addr>))]
    pub listen: Ipv4Addr,

    /// process (local Redis), docker, sentinel, memcached, etcd, zookeeper, file, or URLs of
    /// running Redis servers
    ///
    /// sentinel is one master with two replicas and three sentinels.
    /// URLs are separated by commas. With them, only the network and the clients fail.
    #[arg(long, default_value = "process", value_name = "KIND|URLS", value_parser = fleet_name, help_heading = "Nodes")]
    pub fleet: String,
    /// The number of nodes [default: 5; etcd and zookeeper: 3; sentinel and file: 1]
    #[arg(long, value_name = "N", value_parser = Lenient(value_parser!(u32).range(1..=9)), help_heading = "Nodes")]
    nodes: Option<u32>,
    /// The maxExpiration of clients that use this library [default: the TTL]
    #[arg(long, value_name = "DURATION", value_parser = duration, help_heading = "Nodes")]
    pub(super) max_ttl: Option<Duration>,

    /// Print the result as JSON
    #[arg(long, help_heading = "Output")]
    pub json: bool,
    /// The HTML report [default: chaos-SEED.html]
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    pub report: Option<PathBuf>,
    /// Also write all events, as JSON lines
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    pub history: Option<PathBuf>,

    /// The number of tasks in each client
    #[arg(long, default_value_t = 2, value_name = "N", help_heading = "Built-in clients")]
    #[arg(value_parser = Lenient(value_parser!(u32).range(1..=16)))]
    pub tasks: u32,
    /// The number of contended locks
    #[arg(long, default_value_t = 3, value_name = "N", help_heading = "Built-in clients")]
    #[arg(value_parser = Lenient(value_parser!(u32).range(1..=1_000)))]
    pub names: u32,
    /// Leave out the leader election
    #[arg(long, help_heading = "Built-in clients")]
    pub no_election: bool,
    /// Disable a safeguard of the library, such as quarantine
    #[arg(long, value_name = "SWITCH", hide_possible_values = true, help_heading = "Built-in clients")]
    #[arg(value_parser = one_of(redlock::Protections::NAMES))]
    pub without: Option<String>,
}

/// URLs keep their case, because they may contain passwords.
fn fleet_name(text: &str) -> Result<String, !> {
    if !text.contains("://") {
        return Ok(normalise(text));
    }

    Ok(items(text).map(normalise_scheme).collect::<Vec<_>>().join(","))
}

fn normalise_scheme(url: &str) -> String {
    match url.split_once("://") {
        Some((scheme, rest)) => format!("{}://{rest}", normalise(scheme)),
        None => url.to_owned(),
    }
}

/// The value of one `--faults`. The alias keeps clap from treating the words as separate values.
type FaultList = Vec<Faults>;

fn fault_list(text: &str) -> Result<FaultList, String> {
    let list: FaultList = items(text).map(str::parse).collect::<Result<_, _>>()?;
    if list.is_empty() { Err("expected at least one fault, such as kill".to_owned()) } else { Ok(list) }
}

/// One word of `--faults`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Faults {
    All,
    One(FaultKind),
}

impl Faults {
    const fn name(self) -> &'static str {
        match self {
            Self::All => "all",
            Self::One(kind) => kind.name(),
        }
    }
}

impl std::str::FromStr for Faults {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "all" { Ok(Self::All) } else { text.parse().map(Self::One) }
    }
}

impl Options {
    /// Finds mistakes before the run rather than after it.
    pub(super) fn validate(&self) -> Result<(), String> {
        // The parser drops a `--` that nothing follows, as in `redlock-chaos -- $UNSET`.
        if !self.has_program() && std::env::args_os().any(|word| word == "--") {
            return Err("expected a PROGRAM after `--`; omit `--` to test the built-in clients".to_owned());
        }

        if self.ttl() < Duration::from_millis(10) || self.longest_ttl() < self.ttl() {
            return Err("--ttl must be at least 10ms, and at most --max-ttl".to_owned());
        }
        if self.once_per.is_some_and(|period| period < 2 * self.ttl()) {
            return Err(
                "--once-per must be at least twice --ttl, because the rule tolerates a start that is one TTL \
                 early; lower --ttl"
                    .to_owned(),
            );
        }

        for file in self.report.iter().chain(&self.history) {
            if file.is_dir() || !Path::new(".").join(file).parent().is_some_and(Path::is_dir) {
                return Err(format!(
                    "cannot write {}: expected a file in an existing directory",
                    file.display()
                ));
            }
        }

        self.validate_listen()?;
        DockerRun::parse(&self.program)?.map_or(Ok(()), |run| run.validate(self.listen))
    }

    fn validate_listen(&self) -> Result<(), String> {
        let address = self.listen;
        let expected = "expected one address of this machine, such as that of Docker's bridge";

        // These can be bound, but clients cannot connect to them.
        if address.is_unspecified() || address.is_multicast() || address.is_broadcast() {
            return Err(format!("--listen {address}: {expected}"));
        }

        TcpListener::bind((address, 0))
            .map(drop)
            .map_err(|error| format!("--listen {address}: {error}; {expected}"))
    }

    pub(super) fn has_program(&self) -> bool {
        !self.program.is_empty()
    }

    pub(super) fn draw_seed(&self) -> u64 {
        self.seed.unwrap_or_else(|| rand::random::<u32>().into())
    }

    pub(super) fn course(&self) -> Course {
        if self.length.is_some() { Course::Limited } else { Course::Complete }
    }

    pub(super) fn kinds(&self, fleet: &dyn Fleet) -> Result<Vec<FaultKind>, String> {
        let kinds: Vec<_> = FaultKind::ALL.into_iter().filter(|&kind| self.is_chosen(kind, fleet)).collect();
        if !self.has_program()
            && let Some(kind) = kinds.iter().find(|kind| kind.needs_program())
        {
            return Err(format!("the fault `{kind}` needs a PROGRAM; name one after `--`"));
        }

        fault::check(fleet, &kinds)?;
        Ok(kinds)
    }

    fn is_chosen(&self, kind: FaultKind, fleet: &dyn Fleet) -> bool {
        let named = self.faults.concat();
        if named.contains(&Faults::One(kind)) {
            return true;
        }

        let lacks_program = kind.needs_program() && !self.has_program();
        if lacks_program || !fault::possible(fleet).contains(&kind) {
            return false;
        }
        if !named.is_empty() {
            return named.contains(&Faults::All);
        }

        !self.has_program() || is_basic(kind, fleet)
    }

    pub(super) fn scope(&self, kinds: &[FaultKind]) -> Result<Scope, String> {
        let moves_clocks = kinds.iter().any(|kind| kind.moves_clock());
        let loses_data = kinds.iter().any(|kind| kind.loses_data());

        match self.scope {
            Some(Scope::Majority) if moves_clocks => {
                Err("clock and slew hit only a minority; name other --faults for --scope majority".to_owned())
            }
            Some(scope) => Ok(scope),
            // A minority that loses data rarely breaks a lock, so a short run would pass by luck.
            None if self.has_program() && loses_data && !moves_clocks => Ok(Scope::Majority),
            None => Ok(Scope::Mixed),
        }
    }

    /// A program often has only one lock, and each fault of its holder blocks that for a TTL.
    pub(super) fn fault_interval(&self, ttl: Duration) -> Duration {
        let shortest = Duration::from_millis(200);
        if self.has_program() { ttl.max(shortest) } else { (ttl / 2).clamp(shortest, Duration::from_secs(2)) }
    }

    pub(super) fn nodes(&self) -> usize {
        self.nodes.map_or_else(|| fleet::nodes_by_default(&self.fleet), |nodes| nodes as usize)
    }

    pub(super) fn clients(&self) -> usize {
        self.clients.unwrap_or(if self.has_program() { 3 } else { 8 }) as usize
    }

    pub(super) fn ttl(&self) -> Duration {
        self.ttl.unwrap_or(Duration::from_secs(if self.fleet == "sentinel" { 5 } else { 2 }))
    }

    pub(super) const fn has_fixed_ttl(&self) -> bool {
        self.ttl.is_some()
    }

    /// The longer TTL that a reported validity needs, if the other options allow it.
    pub(super) fn fitted_ttl(&self, validity: Duration) -> Option<Duration> {
        let limit = self.length.map_or(sizing::MAX_AWAITED_VALIDITY, |length| length / sizing::MIN_RUN_TTLS);
        self.fitted_ttl_within(validity, limit)
    }

    /// The same for a run that has room for a TTL up to `limit`.
    pub(super) fn fitted_ttl_within(&self, validity: Duration, limit: Duration) -> Option<Duration> {
        let max_ttl = self.max_ttl.unwrap_or(Duration::MAX);
        if self.has_fixed_ttl() || validity > max_ttl {
            return None;
        }

        let ttl = sizing::longer_ttl(self.ttl(), validity)?.min(max_ttl);
        let fits_run = ttl <= limit;
        let fits_period = self.once_per.is_none_or(|period| ttl <= period / 2);

        (fits_run && fits_period).then_some(ttl)
    }

    pub(super) fn longest_ttl(&self) -> Duration {
        self.max_ttl.unwrap_or(self.ttl())
    }

    pub(super) fn min_handovers(&self) -> usize {
        self.min_handovers.unwrap_or(self.until_handovers.unwrap_or(MIN_HANDOVERS).clamp(1, MIN_HANDOVERS))
    }

    /// The shell command that repeats the schedule of this run.
    pub(super) fn command(&self, plan: &Plan) -> String {
        let faults: Vec<_> = self.faults.iter().flatten().copied().map(Faults::name).collect();
        // URLs may contain passwords.
        let fleet = if self.uses_existing_servers() { "URLS" } else { &self.fleet };

        let options = [
            ("seed", Some(plan.seed.to_string())),
            ("for", self.length.map(option_value)),
            ("ttl", Some(option_value(plan.ttl))),
            ("timeout", self.has_program().then(|| option_value(self.timeout))),
            ("once-per", self.once_per.map(option_value)),
            ("max-ttl", self.max_ttl.map(option_value)),
            ("fleet", (fleet != "process").then(|| fleet.to_owned())),
            ("listen", (self.listen != Ipv4Addr::LOCALHOST).then(|| self.listen.to_string())),
            ("nodes", self.nodes.map(|nodes| nodes.to_string())),
            ("clients", self.clients.map(|clients| clients.to_string())),
            ("faults", (!faults.is_empty()).then(|| faults.join(","))),
            ("scope", self.scope.and_then(|scope| Some(scope.to_possible_value()?.get_name().to_owned()))),
            ("min-handovers", self.min_handovers.map(|count| count.to_string())),
            ("until-handovers", self.until_handovers.map(|count| count.to_string())),
            ("tasks", (!self.has_program()).then(|| self.tasks.to_string())),
            ("names", (!self.has_program()).then(|| self.names.to_string())),
            ("without", self.without.clone()),
            ("check", self.check.as_deref().map(quoted)),
        ];

        let flags = [
            ("--no-election", self.no_election),
            ("--fail-fast", self.fail_fast),
            ("--", self.has_program()),
        ];

        let mut words = vec!["redlock-chaos".to_owned()];
        words.extend(options.into_iter().filter_map(|(name, value)| Some(format!("--{name} {}", value?))));
        words.extend(flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag.to_owned()));
        words.extend(self.program.iter().map(|word| quoted(&word.to_string_lossy())));
        words.join(" ")
    }

    /// The key prefix of the built-in clients.
    pub(super) fn prefix(&self) -> &'static str {
        if self.uses_existing_servers() { UrlFleet::PREFIX } else { RedisConfig::DEFAULT_PREFIX }
    }

    pub(super) fn uses_existing_servers(&self) -> bool {
        self.fleet.contains("://")
    }
}

fn is_basic(kind: FaultKind, fleet: &dyn Fleet) -> bool {
    // The purpose of sentinels is to replace a master that was killed.
    match kind {
        FaultKind::Kill => fleet.sentinels().is_none(),
        FaultKind::Promote => fleet.sentinels().is_some(),
        _ => BASIC_FAULTS.contains(&kind),
    }
}

/// Quotes a word for a shell. Reports are passed around, so the login of a URL is hidden.
fn quoted(word: &str) -> String {
    let mut parts = word.split("://");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let authority = part.split(['/', ' ']).next().unwrap_or_default();
        text += &match authority.rfind('@') {
            Some(at) => format!("://LOGIN{}", &part[at..]),
            None => format!("://{part}"),
        };
    }

    // Only a NUL cannot be quoted, and no argument contains one.
    shlex::try_quote(&text).unwrap_or_default().into_owned()
}

#[cfg(test)]
pub(super) mod tests {
    use clap::FromArgMatches as _;

    use super::*;

    pub(in crate::chaos) fn parse(arguments: &[&str]) -> Options {
        let command = Options::augment_args(clap::Command::new("test").no_binary_name(true));
        Options::from_arg_matches(&command.try_get_matches_from(arguments).unwrap()).unwrap()
    }

    #[test]
    fn case_and_padding_do_not_change_values() {
        let plain = "--for=5m --ttl=30s --faults=kill,client-pause --scope=minority --fleet=sentinel --nodes=1 \
                     --seed=7 --min-handovers=3 --listen=127.0.0.2 --without=quarantine";
        for (flag, value) in plain.split(' ').map(|option| option.split_once('=').unwrap()) {
            for end in ["", " ", "\r", ",", ", \r\n"] {
                let typed = value.to_uppercase().replace(',', ", ") + end;
                assert_eq!(format!("{:?}", parse(&[flag, &typed])), format!("{:?}", parse(&[flag, value])));
            }
        }
        assert_eq!(parse(&["--fleet", "Sentinel "]).ttl(), Duration::from_secs(5));
    }

    #[test]
    fn ttl_grows_only_within_the_other_options() {
        for (option, validity, expected) in [
            ("--json", 9_890, Some(10_000)),
            ("--json", 10_000, Some(10_000)),
            ("--json", 29_400, Some(30_000)),
            ("--json", 300, None),
            ("--json", 2_001, None),
            ("--json", u64::MAX, None),
            ("--ttl=2", 9_890, None),
            ("--for=39", 9_890, None),
            ("--once-per=19", 9_890, None),
            ("--max-ttl=5", 9_890, None),
            ("--max-ttl=4500ms", 4_400, Some(4_500)),
        ] {
            let ttl = parse(&[option, "--", "program"]).fitted_ttl(Duration::from_millis(validity));
            assert_eq!(ttl, expected.map(Duration::from_millis), "{option}, valid {validity}");
        }
    }

    #[test]
    fn urls_keep_their_passwords() {
        let options = parse(&["--fleet", "REDIS://App:SeCret@a, redis://b,\r\n"]);
        assert_eq!(options.fleet, "redis://App:SeCret@a,redis://b");
    }

    #[test]
    fn the_command_of_a_run_hides_logins_in_urls() {
        let quoted = quoted("psql postgres://app:p@ss@db/x redis://cache a@b");
        assert_eq!(quoted, "'psql postgres://LOGIN@db/x redis://cache a@b'");
    }
}

//! What the third release, 733ac8c, has added.

use std::str::FromStr;

use redlock::config::{InvalidDuration, Reader, parse_duration};
use redlock::node::{
    Blocker, LockMode, NamePage, PeriodRecord, PeriodRequest, PeriodWrite, QueuePlace, ReaderEntry,
    RevokeRequest, Ticket,
};
use redlock::{
    Credentials, Inspector, InvalidToken, ListError, Occupancy, Period, PeriodError, Readiness, RevokeError,
};

use super::*;

/// A future that borrows nothing, and can be spawned.
trait Owned<T>: Future<Output = T> + Send + 'static {}
impl<F: Future + Send + 'static> Owned<F::Output> for F {}

functions! {
    BlockingLock {
        fn shared(self) -> BlockingLock;
        fn once_per(self, period: Duration) -> BlockingLock;
        fn reset_period(&self) -> Result<Option<Period>, AcquireError>;
    }
    BlockingLocks {
        fn period(&self, name: impl AsRef<[u8]>) -> Result<Option<Period>, PeriodError>;
        fn periods(&self) -> Result<Vec<Period>, PeriodError>;
    }
    Blocker { fn name(&self) -> &LockName; }
    Config { fn with_max_ttl(self, max: Duration) -> Result<Config, InvalidTtl>; }
    Credentials {
        fn new(password: impl Into<String>) -> Credentials;
        fn username(self, username: impl Into<String>) -> Credentials;
        fn valid_for(self, remaining: Duration) -> Credentials;
    }
    Election { fn why_cannot_win(&self) -> Option<String>; }
    FencingToken { fn from_str(text: &str) -> Result<FencingToken, InvalidToken>; }
    Held {
        fn is_shared(&self) -> bool;
        fn renewal_error(&self) -> Option<ExtendError>;
    }
    Holding { fn who(&self) -> Option<String>; }
    Inspector {
        async fn look(&self, name: impl AsRef<[u8]>) -> Result<LockView, InvalidName>;
        async fn list(&self) -> Result<Vec<LockView>, ListError>;
        async fn period(&self, name: impl AsRef<[u8]>) -> Result<Option<Period>, PeriodError>;
        async fn periods(&self) -> Result<Vec<Period>, PeriodError>;
        async fn leader(&self, election: impl AsRef<[u8]>) -> Result<Option<Leader>, LeaderError>;
        fn observe(&self, election: impl AsRef<[u8]>) -> Result<Observer, InvalidName>;
    }
    Lock {
        fn shared(self) -> Lock;
        fn once_per(self, period: Duration) -> Lock;
        fn reset_period(&self) -> impl Owned<Result<Option<Period>, AcquireError>>;
    }
    Locks {
        fn max_ttl(&self) -> Duration;
        fn period(&self, name: impl AsRef<[u8]> + 'static) -> impl Owned<Result<Option<Period>, PeriodError>>;
        fn periods(&self) -> impl Owned<Result<Vec<Period>, PeriodError>>;
    }
    LocksBuilder {
        fn wait_queue(self, on: bool) -> LocksBuilder;
        fn username(self, username: impl Into<String>) -> LocksBuilder;
        fn password(self, password: impl Into<String>) -> LocksBuilder;
        fn login(self, user: impl Into<String>, password: impl Into<String>) -> LocksBuilder;
        fn password_file(self, path: impl Into<PathBuf>) -> LocksBuilder;
        fn tls(self, files: redlock::TlsFiles) -> LocksBuilder;
        fn connect_timeout(self, timeout: Duration) -> LocksBuilder;
        fn allow_eviction(self, on: bool) -> LocksBuilder;
        fn cluster(self, on: bool) -> LocksBuilder;
        fn max_ttl_from_nodes(self) -> LocksBuilder;
        async fn inspector(&self) -> Result<Inspector, BuildError>;
        async fn held_locks(
            &self, nodes: &[Arc<dyn Node>]
        ) -> Result<Vec<Result<Vec<LockName>, NodeError>>, BuildError>;
    }
    LockView {
        fn occupancy(&self) -> Occupancy;
        fn doubts(&self) -> Vec<NodeError>;
        fn waiters(&self) -> Option<usize>;
        fn readers(&self) -> Vec<Holding>;
        fn leader(&self) -> Option<Leader>;
    }
    NamePage {
        fn new(names: Vec<LockName>, next: Option<NodeFuture<NamePage>>) -> NamePage;
        async fn into_all(self) -> Result<Vec<LockName>, NodeError>;
    }
    NodeSetChange { async fn copy_periods(&self) -> Result<usize, PeriodError>; }
    OwnerId { const SHARED: OwnerId; }
    PeriodRecord {
        fn version(&self) -> u64;
        fn to_text(&self) -> String;
        fn parse(stored: &[u8]) -> Option<PeriodRecord>;
    }
    PeriodRequest { fn read(name: LockName) -> PeriodRequest; }
    PeriodWrite {
        fn replaces(&self, stored: Option<&PeriodRecord>) -> bool;
        fn retention(&self) -> Duration;
        fn may_delete(&self, other: &PeriodRecord) -> bool;
    }
    QueuePlace {
        const MAX_ENTRIES: usize;
        const MAX_LIFETIME: Duration;
        fn new(queue: LockName, ticket: Ticket) -> QueuePlace;
        fn lifetime(ttl: Ttl) -> Duration;
    }
    Reader { fn password_file(self, path: impl AsRef<Path>) -> Result<Reader, ConfigError>; }
    ReaderEntry {
        const MAX_PER_NAME: usize;
        fn new(owner: OwnerId, remaining: Duration, description: Option<Description>) -> ReaderEntry;
    }
    RedisConfig {
        fn unix(path: impl Into<PathBuf>) -> RedisConfig;
        fn password_file(self, path: impl Into<PathBuf>) -> RedisConfig;
        fn sentinel_password_file(self, path: impl Into<PathBuf>) -> RedisConfig;
    }
    Refusal { fn behind(ahead: Ticket, remaining: Duration) -> Refusal; }
    Term { fn renewal_error(&self) -> Option<ExtendError>; }
    Ticket {
        const BYTES: usize;
        fn new(micros: u64, random: u64) -> Ticket;
        fn with_mode(self, mode: LockMode) -> Ticket;
        fn mode(&self) -> LockMode;
        fn from_bytes(text: &[u8]) -> Option<Ticket>;
        fn as_bytes(&self) -> &[u8];
    }
}

shapes! {
    #[non_exhaustive] enum AcquireError {
        InvalidPeriod { period: Duration }, LostBeforeStart { name: LockName, reason: LostReason },
        NotDue(Box<Period>), PeriodNotExclusive, PeriodUnsupported { node: Arc<str> },
        SharingUnsupported { node: Arc<str> }
    }
    #[non_exhaustive] enum Blocker { Holder(LockName), Waiter(QueuePlace), Writer(LockName) }
    #[non_exhaustive] enum FindingKind {
        EvictionAllowed { policy: String }, MayEvict { policy: String }, Unidentified { field: &'static str }
    }
    #[non_exhaustive] enum Health { CannotWin }
    enum LockMode { Exclusive, Shared }
    #[non_exhaustive] enum LostReason { MaxTtlLowered }
    #[non_exhaustive] enum NodeSetError { OnlyNode { node: String } }
    enum Occupancy { Held(Holding), Unknown, Vacant }
    #[non_exhaustive] enum PeriodError { InvalidName(InvalidName), Unavailable { nodes: Vec<NodeError> } }
    #[non_exhaustive] enum RedisConfigError { ForeignFormat { format: &'static str, url: String } }
    #[non_exhaustive] enum RefusalReason { Queued }
    #[non_exhaustive] enum RevokeError {
        TooLong { name: LockName, remaining: Duration }, Unconfirmed { name: LockName, nodes: Vec<NodeError> }
    }
    #[non_exhaustive] struct AcquireRequest { mode: LockMode, place: Option<QueuePlace> }
    #[non_exhaustive] struct ExtendRequest { mode: LockMode }
    #[non_exhaustive] struct FleetView { periods: Result<Vec<Period>, PeriodError> }
    #[non_exhaustive] struct Holding { readers: usize }
    #[non_exhaustive] struct Inspection { readers: Vec<ReaderEntry>, waiters: usize }
    #[non_exhaustive] struct ListError { found: Vec<LockView> }
    #[non_exhaustive] struct NamePage { names: Vec<LockName>, next: Option<NodeFuture<NamePage>> }
    #[non_exhaustive] struct Period {
        name: LockName, started_by: Option<Holder>, length: Duration, elapsed: Duration, remaining: Duration
    }
    #[non_exhaustive] struct PeriodRequest { name: LockName, write: Option<PeriodWrite> }
    #[non_exhaustive] struct PeriodWrite { record: PeriodRecord }
    #[non_exhaustive] struct QueuePlace { queue: LockName, ticket: Ticket }
    #[non_exhaustive] struct RaiseRequest { mode: LockMode }
    #[non_exhaustive] struct ReaderEntry { owner: OwnerId, remaining: Duration, description: Option<Description> }
    #[non_exhaustive] struct Readiness { pending: Vec<Arc<str>>, start_error: Option<String> }
    #[non_exhaustive] struct Refusal { ahead: Option<Ticket> }
    #[non_exhaustive] struct ReleaseRequest { mode: LockMode }
    #[non_exhaustive] struct RevokeRequest { mode: LockMode }
}

traits! {
    Sized: NamePage;
    Debug Sync Clone: Inspector;
    Value Clone: Credentials, PeriodRequest, PeriodWrite;
    Value Clone Error: PeriodError;
    Value Clone Eq: Blocker, Occupancy, PeriodRecord, QueuePlace, ReaderEntry;
    Value Clone Eq Display: Period;
    Value Clone Eq Error: InvalidDuration, InvalidToken;
    Value Copy Eq Hash Default: LockMode;
    Value Copy Ord: Ticket;
}

conversions! { InvalidName => PeriodError; }

const _: fn(&str) -> Result<Duration, InvalidDuration> = parse_duration;
const _: fn(TlsFiles) -> redlock::TlsFiles = |files| files;

// The optional methods of a node.
const _: fn(&dyn Node) -> [bool; 3] = |node| [node.has_queue(), node.can_share(), node.has_periods()];
const _: fn(Arc<dyn Node>) -> NodeFuture<NamePage> = |node| node.list_pages();
const _: fn(Arc<dyn Node>) -> NodeFuture<NamePage> = |node| node.list_periods();
const _: fn(Arc<dyn Node>, QueuePlace) -> NodeFuture<()> = |node, place| node.leave_queue(place);
const _: fn(Arc<dyn Node>, Blocker) -> NodeFuture<Watch> = |node, blocker| node.watch_blocker(blocker);
const _: fn(Arc<dyn Node>, PeriodRequest) -> NodeFuture<Option<PeriodRecord>> =
    |node, request| node.period(request);

fn credentials_provider<F, E>(
    builder: LocksBuilder,
    provider: impl Fn(String) -> F + Send + Sync + 'static,
) -> LocksBuilder
where
    F: Future<Output = Result<Credentials, E>> + Send + 'static,
    E: Display,
{
    builder.credentials_provider::<F, E>(provider)
}

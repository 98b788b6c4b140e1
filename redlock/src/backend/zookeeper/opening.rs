//! Sets up a session: creates its marker, and fences off any requests that this node's earlier
//! sessions still have in flight.

use futures::future::{join, join3, join4};
use zookeeper_client::{Client, CreateMode, Error};

use super::candidate::Candidate;
use super::clash;
use super::failure::EPHEMERAL_ON_LOCAL_SESSION;
use super::restart_guard::{identify, read_id};
use super::session::{Session, found};
use super::state::ZooKeeperState;
use super::sweep::sweep_at_start;
use crate::backend::access::credentials::Credentials;
use crate::backend::fault::Fault;
use crate::id::Instant;
use crate::node::NodeError;

/// The ephemeral znode of a session.
#[derive(Clone)]
pub(super) struct Marker {
    pub(super) path: String,
    /// The creation time, in milliseconds on the leader's clock.
    pub(super) created: i64,
    sent: Instant,
    received: Instant,
}

/// Runs one step of the setup. It has a timeout, because a frozen member never replies.
pub(super) async fn timed_set_up<T>(
    shared: &ZooKeeperState,
    credentials: Option<&Credentials>,
    step: impl Future<Output = Result<T, Fault>> + Send,
) -> Result<T, Fault> {
    /// The timeout, in multiples of the connect timeout. The first session under a prefix needs
    /// about a dozen round trips.
    const TIMEOUTS: u32 = 4;

    let result = shared.dialer.timed_long(TIMEOUTS, "the set-up of the session", step).await;
    result.map_err(|failure| failure.of_login(credentials))
}

/// Makes the chosen session ready for requests.
pub(super) async fn activate(
    shared: &ZooKeeperState,
    chosen: &Candidate,
    credentials: Option<&Credentials>,
) -> Result<(), Fault> {
    let session = &chosen.session;

    // The version is read again only on demand.
    shared.saw_version(None);

    let Some(marker) = &chosen.marker else {
        let checks = async {
            let (access, id) = join(check_access(shared, session), read_id(shared, &session.client)).await;
            access.and(id).map(drop)
        };
        return timed_set_up(shared, credentials, checks).await;
    };

    let registering = session.registered.get_or_try_init(|| register(shared, session, marker));
    timed_set_up(shared, credentials, registering).await.copied()
}

/// Checks write permission without changing anything. Fails in the same way as [`create_marker`]
/// would.
async fn check_access(shared: &ZooKeeperState, session: &Session) -> Result<(), Fault> {
    let client = &session.client;
    clash::check_folders(shared, client).await?;

    // A server with local sessions explains its refusal only for a plain create, and ends the
    // session at a transaction. So send such a create first. It changes nothing, because its parent
    // does not exist.
    let orphan = format!("{}/trial", session.marker);
    let options = session.options(CreateMode::Ephemeral);
    let plain = client.create(&orphan, b"", &options);
    let (plain, in_transaction) = join(plain, try_first_missing_znode(session)).await;

    match plain {
        Err(error @ Error::UnexpectedErrorCode(EPHEMERAL_ON_LOCAL_SESSION)) => Err(error.into()),
        _ => in_transaction,
    }
}

/// Does a dry run of creating the first missing znode of the marker's path. The transaction's
/// second step always fails, so nothing is written.
async fn try_first_missing_znode(session: &Session) -> Result<(), Fault> {
    let client = &session.client;
    let mut path = session.marker.as_str();
    while let Some((parent, _)) = path.rsplit_once('/') {
        let mut trial = client.new_multi_writer();
        trial.add_create(path, b"", &session.options(CreateMode::Ephemeral))?;
        trial.add_check_version(path, i32::MAX)?;
        match trial.commit().await.map_err(Error::from) {
            Err(Error::NoNode) => path = parent,
            Ok(_) | Err(Error::BadVersion | Error::NodeExists) => break,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Prepares a read-only client's session for its first write. Other sessions are prepared when they
/// are opened.
pub(super) async fn prepare_write(shared: &ZooKeeperState) -> Result<(), NodeError> {
    if !shared.config.for_reader {
        return Ok(());
    }
    let session = shared.session().await?;
    let registering = session.registered.get_or_try_init(|| async {
        let marker = create_marker(shared, &session).await?;
        register(shared, &session, &marker).await
    });
    registering.await.copied().map_err(|failure| failure.to_error(&shared.address))
}

/// Makes a session with a marker ready for writes.
async fn register(shared: &ZooKeeperState, session: &Session, marker: &Marker) -> Result<(), Fault> {
    // Only the node's first session sweeps, because a later one may have renewals waiting for it.
    let may_sweep = shared.former().is_empty() && !shared.config.for_reader;
    let sweep = async {
        if may_sweep {
            // Ignore a failed sweep. A later client will remove those counters.
            drop(sweep_at_start(shared, session).await);
        }
    };

    // The next session has to fence this one off.
    shared.former().push(marker.path.clone());
    shared.saw_time(marker.created, marker.sent, marker.received);

    // Run the steps concurrently, so that they share round trips.
    let client = &session.client;
    let fencing = fence_off(shared, client, &marker.path);
    let (fenced, top, id, ()) =
        join4(fencing, read_top(shared, client), identify(shared, client), sweep).await;
    fenced.and(top).and(id).map(drop)
}

pub(super) async fn create_marker(shared: &ZooKeeperState, session: &Session) -> Result<Marker, Fault> {
    let Session { client, marker, .. } = session;
    let options = CreateMode::Ephemeral.with_acls(shared.acls());
    let mut sent = shared.env.now();
    let mut created = client.create(marker, b"", &options).await;

    // The first client of a prefix has to create its folders.
    if matches!(created, Err(Error::NoNode)) {
        clash::check_folders(shared, client).await?;
        let persistent = CreateMode::Persistent.with_acls(shared.acls());
        client.mkdir(&shared.tree.sessions(), &persistent).await?;

        sent = shared.env.now();
        created = client.create(marker, b"", &options).await;
    }

    let (stat, _) = created?;
    Ok(Marker { path: marker.clone(), created: stat.ctime, sent, received: shared.env.now() })
}

/// Fences off this node's earlier sessions by changing the versions of their markers. Every write
/// to a lock checks that version, so any that they still have in flight will fail. The markers
/// themselves disappear when their sessions end, which may take a while.
async fn fence_off(shared: &ZooKeeperState, client: &Client, own: &str) -> Result<(), Fault> {
    let former: Vec<_> = shared.former().iter().filter(|marker| *marker != own).cloned().collect();
    for marker in former {
        found(client.set_data(&marker, b"fenced off", None).await)?;
        shared.former().retain(|other| *other != marker);
    }
    Ok(())
}

pub(super) async fn create_if_missing(
    shared: &ZooKeeperState,
    client: &Client,
    path: &str,
    data: &[u8],
) -> Result<(), Fault> {
    match client.create(path, data, &CreateMode::Persistent.with_acls(shared.acls())).await {
        Ok(_) | Err(Error::NodeExists) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

async fn read_top(shared: &ZooKeeperState, client: &Client) -> Result<(), Fault> {
    let top = shared.tree.top();
    let swept = shared.tree.swept();

    // Read first, because even a failed create is a write to the servers' disks.
    let (stored, swept_stat) = join(client.get_data(&top), client.check_stat(&swept)).await;
    if let Some(((data, _), _)) = found(stored)?.zip(swept_stat?) {
        shared.saw_top(number(&data));
        return Ok(());
    }

    // `join3` sends the requests in this order. The read needs the `async` block, because
    // `get_data` sends as soon as it is called and would go first.
    let (has_top, has_swept, read) = join3(
        create_if_missing(shared, client, &top, b"0"),
        create_if_missing(shared, client, &swept, b"0"),
        async { client.get_data(&top).await },
    )
    .await;
    has_top.and(has_swept)?;

    let (data, _) = read?;
    shared.saw_top(number(&data));
    Ok(())
}

/// Parses a decimal number. Returns 0 for any other data.
pub(super) fn number(data: &[u8]) -> u64 {
    std::str::from_utf8(data).ok().and_then(|text| text.parse().ok()).unwrap_or(0)
}

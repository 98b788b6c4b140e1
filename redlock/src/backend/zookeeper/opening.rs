//! Opens a session: connects, leaves its marker, and fences off what earlier sessions of this node still have under way.

use std::sync::Arc;

use futures::future::join;
use zookeeper_client::{Client, CreateMode, Error};

use super::clash;
use super::connect::{self, Addresses};
use super::heartbeats::Heartbeats;
use super::session::{Session, found};
use super::state::ZooKeeperState;
use super::sweep::sweep_at_start;
use crate::backend::common::failure::Failure;
use crate::env::fresh_owner;
use crate::id::Instant;
use crate::node::{Identity, NodeError, NodeErrorKind};

/// Opens a session. The time is limited, since a member that stands still never replies.
pub(super) async fn open(shared: &ZooKeeperState, addresses: &Addresses) -> Result<Session, Failure> {
    /// The first session below a prefix takes about a dozen round trips.
    const SET_UP_TIMEOUTS: u32 = 4;

    let credentials = connect::credentials(shared).await?;

    // The session's life counts from here, before anything is sent.
    let opened = shared.env.now();
    let client = connect::connect(shared, addresses, credentials.as_ref()).await?;

    let setting_up = set_up(shared, client, opened);
    let session = shared.dialer.long_step(SET_UP_TIMEOUTS, "the set-up of the session", setting_up).await;
    session.map_err(|failure| failure.of_login(credentials.as_ref()))
}

async fn set_up(shared: &ZooKeeperState, client: Client, opened: Instant) -> Result<Session, Failure> {
    let id = format!("{:016x}", client.session_id().0);
    let marker = shared.tree.session(&id);
    let heartbeats = Heartbeats::new(opened, client.session_timeout(), shared.config.touch_delay);
    let session = Session::new(client, Arc::clone(&shared.env), marker, id, shared.acls(), heartbeats);

    if shared.config.for_reader {
        check_access(shared, &session).await?;
    } else {
        register(shared, &session).await?;
    }
    Ok(session)
}

/// Fails as [`register`] would if the user may not write, and reads the id of the ensemble. Changes nothing.
async fn check_access(shared: &ZooKeeperState, session: &Session) -> Result<(), Failure> {
    let client = &session.client;
    clash::check_folders(shared, client).await?;

    // Try to create the first missing znode of the path, in a transaction whose second step always fails.
    let marker = shared.tree.session(&session.id);
    let mut path = marker.as_str();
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

    let id = found(client.get_data(&shared.tree.identity()).await)?;
    let instance = id.map(|(data, _)| String::from_utf8_lossy(&data).into_owned());
    shared.saw_identity(Identity { instance, ..Identity::default() });
    Ok(())
}

/// Prepares the session of a reader for a request that writes. Other sessions are prepared when they are opened.
pub(super) async fn prepare_write(shared: &ZooKeeperState) -> Result<(), NodeError> {
    if !shared.config.for_reader {
        return Ok(());
    }
    let session = shared.session().await?;
    register(shared, &session).await.map_err(|failure| failure.to_error(&shared.address))
}

/// Makes a session ready for writes, unless that was done before.
async fn register(shared: &ZooKeeperState, session: &Session) -> Result<(), Failure> {
    session.registered.get_or_try_init(|| register_once(shared, session)).await.copied()
}

async fn register_once(shared: &ZooKeeperState, session: &Session) -> Result<(), Failure> {
    // Renewals may be waiting for a later session, so only the first one sweeps.
    let may_sweep = shared.former().is_empty() && !shared.config.for_reader;
    create_marker(shared, &session.client, shared.tree.session(&session.id)).await?;

    // Both take four round trips, which they share.
    let read_state = async {
        read_top(shared, &session.client).await?;
        identify(shared, &session.client).await
    };
    let sweep = async {
        if may_sweep {
            // A failed sweep leaves its counters to a later client.
            drop(sweep_at_start(shared, session).await);
        }
    };
    join(read_state, sweep).await.0
}

async fn create_marker(shared: &ZooKeeperState, client: &Client, marker: String) -> Result<(), Failure> {
    // The marker is noted first. If this session fails, the next one has to fence it off.
    shared.former().push(marker.clone());

    let options = CreateMode::Ephemeral.with_acls(shared.acls());
    let mut sent = shared.env.now();
    let mut created = client.create(&marker, b"", &options).await;

    // The first client of a prefix has to create its folders.
    if matches!(created, Err(Error::NoNode)) {
        clash::check_folders(shared, client).await?;
        let persistent = CreateMode::Persistent.with_acls(shared.acls());
        client.mkdir(&shared.tree.sessions(), &persistent).await?;

        sent = shared.env.now();
        created = client.create(&marker, b"", &options).await;
    }

    let (stat, _) = created?;
    shared.saw_time(stat.mtime, sent);
    fence_off(shared, client, &marker).await
}

/// Fences off earlier sessions: each of their writes checks the version of its session's marker, and so fails
/// from now on. The markers themselves go with their sessions, which may live on for a while.
async fn fence_off(shared: &ZooKeeperState, client: &Client, own: &str) -> Result<(), Failure> {
    let former: Vec<_> = shared.former().iter().filter(|marker| *marker != own).cloned().collect();
    for marker in former {
        match client.set_data(&marker, b"fenced off", None).await {
            Ok(_) | Err(Error::NoNode) => shared.former().retain(|other| *other != marker),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

async fn create_if_missing(
    shared: &ZooKeeperState,
    client: &Client,
    path: &str,
    data: &[u8],
) -> Result<(), Failure> {
    match client.create(path, data, &CreateMode::Persistent.with_acls(shared.acls())).await {
        Ok(_) | Err(Error::NodeExists) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

async fn read_top(shared: &ZooKeeperState, client: &Client) -> Result<(), Failure> {
    create_if_missing(shared, client, &shared.tree.top(), b"0").await?;
    create_if_missing(shared, client, &shared.tree.swept(), b"0").await?;
    let (data, _) = client.get_data(&shared.tree.top()).await?;
    shared.saw_top(number(&data));
    Ok(())
}

/// Parses a decimal number. Returns 0 for any other data.
pub(super) fn number(data: &[u8]) -> u64 {
    std::str::from_utf8(data).ok().and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// Reads the id of the ensemble, or gives it one.
async fn identify(shared: &ZooKeeperState, client: &Client) -> Result<(), Failure> {
    let path = shared.tree.identity();
    let (data, _) = loop {
        if let Some(found) = found(client.get_data(&path).await)? {
            break found;
        }

        // Another client may be first, so the id is read again afterwards.
        let random = fresh_owner(&*shared.env)
            .map_err(|error| Failure::new(NodeErrorKind::NotReady, error.to_string()))?;
        create_if_missing(shared, client, &path, random.to_hex().as_bytes()).await?;
    };

    // The version is read only when somebody wants to know it.
    let id = String::from_utf8_lossy(&data).into_owned();
    shared.saw_identity(Identity { instance: Some(id), ..Identity::default() });
    Ok(())
}

//! Opens a session at one address, and identifies its ensemble. This *candidate* session holds no
//! locks until a [survey](super::survey) chooses it.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use futures::future::join;
use zookeeper_client::{Client, Error};

use super::connect::{ConnectError, connect, resolve};
use super::heartbeats::Heartbeats;
use super::identity::EnsembleIdentity;
use super::opening::{Marker, create_marker, timed_set_up};
use super::session::Session;
use super::state::ZooKeeperState;
use crate::backend::access::credentials::Credentials;
use crate::backend::fault::Fault;
use crate::env::lock;

pub(super) struct Candidate {
    pub(super) session: Session,
    /// The IP addresses that the member's host name resolved to.
    pub(super) resolved: Vec<SocketAddr>,
    /// The session's marker. `None` for a read-only client, which does not create one.
    pub(super) marker: Option<Marker>,
    pub(super) identity: EnsembleIdentity,
}

/// Opens the candidates of one survey.
pub(super) struct Opener {
    pub(super) credentials: Option<Credentials>,
    /// The markers of the candidates, in the order in which their creation was confirmed.
    markers: Mutex<Vec<Marker>>,
}

impl Opener {
    pub(super) fn new(credentials: Option<Credentials>) -> Self {
        Self { credentials, markers: Mutex::default() }
    }

    pub(super) async fn open(
        &self,
        shared: &ZooKeeperState,
        member: usize,
    ) -> Result<Candidate, ConnectError> {
        let credentials = self.credentials.as_ref();
        let server = &shared.config.server.endpoints[member];

        let (resolved, lookup_time) = resolve(&shared.dialer, server).await?;
        let connection = connect(shared, server, &resolved, lookup_time, credentials).await?;

        let timeout = connection.client.session_timeout();
        let heartbeats = Heartbeats::new(connection.opened, timeout, shared.config.touch_delay);
        let session = Session::new(
            connection,
            member,
            Arc::clone(&shared.env),
            &shared.tree,
            shared.acls(),
            heartbeats,
        );

        let (marker, identity) = timed_set_up(shared, credentials, self.identify(shared, &session)).await?;

        let is_known = shared.dialer.was_accepted() && identity.id == shared.identity().instance;
        if !is_known {
            shared.dialer.confirm(server, &resolved).await?;
        }
        Ok(Candidate { session, resolved, marker, identity })
    }

    async fn identify(
        &self,
        shared: &ZooKeeperState,
        session: &Session,
    ) -> Result<(Option<Marker>, EnsembleIdentity), Fault> {
        let identity = EnsembleIdentity::read(&session.client, &shared.tree);
        if shared.config.for_reader {
            return Ok((None, identity.await?));
        }

        let (marker, identity) = join(create_marker(shared, session), identity).await;
        let marker = marker?;
        let markers = self.visible_markers(&session.client, &marker).await?;
        Ok((Some(marker), EnsembleIdentity { markers, ..identity? }))
    }

    /// Registers our marker, and returns the indexes of the markers that this session can see,
    /// including its own.
    ///
    /// Only earlier markers are checked. For any two candidates, the later one therefore looks for
    /// the other's marker after it was created.
    async fn visible_markers(&self, client: &Client, own: &Marker) -> Result<Vec<usize>, Error> {
        let earlier = self.add(own);
        let mut visible = vec![earlier.len()];
        if earlier.is_empty() {
            return Ok(visible);
        }

        // Pipeline all requests. The `sync` comes first, so that a follower catches up with its
        // leader.
        let synced = client.sync(&own.path);
        let replies: Vec<_> = earlier.iter().map(|marker| client.check_stat(&marker.path)).collect();
        synced.await?;

        for (number, reply) in replies.into_iter().enumerate() {
            let Some(stat) = reply.await? else { continue };

            // The path alone is not proof, because servers that started in the same millisecond
            // assign the same session ids.
            if earlier[number].path != own.path && earlier[number].created == stat.ctime {
                visible.push(number);
            }
        }
        Ok(visible)
    }

    /// Registers a marker, and returns those that were registered before it.
    fn add(&self, marker: &Marker) -> Vec<Marker> {
        let mut markers = lock(&self.markers);
        let earlier = markers.clone();
        markers.push(marker.clone());
        earlier
    }
}

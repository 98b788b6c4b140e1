//! The interface behind which Sentinel and a Cluster guard a master that can be replaced.

use std::future::{pending, ready};
use std::sync::Arc;

use fred::interfaces::Resp3Frame;
use futures::future::BoxFuture;

use super::state::Session;
use crate::backend::fault::Fault;
use crate::backend::redis::codec::script_call::ScriptCall;
use crate::backend::redis::config::RedisConfig;
use crate::backend::redis::transport::connection::Connection;
use crate::id::Instant;
use crate::node::{Examination, NodeRequest, PeriodWrite};

/// The result of [`Failover::identify`], which is `None` if it has sent no command.
pub(crate) type Identification = Option<Result<Resp3Frame, Fault>>;

/// The extra duties of a node whose master is announced by sentinels or by a Cluster.
///
/// A plain server has no `Failover`, so nothing below applies to it. Each default does what the
/// node does without one.
///
/// # Contract
/// An implementation chooses the server, and otherwise only refuses, delays or shortens:
///
/// - It never makes a grant, or turns a refusal or an error into one. It alters a grant only by a
///   deduction from its validity. A grant that it withholds becomes an error with an unknown
///   effect, so that the lock is released.
/// - It never sends a vote itself. It may repeat a release or a period record on any server,
///   because those only remove their own owner's key, or replace an older record.
/// - It ensures that the server is the announced one. The node relies on that instead of comparing
///   the addresses of a host name, or watching for a proxy that switches servers.
///
/// In return, the node uses no connection that has not passed [`verify`](Self::verify), sends each
/// vote and release through [`send`](Self::send), and closes the connection as soon as
/// [`until_replaced`](Self::until_replaced) completes. The restart guard and the checks in the
/// scripts apply as they do on a plain server.
pub(crate) trait Failover: Send + Sync {
    /// Does the background work. The node polls this for as long as it exists.
    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }

    /// Chooses the server for the next connection. If that can be another one than before, this
    /// must discard the node's estimate of the server's clock.
    fn find_master<'a>(&'a self, configured: &'a RedisConfig) -> BoxFuture<'a, Result<RedisConfig, Fault>> {
        Box::pin(ready(Ok(configured.clone())))
    }

    /// Sends a command for `verify` at the first poll, so that it joins the first round trip.
    fn identify<'a>(&'a self, _connection: &'a Connection) -> BoxFuture<'a, Identification> {
        Box::pin(ready(None))
    }

    /// Fails if the server of a new connection is not the announced one.
    fn verify<'a>(&'a self, session: &'a Session, reply: Identification) -> BoxFuture<'a, Result<(), Fault>>;

    /// Completes with the reason when the connection to `master` must end.
    fn until_replaced<'a>(&'a self, _master: &'a RedisConfig) -> BoxFuture<'a, Fault> {
        Box::pin(pending())
    }

    /// Passes `request` to `send` exactly once, before returning. Only its callback may be
    /// replaced, by one that calls the original exactly once.
    fn send(
        self: Arc<Self>,
        _session: &Arc<Session>,
        request: NodeRequest,
        _give_up_at: Option<Instant>,
        send: &dyn Fn(NodeRequest),
    ) {
        send(request);
    }

    /// Follows a `write` that the server has accepted by `call`. A failure fails the write.
    fn confirm_period<'a>(
        &'a self,
        _session: &'a Arc<Session>,
        _write: &'a PeriodWrite,
        _call: ScriptCall,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(ready(Ok(())))
    }

    /// Fails if the quarantine of a server without a marker must not begin yet, because a former
    /// master may still grant locks.
    fn allow_marker(&self) -> Result<(), Fault> {
        Ok(())
    }

    /// Whether `send` holds a renewal back until the replicas have it.
    fn awaits_replicas(&self) -> bool {
        false
    }

    /// Rewords the failure that has ended a connection to `master`, or an attempt to open one.
    fn explain(&self, failure: Fault, _master: &RedisConfig) -> Fault {
        failure
    }

    /// Adapts the findings about the master, and adds the checks that an operator can ask for.
    fn examine(self: Arc<Self>, _examination: &mut Examination) {}

    /// Whether `verify` has ever recognised a member of a Cluster. Only reports use this.
    fn has_confirmed_member(&self) -> bool {
        false
    }
}

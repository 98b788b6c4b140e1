//! Pins prevent a sweep from removing a znode between a read and a write.
//!
//! Normally a write checks that no sweep has run since its read. A client with a long round trip
//! might never pass that check, so it creates a pin for its next attempt and checks the pin
//! instead. A pin is an ephemeral child znode, which works because ZooKeeper does not delete a
//! znode that has children.

use futures::future::BoxFuture;
use zookeeper_client::{CreateMode, Error, MultiWriteError, MultiWriter};

use super::paths;
use super::session::{Session, Temporary};
use crate::env::{Env, random_number};

/// The pending creation of a pin. Resolves to `None` if the pin may not exist.
pub(super) type Pinning<'a> = BoxFuture<'a, Option<Pin<'a>>>;

/// A uniquely named child znode, which is deleted on drop.
pub(super) struct Pin<'a>(Temporary<'a>);

impl<'a> Pin<'a> {
    /// Adds the pin to `writer` and sends the transaction immediately, so that it runs before the
    /// session's later reads.
    pub(super) fn send(
        env: &dyn Env,
        session: &'a Session,
        mut writer: MultiWriter<'a>,
        parent: &str,
    ) -> Result<Pinning<'a>, Error> {
        let path = paths::pin(parent, random_number(env));
        writer.add_create(&path, b"", &session.options(CreateMode::Ephemeral))?;
        let reply = writer.commit();

        // Create the guard before the reply arrives, so that the znode is deleted even if the
        // caller gives up.
        let pin = Self(Temporary { session, path });
        Ok(Box::pin(async move {
            reply.await.ok()?;
            Some(pin)
        }))
    }

    /// Makes a transaction fail unless the parent has existed ever since the pin was sent.
    pub(super) fn check(&self, writer: &mut MultiWriter<'_>) -> Result<(), Error> {
        writer.add_check_version(&self.0.path, 0)
    }
}

/// Whether a transaction has failed at the check with this index.
pub(super) fn failed_at(error: &MultiWriteError, check: usize) -> bool {
    let MultiWriteError::OperationFailed { index, source } = error else { return false };
    *index == check && matches!(source, Error::BadVersion | Error::NoNode)
}

//! Keeps sweeps from removing one znode between a read and a write.
//!
//! A write usually checks that no sweep has run since its read. A distant client may never pass that check, so its
//! next attempt checks a pin instead. The pin is an ephemeral child: ZooKeeper removes no znode that has children.

use futures::future::BoxFuture;
use zookeeper_client::{CreateMode, Error, MultiWriteError, MultiWriter};

use super::paths;
use super::session::Session;
use crate::env::{Env, random_number};

/// The reply to a pin that was sent. `None`: the pin may not exist.
pub(super) type Pinning<'a> = BoxFuture<'a, Option<Pin<'a>>>;

/// A child with a unique name, which is deleted when this is dropped.
pub(super) struct Pin<'a> {
    session: &'a Session,
    path: String,
}

impl<'a> Pin<'a> {
    /// Adds the pin to a transaction and sends that at once, so that it runs before the session's later reads.
    pub(super) fn send(
        env: &dyn Env,
        session: &'a Session,
        mut writer: MultiWriter<'a>,
        parent: &str,
    ) -> Result<Pinning<'a>, Error> {
        let path = paths::pin(parent, random_number(env));
        writer.add_create(&path, b"", &session.options(CreateMode::Ephemeral))?;
        let reply = writer.commit();

        // The guard exists before the reply, so the znode is deleted even if the caller gives up.
        let pin = Self { session, path };
        Ok(Box::pin(async move {
            reply.await.ok()?;
            Some(pin)
        }))
    }

    /// Makes a transaction fail unless the parent has existed ever since the pin was sent.
    pub(super) fn check(&self, writer: &mut MultiWriter<'_>) -> Result<(), Error> {
        writer.add_check_version(&self.path, 0)
    }
}

impl Drop for Pin<'_> {
    fn drop(&mut self) {
        // The request is sent at once. If it fails, the pin ends with the session.
        drop(self.session.client.delete(&self.path, None));
    }
}

/// Whether a transaction has failed at the check with this index.
pub(super) fn failed_at(error: &MultiWriteError, check: usize) -> bool {
    let MultiWriteError::OperationFailed { index, source } = error else { return false };
    *index == check && matches!(source, Error::BadVersion | Error::NoNode)
}

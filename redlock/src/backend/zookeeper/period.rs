//! Period records: one persistent znode for each name, so that they outlive the session.
//!
//! A znode that is deleted and recreated restarts at version 0, so a version check alone could miss
//! the deletion. Each deletion therefore bumps the version of the parent folder, and each update of
//! a record also checks either that version or a [pin](super::pin).

use std::sync::Arc;

use futures::future::{join, join3};
use percent_encoding::percent_decode_str;
use zookeeper_client::{CreateMode, Error};

use super::failure::is_conflict;
use super::paths::escape;
use super::pin::{Pin, Pinning, failed_at};
use super::session::{Session, found};
use super::state::ZooKeeperState;
use crate::backend::fault::Fault;
use crate::backend::record::period::{parse, sweep_sample};
use crate::id::LockName;
use crate::node::{NamePage, NodeError, NodeErrorKind, PeriodRecord, PeriodRequest, PeriodWrite};

/// The maximum number of attempts when other clients keep changing the record concurrently.
const MAX_ATTEMPTS: usize = 8;
/// The sweep is skipped above this number of records, because listing them could exceed the size
/// limit of a reply.
const MAX_SWEPT_CHILDREN: i32 = 10_000;

impl ZooKeeperState {
    pub(super) async fn period(
        self: Arc<Self>,
        request: PeriodRequest,
    ) -> Result<Option<PeriodRecord>, NodeError> {
        let session = self.session().await?;
        self.apply_period(&session, request).await.map_err(|failure| failure.to_error(&self.address))
    }

    /// Stores the request's record if it replaces the stored one. Returns the record that is stored
    /// afterwards.
    async fn apply_period(
        self: &Arc<Self>,
        session: &Arc<Session>,
        request: PeriodRequest,
    ) -> Result<Option<PeriodRecord>, Fault> {
        let client = &session.client;
        let folder = self.tree.periods();
        let path = format!("{folder}/{}", escape(request.name.as_bytes()));
        let persistent = session.options(CreateMode::Persistent);

        // A pin is needed only after a deletion has made an attempt fail.
        let mut pinning: Option<Pinning<'_>> = None;
        let mut pin = None;

        for _ in 0..MAX_ATTEMPTS {
            // A follower must catch up with its leader first.
            let (synced, parent, data) =
                join3(client.sync(&path), client.get_data(&folder), client.get_data(&path)).await;
            if let Some(reply) = pinning.take() {
                pin = reply.await;
            }

            let znode = found(synced.and(data))?;
            let stored = znode.as_ref().map(|(data, _)| parse(&path, data)).transpose()?;
            let Some(write) = &request.write else { return Ok(stored) };
            if !write.replaces(stored.as_ref()) {
                return Ok(stored);
            }

            let text = write.record.to_text();
            let written = if let Some((_, stat)) = znode {
                // The first step fails if the record may have been deleted since the read.
                let mut writer = client.new_multi_writer();
                let folder_version = found(parent)?.map_or(0, |(_, parent)| parent.version);
                match &pin {
                    Some(pin) => pin.check(&mut writer)?,
                    None => writer.add_check_version(&folder, folder_version)?,
                }
                writer.add_set_data(&path, text.as_bytes(), Some(stat.version))?;

                let result = writer.commit().await;
                if result.as_ref().is_err_and(|error| failed_at(error, 0)) {
                    pinning = Some(Pin::send(&*self.env, session, client.new_multi_writer(), &path)?);
                }
                result.map(drop).map_err(Error::from)
            } else {
                let result = client.create(&path, text.as_bytes(), &persistent).await;
                if result.is_ok() {
                    self.spawn_period_sweep(session, write);
                }
                result.map(drop)
            };

            match written {
                Ok(()) => return Ok(Some(write.record.clone())),
                Err(Error::NoNode) => client.mkdir(&folder, &persistent).await?,
                Err(error) if is_conflict(&error) => {}
                Err(error) => return Err(error.into()),
            }
        }

        Err(Fault::not_applied(NodeErrorKind::NotReady, "other clients keep changing the period record"))
    }

    /// Starts a sweep in the background. Failures are ignored, because the next new record starts
    /// another sweep.
    fn spawn_period_sweep(self: &Arc<Self>, session: &Arc<Session>, write: &PeriodWrite) {
        let sweep = Arc::clone(self).sweep_periods(Arc::clone(session), write.clone());
        self.env.spawn(Box::pin(async move { drop(sweep.await) }));
    }

    /// Deletes a few obsolete records.
    async fn sweep_periods(self: Arc<Self>, session: Arc<Session>, write: PeriodWrite) -> Result<(), Error> {
        let client = &session.client;
        let folder = self.tree.periods();
        let Some(stat) = client.check_stat(&folder).await? else { return Ok(()) };
        if stat.num_children > MAX_SWEPT_CHILDREN {
            return Ok(());
        }

        let children = client.list_children(&folder).await?;
        for child in sweep_sample(&*self.env, children) {
            let path = format!("{folder}/{child}");
            let (_, parent) = client.get_data(&folder).await?;
            let (data, stat) = client.get_data(&path).await?;
            let is_obsolete = PeriodRecord::parse(&data).is_some_and(|record| write.may_delete(&record));
            if !is_obsolete {
                continue;
            }

            // Bump the folder's version, so that concurrent writers notice the deletion.
            let mut writer = client.new_multi_writer();
            writer.add_set_data(&folder, b"", Some(parent.version))?;
            writer.add_delete(&path, Some(stat.version))?;
            writer.commit().await?;
        }
        Ok(())
    }

    pub(super) async fn list_periods(self: Arc<Self>) -> Result<NamePage, NodeError> {
        let session = self.session().await?;
        let folder = self.tree.periods();

        let (synced, children) =
            join(session.client.sync(&folder), session.client.list_children(&folder)).await;
        let children = found(synced.and(children)).map_err(|error| self.failed(error))?.unwrap_or_default();

        let names =
            children.iter().filter_map(|child| LockName::new(Vec::from_iter(percent_decode_str(child))).ok());
        Ok(NamePage::new(names.collect(), None))
    }
}

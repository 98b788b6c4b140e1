//! Period records, stored as one item per name. The item's expiry is an absolute time, so it can be
//! more than 30 days away.

use std::sync::Arc;

use super::clock::MAX_END;
use super::codec::{Pipeline, Response};
use super::keys;
use super::shard::Shard;
use crate::backend::fault::Fault;
use crate::backend::record::period::parse;
use crate::node::{Effect, NodeError, NodeErrorKind, PeriodRecord, PeriodRequest};

/// The maximum number of attempts when other clients keep changing the record concurrently.
const MAX_ATTEMPTS: usize = 8;

impl Shard {
    pub(super) async fn period(
        self: Arc<Self>,
        main: Vec<u8>,
        request: PeriodRequest,
    ) -> Result<Option<PeriodRecord>, NodeError> {
        let session = self.session()?;
        let key = keys::period(&main);

        for _ in 0..MAX_ATTEMPTS {
            let found = self.read_item(&session, &key).await?;
            let stored = found.stored().map(|text| parse(&key, &text)).transpose();
            let stored = stored.map_err(|failure| failure.to_error(&self.node))?;

            let Some(write) = &request.write else { return Ok(stored) };
            if !write.replaces(stored.as_ref()) {
                return Ok(stored);
            }

            // The write fails if the item has changed since the read. The next attempt then
            // compares again.
            let end = self.clock().end(self.env.now(), write.retention()).min(MAX_END);
            let pipeline = Pipeline::default().replace(found.item(), &key, &write.record.to_text(), end);
            match self.run(&session, pipeline).await?.replies.pop() {
                Some(Response::Stored) => return Ok(Some(write.record.clone())),
                Some(Response::NotStored | Response::Changed | Response::Missing) => {}
                Some(Response::Refused(_)) => return Err(self.full(Effect::None)),
                _ => return Err(self.unexpected(&session)),
            }
        }

        let detail = "other clients keep changing the period record";
        Err(Fault::not_applied(NodeErrorKind::NotReady, detail).to_error(&self.node))
    }
}

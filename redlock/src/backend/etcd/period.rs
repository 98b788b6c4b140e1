//! Period records, stored as one key per name. A record's lease only serves to clean it up. It
//! cannot measure the period, because a leader election restarts the TTL of every lease.

use std::sync::Arc;

use etcd_client::{Compare, CompareOp, PutOptions, Txn, TxnOp, TxnOpResponse};

use super::failure::{Failure, Result};
use super::keys;
use super::state::EtcdState;
use crate::backend::record::period::parse;
use crate::id::Instant;
use crate::node::{PeriodRecord, PeriodRequest};

impl EtcdState {
    /// Stores the request's record unless the same or a newer version is there. Returns the stored
    /// record.
    pub(super) async fn period(
        self: Arc<Self>,
        request: PeriodRequest,
        until: Instant,
    ) -> Result<Option<PeriodRecord>> {
        let key = keys::period(&self.prefix, &request.name);
        let read = || TxnOp::get(key.clone(), None);
        let txn = match request.write {
            None => Txn::new().and_then([read()]),
            Some(write) => {
                let lease = self.record_lease(write.retention(), until).await?;
                let text = write.record.to_text();
                // Compare with the header alone. A stored record of the same version continues
                // after the header, so it compares as greater too.
                let is_newer =
                    Compare::value(key.clone(), CompareOp::Greater, &text[..PeriodRecord::HEADER_BYTES]);
                let put = TxnOp::put(key.clone(), text, Some(PutOptions::new().with_lease(lease)));
                Txn::new().when([is_newer]).and_then([read()]).or_else([put, read()])
            }
        };

        let last_result = self.txn(txn, until).await?.op_responses().pop();
        let Some(TxnOpResponse::Get(found)) = last_result else {
            return Err(Failure::unexpected("the period record was not read"));
        };

        let Some(stored) = found.kvs().first() else { return Ok(None) };
        Ok(Some(parse(&key, stored.value())?))
    }
}

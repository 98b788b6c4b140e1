//! Period records: one string key with a TTL for each name.
//!
//! A record is valid in any memory of the server, so these requests ignore the restart guard.

use fred::interfaces::Resp3Frame;
use fred::types::Value;

use super::failure::not_redis;
use super::{RedisNode, acl, keys, loading};
use crate::backend::common::failure::Failure;
use crate::backend::common::period::parse;
use crate::id::millis_up;
use crate::node::{Effect, NodeError, PeriodRecord, PeriodRequest};

impl RedisNode {
    pub(super) async fn apply_period(
        &self,
        prefix: &str,
        request: PeriodRequest,
    ) -> Result<Option<PeriodRecord>, NodeError> {
        let result = self.send_period(prefix, request).await;
        result.map_err(|failure| acl::with_rule(failure, &self.core.config).to_error(&self.address))
    }

    async fn send_period(
        &self,
        prefix: &str,
        request: PeriodRequest,
    ) -> Result<Option<PeriodRecord>, Failure> {
        // A new process has its lock before a distant node is connected. That node should get the record too.
        let session = self.core.state.first().await?;
        let key = keys::Siblings::of(&keys::main(prefix, &request.name)).period();
        let reply = match request.write {
            None => session.connection.command("GET", vec![Value::from(&key[..])]).await,
            Some(write) => {
                // Few clients need this script, so it is loaded only now.
                let hash = loading::load(&session.connection, include_str!("period.lua").to_owned()).await?;
                let mut arguments = vec![
                    hash.into(),
                    Value::Integer(1),
                    Value::from(&key[..]),
                    write.record.to_text().into(),
                    millis_up(write.retention()).to_string().into(),
                ];
                if self.core.protections.period_order() {
                    arguments.push(PeriodRecord::HEADER_BYTES.to_string().into());
                }
                let reply = session.connection.command("EVALSHA", arguments).await;
                reply.map_err(|failure| failure.with_effect(Effect::Unknown))
            }
        };
        match reply.map_err(|failure| failure.about(&String::from_utf8_lossy(&key)))? {
            Resp3Frame::Null => Ok(None),
            Resp3Frame::BlobString { data, .. } => parse(&key, &data).map(Some),
            _ => Err(not_redis("the period record in its reply is not a string")),
        }
    }
}

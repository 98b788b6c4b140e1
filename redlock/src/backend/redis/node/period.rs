//! Period records: one string key with a TTL for each name.
//!
//! A record is valid in any incarnation of the server, so these requests ignore the restart guard.

use fred::interfaces::Resp3Frame;

use crate::backend::fault::Fault;
use crate::backend::record::period::parse;
use crate::backend::redis::RedisNode;
use crate::backend::redis::codec::failure::not_redis;
use crate::backend::redis::codec::keys;
use crate::backend::redis::codec::reply::items;
use crate::backend::redis::codec::script_call::ScriptCall;
use crate::backend::redis::codec::scripts::Script;
use crate::backend::redis::config::acl;
use crate::backend::redis::session::state::Session;
use crate::id::millis_up;
use crate::node::{Cause, Effect, NodeError, PeriodRecord, PeriodRequest};

impl RedisNode {
    pub(crate) async fn apply_period(
        &self,
        prefix: &str,
        request: PeriodRequest,
    ) -> Result<Option<PeriodRecord>, NodeError> {
        let to_error = |failure| acl::with_rule(failure, &self.state.config).to_error(&self.state.address);
        // Wait for the first connection attempt. A new process can get its lock before a distant
        // node has connected, and that node should get the record too.
        let session = self.state.connectivity.first().await.map_err(to_error)?;
        let send = || async { self.send_period(&session, prefix, &request).await.map_err(to_error) };
        let stored = self.retry_on_noscript(&session, send).await?;

        if let Some(failover) = &self.failover
            && let Some(write) = &request.write
        {
            let call = self.period_call(&session, prefix, &request);
            let confirmed = failover.confirm_period(&session, write, call).await;
            confirmed.map_err(|failure| to_error(failure.with_effect(Effect::Unknown)))?;
        }
        Ok(stored)
    }

    fn period_call(&self, session: &Session, prefix: &str, request: &PeriodRequest) -> ScriptCall {
        let mut call = ScriptCall::new(session.hashes.of(Script::Period), [period_key(prefix, request)]);
        let Some(write) = &request.write else { return call };
        call.texts = vec![write.record.to_text(), millis_up(write.retention()).to_string()];

        // Passing the header length makes the script compare the headers, so that only a greater
        // version replaces a record.
        if self.state.protections.period_order() {
            call.texts.push(PeriodRecord::HEADER_BYTES.to_string());
        }
        call
    }

    /// Sends the read or write once. Returns the record in the server's reply.
    async fn send_period(
        &self,
        session: &Session,
        prefix: &str,
        request: &PeriodRequest,
    ) -> Result<Option<PeriodRecord>, Fault> {
        let key = period_key(prefix, request);
        let outcome = session.connection.call_numbered(self.period_call(session, prefix, request)).await;
        let reply = match outcome.of_command(Script::Period.name(), false) {
            Ok(reply) => reply,
            Err(failure) => {
                if failure.cause == Cause::NoScript {
                    session.connection.on_missing_script();
                }
                let effect = if request.write.is_some() { Effect::Unknown } else { Effect::None };
                return Err(failure.with_effect(effect).about(&String::from_utf8_lossy(&key)));
            }
        };

        match items(&reply).get(1) {
            Some(Resp3Frame::Null) => Ok(None),
            Some(Resp3Frame::BlobString { data, .. }) => parse(&key, data).map(Some),
            _ => Err(not_redis("the period record in its reply is not a string")),
        }
    }
}

fn period_key(prefix: &str, request: &PeriodRequest) -> Vec<u8> {
    keys::Siblings::of(&keys::main(prefix, &request.name)).period()
}

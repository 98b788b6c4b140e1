//! Looks at a server's memory, and changes its marker and roster.

use std::time::Duration;

use super::clock::MAX_END;
use super::codec::{Pipeline, Response};
use super::link::number;
use super::shard::{Marker, Session, Shard};
use super::{canary, counter, keys};
use crate::backend::common::marker_change::changed;
use crate::backend::common::marker_text;
use crate::backend::common::reconnect::ControlRequest;
use crate::node::{Effect, Identity, MarkRequest, MemoryStatus, NodeError};

impl Shard {
    /// Reads the server's current identity.
    pub(super) async fn read_identity(&self, session: &Session) -> Result<Identity, NodeError> {
        let mut pipeline = Pipeline::default().stats();
        if session.marker.stored().is_some() {
            pipeline = pipeline.get(keys::ROSTER).get(keys::MARKER).get(keys::TOP);
        }
        if let Some(key) = session.canary() {
            pipeline = pipeline.peek(&key);
        }
        // The request changes nothing.
        let exchange =
            self.run(session, pipeline).await.map_err(|error| NodeError { effect: Effect::None, ..error })?;
        let [Response::Stats(stats), rest @ ..] = exchange.replies.as_slice() else {
            return Err(self.unexpected(session));
        };
        let shown = number(stats, "time").ok_or_else(|| self.unexpected(session))?;
        self.note_time(shown, &exchange);
        let counter_bound = match (session.marker.stored(), rest) {
            (None, _) => None,
            (Some(known), [_, marker, top, canary @ ..])
                if marker.stored() == *known && are_items(canary) =>
            {
                Some(counter::counter_bound(shown, counter::noted(top), session.floor()))
            }
            _ => {
                session.connection.control.ask(ControlRequest::SetUp);
                None
            }
        };
        let roster = rest.first().map(|roster| roster.stored().unwrap_or_default());
        Ok(Identity {
            version: Some(session.version.clone()),
            ceiling: counter_bound,
            instance: session.id.clone(),
            roster,
            processes: vec![session.process_at_address],
        })
    }

    /// Replaces the roster if it is `expected`, and returns the stored one.
    pub(super) async fn swap_roster(&self, expected: &[u8], new: &[u8]) -> Result<Vec<u8>, NodeError> {
        let session = self.session()?;
        let found = match self.run(&session, Pipeline::default().get(keys::ROSTER)).await?.replies.pop() {
            Some(found @ (Response::Item(_) | Response::Missing)) => found,
            _ => return Err(self.unexpected(&session)),
        };
        let stored = found.stored().unwrap_or_default();
        if stored != expected || stored == new {
            return Ok(stored);
        }
        let write =
            Pipeline::default().replace(found.item(), keys::ROSTER, &String::from_utf8_lossy(new), MAX_END);
        match self.run(&session, write.get(keys::ROSTER)).await?.replies.as_slice() {
            [Response::Refused(_), _] => Err(self.full(Effect::None)),
            [_, now @ (Response::Item(_) | Response::Missing)] => Ok(now.stored().unwrap_or_default()),
            _ => Err(self.unexpected(&session)),
        }
    }

    /// Changes the marker if it is still what it was when it was read.
    pub(super) async fn change_marker(&self, request: &MarkRequest) -> Result<MemoryStatus, NodeError> {
        let session = self.session()?;
        let (known, text) = match &session.marker {
            Marker::Unguarded => return Ok(MemoryStatus::Unguarded),
            Marker::Unmarked { stored, .. } => (stored, None),
            Marker::Marked { stored, text } => (stored, Some(text)),
        };
        let past = if self.protections.quarantine_from_marker() {
            Duration::ZERO
        } else {
            Duration::from_secs(self.clock().min_seconds().saturating_sub(session.process.started))
        };
        let Some(new) = changed(request, text, past) else { return Ok(session.marker.status()) };
        let mut pipeline = Pipeline::default().stats().get(keys::MARKER);
        if let Some(key) = session.canary() {
            pipeline = pipeline.peek(&key);
        }
        let exchange = self.run(&session, pipeline).await?;
        let [Response::Stats(stats), marker, canary @ ..] = exchange.replies.as_slice() else {
            return Err(self.unexpected(&session));
        };
        let shown = number(stats, "time").ok_or_else(|| self.unexpected(&session))?;
        self.note_time(shown, &exchange);
        if new.not_before.is_some_and(|point| shown.saturating_mul(1_000_000) < point) {
            return Ok(session.marker.status());
        }
        if are_items(canary) && marker.stored() == *known {
            let (born, until) = new.times.unwrap_or_else(|lasts| {
                let (clock, now) = (self.clock(), self.env.now());
                let (born, lasts) = (clock.at(now), u64::try_from(lasts.as_micros()).unwrap_or(u64::MAX));
                // The end counts from a time that the server's clock has not reached yet.
                let latest = clock.max_seconds(now).saturating_mul(1_000_000);
                (born, if lasts == 0 { born } else { latest.saturating_add(lasts) })
            });
            let flushes = canary::flushes(stats).unwrap_or(0).to_string();
            let text_now = format!(
                "{} {born} {until} {} {}",
                marker_text::head(new.incarnation, new.config),
                marker_text::floor(new.floor),
                marker_text::tail(false, &session.process.to_string(), &flushes),
            );
            let is_new = text.is_none_or(|text| text.marker.incarnation != new.incarnation);
            let mut pipeline = Pipeline::default();
            if is_new && session.quirks.flush_spares_what_is_read {
                pipeline = pipeline.add(&keys::canary(new.incarnation), "", MAX_END);
            }
            pipeline = pipeline.replace(marker.item(), keys::MARKER, &text_now, MAX_END);
            let replies = self.run(&session, pipeline).await?.replies;
            if replies.iter().any(|reply| matches!(reply, Response::Refused(_))) {
                return Err(self.full(Effect::None));
            }
            // Another client may have been first. What is stored now counts.
            let Some(Response::Stored | Response::NotStored | Response::Changed | Response::Missing) =
                replies.last()
            else {
                return Err(self.unexpected(&session));
            };
        }
        let set_up = || session.connection.control.ask(ControlRequest::SetUp);
        self.state.refresh(&session, set_up, |now| now.marker != session.marker).await;
        Ok(self.session()?.marker.status())
    }
}

fn are_items(replies: &[Response]) -> bool {
    replies.iter().all(|reply| reply.item().is_some())
}

//! Reads a server's identity, and changes its marker and roster.

use std::time::Duration;

use super::clock::MAX_END;
use super::codec::{Item, Pipeline, Response};
use super::shard::{Marker, Session, Shard};
use super::{canary, counter, keys};
use crate::backend::connection::reconnect::ControlRequest;
use crate::backend::marker::marker_text;
use crate::id::micros;
use crate::node::{Effect, Identity, MarkRequest, MemoryStatus, NodeError};
use crate::protocol::safety::marker_change::{NewMarker, QuarantineTimes, changed};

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

        // This request only reads, so a failure has no effect.
        let exchange =
            self.run(session, pipeline).await.map_err(|error| NodeError { effect: Effect::None, ..error })?;
        let [Response::Stats(stats), rest @ ..] = exchange.replies.as_slice() else {
            return Err(self.unexpected(session));
        };
        let shown = stats.number("time").ok_or_else(|| self.unexpected(session))?;
        self.note_time(shown, &exchange);

        let counter_bound = match (session.marker.stored(), rest) {
            // Without the restart guard, high counters are not recorded, so no bound is known.
            (None, _) => None,
            (Some(known), [_roster, marker, top, canary @ ..]) if is_unchanged(known, marker, canary) => {
                Some(counter::counter_bound(shown, counter::noted(top), session.floor()))
            }
            // The session's marker is outdated, so its floor is too. Have the marker read again.
            _ => {
                session.connection.control.send(ControlRequest::SetUp);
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
            ..Identity::default()
        })
    }

    /// Replaces the roster if it is `expected`, and returns the stored one.
    pub(super) async fn swap_roster(&self, expected: &[u8], new: &[u8]) -> Result<Vec<u8>, NodeError> {
        let session = self.session()?;
        let found = self.read_item(&session, keys::ROSTER).await?;
        let stored = found.stored().unwrap_or_default();
        if stored != expected || stored == new {
            return Ok(stored);
        }

        // Another client may write first, so the roster is read again after the write.
        let text = String::from_utf8_lossy(new);
        let write = Pipeline::default().replace(found.item(), keys::ROSTER, &text, MAX_END);
        match self.run(&session, write.get(keys::ROSTER)).await?.replies.as_slice() {
            [Response::Refused(_), _] => Err(self.full(Effect::None)),
            [_, now @ (Response::Item(_) | Response::Missing)] => Ok(now.stored().unwrap_or_default()),
            _ => Err(self.unexpected(&session)),
        }
    }

    /// Applies `request` to the marker, provided that the marker has not changed since the session
    /// read it.
    pub(super) async fn change_marker(&self, request: &MarkRequest) -> Result<MemoryStatus, NodeError> {
        let session = self.session()?;
        let (known, text) = match &session.marker {
            Marker::Unguarded => return Ok(MemoryStatus::Unguarded),
            Marker::Unmarked { stored, .. } => (stored, None),
            Marker::Marked { stored, text } => (stored, Some(text)),
        };

        // The server's uptime must not count towards a quarantine, because a flush can lose locks
        // at any time.
        let past = if self.protections.quarantine_from_marker() {
            Duration::ZERO
        } else {
            Duration::from_secs(self.clock().min_seconds().saturating_sub(session.process.started))
        };
        let Some(new) = changed(request, text.map(marker_text::Text::stored), past) else {
            return Ok(session.marker.status());
        };

        // The write needs the server's time, and the marker's CAS value.
        let mut pipeline = Pipeline::default().stats().get(keys::MARKER);
        if let Some(key) = session.canary() {
            pipeline = pipeline.peek(&key);
        }
        let exchange = self.run(&session, pipeline).await?;
        let [Response::Stats(stats), marker, canary @ ..] = exchange.replies.as_slice() else {
            return Err(self.unexpected(&session));
        };
        let shown = stats.number("time").ok_or_else(|| self.unexpected(&session))?;
        self.note_time(shown, &exchange);

        let is_too_early = new.not_before.is_some_and(|micros| shown.saturating_mul(1_000_000) < micros);
        if is_too_early {
            return Ok(session.marker.status());
        }

        if is_unchanged(known, marker, canary) {
            let flushes = canary::flushes(stats).unwrap_or(0);
            self.write_marker(&session, marker.item(), &new, flushes).await?;
        }

        // Another client may have been first, so the result is the marker that is stored now.
        let set_up = || session.connection.control.send(ControlRequest::SetUp);
        self.state.refresh(&session, set_up, |now| now.marker != session.marker).await;
        Ok(self.session()?.marker.status())
    }

    /// Replaces the marker `old` with `new`. Losing a race with another client's write is not an
    /// error.
    async fn write_marker(
        &self,
        session: &Session,
        old: Option<&Item>,
        new: &NewMarker<'_>,
        flushes: u64,
    ) -> Result<(), NodeError> {
        let (born, until) = match new.times {
            QuarantineTimes::Fixed { start, end } => (start, end),
            QuarantineTimes::FromNow(lasts) => self.quarantine_from_now(lasts),
        };
        let text = format!(
            "{} {born} {until} {} {}",
            marker_text::head(new.incarnation, new.config),
            marker_text::floor(new.floor),
            marker_text::tail(false, &session.process.to_string(), &flushes.to_string()),
        );

        // The canary is stored before its marker, so that a flush between the two is noticed.
        let is_new_incarnation =
            session.marker.marker().is_none_or(|marker| marker.incarnation != new.incarnation);
        let mut pipeline = Pipeline::default();
        if is_new_incarnation && session.quirks.flush_spares_what_is_read {
            pipeline = pipeline.add(&keys::canary(new.incarnation), "", MAX_END);
        }
        pipeline = pipeline.replace(old, keys::MARKER, &text, MAX_END);

        let replies = self.run(session, pipeline).await?.replies;
        if replies.iter().any(|reply| matches!(reply, Response::Refused(_))) {
            return Err(self.full(Effect::None));
        }

        match replies.last() {
            Some(Response::Stored | Response::NotStored | Response::Changed | Response::Missing) => Ok(()),
            _ => Err(self.unexpected(session)),
        }
    }

    /// The start and end of a quarantine that begins now, in microseconds on the server's clock.
    fn quarantine_from_now(&self, lasts: Duration) -> (u64, u64) {
        let clock = self.clock();
        let now = self.env.now();
        let born = clock.at(now);
        let lasts = micros(lasts);
        if lasts == 0 {
            return (born, born);
        }

        // The end counts from the upper bound of the server's time, so that the quarantine is never
        // too short.
        let latest = clock.max_seconds(now).saturating_mul(1_000_000);
        (born, latest.saturating_add(lasts))
    }
}

/// Whether the marker is still the `known` one, and its canary exists. `canary` is empty if none is
/// needed.
fn is_unchanged(known: &Option<Vec<u8>>, marker: &Response, canary: &[Response]) -> bool {
    marker.stored() == *known && canary.iter().all(|reply| reply.item().is_some())
}

//! A copy of an event on its way to the subscriber, and the limit of such copies.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use tracing::dispatcher::with_default;
use tracing::field::{Field, FieldSet, Value, Visit, display};
use tracing::span::Id;
use tracing::{Dispatch, Event, Level, Metadata};
use tracing_core::Kind;

use crate::env::{LogThread, catch_panic};
use crate::telemetry::events;

/// The number of lines that can wait. They take about 10 MB.
const CAPACITY: usize = 20_000;
/// DEBUG and TRACE leave the rest to more important lines.
const DEBUG_CAPACITY: usize = 16_000;
/// The most fields that an event of `tracing` is documented to have.
const MAX_FIELDS: usize = 32;

/// The lines that were dropped since the last report.
static DROPPED: AtomicU64 = AtomicU64::new(0);

pub(super) fn has_room_for(level: Level) -> bool {
    let capacity = if level >= Level::DEBUG { DEBUG_CAPACITY } else { CAPACITY };
    LogThread::backlog() < capacity
}

/// Queues an event for `subscriber`, or counts it as dropped.
pub(super) fn queue(subscriber: &Dispatch, event: &Event<'_>) {
    if !has_room_for(*event.metadata().level()) {
        DROPPED.fetch_add(1, Ordering::Relaxed);
        return;
    }

    let line = Line::of(subscriber, event);
    let subscriber = subscriber.clone();
    LogThread::submit(Box::new(move || with_default(&subscriber, || line.deliver(&subscriber))));
}

struct Line {
    metadata: &'static Metadata<'static>,
    values: Vec<(Field, Box<dyn Value + Send>)>,
    /// The target of a record of the crate `log`. All those records share their metadata.
    log_target: Option<String>,
    /// The event's span, which stays open until the delivery.
    span: Option<Id>,
}

impl Line {
    fn of(subscriber: &Dispatch, event: &Event<'_>) -> Self {
        let current = subscriber.current_span();
        let span = if event.is_contextual() { current.id() } else { event.parent() };
        let span = span.map(|id| subscriber.clone_span(id));

        let mut line = Self { metadata: event.metadata(), values: Vec::new(), log_target: None, span };
        event.record(&mut line);
        line
    }

    fn deliver(self, subscriber: &Dispatch) {
        // Many layers show the current span, and ignore an explicit parent.
        if let Some(span) = &self.span {
            catch_panic(|| subscriber.enter(span));
        }

        let is_written = catch_panic(|| self.write(subscriber));

        if let Some(span) = self.span {
            catch_panic(|| subscriber.exit(&span));
            catch_panic(|| subscriber.try_close(span));
        }

        match is_written {
            Some(()) => report_drops(),
            None => _ = DROPPED.fetch_add(1, Ordering::Relaxed),
        }
    }

    fn write(&self, subscriber: &Dispatch) {
        // Per-layer filters keep their decision in the thread, so this thread must ask too. The result of the event's
        // own thread stands, because a filter may depend on the outer spans there.
        self.is_enabled(subscriber);

        // `tracing` takes the values only as an array, and skips its empty entries.
        let fields = self.metadata.fields();
        let Some(filler) = fields.iter().next() else { return };
        let mut values: [(&Field, Option<&dyn Value>); MAX_FIELDS] = [(&filler, None); MAX_FIELDS];
        for (entry, (field, value)) in values.iter_mut().zip(&self.values) {
            *entry = (field, Some(&**value));
        }

        subscriber.event(&Event::new(self.metadata, &fields.value_set(&values)));
    }

    fn is_enabled(&self, subscriber: &Dispatch) -> bool {
        let Some(target) = &self.log_target else { return subscriber.enabled(self.metadata) };

        let level = *self.metadata.level();
        let fields = FieldSet::new(&["message"], self.metadata.callsite());
        subscriber.enabled(&Metadata::new("log record", target, level, None, None, None, fields, Kind::EVENT))
    }

    fn add(&mut self, field: &Field, value: impl Value + Send + 'static) {
        self.values.push((field.clone(), Box::new(value)));
    }
}

/// Logs the number of dropped lines, once the log has caught up.
fn report_drops() {
    let lines = DROPPED.load(Ordering::Relaxed);
    if lines == 0 || LogThread::backlog() > DEBUG_CAPACITY / 2 {
        return;
    }

    // After a panic the count stays for the next attempt.
    events::lines_dropped(lines);
    DROPPED.fetch_sub(lines, Ordering::Relaxed);
}

impl Visit for Line {
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "log.target" {
            self.log_target = Some(value.to_owned());
        }
        self.add(field, value.to_owned());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field, value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, value);
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.add(field, display(format!("{value:?}")));
    }
}

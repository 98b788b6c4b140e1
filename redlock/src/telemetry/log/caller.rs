//! The subscriber and the span of a caller whose line is queued.

use tracing::field::{Field, Value};
use tracing::level_filters::STATIC_MAX_LEVEL;
use tracing::subscriber::NoSubscriber;
use tracing::{Dispatch, Event, Metadata, Span};

use crate::env::is_library_thread;

/// The most fields that an event of `tracing` is documented to have.
const MAX_FIELDS: usize = 32;

pub(in crate::telemetry) struct Caller {
    subscriber: Dispatch,
    /// The explicit parent of the line. Entering it on the log thread would confuse layers that
    /// track the active span.
    span: Span,
}

impl Caller {
    /// Returns `None` on the library's threads, and on those without a subscriber.
    pub(super) fn current() -> Option<Self> {
        let subscriber = Dispatch::default();
        if is_library_thread() || subscriber.is::<NoSubscriber>() {
            return None;
        }

        // The log thread may drop the span's last handle. A registry then closes the span's parent
        // through that thread's default subscriber, which is only right for a span of the global
        // one.
        let span = if is_global(&subscriber) { Span::current() } else { Span::none() };
        Some(Self { subscriber, span })
    }

    /// Passes an event to the caller's subscriber. `values` are in the order of the event's fields.
    pub(in crate::telemetry) fn write(&self, metadata: &'static Metadata<'static>, values: &[&dyn Value]) {
        let fields: Vec<Field> = metadata.fields().iter().collect();
        let Some(filler) = fields.first() else { return };
        if *metadata.level() > STATIC_MAX_LEVEL || !self.subscriber.enabled(metadata) {
            return;
        }

        // `tracing` only takes the values as an array, and skips its empty entries.
        let mut entries: [(&Field, Option<&dyn Value>); MAX_FIELDS] = [(filler, None); MAX_FIELDS];
        for (entry, (field, value)) in entries.iter_mut().zip(fields.iter().zip(values)) {
            *entry = (field, Some(*value));
        }

        let values = metadata.fields().value_set(&entries);
        self.subscriber.event(&Event::new_child_of(&self.span, metadata, &values));
    }
}

/// `tracing` only reveals this through `Debug`. If that output changes, queued lines merely lose
/// their parent.
fn is_global(subscriber: &Dispatch) -> bool {
    format!("{subscriber:?}").starts_with("Dispatch::Global")
}

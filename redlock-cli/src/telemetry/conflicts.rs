//! Prints the library's warnings about conflicting settings when there is no log.

use std::fmt;

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};

use crate::exit;

pub(super) fn start_printing() {
    let filter = Targets::new().with_target("redlock::settings", Level::WARN);
    // Setting it fails only if another subscriber was set, and this program sets no other.
    let _ =
        tracing::subscriber::set_global_default(tracing_subscriber::registry().with(Printer).with(filter));
}

struct Printer;

impl<S: Subscriber> Layer<S> for Printer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut texts = Texts::default();
        event.record(&mut texts);
        exit::warn(texts.0.join("; "));
    }
}

/// The string fields of an event: its reason and its advice.
#[derive(Default)]
struct Texts(Vec<String>);

impl Visit for Texts {
    fn record_str(&mut self, _: &Field, value: &str) {
        self.0.push(value.to_owned());
    }

    fn record_debug(&mut self, _: &Field, _: &dyn fmt::Debug) {}
}

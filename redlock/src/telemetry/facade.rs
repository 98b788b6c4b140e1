//! Registers metrics with the recorder of the `metrics` crate. A panic of the recorder loses only
//! its value or metric.

use metrics::{IntoF64, Key, Label, Level, Metadata, Recorder, Unit};

use crate::env::catch_panic;

/// One metric. The number of its label values is limited: they are fixed words, addresses of nodes,
/// or names of elections.
pub(super) struct Metric {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) unit: Unit,
    pub(super) help: &'static str,
}

#[derive(Clone, Copy)]
pub(super) enum Kind {
    /// A total that only grows.
    Counter,
    /// A current value.
    Gauge,
    /// A distribution of values.
    Histogram,
}

/// The target and level by which a recorder can filter these metrics.
const METADATA: Metadata<'static> = Metadata::new("redlock", Level::INFO, Some("redlock"));

macro_rules! metric {
    ($name:literal, $kind:ident, $unit:ident, $help:literal) => {
        Metric { name: $name, kind: super::facade::Kind::$kind, unit: ::metrics::Unit::$unit, help: $help }
    };
}
pub(super) use metric;

impl Metric {
    pub(super) fn describe(&self) {
        with_recorder(|recorder| {
            let name = self.name.into();
            let unit = Some(self.unit);
            let help = self.help.into();

            match self.kind {
                Kind::Counter => recorder.describe_counter(name, unit, help),
                Kind::Gauge => recorder.describe_gauge(name, unit, help),
                Kind::Histogram => recorder.describe_histogram(name, unit, help),
            }
        });
    }

    fn key<const N: usize>(&self, labels: [(&'static str, &str); N]) -> Key {
        let labels = labels.map(|(name, value)| Label::new(name, value.to_owned()));
        Key::from_parts(self.name, labels.to_vec())
    }

    pub(super) fn counter<const N: usize>(&self, labels: [(&'static str, &str); N]) -> Counter {
        let handle = with_recorder(|recorder| recorder.register_counter(&self.key(labels), &METADATA));
        Counter(handle.unwrap_or_else(metrics::Counter::noop))
    }

    pub(super) fn gauge<const N: usize>(&self, labels: [(&'static str, &str); N]) -> Gauge {
        let handle = with_recorder(|recorder| recorder.register_gauge(&self.key(labels), &METADATA));
        Gauge(handle.unwrap_or_else(metrics::Gauge::noop))
    }

    pub(super) fn histogram<const N: usize>(&self, labels: [(&'static str, &str); N]) -> Histogram {
        let handle = with_recorder(|recorder| recorder.register_histogram(&self.key(labels), &METADATA));
        Histogram(handle.unwrap_or_else(metrics::Histogram::noop))
    }
}

fn with_recorder<T>(call: impl FnOnce(&dyn Recorder) -> T) -> Option<T> {
    catch_panic(|| metrics::with_recorder(call))
}

#[derive(Debug)]
pub(super) struct Counter(metrics::Counter);

impl Counter {
    pub(super) fn increment(&self, value: u64) {
        catch_panic(|| self.0.increment(value));
    }
}

#[derive(Debug)]
pub(super) struct Gauge(metrics::Gauge);

impl Gauge {
    pub(super) fn increment(&self, value: u32) {
        catch_panic(|| self.0.increment(value));
    }

    pub(super) fn decrement(&self, value: u32) {
        catch_panic(|| self.0.decrement(value));
    }

    pub(super) fn set(&self, value: f64) {
        catch_panic(|| self.0.set(value));
    }
}

#[derive(Debug)]
pub(super) struct Histogram(metrics::Histogram);

impl Histogram {
    pub(super) fn record(&self, value: impl IntoF64) {
        catch_panic(|| self.0.record(value));
    }
}

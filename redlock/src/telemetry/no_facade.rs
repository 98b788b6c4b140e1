//! Replaces `facade` if feature `metrics` is off. Nothing is recorded, and the compiler removes the
//! calls.
#![allow(clippy::unused_self, reason = "as with the feature")]

pub(super) use {Metric as Counter, Metric as Gauge, Metric as Histogram};

/// A metric, and each of its handles.
#[derive(Debug)]
pub(super) struct Metric;

macro_rules! metric {
    ($($definition:tt)+) => {
        Metric
    };
}
pub(super) use metric;

impl Metric {
    pub(super) fn describe(&self) {}

    pub(super) fn counter<const N: usize>(&self, _: [(&str, &str); N]) -> Counter {
        Self
    }

    pub(super) fn gauge<const N: usize>(&self, _: [(&str, &str); N]) -> Gauge {
        Self
    }

    pub(super) fn histogram<const N: usize>(&self, _: [(&str, &str); N]) -> Histogram {
        Self
    }

    pub(super) fn increment(&self, _: u64) {}

    pub(super) fn decrement(&self, _: u64) {}

    pub(super) fn set(&self, _: f64) {}

    pub(super) fn record<T>(&self, _: T) {}
}

//! A JSON log, OpenTelemetry, Sentry and Prometheus, which all keep their output in memory.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use metrics_exporter_prometheus::PrometheusBuilder;
use opentelemetry::trace::{TraceContextExt as _, TracerProvider as _};
use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider, SpanData};
use sentry_core::protocol::EnvelopeItem;
use sentry_core::test::TestTransport;
use sentry_core::{ClientOptions, Hub};
use sentry_tracing::{BreadcrumbLayer, ErrorLayer, SpanLayer};
use serde_json::Value;
use tracing::{Event, Span, Subscriber};
use tracing_opentelemetry::OpenTelemetrySpanExt as _;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::MakeWriter as _;
use tracing_subscriber::layer::Context;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{EnvFilter, Layer, fmt};

use crate::recipes;

static JSON: Mutex<Vec<u8>> = Mutex::new(Vec::new());

pub struct Sinks {
    spans: InMemorySpanExporter,
    sentry: Arc<TestTransport>,
    prometheus: SocketAddr,
}

impl Sinks {
    /// A service with a client follows the manual's recipe for Prometheus.
    pub fn install(filter: &str, has_client: bool) -> Result<Self> {
        let prometheus = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
        if has_client {
            recipes::install_exporter(prometheus)?;
        } else {
            PrometheusBuilder::new().with_http_listener(prometheus).install()?;
        }

        let sentry = TestTransport::new();
        let options = ClientOptions::new()
            .dsn("https://public@sentry.invalid/1")
            .transport(Arc::clone(&sentry))
            .traces_sample_rate(1.0);
        Hub::current().bind_client(Some(Arc::new(options.into())));

        let spans = InMemorySpanExporter::default();
        let tracer = SdkTracerProvider::builder().with_simple_exporter(spans.clone()).build().tracer("shop");

        // Spans close in this order, so Sentry has a span by the time that OpenTelemetry exports
        // it.
        let json = fmt::layer().json().without_time().with_writer(|| JSON.make_writer());
        tracing_subscriber::registry()
            .with(json.with_filter(EnvFilter::new(filter)))
            .with(SpanLayer::new().with_filter(LevelFilter::INFO))
            .with(BreadcrumbLayer::new().with_filter(LevelFilter::INFO))
            .with(ErrorLayer::new().with_filter(LevelFilter::ERROR))
            .with(tracing_opentelemetry::layer().with_tracer(tracer).with_filter(LevelFilter::DEBUG))
            .with(TraceIds.with_filter(LevelFilter::INFO))
            .init();

        Ok(Self { spans, sentry, prometheus })
    }

    /// Waits for the span of each request. A span stays open until the queued lines inside it are
    /// written.
    pub fn await_requests(&self, count: usize) -> Result<()> {
        let deadline = Instant::now() + Duration::from_secs(30);
        while self.spans.get_finished_spans()?.iter().filter(|span| span.name == "request").count() < count {
            ensure!(Instant::now() < deadline, "the span of a request was never closed");
            thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    }

    /// The comparison would prove nothing with a silent library.
    pub fn check_library_output(&self) -> Result<()> {
        let log = json_log();
        for text in ["node is down", "lock is lost", "candidate leads"] {
            ensure!(log.contains(text), "the log lacks {text:?}");
        }

        let metrics = self.scrape()?;
        for (name, bucket) in [("redlock_hold_seconds", "0.0005"), ("redlock_acquire_rounds", "100")] {
            let label = format!("le=\"{bucket}\"");
            let has_bucket = metrics.lines().any(|line| line.starts_with(name) && line.contains(&label));
            ensure!(has_bucket, "{name} lacks the bucket {bucket}");
        }
        Ok(())
    }

    /// Prints everything that the service itself has reported, without times and random ids.
    pub fn print_own_output(&self) -> Result<()> {
        for line in json_log().lines() {
            if line.parse::<Value>()?["target"] == "shop" {
                println!("json {line}");
            }
        }

        let spans = self.spans.get_finished_spans()?;
        let mut lines: Vec<String> = spans.iter().filter_map(|span| describe_span(span, &spans)).collect();
        for envelope in self.sentry.fetch_and_clear_envelopes() {
            lines.extend(envelope.items().filter_map(describe_report));
        }
        for line in self.scrape()?.lines().filter(|line| line.contains("shop_")) {
            lines.push(format!("prometheus {line}"));
        }

        lines.sort();
        println!("{}", lines.join("\n"));
        Ok(())
    }

    fn scrape(&self) -> Result<String> {
        let mut stream = TcpStream::connect(self.prometheus)?;
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;

        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        Ok(response)
    }
}

fn json_log() -> String {
    String::from_utf8_lossy(&JSON.lock().unwrap()).into_owned()
}

fn describe_span(span: &SpanData, all: &[SpanData]) -> Option<String> {
    let is_own = |attributes: &[opentelemetry::KeyValue]| {
        attributes.iter().any(|pair| pair.key.as_str() == "target" && pair.value.as_str() == "shop")
    };
    if !is_own(&span.attributes) {
        return None;
    }

    let parent = all.iter().find(|parent| parent.span_context.span_id() == span.parent_span_id);
    let parent = parent.map(|parent| &parent.name);
    let fields: Vec<_> = span.attributes.iter().filter(|pair| !pair.key.as_str().ends_with("_ns")).collect();
    let events = span.events.iter().filter(|event| is_own(&event.attributes));
    let events: Vec<_> = events.map(|event| &event.name).collect();
    Some(format!("opentelemetry {} {parent:?} {:?} {fields:?} {events:?}", span.name, span.status))
}

fn describe_report(item: &EnvelopeItem) -> Option<String> {
    match item {
        EnvelopeItem::Event(event) if event.logger.as_deref() == Some("shop") => {
            let operation = serde_json::to_value(&event.contexts).ok()?["trace"]["op"].take();
            let breadcrumbs =
                event.breadcrumbs.iter().filter(|crumb| crumb.category.as_deref() == Some("shop"));
            let latest = breadcrumbs.map(|crumb| (&crumb.message, &crumb.data)).next_back();
            Some(format!("sentry-error {:?} {operation} {latest:?}", event.message))
        }
        EnvelopeItem::Transaction(transaction) => {
            Some(format!("sentry-transaction {:?} {}", transaction.name, transaction.spans.len()))
        }
        _ => None,
    }
}

/// Reads the trace id of each of the service's events, as formatters do that add it to a line.
struct TraceIds;

impl<S: Subscriber> Layer<S> for TraceIds {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if event.metadata().target() == "shop" {
            println!("trace-id is valid: {}", Span::current().context().span().span_context().is_valid());
        }
    }
}

//! A subscriber that queues events for the program's subscriber.
//!
//! Filters run in place, and so do the opening and entering of a span: its id must come from the program's subscriber.
//! Their panics are caught. A span is closed on the log thread, because many subscribers write a line then.

use std::cell::{OnceCell, RefCell};
use std::num::NonZeroU64;
use std::sync::{LazyLock, OnceLock};

use tracing::dispatcher::{DefaultGuard, set_default, with_default};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::{Interest, NoSubscriber};
use tracing::{Dispatch, Event, Metadata, Subscriber};
use tracing_core::span::Current;

use super::line;
use crate::env::{LogThread, catch_panic};

/// Stands for a span whose creation has panicked.
const NO_SPAN: Id = Id::from_non_zero_u64(NonZeroU64::MAX);

static RELAY: LazyLock<Dispatch> = LazyLock::new(|| Dispatch::new(Relay));
/// The program's global subscriber, once an I/O thread has seen it.
static GLOBAL: OnceLock<Dispatch> = OnceLock::new();

thread_local! {
    /// The subscriber of a caller's thread, while that thread emits one of our events.
    static OF_CALLER: RefCell<Option<Dispatch>> = const { RefCell::new(None) };
    /// Keeps the relay as the subscriber of an I/O thread.
    static COVER: OnceCell<DefaultGuard> = const { OnceCell::new() };
}

/// Whether this subscriber is code of the program.
///
/// A program without one must not get the relay. `tracing` would stop passing its events to the crate `log`.
pub(super) fn is_needed_for(subscriber: &Dispatch) -> bool {
    !subscriber.is::<NoSubscriber>() && !subscriber.is::<Relay>()
}

/// Relays one of our events to the subscriber of this thread.
pub(super) fn cover_event(subscriber: Dispatch, event: &dyn Fn()) {
    // A destructor may log while its thread ends.
    let _ = OF_CALLER.try_with(|of_caller| {
        of_caller.replace(Some(subscriber));
        catch_panic(|| with_default(&RELAY, event));
        of_caller.take();
    });
}

/// Relays all later events of this thread, if the program has a global subscriber by now.
pub(super) fn cover_thread() {
    if LevelFilter::current() == LevelFilter::OFF || COVER.with(|cover| cover.get().is_some()) {
        return;
    }

    let subscriber = Dispatch::default();
    if is_needed_for(&subscriber) {
        GLOBAL.get_or_init(|| subscriber);
        catch_panic(|| COVER.with(|cover| cover.set(set_default(&RELAY))));
    }
}

fn of_caller() -> Option<Dispatch> {
    OF_CALLER.try_with(|of_caller| of_caller.borrow().clone()).ok()?
}

/// Calls the global subscriber in place. Returns `None` after a panic.
fn with_global<T>(call: impl FnOnce(&Dispatch) -> T) -> Option<T> {
    let global = GLOBAL.get()?;
    catch_panic(|| call(global))
}

/// As [`with_global`], for a span that the subscriber knows.
fn with_span<T>(span: &Id, call: impl FnOnce(&Dispatch) -> T) -> Option<T> {
    if *span == NO_SPAN {
        return None;
    }

    with_global(call)
}

struct Relay;

impl Subscriber for Relay {
    // `tracing` combines these two results of all subscribers. So the relay enables nothing by itself.
    fn register_callsite(&self, _: &'static Metadata<'static>) -> Interest {
        Interest::never()
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::OFF)
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        // A per-layer filter keeps its decision for an event that never follows on this thread. That is harmless:
        // beside the relay, `tracing` asks the filters again before each event.
        if let Some(subscriber) = of_caller() {
            return subscriber.enabled(metadata);
        }

        // Each span needs room for its end.
        if metadata.is_span() && !line::has_room_for(*metadata.level()) {
            return false;
        }

        with_global(|global| global.enabled(metadata)).unwrap_or(false)
    }

    fn event(&self, event: &Event<'_>) {
        match of_caller() {
            Some(subscriber) => line::queue(&subscriber, event),
            None => _ = with_global(|global| line::queue(global, event)),
        }
    }

    fn new_span(&self, attributes: &Attributes<'_>) -> Id {
        with_global(|global| global.new_span(attributes)).unwrap_or(NO_SPAN)
    }

    fn record(&self, span: &Id, values: &Record<'_>) {
        with_span(span, |global| global.record(span, values));
    }

    fn record_follows_from(&self, span: &Id, follows: &Id) {
        with_span(span, |global| global.record_follows_from(span, follows));
    }

    fn enter(&self, span: &Id) {
        with_span(span, |global| global.enter(span));
    }

    fn exit(&self, span: &Id) {
        with_span(span, |global| global.exit(span));
    }

    fn current_span(&self) -> Current {
        with_global(Dispatch::current_span).unwrap_or_else(Current::none)
    }

    fn clone_span(&self, span: &Id) -> Id {
        with_span(span, |global| global.clone_span(span)).unwrap_or(NO_SPAN)
    }

    fn try_close(&self, span: Id) -> bool {
        LogThread::submit(Box::new(move || _ = with_span(&span, |global| global.try_close(span.clone()))));
        false
    }
}

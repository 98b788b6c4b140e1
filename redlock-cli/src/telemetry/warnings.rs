//! Shows five of the library's warnings without `--log`: conflicting settings, a server that is no
//! member, a misconfigured server, a stray address, and an unprotected failover. The end of the
//! last one is shown too.
//!
//! Locks work in these cases, so the user would not notice them. Other events stay silent, because
//! cron mails all output.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};

use crate::log;

/// The names that the library gives these events.
const SETTINGS_CONFLICT: &str = "settings_conflict";
const UNPROTECTED_FAILOVER: &str = "failover_unprotected";
const PROTECTED_FAILOVER: &str = "failover_protected";
const STRAY_ADDRESS: &str = "stray_address";
const STALE_NAME: &str = "stale_name";
const NOT_A_MEMBER: &str = "node_not_member";
const PREFLIGHT_FAULT: &str = "preflight_fault";
const UNFIT: &str = "node_unfit";

static STATE: Mutex<State> = Mutex::new(State { seen: BTreeSet::new(), deferred: Some(Vec::new()) });

struct State {
    /// The node, the name and the advice of each warning so far.
    seen: BTreeSet<(String, &'static str, String)>,
    /// The warnings that wait for [`show`]. `None` after that call.
    deferred: Option<Vec<String>>,
}

impl State {
    /// Returns whether the event is new.
    fn record(&mut self, fields: Fields) -> bool {
        // The last line must not claim a protection that has ended again.
        if fields.name == PROTECTED_FAILOVER {
            self.seen.retain(|(node, name, _)| *node != fields.node || *name != UNPROTECTED_FAILOVER);
            return true;
        }

        // The start and the background checks report the same fault.
        if matches!(fields.name, PREFLIGHT_FAULT | UNFIT) {
            return self.seen.insert((fields.node, UNFIT, String::new()));
        }

        self.seen.insert((fields.node, fields.name, fields.advice))
    }
}

/// Starts to collect the warnings.
pub(super) fn collect() {
    // The events come from the thread that renews the lock, which must never wait for stderr.
    if !log::has_writer() {
        return;
    }

    let filter = Targets::new()
        .with_target("redlock::node", Level::INFO)
        .with_target("redlock::locks", Level::WARN)
        .with_target("redlock::settings", Level::WARN);
    let subscriber = tracing_subscriber::registry().with(WarningLayer).with(filter);
    // Setting it fails only if another subscriber was set, and this program sets no other.
    let _ = tracing::subscriber::set_global_default(subscriber);
}

/// Shows the collected warnings, and later ones at once. Call it when the client has started: the
/// error of a failed start would repeat them.
pub(crate) fn show() {
    let deferred = state().deferred.take();
    for warning in deferred.unwrap_or_default() {
        log::warn(warning);
    }
}

fn state() -> MutexGuard<'static, State> {
    STATE.lock().unwrap_or_else(PoisonError::into_inner)
}

struct WarningLayer;

impl<S: Subscriber> Layer<S> for WarningLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = Fields { name: event.metadata().name(), ..Fields::default() };
        event.record(&mut fields);
        let Some(warning) = fields.warning() else { return };

        let mut state = state();
        let is_new = state.record(fields);
        if !is_new {
            return;
        }

        match &mut state.deferred {
            // The start waits for a stale name, so its warning cannot wait for the start.
            Some(deferred) if event.metadata().name() != STALE_NAME => deferred.push(warning),
            _ => log::warn(warning),
        }
    }
}

/// The fields of an event. A missing one is empty.
#[derive(Default)]
struct Fields {
    name: &'static str,
    message: String,
    node: String,
    reason: String,
    advice: String,
}

impl Fields {
    /// The text for the user, if this event is shown.
    fn warning(&self) -> Option<String> {
        let Self { name, message, node, reason, advice, .. } = self;
        match *name {
            SETTINGS_CONFLICT | STALE_NAME | STRAY_ADDRESS => Some(format!("warning: {reason}; {advice}")),
            UNPROTECTED_FAILOVER => Some(format!("warning: {node}: {message}: {reason}; {advice}")),
            PROTECTED_FAILOVER => Some(format!("{node}: {message}")),
            NOT_A_MEMBER => Some(format!("warning: {node}: {reason}")),
            PREFLIGHT_FAULT | UNFIT => Some(self.lost_vote()),
            _ => None,
        }
    }

    /// The warning about a misconfigured server.
    fn lost_vote(&self) -> String {
        let Self { node, reason, advice, .. } = self;
        let reason = reason.strip_prefix(&format!("{node}: ")).unwrap_or(reason);
        let arrow = if advice.is_empty() { "" } else { " -> " };
        format!("warning: {node} does not vote: {reason}{arrow}{advice}")
    }
}

impl Visit for Fields {
    fn record_str(&mut self, field: &Field, value: &str) {
        let text = match field.name() {
            "message" => &mut self.message,
            "node" | "nodes" => &mut self.node,
            "reason" | "finding" => &mut self.reason,
            "advice" => &mut self.advice,
            _ => return,
        };
        text.push_str(value);
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}

#[test]
fn failover_warning_returns_after_its_end() {
    let mut state = State { seen: BTreeSet::new(), deferred: None };
    let mut is_shown = |name| {
        let fields = Fields { name, ..Fields::default() };
        fields.warning().is_some() && state.record(fields)
    };

    for _ in 0..2 {
        assert!(is_shown(UNPROTECTED_FAILOVER));
        assert!(!is_shown(UNPROTECTED_FAILOVER));
        assert!(is_shown(PROTECTED_FAILOVER));
    }
}

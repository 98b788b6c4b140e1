//! The legend and the controls of the timeline.

use maud::{Html, html};

use super::clients::{COLOURS, colour};
use super::{MAX_NAMES, View};
use crate::report::model::Fault;

/// The CSS class that each switch hides, and its label.
const SWITCHES: [(&str, &str); 4] =
    [("lock", "locks"), ("client", "clients"), ("node", "nodes"), ("fault", "faults")];

/// The CSS class of each pattern, and its meaning.
const FAULTS: [(&str, &str); 6] = [
    ("down", "down"),
    ("paused", "paused"),
    ("cut", "network blocked"),
    ("late", "network delayed"),
    ("other", "other fault"),
    ("undone", "injection failed"),
];

/// Explains the shapes that can occur in this run.
pub(super) fn legend(view: &View<'_, '_>) -> Html {
    let timeline = view.timeline;

    html! {
        ul.legend {
            (bar_entry("n0", "held"))
            @if timeline.is_built_in() {
                (built_in_entries())
            } @else {
                (bar_entry("late-work", "late work (after the validity or a pause)"))
            }

            @if timeline.clients.iter().any(|client| !client.starved.is_empty()) {
                (entry(html! { rect.starved x="1" y="9" width="32" height="4" {} }, "no CPU time"))
            }
            (fault_entries(&timeline.faults))
            (bar_entry("repaired", "after the faults"))
            (bar_entry("violation", "violation"))

            @if !view.tokens.prefix.is_empty() {
                li { "fencing tokens begin with " (view.tokens.prefix) ", shown as …" }
            }
        }
    }
}

fn built_in_entries() -> Html {
    html! {
        (bar_entry("uncontested", "uncontested lock"))
        (entry(html! { g.n0 { path.promised d="M1 4h32v6h-32z" {} } }, "remaining validity"))
        (entry(html! { g.n0 { path.waits d="M1 7h32" {} } }, "waiting"))
        (entry(html! { g.n0 { path.failed-attempt d="M1 7h32" {} } }, "failed attempt"))
        (mark_entry(html! { use.lost href="#mark-lost" x="7" y="0" {} }, "loss notified"))
        (bar_entry("quarantine", "quarantine (expected)"))
    }
}

fn fault_entries(faults: &[Fault<'_>]) -> Html {
    html! {
        @for (class, meaning) in FAULTS {
            @if faults.iter().any(|fault| fault.css_class() == class) {
                (entry(html! { g.fault.(class) { rect x="1" y="1" width="32" height="12" {} } }, meaning))
            }
        }

        @if faults.iter().any(|fault| fault.repaired.is_none()) {
            (mark_entry(html! { g.fault.other { use href="#mark-moment" x="7" y="1" {} } }, "instant fault"))
        }
    }
}

fn entry(shape: Html, meaning: &str) -> Html {
    html! { li { svg width="34" height="14" { (shape) } (meaning) } }
}

fn bar_entry(class: &str, meaning: &str) -> Html {
    entry(html! { rect.(class) x="1" y="1" width="32" height="12" {} }, meaning)
}

fn mark_entry(mark: Html, meaning: &str) -> Html {
    html! { li { svg.mark width="14" height="14" { (mark) } (meaning) } }
}

/// The controls, with the colour of each lock. Without the script only the colours remain.
pub(super) fn controls(view: &View<'_, '_>) -> Html {
    html! {
        div.controls {
            span.needs-script {
                button type="button" data-zoom="2" title="zoom in (+)" { "+" }
                button type="button" data-zoom="0.5" title="zoom out (−)" { "−" }
                button type="button" data-zoom="0" title="the whole run (0)" { "whole run" }
            }

            @for (class, text) in SWITCHES {
                label.needs-script { input type="checkbox" checked data-hides=(class); (text) }
            }
            @for name in view.timeline.contested().take(MAX_NAMES) { (name_switch(view, name)) }

            @if view.timeline.contested().count() > COLOURS {
                span.hint { "Colours repeat after " (COLOURS) " names." }
            }
            span.hint.needs-script { "Zoom: Ctrl and wheel, or + − 0. Move: drag, or scroll." }
        }
    }
}

fn name_switch(view: &View<'_, '_>, name: usize) -> Html {
    html! {
        label.name-switch {
            input.needs-script type="checkbox" checked data-hides={ "name" (name) };
            svg width="14" height="14" {
                g.(colour(view, Some(name))) { rect x="1" y="1" width="12" height="12" {} }
            }
            (view.timeline.names[name])
        }
    }
}

//! The legend and the controls of the timeline.

use maud::{Markup, html};

use super::View;
use super::clients::{COLOURS, colour};

const FAULTS: [(&str, &str); 6] = [
    ("down", "down"),
    ("paused", "paused"),
    ("cut", "network blocked"),
    ("late", "network delayed"),
    ("other", "other fault"),
    ("undone", "injection failed"),
];

/// Explains the shapes that can occur in this run.
pub(super) fn legend(view: &View<'_, '_>) -> Markup {
    let (timeline, common) = (view.timeline, &view.tokens.common);
    let bar = |class: &str| html! { svg width="34" height="14" { rect.(class) x="1" y="1" width="32" height="12" {} } };
    html! {
        ul.legend {
            li { (bar("n0")) "held" }
            @if timeline.is_built_in() {
                li { (bar("uncontested")) "uncontested lock" }
                li { svg width="34" height="14" { g.n0 { path.promised d="M1 4h32v6h-32z" {} } } "remaining validity" }
                li { svg width="34" height="14" { g.n0 { path.waits d="M1 7h32" {} } } "waiting" }
                li { svg width="34" height="14" { g.n0 { path.failed-attempt d="M1 7h32" {} } } "failed attempt" }
                li { svg.mark width="14" height="14" { use.lost href="#mark-lost" x="7" y="0" {} } "loss notified" }
                li { (bar("quarantine")) "quarantine (expected)" }
            } @else {
                li { (bar("late-work")) "late work (after the validity or a pause)" }
            }
            @if timeline.clients.iter().any(|client| !client.starved.is_empty()) {
                li { svg width="34" height="14" { rect.starved x="1" y="9" width="32" height="4" {} } "no CPU time" }
            }
            @for (look, text) in FAULTS {
                @if timeline.faults.iter().any(|fault| fault.css_class() == look) { li { (swatch(look)) (text) } }
            }
            @if timeline.faults.iter().any(|fault| fault.repaired.is_none()) {
                li { svg.mark width="14" height="14" { g.fault.other { use href="#mark-moment" x="7" y="1" {} } } "instant fault" }
            }
            li { (bar("repaired")) "after the faults" }
            li { (bar("violation")) "violation" }
            @if !common.is_empty() { li { "fencing tokens begin with " (common) ", shown as …" } }
        }
    }
}

fn swatch(look: &str) -> Markup {
    html! { svg width="34" height="14" { g.fault.(look) { rect x="1" y="1" width="32" height="12" {} } } }
}

/// The controls, with the colour of each lock. Without the script only the colours remain.
pub(super) fn controls(view: &View<'_, '_>) -> Markup {
    html! {
        div.controls {
            span.needs-script {
                button type="button" data-zoom="2" title="zoom in (+)" { "+" }
                button type="button" data-zoom="0.5" title="zoom out (−)" { "−" }
                button type="button" data-zoom="0" title="the whole run (0)" { "whole run" }
            }
            @for (class, text) in [("lock", "locks"), ("client", "clients"), ("node", "nodes"), ("fault", "faults")] {
                label.needs-script { input type="checkbox" checked data-hides=(class); (text) }
            }
            @for (place, name) in view.timeline.contested().take(super::MAX_NAMES).map(|place| (place, view.timeline.names[place])) {
                label.name-switch {
                    input.needs-script type="checkbox" checked data-hides={ "name" (place) };
                    svg width="14" height="14" { g.(colour(view, Some(place))) { rect x="1" y="1" width="12" height="12" {} } }
                    (name)
                }
            }
            @if view.timeline.contested().count() > COLOURS { span.hint { "Colours repeat after " (COLOURS) " names." } }
            span.hint.needs-script { "Zoom: Ctrl and wheel, or + − 0. Move: drag, or scroll." }
        }
    }
}

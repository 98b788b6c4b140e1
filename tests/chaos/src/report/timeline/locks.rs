//! A row for each lock, with a line for each client. Two holders at once appear above each other.

use std::collections::BTreeSet;

use maud::{Html, html};

use super::clients::{colour, late_work};
use super::{MAX_NAMES, Row, View};
use crate::oracle::Verdict;
use crate::report::model::{Acquisition, Timeline};

/// With more names, a lock with a single hold gets no row. Names per order would fill the screen.
const FEW_NAMES: usize = 6;

/// The height of a line that has room for text, in pixels.
const LABELLED_LINE_HEIGHT: usize = 12;

/// The space above the first line and below the last one, in pixels.
const PADDING: usize = 3;

/// A row for each contested lock. Those that the verdict concerns come first.
pub(super) fn rows(view: &View<'_, '_>, verdict: &Verdict) -> Vec<Row> {
    let timeline = view.timeline;
    let concerned = concerned_names(view, verdict);

    let mut names: Vec<_> = timeline.contested().collect();
    if names.len() > FEW_NAMES {
        let acquisitions = acquisitions_per_name(timeline);
        names.retain(|&name| acquisitions[name] > 1 || concerned.contains(timeline.names[name]));
    }

    names.sort_by_key(|&name| !concerned.contains(timeline.names[name]));
    names.truncate(MAX_NAMES);

    names.into_iter().map(|name| LockRow::new(view, name).draw()).collect()
}

/// The locks that are idle or part of a violation.
fn concerned_names<'a>(view: &View<'a, '_>, verdict: &'a Verdict) -> BTreeSet<&'a str> {
    let mut names: BTreeSet<_> = verdict.idle_locks.iter().map(|lock| lock.name.as_str()).collect();

    for &index in &view.violating {
        if let Some(name) = view.timeline.acquisitions[index].name {
            names.insert(view.timeline.names[name]);
        }
    }

    names
}

fn acquisitions_per_name(timeline: &Timeline<'_>) -> Vec<usize> {
    let mut counts = vec![0; timeline.names.len()];
    for name in timeline.acquisitions.iter().filter_map(|acquisition| acquisition.name) {
        counts[name] += 1;
    }

    counts
}

struct LockRow<'a> {
    view: &'a View<'a, 'a>,
    /// The index of the lock's name.
    name: usize,
    line_height: usize,
}

impl<'a> LockRow<'a> {
    fn new(view: &'a View<'a, 'a>, name: usize) -> Self {
        let line_height = match view.timeline.clients.len() {
            0..=8 => LABELLED_LINE_HEIGHT,
            9..=16 => 6,
            _ => 3,
        };

        Self { view, name, line_height }
    }

    fn draw(&self) -> Row {
        let name = self.view.timeline.names[self.name];
        let clients = self.view.timeline.clients.len();
        let height = clients.max(1) * self.line_height + 2 * PADDING;

        let label = html! {
            span.name title=(name) { (name) }
            @if self.has_labels() {
                span.lines {
                    @for client in 0..clients { i { span { "client " } (client) } }
                }
            }
        };

        Row { class: "lock", label, height, picture: self.picture(height) }
    }

    fn picture(&self, height: usize) -> Html {
        let view_box = self.view.timeline.scale.view_box(height);

        html! {
            @for client in (0..self.view.timeline.clients.len()).step_by(2) {
                rect.stripe x="0" y=(self.y(client)) width="100%" height=(self.line_height) {}
            }

            svg.stretch viewBox=(view_box) preserveAspectRatio="none" width="100%" height=(height) {
                g.(colour(self.view, Some(self.name))) {
                    (self.merged_shapes())
                    @for hold in self.with_own_shape() { (self.hold_bar(hold)) }
                }
            }

            @for hold in self.acquisitions() {
                (late_work(self.view, hold, self.y(hold.client), self.bar_height()))
            }
            @if self.has_labels() {
                @for hold in self.with_own_shape() { (self.hold_label(hold)) }
            }
        }
    }

    /// One path for all remaining validities, and one for the holds without a shape of their own.
    fn merged_shapes(&self) -> Html {
        let scale = self.view.timeline.scale;
        let mut promised = String::new();
        let mut holds = String::new();

        for hold in self.acquisitions() {
            let y = self.y(hold.client);
            if let Some((from, to)) = hold.promised() {
                promised += &scale.bar_path(from, to, y + self.line_height / 3, self.line_height.div_ceil(3));
            }

            if let Some((from, to)) = hold.certain()
                && !self.view.has_own_shape(hold)
            {
                holds += &scale.bar_path(from, to, y, self.bar_height());
            }
        }

        html! {
            path.promised d=(promised) {}
            @if !holds.is_empty() { path.certain d=(holds) {} }
        }
    }

    fn hold_bar(&self, hold: &Acquisition<'_>) -> Html {
        let Some((from, to)) = hold.certain() else { return html! {} };
        let scale = self.view.timeline.scale;
        let label = self.has_labels().then(|| self.label_text(hold));

        html! {
            rect.bad[self.view.is_violating(hold)] data-a=(hold.index) data-t=[label]
                x=(scale.x(from)) y=(self.y(hold.client))
                width=(scale.visible_width(from, to)) height=(self.bar_height()) {}
        }
    }

    fn hold_label(&self, hold: &Acquisition<'_>) -> Html {
        let Some((from, to)) = hold.certain() else { return html! {} };
        let scale = self.view.timeline.scale;
        let label = self.label_text(hold);
        if !scale.fits(&label, from, to) {
            return html! {};
        }

        let class = colour(self.view, hold.name);
        html! { text.(class) x=(scale.percent(from)) dx="3" y=(self.y(hold.client) + 9) { (label) } }
    }

    fn label_text(&self, hold: &Acquisition<'_>) -> String {
        let label = match hold.token {
            Some(token) => self.view.tokens.abbreviate(token),
            None => format!("client {}", hold.client),
        };

        if hold.shared { format!("read {label}") } else { label }
    }

    fn acquisitions(&self) -> impl Iterator<Item = &Acquisition<'a>> {
        self.view.timeline.acquisitions.iter().filter(|acquisition| acquisition.name == Some(self.name))
    }

    fn with_own_shape(&self) -> impl Iterator<Item = &Acquisition<'a>> {
        self.acquisitions().filter(|acquisition| self.view.has_own_shape(acquisition))
    }

    const fn has_labels(&self) -> bool {
        self.line_height >= LABELLED_LINE_HEIGHT
    }

    const fn bar_height(&self) -> usize {
        self.line_height - 1
    }

    const fn y(&self, client: usize) -> usize {
        PADDING + client * self.line_height
    }
}

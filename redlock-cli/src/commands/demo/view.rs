//! The view of a running demo: a few lines that fit the width of the terminal.

use std::time::Duration;

use super::screen::timestamp;
use crate::terminal::{Colours, Tone};

/// The state of a node that was not killed.
pub(super) const UP: &str = "up";
/// The width of the progress bar. A narrow terminal has none.
const BAR_WIDTH: usize = 30;
/// The width of the first column.
const LABEL_WIDTH: usize = 12;

/// The state of a run.
#[derive(Debug, Clone)]
pub(super) struct View {
    pub(super) elapsed: Duration,
    /// The increments so far, and their total.
    pub(super) increments: (u64, u64),
    /// The finished contenders, and their total.
    pub(super) contenders: (u64, u64),
    /// The holder and its fencing token. The token is 0 without a lock.
    pub(super) holder: Option<(String, u64)>,
    /// The state of each node.
    pub(super) nodes: Vec<&'static str>,
}

impl View {
    /// No line is wider than `width`.
    pub(super) fn lines(&self, width: usize, colours: Colours) -> Vec<String> {
        let (made, all) = self.increments;
        let filled = usize::try_from(made.saturating_mul(BAR_WIDTH as u64) / all.max(1))
            .unwrap_or(BAR_WIDTH)
            .min(BAR_WIDTH);
        let bar = format!("[{}{}] ", "#".repeat(filled), ".".repeat(BAR_WIDTH - filled));
        let counter = format!("{made} of {all}");
        let bar = if LABEL_WIDTH + bar.len() + counter.len() <= width { bar } else { String::new() };

        let (done, contenders) = self.contenders;
        let holder = match &self.holder {
            Some((who, 0)) => vec![(None, format!("{who}, without the lock"))],
            Some((who, token)) => {
                vec![(Some(Tone::Heading), who.clone()), (None, format!(", token {token}"))]
            }
            None => vec![(Some(Tone::Faint), "nobody".to_owned())],
        };

        let lines = [
            vec![
                label(timestamp(self.elapsed).trim_end()),
                (Some(Tone::Good), bar),
                (Some(Tone::Heading), counter),
            ],
            vec![label("contenders"), (None, format!("{done} of {contenders} done"))],
            [vec![label("holder")], holder].concat(),
            [vec![label("nodes")], self.states(width)].concat(),
        ];
        lines.into_iter().map(|spans| fit(spans, width, colours)).collect()
    }

    /// The state of every node, or on a narrow terminal how many nodes are in each state.
    fn states(&self, width: usize) -> Vec<Span> {
        let each = self.nodes.iter().enumerate();
        let each: Vec<Span> =
            each.map(|(index, state)| (tone(state), format!("{} {state}   ", index + 1))).collect();
        if LABEL_WIDTH + each.iter().map(|(_, text)| text.len()).sum::<usize>() <= width {
            return each;
        }

        let up = self.nodes.iter().filter(|state| **state == UP).count();
        let killed = self.nodes.iter().find(|state| **state != UP);
        let mut sums = vec![(tone(UP), format!("{up} {UP}   "))];
        sums.extend(killed.map(|killed| (tone(killed), format!("{} {killed}", self.nodes.len() - up))));
        sums
    }
}

/// A piece of a line, with its tone if it has one.
type Span = (Option<Tone>, String);

/// Cuts a line to the width: a wrapped one would take two rows, and the view could not be redrawn.
pub(super) fn fit(spans: Vec<Span>, width: usize, colours: Colours) -> String {
    let mut remaining = width;
    let mut line = String::new();
    for (tone, text) in spans {
        let text: String = text.chars().filter(|character| !character.is_control()).take(remaining).collect();
        remaining -= text.chars().count();
        match tone {
            Some(tone) if !text.is_empty() => line += &colours.paint(tone, text),
            _ => line += &text,
        }
    }
    line.truncate(line.trim_end().len());
    line
}

/// The first column of a line.
fn label(text: &str) -> Span {
    (None, format!("{text:LABEL_WIDTH$}"))
}

/// The tone of a node's state.
fn tone(state: &str) -> Option<Tone> {
    Some(if state == UP { Tone::Good } else { Tone::Warning })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(nodes: usize) -> View {
        View {
            elapsed: Duration::from_millis(1_230),
            increments: (50, 100),
            contenders: (7, 100),
            holder: Some(("contender 7 in worker 2 (pid 812)".to_owned(), 1_763_774_000_000_001)),
            nodes: (0..nodes).map(|node| if node == 0 { "killed" } else { UP }).collect(),
        }
    }

    #[test]
    fn view_shows_progress_holder_and_nodes() {
        let lines = view(3).lines(100, Colours::NONE);
        assert_eq!(
            lines,
            [
                "   1.23 s   [###############...............] 50 of 100",
                "contenders  7 of 100 done",
                "holder      contender 7 in worker 2 (pid 812), token 1763774000000001",
                "nodes       1 killed   2 up   3 up",
            ]
        );
    }

    #[test]
    fn no_line_is_wider_than_the_terminal() {
        for width in 0..120 {
            for nodes in [1, 5, 63] {
                for line in view(nodes).lines(width, Colours::NONE) {
                    assert!(line.chars().count() <= width, "{line:?} in {width}");
                }
            }
        }
        assert_eq!(view(63).lines(80, Colours::NONE)[3], "nodes       62 up   1 killed");
        assert_eq!(view(5).lines(30, Colours::NONE)[0], "   1.23 s   50 of 100");
    }

    #[test]
    fn text_from_outside_cannot_move_the_cursor() {
        assert_eq!(fit(vec![(None, "a\x1b[2Jb\nc".to_owned())], 20, Colours::NONE), "a[2Jbc");
    }
}

//! Draws the timeline of a run as an SVG, with a row for each node. The upper bar of a row is the
//! node's true state, and the lower bar is what the other nodes believe about it.

use std::cmp::Reverse;
use std::fmt::Write as _;

use super::markup::escape;
use super::number::show;
use super::scale::{Ends, Scale};
use super::svg::{self, LINE, MARGIN, TEXT, WIDTH};
use crate::scenario::timeline::{NodeRow, NodeState, Opinion, Timeline};

/// The most rows that are drawn.
pub(super) const ROWS_MAX: usize = 200;

const NAME_LETTERS_MAX: usize = 10;
const LEFT: f64 = 100.0;
const RIGHT: f64 = WIDTH - MARGIN - 10.0;
const ROW_HEIGHT: f64 = 20.0;
const STATE_HEIGHT: f64 = 9.0;
const OPINION_HEIGHT: f64 = 5.0;
/// A shorter bar could not be seen.
const BAR_WIDTH_MIN: f64 = 1.5;

/// How something is drawn, and its name in the legend.
#[derive(Clone, Copy, PartialEq)]
struct Paint {
    label: &'static str,
    class: &'static str,
    shape: Shape,
}

#[derive(Clone, Copy, PartialEq)]
enum Shape {
    State,
    Opinion,
    /// A pale bar for an opinion.
    MinorityOpinion,
    Dot,
    Cross,
}

const WRITE: Paint = Paint { label: "write", class: "tc-2", shape: Shape::Dot };
const LOST_WRITE: Paint = Paint { label: "lost write", class: "tc-ink", shape: Shape::Cross };

/// Something in a row that lasts from one second to another.
struct Span {
    paint: Paint,
    from: f64,
    to: f64,
}

pub(super) fn svg(timeline: &Timeline) -> String {
    let rows = shown_rows(timeline);
    let spans: Vec<Vec<Span>> = rows.iter().map(|row| spans_of(row, timeline.end)).collect();
    let scale = Scale::of(&[0.0, timeline.end], false, Ends::Data, 9);
    let across = |second: f64| LEFT + scale.place(second).unwrap_or(0.0) * (RIGHT - LEFT);

    let mut out = String::new();
    let top = legend(&mut out, &spans) + 2.0 * LINE;
    let bottom = top + rows.len() as f64 * ROW_HEIGHT;

    for tick in &scale.ticks {
        let x = across(tick.value);
        let line = format!("M{x:.1} {top:.1}V{bottom:.1}");
        let _ = writeln!(out, "<path class=\"tc-grid\" d=\"{line}\" stroke=\"currentColor\"/>");
        svg::text(&mut out, x, top - 6.0, "middle", "tc-muted", &tick.label);
        svg::text(&mut out, x, bottom + LINE, "middle", "tc-muted", &tick.label);
    }
    svg::text(&mut out, (LEFT + RIGHT) / 2.0, bottom + 2.0 * LINE, "middle", "tc-muted", "seconds");

    for (at, (row, spans)) in rows.iter().zip(&spans).enumerate() {
        let y = top + at as f64 * ROW_HEIGHT;
        let name = svg::shortened(&row.name, NAME_LETTERS_MAX);
        svg::text(&mut out, LEFT - 8.0, y + STATE_HEIGHT + 1.0, "end", "tc-ink", &name);
        for span in spans {
            draw(&mut out, span.paint, (across(span.from), across(span.to)), y, &span.tooltip(row));
        }
    }

    let head = svg::head("Timeline of the nodes", bottom + 2.0 * LINE + MARGIN);
    format!("{head}{out}</svg>\n")
}

impl Span {
    fn tooltip(&self, row: &NodeRow) -> String {
        let (name, label, from) = (&row.name, self.paint.label, show(self.from));
        match self.paint.shape {
            Shape::Dot | Shape::Cross => format!("{name}: {label} at {from} s"),
            _ => format!("{name}: {label} from {from} to {} s", show(self.to)),
        }
    }
}

/// All rows, or in a large cluster those that have most to show.
fn shown_rows(timeline: &Timeline) -> Vec<&NodeRow> {
    // A partition gives every row an opinion, so those must not displace the nodes with a fault.
    let interest = |row: &NodeRow| {
        let has_fault = row.states.iter().any(|(_, state)| *state != NodeState::Running);
        (!row.lost_writes.is_empty(), has_fault, !row.writes.is_empty(), !row.opinions.is_empty())
    };

    let mut shown: Vec<usize> = (0..timeline.rows.len()).collect();
    shown.sort_unstable_by_key(|&at| (Reverse(interest(&timeline.rows[at])), at));
    shown.truncate(ROWS_MAX);
    shown.sort_unstable();
    shown.into_iter().map(|at| &timeline.rows[at]).collect()
}

/// In the order in which they are drawn, so that writes lie on top of the bars.
fn spans_of(row: &NodeRow, end: f64) -> Vec<Span> {
    let states = row.states.iter().map(|&(from, state)| (from, Some(paint_of_state(state))));
    let opinions = row.opinions.iter().map(|&(from, opinion)| (from, paint_of_opinion(opinion)));

    let mut spans = bars(states.collect(), end);
    spans.extend(bars(opinions.collect(), end));
    spans.extend(row.writes.iter().map(|&at| Span { paint: WRITE, from: at, to: at }));
    spans.extend(row.lost_writes.iter().map(|&at| Span { paint: LOST_WRITE, from: at, to: at }));
    spans
}

/// Each change lasts until the next one.
fn bars(changes: Vec<(f64, Option<Paint>)>, end: f64) -> Vec<Span> {
    let ends = changes.iter().skip(1).map(|(from, _)| *from).chain([end]);
    let spans = changes.iter().zip(ends).filter(|((from, _), to)| to > from);
    spans.filter_map(|(&(from, paint), to)| Some(Span { paint: paint?, from, to })).collect()
}

fn paint_of_state(state: NodeState) -> Paint {
    let (label, class) = match state {
        NodeState::Running => ("running", "tc-grid"),
        NodeState::Slow => ("slow", "tc-5"),
        NodeState::Partitioned => ("partitioned", "tc-0"),
        NodeState::Paused => ("paused", "tc-3"),
        NodeState::Down => ("down", "tc-ink"),
    };
    Paint { label, class, shape: Shape::State }
}

fn paint_of_opinion(opinion: Opinion) -> Option<Paint> {
    let (label, class, shape) = match opinion {
        Opinion::Alive => return None,
        Opinion::Suspected => ("suspected", "tc-muted", Shape::Opinion),
        Opinion::FailedBySome => ("declared failed by some", "tc-1", Shape::MinorityOpinion),
        Opinion::FailedByMost => ("declared failed by most", "tc-1", Shape::Opinion),
    };
    Some(Paint { label, class, shape })
}

/// Explains what the rows contain. Returns the height below the legend.
fn legend(out: &mut String, spans: &[Vec<Span>]) -> f64 {
    const SWATCH: f64 = 18.0;
    let mut paints: Vec<Paint> = Vec::new();
    for span in spans.iter().flatten() {
        if !paints.contains(&span.paint) {
            paints.push(span.paint);
        }
    }
    paints.sort_unstable_by_key(|paint| (paint.shape as u8, paint.class));

    let (mut x, mut y) = (MARGIN, MARGIN);
    for paint in paints {
        let width = SWATCH + 6.0 + svg::width(paint.label, TEXT);
        if x + width > WIDTH - MARGIN {
            (x, y) = (MARGIN, y + LINE + 4.0);
        }

        let is_opinion = matches!(paint.shape, Shape::Opinion | Shape::MinorityOpinion);
        let top = if is_opinion { y - STATE_HEIGHT } else { y };
        draw(out, paint, (x, x + SWATCH), top, paint.label);
        svg::text(out, x + SWATCH + 6.0, y + STATE_HEIGHT, "start", "tc-ink", paint.label);
        x += width + 16.0;
    }
    y + STATE_HEIGHT
}

/// Draws a shape between two positions, in the row that begins at `top`.
fn draw(out: &mut String, paint: Paint, (left, right): (f64, f64), top: f64, tooltip: &str) {
    let width = (right - left).max(BAR_WIDTH_MIN);
    let bar =
        |top: f64, height: f64| format!("M{left:.1} {top:.1}h{width:.1}v{height}h-{width:.1}z");
    let lower_bar = bar(top + STATE_HEIGHT + 1.0, OPINION_HEIGHT);
    let (x, y) = ((left + right) / 2.0, top + STATE_HEIGHT / 2.0);

    let (path, style) = match paint.shape {
        Shape::State => (bar(top, STATE_HEIGHT), ""),
        Shape::Opinion => (lower_bar, ""),
        Shape::MinorityOpinion => (lower_bar, " opacity=\"0.45\""),
        Shape::Dot => (
            format!("M{x:.1} {y:.1}m-4 0a4 4 0 1 0 8 0a4 4 0 1 0 -8 0z"),
            " stroke=\"#fff\" stroke-width=\"0.8\"",
        ),
        Shape::Cross => (
            format!("M{x:.1} {y:.1}m-7 -7l14 14m0 -14l-14 14"),
            " stroke=\"currentColor\" stroke-width=\"2.5\"",
        ),
    };

    let (class, tooltip) = (paint.class, escape(tooltip));
    let _ = writeln!(
        out,
        "<path class=\"{class}\" fill=\"currentColor\" d=\"{path}\"{style}><title>{tooltip}</title></path>"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_cluster_keeps_the_rows_of_its_faulty_nodes() {
        let row = |host: usize| NodeRow {
            name: format!("n{host}"),
            states: vec![(0.0, if host == 290 { NodeState::Paused } else { NodeState::Running })],
            opinions: vec![(1.0, Opinion::Suspected)],
            ..NodeRow::default()
        };
        let picture = svg(&Timeline { rows: (0..300).map(row).collect(), end: 5.0 });

        assert_eq!(picture.matches(">n").count() - picture.matches("<title>n").count(), ROWS_MAX);
        assert!(picture.contains(">n290</text>") && !picture.contains(">n289</text>"));
    }
}

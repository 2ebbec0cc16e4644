//! Draws each step as a panel of one SVG image.
//!
//! Without its animations, the image shows the end of every step. CSS replays one panel after the
//! other, by hiding its arrows and states until their moment has come.

use std::collections::BTreeSet;
use std::f64::consts::TAU;

use super::pacing::{BEAT, Pacing};
use super::recording::{Change, Datagram, NAMES, State, VICTIM};
use super::steps::{Step, Stroke};

const COLUMNS: usize = 3;
const PANEL_WIDTH: usize = 280;
const PANEL_HEIGHT: usize = 253;
const MARGIN: usize = 6;
const FOOTER_HEIGHT: usize = 52;
const CENTRE: Point = Point(140.0, 112.0);
const RADII: Point = Point(108.0, 60.0);
const MEMBER_RADIUS: f64 = 10.5;
/// How long an arrow or a state takes to fade in, in milliseconds.
const FADE: usize = 120;

pub(super) fn draw(steps: &[Step]) -> String {
    let pacings = Pacing::of_all(steps);
    let cycle = pacings.last().expect("there is a step").end + 4 * BEAT;
    let mut canvas = Canvas { cycle, lines: Vec::new(), keyframes: BTreeSet::new() };

    for (place, (step, pacing)) in steps.iter().zip(&pacings).enumerate() {
        canvas.panel(place, step, pacing);
    }

    let top_of_footer = MARGIN + steps.len().div_ceil(COLUMNS) * PANEL_HEIGHT;
    canvas.footer(top_of_footer);
    canvas.finish(steps, top_of_footer + FOOTER_HEIGHT)
}

struct Canvas {
    /// The length of the whole animation, in milliseconds.
    cycle: usize,
    lines: Vec<String>,
    keyframes: BTreeSet<String>,
}

impl Canvas {
    fn panel(&mut self, place: usize, step: &Step, pacing: &Pacing) {
        let left = MARGIN + place % COLUMNS * PANEL_WIDTH;
        let top = MARGIN + place / COLUMNS * PANEL_HEIGHT;
        self.lines.push(format!(r#"<g transform="translate({left} {top})">"#));
        self.frame(place + 1, step, pacing);

        // Duplicates lie below the arrows that matter.
        let mut arrows = Vec::from_iter(step.arrows.iter().zip(&pacing.departures));
        arrows.sort_by_key(|((_, stroke), _)| *stroke != Stroke::Duplicate);
        for ((datagram, stroke), &departure) in arrows {
            self.arrow(datagram, *stroke, pacing.start, departure);
        }

        for member in 0..NAMES.len() {
            let known = step.before.iter().find(|change| change.member == member);
            self.lines.push(member_at(member, known.map(|change| change.state), ""));
        }
        for (Change { member, state, .. }, &moment) in step.changes.iter().zip(&pacing.changes) {
            let animation = self.hidden(pacing.start, moment);
            self.lines.push(member_at(*member, Some(*state), &animation));
        }

        self.lines.push("</g>".to_owned());
    }

    fn frame(&mut self, number: usize, step: &Step, pacing: &Pacing) {
        let Step { title, when, caption: [first, second], result, .. } = step;
        let (width, height) = (PANEL_WIDTH - 8, PANEL_HEIGHT - 8);
        let shape = format!(r#"x="4" y="4" width="{width}" height="{height}" rx="8""#);
        let animation = self.shown(pacing.start, pacing.end);
        let delay = self.hidden(pacing.start, pacing.complete);

        self.lines.extend([
            format!(r#"<rect {shape} class="panel"/>"#),
            format!(r#"<rect {shape} class="playing"{animation}/>"#),
            format!(r#"<text x="16" y="27" class="title">{number}. {title}</text>"#),
            format!(r#"<text x="264" y="27" class="note right">{when}</text>"#),
            format!(r#"<text x="140" y="203" class="middle">{first}</text>"#),
            format!(r#"<text x="140" y="220" class="middle">{second}</text>"#),
            format!(r#"<text x="140" y="237" class="middle"{delay}>{result}</text>"#),
        ]);
    }

    /// A dot travels along the path, and leaves the arrow behind.
    fn arrow(&mut self, datagram: &Datagram, stroke: Stroke, start: usize, departure: usize) {
        let path = curve(datagram);
        let colour = match stroke {
            Stroke::Update => "update",
            Stroke::Probe => "probe",
            Stroke::Suspicion => "suspicion",
            Stroke::Duplicate => "duplicate",
        };
        let lost = if datagram.arrived.is_none() { " lost" } else { "" };
        let animation = self.hidden(start, departure + BEAT - FADE);
        let flight = format!(r#"pathLength="1" style="animation-delay:{departure}ms""#);

        self.lines.extend([
            format!(r#"<path d="{path}" class="arrow {colour}{lost}"{animation}/>"#),
            format!(r#"<path d="{path}" class="trail {colour}" {flight}/>"#),
            format!(r#"<path d="{path}" class="dot {colour}" {flight}/>"#),
        ]);
    }

    fn footer(&mut self, top: usize) {
        let victim = NAMES[VICTIM];
        let entries = [
            (26, State::HasUpdate, "has the update".to_owned()),
            (162, State::Dead, "is dead".to_owned()),
            (250, State::Suspects, format!("suspects {victim}")),
            (362, State::HasVerdict, format!("lists {victim} as failed")),
        ];

        self.lines.push(format!(r#"<g transform="translate(0 {})">"#, top + 14));
        for (left, state, meaning) in entries {
            let class = class_of(Some(state));
            self.lines.push(format!(r#"<g class="{class}"><circle cx="{left}" r="6"/></g>"#));
            self.lines.push(format!(r#"<text x="{}" y="4">{meaning}</text>"#, left + 12));
        }
        for (left, lost, meaning) in [(590, "", "a packet"), (706, " lost", "a lost packet")] {
            self.lines.push(format!(r#"<path d="M{left} 0h28" class="arrow probe{lost}"/>"#));
            self.lines.push(format!(r#"<text x="{}" y="4">{meaning}</text>"#, left + 36));
        }

        let source = "One run of the real protocol code in the simulator, with default settings. \
                      Each panel shows the main packets of its step, slowed down.";
        self.lines.push(format!(r#"<text x="20" y="26" class="note">{source}</text>"#));
        self.lines.push("</g>".to_owned());
    }

    /// An attribute that hides an element only during this time of each cycle.
    fn hidden(&mut self, from: usize, until: usize) -> String {
        self.animation("hide", (from, until), [1, 0])
    }

    /// An attribute that shows an element only during this time of each cycle.
    fn shown(&mut self, from: usize, until: usize) -> String {
        self.animation("show", (from, until), [0, 1])
    }

    fn animation(&mut self, verb: &str, time: (usize, usize), opacities: [u8; 2]) -> String {
        let (from, until) = time;
        assert!(from + FADE <= until && until + FADE <= self.cycle, "{time:?} is out of order");

        let [outside, inside] = opacities;
        let name = format!("{verb}-{from}-{until}");
        let [begins, begun, ends, ended] =
            [from, from + FADE, until, until + FADE].map(|moment| self.share(moment));
        self.keyframes.insert(format!(
            "@keyframes {name} {{ 0%, {begins}, {ended}, 100% {{ opacity: {outside} }} \
             {begun}, {ends} {{ opacity: {inside} }} }}"
        ));
        format!(r#" style="animation-name:{name}""#)
    }

    fn share(&self, moment: usize) -> String {
        format!("{:.2}%", 100.0 * moment as f64 / self.cycle as f64)
    }

    fn finish(self, steps: &[Step], height: usize) -> String {
        let width = 2 * MARGIN + COLUMNS * PANEL_WIDTH;
        let text_of = |step: &Step| format!("{} {}", step.caption.join(" "), step.result);
        let story = Vec::from_iter(steps.iter().map(text_of)).join(" ");
        let (arrived, faded) = (self.share(BEAT), self.share(BEAT + FADE));
        let keyframes = Vec::from_iter(self.keyframes).join("\n");
        let markers = ["update", "probe", "suspicion"].map(marker).join("\n");
        let (cycle, body) = (self.cycle, self.lines.join("\n"));
        let style = include_str!("style.css");

        format!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}"
width="{width}" height="{height}" role="img">
<!-- Written by the test in crates/sim/tests/picture. Do not edit it by hand. -->
<title>An update spreads, and a dead host is detected</title>
<desc>{story}</desc>
<style>
{style}[style] {{ animation-duration: {cycle}ms }}
@keyframes trail {{ 0% {{ opacity: 0.6; stroke-dashoffset: 1 }}
  {arrived} {{ opacity: 0.6; stroke-dashoffset: 0 }} {faded} {{ opacity: 0 }} }}
@keyframes dot {{ 0% {{ opacity: 1; stroke-dashoffset: 0 }}
  {arrived} {{ opacity: 1; stroke-dashoffset: -0.99 }}
  {faded} {{ opacity: 0; stroke-dashoffset: -0.99 }} }}
{keyframes}
</style>
{markers}
<rect x="0.5" y="0.5" width="{}" height="{}" rx="12" class="paper"/>
{body}
</svg>
"#,
            width - 1,
            height - 1
        )
    }
}

fn marker(colour: &str) -> String {
    let size = r#"markerWidth="7" markerHeight="7" markerUnits="userSpaceOnUse""#;
    let head = r#"<path d="M0 0.5L7 3.5L0 6.5z"/>"#;
    format!(r#"<marker id="{colour}" {size} refX="5" refY="3.5" orient="auto">{head}</marker>"#)
}

fn member_at(member: usize, state: Option<State>, animation: &str) -> String {
    let Point(x, y) = position(member);
    let class = class_of(state);
    let circle = format!(r#"<circle cx="{x:.1}" cy="{y:.1}" r="{MEMBER_RADIUS}"/>"#);
    let label = format!(r#"<text x="{x:.1}" y="{:.1}">{}</text>"#, y + 4.0, NAMES[member]);
    format!(r#"<g class="member {class}"{animation}>{circle}{label}</g>"#)
}

fn class_of(state: Option<State>) -> &'static str {
    match state {
        None => "plain",
        Some(State::HasUpdate) => "updated",
        Some(State::Dead) => "dead",
        Some(State::Suspects) => "suspecting",
        Some(State::HasVerdict) => "decided",
    }
}

#[derive(Clone, Copy)]
struct Point(f64, f64);

impl Point {
    /// The point at this share of the way to `other`.
    fn towards(self, other: Point, share: f64) -> Point {
        Point(self.0 + (other.0 - self.0) * share, self.1 + (other.1 - self.1) * share)
    }

    fn moved(self, other: Point, distance: f64) -> Point {
        self.towards(other, distance / (other.0 - self.0).hypot(other.1 - self.1))
    }
}

/// The members stand clockwise on an ellipse, beginning at its left end.
fn position(member: usize) -> Point {
    let angle = TAU * member as f64 / NAMES.len() as f64;
    // Equal angles would crowd the members at the ends.
    let (sin, cos) = (angle + 0.13 * (2.0 * angle).sin()).sin_cos();
    Point(CENTRE.0 - RADII.0 * cos, CENTRE.1 - RADII.1 * sin)
}

/// A path that bends towards the centre, so that it passes through no other member.
/// That of a lost packet stops short of the receiver.
fn curve(datagram: &Datagram) -> String {
    let (from, to) = (position(datagram.from), position(datagram.to));
    let gap = if datagram.arrived.is_some() { 3.5 } else { 13.0 };
    let control = from.towards(to, 0.5).towards(CENTRE, 0.5);
    let start = from.moved(control, MEMBER_RADIUS + 1.0);
    let end = to.moved(control, MEMBER_RADIUS + gap);
    let [start, control, end] = [start, control, end].map(|Point(x, y)| format!("{x:.1} {y:.1}"));
    format!("M{start}Q{control} {end}")
}

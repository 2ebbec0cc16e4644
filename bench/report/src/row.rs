//! One row of a comparison, its verdict, and how it is written as JSON and in a table.

use serde_json::{Value, json};

use crate::sample::{Sample, Statistic};

/// The limit of a row.
#[derive(Clone, Copy, Debug)]
pub enum Bar {
    /// Largest allowed ratio of the value of Tidings to that of the peer.
    Ratio(f64),
    /// Largest allowed value of Tidings, in the unit of the row.
    Limit(f64),
    Shown,
}

#[derive(Clone, Debug)]
pub struct Row {
    pub name: String,
    pub unit: &'static str,
    pub ours: Sample,
    pub peer: Option<Sample>,
    pub bar: Bar,
}

impl Row {
    pub(crate) fn passes(&self, by: Statistic) -> Option<bool> {
        match self.bar {
            Bar::Ratio(most) => self.ratio(by).map(|ratio| ratio <= most),
            Bar::Limit(most) => Some(self.ours.value(by) <= most),
            Bar::Shown => None,
        }
    }

    pub(crate) fn json(&self, by: Statistic) -> Value {
        let round = |n: f64| (n * 1000.0).round() / 1000.0;
        let spread = |sample: &Sample| [round(sample.least()), round(sample.most())];
        let bar = match self.bar {
            Bar::Ratio(most) => format!("<= {most} of the peer"),
            Bar::Limit(most) => format!("<= {most} {}", self.unit),
            Bar::Shown => "shown".to_owned(),
        };
        json!({
            "row": self.name,
            "unit": self.unit,
            "ours": round(self.ours.value(by)),
            "ours_max": round(self.ours.most()),
            "ours_spread": spread(&self.ours),
            "peer": self.peer.as_ref().map(|peer| round(peer.value(by))),
            "peer_max": self.peer.as_ref().map(|peer| round(peer.most())),
            "peer_spread": self.peer.as_ref().map(spread),
            "ratio": self.ratio(by).map(|ratio| (ratio * 1e6).round() / 1e6),
            "bar": bar,
            "pass": self.passes(by),
        })
    }

    pub(crate) fn markdown(&self, by: Statistic) -> String {
        let (name, ours) = (&self.name, self.cell(&self.ours, by));
        let peer = self.peer.as_ref().map_or(String::new(), |peer| self.cell(peer, by));
        let ratio = self.ratio(by).filter(|ratio| ratio.is_finite()); // a peer may have 0
        let ratio = ratio.map_or(String::new(), |ratio| format!("{ratio:.4}"));
        format!("| {name} | {ours} | {peer} | {ratio} |\n")
    }

    fn ratio(&self, by: Statistic) -> Option<f64> {
        self.peer.as_ref().map(|peer| self.ours.value(by) / peer.value(by))
    }

    fn cell(&self, sample: &Sample, by: Statistic) -> String {
        let [least, value, most] =
            [sample.least(), sample.value(by), sample.most()].map(|n| number(n, self.unit));
        match by {
            _ if least == most => value,
            Statistic::Median => format!("{value} ({least}–{most})"),
            Statistic::Least => format!("{value} ({most})"),
        }
    }
}

/// Formats a value with three digits and a suitable unit.
fn number(n: f64, unit: &str) -> String {
    if n.is_infinite() {
        return "never".to_owned();
    }
    let steps = [(1e9, "s"), (1e6, "ms"), (1e3, "µs")];
    let step = steps.into_iter().find(|&(by, _)| unit == "ns" && n >= by);
    let (by, unit) = step.unwrap_or((1.0, unit));
    let n = n / by;
    let digits = match n {
        n if n >= 100.0 || n.fract() == 0.0 => 0,
        n if n >= 10.0 => 1,
        _ => 2,
    };
    format!("{n:.digits$} {unit}").trim_end().to_owned()
}

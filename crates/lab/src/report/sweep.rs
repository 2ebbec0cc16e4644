//! The overview of a sweep: a chart for each measurement by the first parameter, with a line for
//! each value of the second one, and a table of all cells.

use std::collections::BTreeMap;

use serde_json::Value;
use tidings_sim::statistics::Summary;

use super::chart::{Axis, Chart, Series, Style};
use super::html::{PageSection, Report};
use super::number::{brief, show};
use super::story::{plural, time};
use super::summary::{listed, what_runs};
use crate::scenario::sweep::Sweep;
use crate::scenario::value;

/// The measurements that are drawn: title, unit, and position in the row's summary.
const FIGURES: [(&str, &str, &str); 11] = [
    ("Convergence, p50", "seconds", "/convergence/p50"),
    ("Convergence, p99", "seconds", "/convergence/p99"),
    ("Delivery to each node, mean", "seconds", "/delivery/mean"),
    ("First detection, p50", "seconds", "/detection/first_p50"),
    ("Detection by all, p50", "seconds", "/detection/all_p50"),
    ("Bytes per node and second", "bytes", "/traffic/bytes_per_node_second"),
    ("Datagrams per node and second", "datagrams", "/traffic/datagrams_per_node_second"),
    ("False deaths", "reports", "/false_deaths"),
    ("Paused, declared failed", "members", "/paused_declared_failed/members"),
    ("Partitioned, declared failed", "members", "/partitioned_declared_failed/members"),
    ("Lost writes", "writes", "/lost_writes"),
];
/// The maximum number of lines in a chart.
const LINES_MAX: usize = 8;
const ROWS_MAX: usize = 1000;

/// Says in a few sentences what has happened in the cells.
pub fn story(rows: &[(usize, String)]) -> String {
    let read: Vec<Value> =
        rows.iter().filter_map(|(_, row)| serde_json::from_str(row).ok()).collect();
    let passed = read.iter().filter(|row| row["passed"] == true).count();
    let cells = plural(read.len() as u64, "cell");

    let has_expectations = read.iter().any(|row| row["summary"]["expectations"][0].is_object());
    let mut sentences = vec![match has_expectations {
        true => format!("{passed} of {cells} met all expectations. Each cell is one run."),
        false => format!("The sweep ran {cells}. The scenario has no expectations."),
    }];

    if let Some(times) = range(&read, "/convergence/max", time) {
        sentences.push(format!("The slowest update that reached all nodes took {times}."));
    }
    if let Some(times) = range(&read, "/detection/all_max", time) {
        sentences.push(format!("The slowest detection of a death by all nodes took {times}."));
    }
    if let Some(rates) = range(&read, "/traffic/bytes_per_node_second", brief) {
        sentences.push(format!("A node sent {rates} B/s."));
    }
    listed("What happened", &sentences).trim_start().to_owned()
}

/// The least and the greatest value of a measurement, if any cell has it.
fn range(rows: &[Value], pointer: &str, shown: fn(f64) -> String) -> Option<String> {
    let values = || rows.iter().filter_map(|row| row["summary"].pointer(pointer)?.as_f64());
    let least = shown(values().reduce(f64::min)?);
    let greatest = shown(values().reduce(f64::max)?);

    Some(if least == greatest { least } else { format!("between {least} and {greatest}") })
}

/// The page of a sweep. Rows are in the order of their cells.
pub fn html(sweep: &Sweep, rows: &[(usize, String)]) -> String {
    let read: Vec<(usize, Value)> = rows
        .iter()
        .filter_map(|(cell, row)| Some((*cell, serde_json::from_str(row).ok()?)))
        .collect();
    let passed = read.iter().filter(|(_, row)| row["passed"] == Value::Bool(true)).count();
    let lead = format!(
        "{} of {} cells are complete; {passed} of them meet the expectations.\n{}",
        read.len(),
        sweep.cells.len(),
        what_runs()
    );
    let mut sections = Vec::new();
    if (1..=2).contains(&sweep.axes.len()) {
        let charts = FIGURES.iter().filter_map(|figure| chart(sweep, &read, figure)).collect();
        sections.push(PageSection {
            heading: "Measurements by parameter".to_owned(),
            text: "Means over all seeds, with their standard error.".to_owned(),
            charts,
            ..PageSection::default()
        });
    }
    sections.push(cells(sweep, &read));
    Report { title: format!("Sweep {}", sweep.file), lead, sections }.html()
}

/// The chart of one measurement, or `None` if no cell has it or all values are equal.
fn chart(
    sweep: &Sweep,
    rows: &[(usize, Value)],
    (title, unit, pointer): &(&str, &str, &str),
) -> Option<Chart> {
    // The values of all seeds, by line (second axis) and position on the first axis.
    let mut samples: BTreeMap<(usize, usize), Vec<f64>> = BTreeMap::new();
    for (cell, row) in rows {
        let place = &sweep.cells[*cell].place;
        let line = place.get(1).copied().unwrap_or(0);
        if let Some(found) = row["summary"].pointer(pointer).and_then(Value::as_f64) {
            samples.entry((line, place[0])).or_default().push(found);
        }
    }
    let first = samples.values().next()?[0];
    if samples.values().flatten().all(|v| *v == first) {
        return None;
    }
    let axis = &sweep.axes[0];
    let numbers: Option<Vec<f64>> = axis.values.iter().map(|v| value::number(&v.value)).collect();
    let x = match numbers {
        Some(_) => Axis::linear(&axis.path),
        None => Axis::named(&axis.path, axis.values.iter().map(|v| value::shown(&v.value))),
    };
    let lines = sweep.axes.get(1).map_or(1, |second| second.values.len());
    let series = (0..lines.min(LINES_MAX)).map(|line| {
        let label = match sweep.axes.get(1) {
            Some(second) => {
                format!("{} = {}", second.path, value::shown(&second.values[line].value))
            }
            None => (*title).to_owned(),
        };
        let (mut points, mut errors) = (Vec::new(), Vec::new());
        for at in 0..axis.values.len() {
            if let Some(sample) = samples.get(&(line, at)) {
                let s = Summary::of(&mut sample.clone());
                let place = numbers.as_ref().map_or(at as f64, |n| n[at]);
                points.push((place, s.mean));
                errors.push(s.se);
            }
        }
        Series::new(label, Style::Line, points).with_errors(errors)
    });
    Some(Chart {
        name: pointer.trim_start_matches('/').replace('/', "-"),
        title: (*title).to_owned(),
        x,
        y: Axis::linear(unit),
        series: series.collect(),
    })
}

fn cells(sweep: &Sweep, rows: &[(usize, Value)]) -> PageSection {
    let mut header = vec!["cell".to_owned()];
    header.extend(sweep.axes.iter().map(|axis| axis.path.clone()));
    header.push("seed".to_owned());
    header.extend(FIGURES.iter().map(|(title, _, _)| (*title).to_owned()));
    header.push("verdict".to_owned());
    let table = rows.iter().take(ROWS_MAX).map(|(cell, row)| {
        let known = &sweep.cells[*cell];
        let mut cells = vec![cell.to_string()];
        let places = sweep.axes.iter().zip(&known.place);
        cells.extend(places.map(|(axis, at)| value::shown(&axis.values[*at].value)));
        cells.push(known.seed.to_string());
        cells.extend(FIGURES.iter().map(|(_, _, pointer)| {
            let found = row["summary"].pointer(pointer).and_then(Value::as_f64);
            found.map_or_else(String::new, |v| if v.fract() == 0.0 { show(v) } else { brief(v) })
        }));
        let passed = row["passed"] == Value::Bool(true);
        cells.push(if passed { "PASS" } else { "FAIL" }.to_owned());
        cells
    });
    PageSection {
        heading: "Cells".to_owned(),
        table: Some((header, table.collect())),
        ..PageSection::default()
    }
}

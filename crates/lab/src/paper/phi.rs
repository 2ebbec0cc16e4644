//! Checks whether phi means what it says: how often each variant is wrong at a threshold, with and
//! without loss, and how much detection time it costs (Hayashibara et al. 2004, and the variants of
//! Akka and Cassandra). The loss-aware variant is ours.

use std::time::Duration;

use tidings_proto::base::rng::Rng;
use tidings_proto::config::PhiForm;
use tidings_proto::detection::phi::{ArrivalModel, Window, akka, normal};
use tidings_sim::work::Work;

use crate::report::chart::{Axis, Chart, Series, Style};
use crate::report::table::{Origin, Row, Table, Tolerance};

/// Heartbeats are sent every second and arrive up to about 0.2 s late or early.
const PERIOD: f64 = 1.0;
const JITTER: f64 = 0.05;
const WINDOW: usize = 1000;
/// The minimum of the jitter, so that no variant reaches its minimal deviation.
const JITTER_MIN: f64 = 1e-3;

/// Loss rates for which the calibration is checked. Without loss, there is nothing to calibrate.
const LOSSES: [f64; 5] = [0.0, 0.01, 0.05, 0.1, 0.3];
const THRESHOLDS: [i32; 4] = [1, 2, 4, 6];
/// With fewer expected mistakes, a count is meaningless.
const EVENTS_MIN: f64 = 10.0;
/// Heartbeats per work item.
const BLOCK: usize = 1_000_000;
/// Thresholds for which mistakes are counted: phi in quarters up to 16.
const STEPS: usize = 64;
const STEP: f64 = 0.25;

/// The compared variants: Akka with its defaults, a pause of 3 s and a minimal deviation of 100 ms.
const CLASSIC: [(PhiForm, f64, f64); 4] = [
    (PhiForm::LossAware, 0.0, JITTER_MIN),
    (PhiForm::Normal, 0.0, JITTER_MIN),
    (PhiForm::Akka, 3.0, 0.1),
    (PhiForm::Exponential, 0.0, JITTER_MIN),
];

/// A threshold of phi promises mistakes at a rate of 10^-phi.
const DEFINITION: Origin = Origin::SecondHand("definition of phi");

/// Our earlier simulation of phi 8 with normal, Akka + 3 s and exponential, by loss: mistakes per
/// 10^6 heartbeats, and detection time in seconds.
const EARLIER: [(f64, [(f64, f64); 3]); 5] = [
    (0.0, [(0.0, 1.40), (0.0, 4.6), (0.0, 18.4)]),
    (0.01, [(10_012.0, 1.70), (0.0, 4.7), (0.0, 18.6)]),
    (0.05, [(2461.0, 2.42), (0.0, 5.4), (0.0, f64::NAN)]),
    (0.1, [(2993.0, 3.12), (6.7, 6.1), (0.0, 20.5)]),
    (0.3, [(2036.0, 5.8), (67.0, 8.8), (0.0, 26.3)]),
];

pub(super) fn run(work: &Work<'_>) -> Table {
    let mut table = Table {
        title: "Phi accrual: how often a threshold is wrong".to_owned(),
        notes: notes(),
        ..Table::default()
    };
    calibration(work, &mut table);
    let compared = work.map("forms at one stream", &LOSSES, |&loss| {
        let beats = if work.quick { 300_000 } else { BLOCK };
        compare(work.seed, loss, beats)
    });
    let compared: Vec<Compared> = compared.into_iter().flatten().collect();
    for forms in &compared {
        classic_rows(forms, &mut table);
    }
    detection_rows(&compared, &mut table);
    numeric_rows(&mut table);
    table.charts = charts(&compared);
    table
}

fn notes() -> Vec<String> {
    [
        "Heartbeats are sent every second, are lost independently, and arrive with a normal jitter \
         of 50 ms; the estimate uses the last 1,000 arrivals. A mistake is a heartbeat that \
         arrives after phi had passed the threshold. Rates are per heartbeat that arrived, because \
         phi is a statement about the next arrival. Per heartbeat sent, they are (1 - loss) times \
         that.",
        "Period and jitter are estimated from intervals divided by the number of sends in them, so \
         a lost heartbeat does not count as jitter. The loss is estimated from gaps in the \
         sequence numbers, plus half a loss as a margin.",
        "Without loss, the loss-aware variant makes no mistakes at 4 and 6: it always assumes a \
         loss of at least 0.05 %, so it waits for one or two heartbeats that could be lost. There \
         is nothing to calibrate, and no check. Counts with fewer than ten expected mistakes are \
         not checked either.",
        "The only value here that is attributed to a paper is the promise of the definition: \
         mistakes at a rate of 10^-phi. The normal variant differs from it under loss, because a \
         lost heartbeat doubles an interval, which a normal distribution treats as nearly \
         impossible. Where the loss-aware variant differs under loss, the likely reason is that it \
         estimates the loss from only 1,000 arrivals.",
    ]
    .map(str::to_owned)
    .to_vec()
}

// The stream of heartbeats.

/// An arrival as the receiver sees it: the time since the last one, and the number of sends in
/// between.
struct Arrivals {
    rng: Rng,
    loss: f64,
    /// Sends since the last arrival, and how late that one was.
    last_jitter: f64,
    spare: Option<f64>,
}

impl Arrivals {
    fn new(seed: u64, loss: f64) -> Arrivals {
        Arrivals { rng: Rng::from_u64(seed), loss, last_jitter: 0.0, spare: None }
    }

    fn next(&mut self) -> (f64, u64) {
        let mut sends = 1;
        while self.loss > 0.0 && self.rng.chance(self.loss) {
            sends += 1;
        }
        let jitter = JITTER * self.standard_normal();
        let interval = sends as f64 * PERIOD + jitter - self.last_jitter;
        self.last_jitter = jitter;
        (interval, sends)
    }

    /// Box and Muller 1958. Exact up to about eight deviations.
    fn standard_normal(&mut self) -> f64 {
        if let Some(spare) = self.spare.take() {
            return spare;
        }
        let radius = libm::sqrt(-2.0 * libm::log(1.0 - self.rng.unit()));
        let (sin, cos) = libm::sincos(std::f64::consts::TAU * self.rng.unit());
        self.spare = Some(radius * sin);
        radius * cos
    }
}

/// Runs a stream of `beats` arrivals after filling the window. `visit` receives each estimate with
/// the next interval, which is not part of it yet.
fn stream(seed: u64, loss: f64, beats: usize, mut visit: impl FnMut(usize, &ArrivalModel, f64)) {
    let mut arrivals = Arrivals::new(seed, loss);
    let mut window = Window::new(WINDOW, Duration::from_secs_f64(PERIOD));
    for n in 0..beats + WINDOW + 2 {
        let (interval, sends) = arrivals.next();
        if n >= WINDOW + 2 {
            visit(n - WINDOW - 2, &window.estimate(), interval);
        }
        window.add(Duration::from_secs_f64(interval), sends);
    }
}

// Calibration of the loss-aware form.

fn calibration(work: &Work<'_>, table: &mut Table) {
    let blocks = if work.quick { 1 } else { 50 };
    let items: Vec<(f64, u64)> = LOSSES
        .iter()
        .flat_map(|&loss| (0..blocks).map(move |block| (loss, work.seed * 1000 + block)))
        .collect();
    let counted = work.map("calibration", &items, |&(loss, seed)| mistakes(seed, loss));
    for loss in LOSSES {
        let of_loss = items.iter().zip(&counted).filter(|((l, _), _)| *l == loss);
        let counts: Vec<&[u64; 4]> = of_loss.filter_map(|(_, c)| c.as_ref()).collect();
        let beats = (counts.len() * BLOCK) as f64;
        for (at, phi) in THRESHOLDS.into_iter().enumerate().filter(|_| !counts.is_empty()) {
            let count = counts.iter().map(|c| c[at]).sum::<u64>() as f64;
            let expected = beats * libm::pow(10.0, f64::from(-phi));

            let what =
                format!("loss {:.0} %, loss-aware: mistakes at {phi} / 10^-{phi}", loss * 1e2);
            let mut row = Row::new(what, count / expected, count.sqrt() / expected);
            if expected >= EVENTS_MIN {
                row = row.compared_with(1.0, DEFINITION);
            }
            if expected >= EVENTS_MIN && loss > 0.0 {
                row = row.checked(Tolerance::Near { of: 1.25, tolerance: 0.75 }, Origin::OwnTarget);
            }
            table.rows.push(row);
        }
    }
}

/// Mistakes at each threshold in one block of arrivals.
fn mistakes(seed: u64, loss: f64) -> [u64; 4] {
    let mut counts = [0; 4];
    stream(seed, loss, BLOCK, |_, estimate, interval| {
        let phi = estimate.phi(PhiForm::LossAware, interval, 0.0, JITTER_MIN);
        for (count, threshold) in counts.iter_mut().zip(THRESHOLDS) {
            *count += u64::from(phi > f64::from(threshold));
        }
    });
    counts
}

// The forms beside each other.

struct Compared {
    loss: f64,
    beats: usize,
    forms: Vec<Curve>,
}

/// The results of one variant for one stream.
struct Curve {
    form: PhiForm,
    /// Number of arrivals by their phi, in steps.
    histogram: Vec<u64>,
    /// Mean time in seconds until phi reaches each step, from 1.
    waits: Vec<f64>,
}

impl Curve {
    /// Mistakes per arrival at a threshold, which is a whole number of steps.
    fn rate(&self, step: usize) -> f64 {
        let late: u64 = self.histogram[step..].iter().sum();
        late as f64 / self.histogram.iter().sum::<u64>() as f64
    }
}

fn compare(seed: u64, loss: f64, beats: usize) -> Compared {
    let curve = |&(form, ..): &(PhiForm, f64, f64)| Curve {
        form,
        histogram: vec![0; STEPS + 1],
        waits: vec![0.0; STEPS],
    };
    let mut forms: Vec<Curve> = CLASSIC.iter().map(curve).collect();
    let samples = 20;
    stream(seed, loss, beats, |n, estimate, interval| {
        for (curve, &(form, pause, least)) in forms.iter_mut().zip(&CLASSIC) {
            let phi = estimate.phi(form, interval, pause, least);
            curve.histogram[((phi / STEP) as usize).min(STEPS)] += 1;
            if n % (beats / samples) == 0 {
                for (step, wait) in curve.waits.iter_mut().enumerate() {
                    let threshold = (step + 1) as f64 * STEP;
                    *wait += estimate.wait(form, threshold, pause, least) / samples as f64;
                }
            }
        }
    });
    Compared { loss, beats, forms }
}

fn name(form: PhiForm) -> &'static str {
    match form {
        PhiForm::LossAware => "loss-aware",
        PhiForm::Normal => "normal",
        PhiForm::Akka => "Akka + 3 s",
        PhiForm::Exponential => "exponential",
    }
}

/// The step of threshold 8, the default of Akka and Cassandra.
const AT_8: usize = 32;

fn classic_rows(compared: &Compared, table: &mut Table) {
    let Some((_, earlier)) = EARLIER.iter().find(|(loss, _)| *loss == compared.loss) else {
        return;
    };
    let percent = compared.loss * 1e2;
    for (curve, &(mistakes, wait)) in compared.forms[1..].iter().zip(earlier) {
        let per_million = curve.rate(AT_8) * 1e6;
        let se = (curve.rate(AT_8) / compared.beats as f64).sqrt() * 1e6;
        let what = |what: &str| format!("loss {percent:.0} %, {} at 8: {what}", name(curve.form));

        // Each estimate is used for a thousand arrivals, so counts vary more than independent ones.
        let tolerance = 0.1 * mistakes + 10.0 + 4.0 * se;
        let rate = Row::new(what("mistakes per million"), per_million, se);
        table.rows.push(rate.checked_against_earlier(mistakes, tolerance));

        let mut time = Row::new(what("detection time in s"), curve.waits[AT_8 - 1], 0.0);
        if wait.is_finite() {
            time = time.checked_against_earlier(wait, 0.04 * wait);
        }
        table.rows.push(time);
    }
}

fn detection_rows(compared: &[Compared], table: &mut Table) {
    for forms in compared {
        let percent = forms.loss * 1e2;
        let what = format!("loss {percent:.0} %, loss-aware at 8: detection time in s");
        table.rows.push(Row::new(what, forms.forms[0].waits[AT_8 - 1], 0.0));

        if forms.loss > 0.0 {
            let what = format!(
                "loss {percent:.0} %, normal at 8: mistakes relative to the promised 10^-8"
            );
            let normal = &forms.forms[1];
            let row = Row::new(what, normal.rate(AT_8) * 1e8, 0.0);
            table.rows.push(row.compared_with(1.0, DEFINITION));
        }
    }
}

/// Akka's approximation compared with the exact phi, and exact quantiles.
fn numeric_rows(table: &mut Table) {
    let computed = [
        (2.0, 1.643, 1.643, 0.001),
        (4.0, 4.74, 4.50, 0.01),
        (6.0, 10.8, 9.0, 0.1),
        (8.0, 21.2, 15.2, 0.1),
        (10.0, 37.6, 23.1, 0.1),
        (20.0, 259.0, 88.6, 1.0),
    ];
    let mut row = |what: String, of: f64, ours: f64, tolerance: f64| {
        let bar = Tolerance::Near { of, tolerance };
        table.rows.push(Row::new(what, ours, 0.0).checked(bar, Origin::OwnFormula));
    };
    for (y, logistic, exact, unit) in computed {
        row(format!("phi at {y} deviations, Akka"), logistic, akka(y, 0.0, 1.0), unit * 0.51);
        row(format!("phi at {y} deviations, exact"), exact, normal(y), unit * 0.51);
    }
    let quantiles = [(1.0, 1.282), (3.0, 3.090), (8.0, 5.612), (12.0, 7.034), (16.0, 8.222)];
    for (phi, z) in quantiles {
        let wait = ArrivalModel::new(1.0, 1.0, 0.5).wait(PhiForm::Normal, phi, 0.0, 0.0) - 1.0;
        row(format!("deviations at phi {phi}"), z, wait, 0.0015);
    }
}

fn charts(compared: &[Compared]) -> Vec<Chart> {
    let mut charts = Vec::new();
    for forms in compared.iter().filter(|c| [0.0, 0.05, 0.3].contains(&c.loss)) {
        let percent = format!("{:.0}", forms.loss * 1e2);
        let thresholds = || (1..=STEPS).map(|step| step as f64 * STEP);
        let promise = thresholds().map(|phi| (phi, libm::pow(10.0, -phi)));
        let seen = promise.filter(|(_, rate)| rate * forms.beats as f64 > 0.5).collect();
        let mut rates = vec![Series::new("10^-phi, the definition of phi", Style::Dashed, seen)];
        let mut waits = Vec::new();
        for curve in &forms.forms {
            let rate = |(at, phi): (usize, f64)| (phi, curve.rate(at + 1));
            let points = thresholds().enumerate().map(rate).collect();
            rates.push(Series::new(name(curve.form), Style::Line, points));
            let points = thresholds().zip(curve.waits.iter().copied()).collect();
            waits.push(Series::new(name(curve.form), Style::Line, points));
        }
        charts.push(Chart {
            name: format!("phi-mistakes-{percent}"),
            title: format!("Wrong suspicions per heartbeat at {percent} % loss"),
            x: Axis::linear("phi threshold"),
            y: Axis::logarithmic("wrong suspicions per heartbeat received"),
            series: rates,
        });
        charts.push(Chart {
            name: format!("phi-detection-{percent}"),
            title: format!("Detection time at {percent} % loss"),
            x: Axis::linear("phi threshold"),
            y: Axis::logarithmic("seconds from the last heartbeat"),
            series: waits,
        });
    }
    charts
}

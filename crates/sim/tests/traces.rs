//! Tests the phi detector on real data: five traces of UDP heartbeats between two processes,
//! recorded with `traces/record.py`.

use std::time::Duration;

use tidings_proto::config::PhiForm;
use tidings_proto::detection::phi::Window;

const TRACES: [(&str, &str); 5] = [
    ("idle", include_str!("traces/idle.txt")),
    ("busy", include_str!("traces/busy.txt")),
    ("loss5", include_str!("traces/loss5.txt")),
    ("burst30", include_str!("traces/burst30.txt")),
    ("stops", include_str!("traces/stops.txt")),
];
const PERIOD: Duration = Duration::from_millis(100);

/// The configuration of a detector.
#[derive(Clone, Copy)]
struct Setting {
    form: PhiForm,
    threshold: f64,
    window: usize,
    pause: f64,
    least: f64,
    /// The detector does not learn from longer intervals (Cassandra).
    longest: f64,
}

const AKKA: Setting = Setting {
    form: PhiForm::Akka,
    threshold: 8.0,
    window: 1000,
    pause: 3.0,
    least: 0.1,
    longest: f64::INFINITY,
};
const CASSANDRA: Setting =
    Setting { form: PhiForm::Exponential, pause: 0.0, least: 0.0, longest: 2.0, ..AKKA };

fn ours(threshold: f64, pause: f64) -> Setting {
    let form = PhiForm::LossAware;
    Setting { form, threshold, window: 200, pause, least: 0.01, longest: f64::INFINITY }
}

/// For each arrival, the seconds since the previous one, and how many heartbeats were sent in
/// between.
fn read(text: &str) -> Vec<(f64, u64)> {
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    let number = |word: Option<&str>| word.map(|w| w.parse::<u64>().expect("a number"));
    lines
        .map(|line| {
            let mut words = line.split(' ');
            let micros = number(words.next()).expect("an interval");
            (micros as f64 * 1e-6, 1 + number(words.next()).unwrap_or(0))
        })
        .collect()
}

/// The results of a configuration on a trace.
#[derive(Clone, Copy, Debug)]
struct Replay {
    /// Suspicions that a later heartbeat disproved.
    mistakes: usize,
    /// The mean time from the last heartbeat before a crash to the suspicion, in seconds.
    detection: f64,
}

fn replay(trace: &[(f64, u64)], s: Setting) -> Replay {
    let mut window = Window::new(s.window, PERIOD);
    let (mut mistakes, mut waits, mut waited) = (0, 0.0, 0.0);
    for (n, &(interval, sends)) in trace.iter().enumerate() {
        let estimate = window.estimate();
        let late = estimate.phi(s.form, interval, s.pause, s.least) >= s.threshold;
        mistakes += usize::from(late);
        if n % 5 == 0 {
            waits += estimate.wait(s.form, s.threshold, s.pause, s.least);
            waited += 1.0;
        }
        // Like Akka, the detector does not learn from intervals that led to a suspicion.
        if !late && interval <= s.longest {
            window.add(Duration::from_secs_f64(interval), sends);
        }
    }
    Replay { mistakes, detection: waits / waited }
}

/// Whether there are no more mistakes, and the mean detection time is at least 30 % lower.
fn meets_the_bar(ours: Replay, rival: Replay) -> bool {
    ours.mistakes <= rival.mistakes && ours.detection <= 0.7 * rival.detection
}

fn show(trace: &str, who: &str, found: Replay, rival: Option<Replay>) {
    let than = rival.map_or(String::new(), |r| {
        let lower = 100.0 * (1.0 - found.detection / r.detection);
        let verdict = if meets_the_bar(found, r) { "meets" } else { "misses" };
        format!(", {lower:.0} % lower: {verdict} the bar")
    });
    let Replay { mistakes, detection } = found;
    println!("{trace:8} {who:24} {mistakes:3} mistakes, detection {detection:.2} s{than}");
}

/// Whether any fixed timeout could reach that. It would have to exceed all intervals except as many
/// as the other detector was wrong about.
fn could_be_met(trace: &[(f64, u64)], rival: Replay) -> bool {
    let mut intervals: Vec<f64> = trace.iter().map(|a| a.0).collect();
    intervals.sort_by(|a, b| b.total_cmp(a));
    intervals[rival.mistakes] <= 0.7 * rival.detection
}

/// Each comparison uses one configuration for all five traces. Both sides were tuned on these
/// traces, so the results show what is possible, not what to expect on other data.
#[test]
fn the_loss_aware_form_detects_sooner_without_more_false_alarms() {
    let mut missed = Vec::new();
    for (name, text) in TRACES {
        let trace = read(text);
        assert!(trace.len() > 1_800, "{name}: three minutes and more");
        for (who, rival, setting) in
            [("Akka, 8 and 3 s", AKKA, ours(4.0, 1.8)), ("Cassandra, 8", CASSANDRA, ours(3.9, 1.0))]
        {
            let (rival, found) = (replay(&trace, rival), replay(&trace, setting));
            show(name, who, rival, None);
            let what = format!("loss-aware, {} and {} s", setting.threshold, setting.pause);
            show(name, &what, found, Some(rival));
            if !meets_the_bar(found, rival) {
                missed.push((name, who));
                assert!(!could_be_met(&trace, rival), "{name}: a fixed wait meets what we miss");
            }
        }
    }
    // A process that is stopped for up to 2 s looks dead to any detector that waits 1.5 s.
    assert_eq!(missed, [("stops", "Cassandra, 8")]);
}

/// With the default settings there are no mistakes, except where the process was stopped for long.
#[test]
fn the_default_threshold_is_right_on_real_loss() {
    for (name, text) in &TRACES[..3] {
        let found = replay(&read(text), ours(8.0, 0.0));
        show(name, "loss-aware, 8 and 0 s", found, None);
        assert_eq!(found.mistakes, 0, "{name}");
        assert!(found.detection < 1.0, "{name}: {found:?}");
    }
    // The model does not assume loss in bursts, so a few mistakes are expected here.
    let burst = replay(&read(TRACES[3].1), ours(8.0, 0.0));
    show("burst30", "loss-aware, 8 and 0 s", burst, None);
    assert!((1..10).contains(&burst.mistakes), "{burst:?}");
}

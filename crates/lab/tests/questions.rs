//! Every question has an experiment that passes, and each number of an answer is in its rows.

use tidings_lab::question::{QUESTIONS, Question, find};
use tidings_lab::report::table::{Table, Tolerance};
use tidings_sim::work::Work;

#[test]
fn all_twenty_questions_exist() {
    let numbers: Vec<u8> = QUESTIONS.iter().map(|q| q.number).collect();
    assert_eq!(numbers, (1..=20).collect::<Vec<u8>>());
    assert!(find(21).is_none());
}

#[test]
fn each_experiment_meets_its_bars() {
    let asked = |name: &str| std::env::var(name).ok().and_then(|v| v.parse::<u64>().ok());
    let work = Work::quiet(asked("SEED").unwrap_or(1));
    let only = asked("QUESTION");
    let mut missed = Vec::new();
    for question in QUESTIONS.iter().filter(|q| only.is_none_or(|n| n == u64::from(q.number))) {
        let begun = std::time::Instant::now();
        let table = (question.run)(&work);
        println!("{}. {} ({:.1} s)", question.number, table.title, begun.elapsed().as_secs_f64());
        assert!(!table.rows.is_empty() && !table.notes.is_empty());
        for row in &table.rows {
            println!("  {:?} {}: {:.4} {:?}", row.verdict(), row.what, row.ours, row.check);
            if row.failed() {
                missed.push(format!("{}: {row:?}", question.number));
            }
        }
        assert!(table.rows.iter().any(|r| r.check.is_some()), "{} has no bar", question.number);
        for number in numbers(question.true_answer).filter(|n| !stands(n, question, &table)) {
            missed.push(format!("{}: no row shows the {number} of the answer", question.number));
        }
    }
    assert!(missed.is_empty(), "{}", missed.join("\n"));
}

/// The figures of a text, as written but without commas.
fn numbers(text: &str) -> impl Iterator<Item = String> + '_ {
    let words =
        text.split(|c: char| !(c.is_ascii_digit() || c == '.' || c == ',' || c.is_alphabetic()));
    let words = words.map(|w| w.replace(',', "")).map(|w| w.trim_end_matches('.').to_owned());
    words.filter(|w| w.parse::<f64>().is_ok())
}

/// Whether a number is measured, a limit, a number of the usual answer, or part of a description.
fn stands(number: &str, question: &Question, table: &Table) -> bool {
    let decimals = number.split_once('.').map_or(0, |(_, d)| d.len());
    let value: f64 = number.parse().expect("is a number");
    let close = |v: f64| (v - value).abs() <= 0.5f64.mul_add(10f64.powi(-(decimals as i32)), 1e-9);
    let bars = |bar: Tolerance| match bar {
        Tolerance::Near { of, tolerance } => {
            close(of) || close(of - tolerance) || close(of + tolerance)
        }
        Tolerance::AtMost(bound) | Tolerance::AtLeast(bound) => close(bound),
    };
    let said = |text: &str| numbers(text).any(|n| n == number);
    let described = table.notes.iter().any(|n| said(n)) || said(question.asked);
    let measured = |r: &tidings_lab::report::table::Row| {
        let limited = r.check.is_some_and(|check| bars(check.range));
        close(r.ours) || r.common_answer.is_some_and(close) || limited || said(&r.what)
    };
    described || said(question.article_says) || table.rows.iter().any(measured)
}

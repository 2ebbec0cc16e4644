//! Every question has an experiment that passes, and each number of an answer is in its rows.

use tidings_lab::question::{QUESTIONS, QuestionText, find};
use tidings_lab::report::table::{Row, Table, Tolerance};
use tidings_sim::work::Work;

#[test]
fn all_twenty_questions_exist() {
    let numbers: Vec<u8> = QUESTIONS.iter().map(|q| q.number).collect();
    assert_eq!(numbers, (1..=20).collect::<Vec<u8>>());
    assert!(find(21).is_none());
}

#[test]
fn each_question_has_a_plain_text_that_says_what_runs() {
    for question in QUESTIONS {
        let QuestionText { asked, common_answer, correct_answer, what_runs } = question.text();
        assert!(asked.ends_with('?'), "{asked}");
        assert!(
            what_runs.contains("protocol's code") || what_runs.contains("model"),
            "{what_runs}"
        );

        for paragraph in correct_answer.iter().chain([&common_answer, &what_runs]) {
            assert!(!paragraph.contains("](") && !paragraph.contains('|'), "markup: {paragraph}");
        }
    }

    let list = find(11).expect("it exists").text().correct_answer;
    assert!(list.len() == 4 && list[1].starts_with("- Load. Among"), "{list:?}");
}

#[test]
#[ignore = "costly"]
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

        let text = question.text();
        let answer = text.correct_answer.join(" ");
        for number in numbers(&answer).iter().filter(|number| !stands(number, &text, &table)) {
            missed.push(format!("{}: no row shows the {number} of the answer", question.number));
        }
    }
    assert!(missed.is_empty(), "{}", missed.join("\n"));
}

/// The figures of a text, as written but without commas. A percentage ends with `%`.
fn numbers(text: &str) -> Vec<String> {
    let text = text.replace(" %", "%").replace(',', "");
    let words = text.split(|c: char| !(c.is_alphanumeric() || c == '.' || c == '%'));
    let words = words.map(|word| word.trim_end_matches('.').to_owned());

    words.filter(|word| word.trim_end_matches('%').parse::<f64>().is_ok()).collect()
}

/// Whether a number is measured, a limit, a number of the usual answer, or part of a description.
/// An expected value does not count, because the run may have missed it by its tolerance.
fn stands(number: &str, text: &QuestionText, table: &Table) -> bool {
    let (digits, scale) = number.strip_suffix('%').map_or((number, 1.0), |digits| (digits, 100.0));
    let decimals = digits.split_once('.').map_or(0, |(_, decimals)| decimals.len());
    let value: f64 = digits.parse().expect("is a number");
    let rounding = 0.5f64.mul_add(10f64.powi(-(decimals as i32)), 1e-9);
    let close = |found: f64| (found * scale - value).abs() <= rounding;

    let is_limit = |range: Tolerance| match range {
        Tolerance::Near { of, tolerance } => [of - tolerance, of + tolerance]
            .iter()
            .any(|limit| (limit * scale - value).abs() < 1e-9),
        Tolerance::AtMost(limit) | Tolerance::AtLeast(limit) => close(limit),
    };
    let said = |text: &str| numbers(text).iter().any(|said| said == number);
    let measured = |row: &Row| {
        let limited = row.check.is_some_and(|check| is_limit(check.range));
        close(row.ours) || row.common_answer.is_some_and(close) || limited || said(&row.what)
    };

    let described = table.notes.iter().any(|note| said(note)) || said(text.asked);
    described || said(&text.common_answer) || table.rows.iter().any(measured)
}

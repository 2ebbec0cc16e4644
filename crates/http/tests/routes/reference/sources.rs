//! Reads files of the workspace, and the numbers in them that their crates keep private.

use std::path::Path;

/// `path` begins with the folder of a crate.
pub(super) fn read(path: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path))
        .expect(path)
}

/// The expression that follows the last of `marks`, each of which is sought after the one before.
pub(super) fn expression_after<'a>(source: &'a str, marks: &[&str]) -> Option<&'a str> {
    let rest = marks.iter().try_fold(source, |rest, mark| Some(rest.split_once(mark)?.1))?;
    rest.split([';', ',', ')', '}']).next().map(str::trim)
}

/// Computes sums, shifts and products, and a `Duration` in milliseconds. `named` has the constants.
pub(super) fn evaluate(text: &str, named: &dyn Fn(&str) -> Option<f64>) -> Option<f64> {
    let of = |part| evaluate(part, named);
    if let Some(seconds) = text.strip_prefix("Duration::from_secs(") {
        Some(of(seconds)? * 1000.0)
    } else if let Some(milliseconds) = text.strip_prefix("Duration::from_millis(") {
        of(milliseconds)
    } else if let Some((left, right)) = text.split_once(" << ") {
        Some(of(left)? * 2f64.powi(of(right)? as i32))
    } else if let Some((left, right)) = text.split_once(" + ") {
        Some(of(left)? + of(right)?)
    } else if let Some((left, right)) = text.split_once(" * ") {
        Some(of(left)? * of(right)?)
    } else {
        text.replace('_', "").parse().ok().or_else(|| named(text))
    }
}

#[test]
fn a_number_is_read_as_the_compiler_would_or_not_at_all() {
    let source =
        "const A: T = T { a: 1, b: 2 * 1_024 << 1 };\nconst B: D = Duration::from_secs(3);";
    let value = |marks: &[&str]| evaluate(expression_after(source, marks)?, &|_| None);
    assert_eq!(value(&["const A:", "b: "]), Some(4096.0));
    assert_eq!(value(&["const B:", "="]), Some(3000.0));
    assert_eq!(value(&["const C:", "="]), None);
    assert_eq!(evaluate("8 - 1", &|_| None), None);
}

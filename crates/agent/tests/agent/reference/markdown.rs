//! Turns texts that are written for a terminal into Markdown.

/// Marks flags and variables as code, and escapes what Markdown would take for its own.
pub(super) fn prose(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(at, part)| match at % 2 {
        0 => part.split_inclusive([' ', '\n', '(']).map(word).collect(),
        _ => part.to_owned(),
    });
    Vec::from_iter(parts).join("`")
}

/// The same, with a full stop at its end.
pub(super) fn sentence(text: &str) -> String {
    format!("{}.", prose(text.trim().trim_end_matches('.')))
}

fn word(text: &str) -> String {
    let core = text.trim_end_matches([' ', '\n', '.', ',', ':', ';', ')', ']']);
    if core.starts_with("--") || core.starts_with("TIDINGS_") {
        return format!("`{core}`{}", &text[core.len()..]);
    }
    text.replace('<', "\\<").replace('*', "\\*").replace('~', "\\~")
}

#[test]
fn flags_become_code_and_code_stays_as_it_is() {
    let text = "needs --data-dir (--x), or `a --b *` and <c>*";
    assert_eq!(prose(text), "needs `--data-dir` (`--x`), or `a --b *` and \\<c>\\*");
}

//! Edits valid TOML, and keeps its comments and its order.
//!
//! It has no grammar of its own: a statement is the shortest run of lines that `toml` accepts.

use std::collections::{BTreeMap, BTreeSet};

use toml::{Spanned, Table, Value};

/// Turns a text that says `before` into one that says `after`.
pub(super) fn change(text: &str, before: &Table, after: &Table) -> String {
    let keys = BTreeSet::from_iter(before.keys().chain(after.keys()));
    let differing = keys.into_iter().filter(|key| before.get(*key) != after.get(*key));
    differing.fold(text.to_owned(), |text, key| set(&text, key, after.get(key)))
}

/// Sets or deletes a key of the top level, with all that is below it.
pub(super) fn set(text: &str, key: &str, value: Option<&Value>) -> String {
    let mut sections = sections(text);
    if value.and_then(|value| set_in_place(&mut sections, key, value)).is_some() {
        return joined(&sections);
    }

    sections[0].body.retain(|statement| !statement.says.contains_key(key));
    sections.iter_mut().filter(|section| section.is_of(key)).for_each(Section::clear);
    let Some(value) = value else { return joined(&sections) };

    let says = Table::from_iter([(key.to_owned(), value.clone())]);
    if is_section(value) {
        return append(&joined(&sections), &says.to_string());
    }
    let top = &mut sections[0].body;
    let last = top.iter().rposition(|statement| !statement.says.is_empty());
    top.insert(last.map_or(0, |last| last + 1), Statement { text: says.to_string(), says });
    joined(&sections)
}

pub(super) fn append(text: &str, section: &str) -> String {
    let end = if text.contains("\r\n") { "\r\n" } else { "\n" };
    format!("{}{end}{end}{}", text.trim_end(), section.replace('\n', end))
}

/// Deletes the `[[list]]` with this name, and the sections that belong to it.
pub(super) fn without_entry(text: &str, list: &str, name: &str) -> String {
    let mut sections = sections(text);
    let mut is_inside = false;

    for section in sections.iter_mut().filter(|section| section.is_of(list)) {
        if section.header.says[list].is_array() {
            let mut names = section.body.iter().filter_map(|statement| statement.says.get("name"));
            is_inside = names.any(|own| own.as_str() == Some(name));
        }
        if is_inside {
            section.clear();
        }
    }
    joined(&sections)
}

pub(super) fn is_list_of_sections(value: &Value) -> bool {
    value.as_array().is_some_and(|items| !items.is_empty() && items.iter().all(Value::is_table))
}

/// The first one of a text has an empty header.
#[derive(Default)]
struct Section {
    header: Statement,
    body: Vec<Statement>,
}

#[derive(Default)]
struct Statement {
    text: String,
    /// It is empty for a comment or a blank line.
    says: Table,
}

impl Section {
    fn is_of(&self, key: &str) -> bool {
        self.header.says.contains_key(key)
    }

    /// Lines of comments stay, because they may be about what follows.
    fn clear(&mut self) {
        self.header = Statement::default();
        self.body.retain(|statement| statement.text.trim_start().starts_with('#'));
    }
}

/// It changes a plain value, or a section of plain values. For anything else it returns `None`.
fn set_in_place(sections: &mut [Section], key: &str, value: &Value) -> Option<()> {
    if !is_section(value) {
        let is_plain = |own: &Value| !own.is_table();
        let mut top = sections[0].body.iter_mut();
        let text = &mut top.find(|statement| statement.says.get(key).is_some_and(is_plain))?.text;
        let span = toml::from_str::<BTreeMap<String, Spanned<Value>>>(text).ok()?.get(key)?.span();
        text.replace_range(span, &value.to_string());
        return Some(());
    }

    let after = value.as_table().filter(|table| !table.values().any(is_section))?;
    let mut own = sections.iter_mut().filter(|section| section.is_of(key));
    let section = own.next().filter(|_| own.next().is_none())?;
    section.header.says[key].as_table().filter(|below| below.is_empty())?;

    let body = String::from_iter(section.body.iter().map(|statement| statement.text.as_str()));
    let text = change(&body, &body.parse().ok()?, after);
    section.body = vec![Statement { text, says: after.clone() }];
    Some(())
}

fn is_section(value: &Value) -> bool {
    value.is_table() || is_list_of_sections(value)
}

fn sections(text: &str) -> Vec<Section> {
    let mut all = Vec::new();
    let mut open = Section::default();
    let mut pending = String::new();

    for line in text.split_inclusive('\n') {
        pending += line;
        let Ok(says) = pending.parse() else { continue };

        let statement = Statement { text: std::mem::take(&mut pending), says };
        if statement.text.trim_start().starts_with('[') {
            all.push(std::mem::replace(&mut open, Section { header: statement, body: Vec::new() }));
        } else {
            open.body.push(statement);
        }
    }
    assert!(pending.is_empty(), "only valid TOML is edited");
    all.push(open);
    all
}

fn joined(sections: &[Section]) -> String {
    let all =
        sections.iter().flat_map(|section| [&section.header].into_iter().chain(&section.body));
    let mut text = String::new();

    for statement in all.filter(|statement| !statement.text.is_empty()) {
        // The line that was the last one may lack its end.
        if !text.is_empty() && !text.ends_with('\n') {
            text.push('\n');
        }
        text += &statement.text;
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTS: [&str; 12] = [
        "",
        "# kept",
        "a = 1 # é",
        "'a' = [\n[1],\n]",
        "b = '''\n[a]\n'''",
        "a.b = 2",
        "a = { c = 3 }",
        "[a]",
        " [ a.b ]\r\nc = 4",
        "[[a]]",
        "[b]",
        "c = []",
    ];

    #[test]
    fn every_short_text_can_be_changed_and_keeps_its_comments() {
        let longer = |text: String| PARTS.map(|part| format!("{text}\n{part}"));
        let valid = |text: String| Some((text.parse::<Table>().ok()?, text));
        let pairs = || PARTS.map(str::to_owned).into_iter().flat_map(longer);
        let targets = Vec::from_iter(pairs().filter_map(valid));

        for (number, (before, text)) in pairs().flat_map(longer).filter_map(valid).enumerate() {
            assert_eq!(set(&text, "absent", None), text);

            // Each text takes another part of the targets, which keeps this within a second.
            for (after, _) in targets.iter().skip(number % 23).step_by(23) {
                let changed = change(&text, &before, after);
                assert_eq!(changed.parse().as_ref(), Ok(after), "{text:?} became {changed:?}");
                assert_eq!(changed.matches("# kept").count(), text.matches("# kept").count());
            }
        }
    }
}

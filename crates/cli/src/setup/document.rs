//! Edits valid TOML, and keeps its comments and its order.

use std::collections::BTreeSet;
use std::ops::Range;

use toml::{Table, Value};
use toml_edit::{Array, Document, DocumentMut, Item, RawString, TableLike};

/// Turns a text that says `before` into one that says `after`.
pub(super) fn change(text: &str, before: &Table, after: &Table) -> String {
    differing(before, after).fold(text.to_owned(), |text, key| set(&text, key, after.get(key)))
}

/// Sets or deletes a key of the top level. What is deleted takes its comments along.
pub(super) fn set(text: &str, key: &str, value: Option<&Value>) -> String {
    let says: Table = text.parse().expect("only valid TOML is edited");
    let mut document = parsed(text);

    // What is no section yet becomes one at the end, where it is easier to read than in braces.
    let added = match (document.get_mut(key), says.get(key), value) {
        (Some(Item::ArrayOfTables(list)), Some(Value::Array(old)), Some(Value::Array(new)))
            if new.iter().all(Value::is_table) && !new.is_empty() =>
        {
            let (mut old, mut new) = (old.iter(), new.iter().peekable());
            list.retain(|_| old.next().is_some_and(|old| new.next_if_eq(&old).is_some()));
            Some(Value::Array(new.cloned().collect())).filter(is_list_of_sections)
        }
        (_, old, Some(new))
            if is_section(new) && !(new.is_table() && old.is_some_and(Value::is_table)) =>
        {
            document.remove(key);
            Some(new.clone())
        }
        (_, old, new) => {
            put(document.as_table_mut(), key, old, new);
            None
        }
    };

    let section = added.map(|value| Table::from_iter([(key.to_owned(), value)]).to_string());
    section.iter().fold(document.to_string(), |text, section| append(&text, section))
}

pub(super) fn append(text: &str, section: &str) -> String {
    format!("{}\n\n{section}", text.trim_end())
}

/// Deletes the `[[list]]` with this name, and the sections that belong to it.
///
/// Lines of comments stay, because those above it may be about the entry before it.
pub(super) fn without_entry(text: &str, list: &str, name: &str) -> String {
    let document = Document::parse(text).expect("only valid TOML is edited");
    let entries = document.get(list).and_then(Item::as_array_of_tables).into_iter().flatten();
    let named = entries.filter(|entry| entry.get("name").and_then(Item::as_str) == Some(name));
    let spans = Vec::from_iter(named.flat_map(spans));

    let (mut kept, mut end) = (String::new(), 0);
    for line in text.split_inclusive('\n') {
        let start = end;
        end += line.len();
        if !spans.iter().any(|span| span.start < end && start < span.end) {
            kept += line;
        } else if kept.ends_with("\n\n") {
            kept.pop();
        }
    }
    kept
}

pub(super) fn is_list_of_sections(value: &Value) -> bool {
    value.as_array().is_some_and(|items| !items.is_empty() && items.iter().all(Value::is_table))
}

/// Where the headers and the values of a section begin and end.
fn spans(section: &toml_edit::Table) -> Vec<Range<usize>> {
    let header = section.span().map(|span| span.start..span.start + 1);
    let below = section.iter().flat_map(|(_, item)| match item {
        Item::Table(below) => spans(below),
        Item::ArrayOfTables(list) => list.iter().flat_map(spans).collect(),
        value => Vec::from_iter(value.span()),
    });
    header.into_iter().chain(below).collect()
}

fn is_section(value: &Value) -> bool {
    value.is_table() || is_list_of_sections(value)
}

/// Changes only what differs, so that the rest keeps its comments.
fn put(table: &mut dyn TableLike, key: &str, old: Option<&Value>, new: Option<&Value>) {
    let Some(new) = new else { return drop(table.remove(key)) };

    if let (Some(old), Some(new)) = (old.and_then(Value::as_table), new.as_table())
        && let Some(below) = table.get_mut(key).and_then(Item::as_table_like_mut)
        && !new.is_empty()
    {
        return differing(old, new).for_each(|key| put(below, key, old.get(key), new.get(key)));
    }

    let text = match (table.get(key).and_then(Item::as_array), old, new) {
        (Some(list), Some(Value::Array(old)), Value::Array(new)) => with_comments(list, old, new),
        _ => None,
    };
    let text = text.unwrap_or_else(|| new.to_string());
    let mut value: toml_edit::Value = text.parse().expect("a value prints as TOML");
    match table.get_mut(key).and_then(Item::as_value_mut) {
        Some(present) => {
            *value.decor_mut() = present.decor().clone();
            *present = value;
        }
        None => drop(table.insert(key, value.into())),
    }
}

/// Prints a line for each new item, with its comments in `list`. `None` if that has no comments.
fn with_comments(list: &Array, old: &[Value], new: &[Value]) -> Option<String> {
    const INDENT: &str = "    ";
    let raw = |text: Option<&RawString>| text.and_then(RawString::as_str).unwrap_or("").to_owned();

    // The first line of a gap is about the item before it, and the rest about the next one.
    let mut gaps = vec![String::new()];
    for item in list {
        *gaps.last_mut()? += &raw(item.decor().prefix());
        gaps.push(raw(item.decor().suffix()));
    }
    *gaps.last_mut()? += &raw(Some(list.trailing()));
    let beside = |gap: usize| gaps[gap].lines().next().unwrap_or("").trim_end();
    let above = |gap: usize| gaps[gap].split_once('\n').map_or(INDENT, |(_, rest)| rest);

    let line = |item: &Value| match old.iter().position(|earlier| earlier == item) {
        Some(at) => format!("{}{item},{}\n", above(at), beside(at + 1)),
        None => format!("{INDENT}{item},\n"),
    };
    let lines = String::from_iter(new.iter().map(line));
    gaps.concat().contains('#').then(|| format!("[{}\n{lines}{}]", beside(0), above(old.len())))
}

fn differing<'a>(before: &'a Table, after: &'a Table) -> impl Iterator<Item = &'a String> {
    let keys = BTreeSet::from_iter(before.keys().chain(after.keys()));
    keys.into_iter().filter(|key| before.get(*key) != after.get(*key))
}

fn parsed(text: &str) -> DocumentMut {
    text.parse().expect("only valid TOML is edited")
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTS: [&str; 12] = [
        "",
        "# kept",
        "a = 1 # é",
        "'a' = [\n[1], # é\n]",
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
    fn every_short_text_can_be_changed_into_any_other() {
        let longer = |text: String| PARTS.map(|part| format!("{text}\n{part}"));
        let valid = |text: String| Some((text.parse::<Table>().ok()?, text));
        let pairs = || PARTS.map(str::to_owned).into_iter().flat_map(longer);
        let targets = Vec::from_iter(pairs().filter_map(valid));

        for (number, (before, text)) in pairs().flat_map(longer).filter_map(valid).enumerate() {
            let unchanged = set(&text, "absent", None);
            assert_eq!(unchanged.trim_end(), text.replace('\r', "").trim_end());

            // Each text takes another part of the targets, which keeps this within a second.
            for (after, _) in targets.iter().skip(number % 23).step_by(23) {
                let changed = change(&text, &before, after);
                assert_eq!(changed.parse().as_ref(), Ok(after), "{text:?} became {changed:?}");
            }
        }
    }

    #[test]
    fn a_deleted_entry_leaves_the_comments_of_the_one_before_it() {
        let before = "[[h]]\nname = 'a'\n# zone = 'east'\n";
        let entry = "\n[[h]]\nname = 'b'\nx.y = [\n1,\n]\n\n[h.tags.more]\nz = 1 # gone\n";
        let after = "\n[[h]]\nname = 'c'\n";

        assert_eq!(
            without_entry(&[before, entry, after].concat(), "h", "b"),
            [before, after].concat()
        );
    }

    #[test]
    fn what_stays_keeps_its_comments() {
        let text = "# top\na = 1 # beside\n\n# above\n[t]\nx = 1 # one\ny = 2 # gone\n\n\
            # first\n[[h]]\nn = 1\n\n# gone too\n[[h]]\nn = 2\n";
        let after = "a = 2\nb = 3\nt.x = 4\nh = [{ n = 1 }, { n = 3 }]".parse().unwrap();

        let expected = "# top\na = 2 # beside\nb = 3\n\n# above\n[t]\nx = 4 # one\n\n\
            # first\n[[h]]\nn = 1\n\n[[h]]\nn = 3\n";
        assert_eq!(change(text, &text.parse().unwrap(), &after), expected);
    }

    #[test]
    fn the_items_that_stay_in_a_list_keep_their_comments() {
        let after = "join = [3, 4, 1]".parse().unwrap();
        let expected = "join = [ # seeds\n  # west\n  3, # three\n    4,\n  1, # one\n  # end\n]\n";

        for comma in ["", ","] {
            let text = format!(
                "join = [ # seeds\n  1, # one\n  # gone\n  2, # gone\n  \
                 # west\n  3{comma} # three\n  # end\n]\n"
            );
            assert_eq!(change(&text, &text.parse().unwrap(), &after), expected);
        }
    }
}

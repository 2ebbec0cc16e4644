//! Brings a file up to date without undoing the edits of an operator.
//!
//! Each function compares what `setup` has written last, what the file has now, and what is wanted.

use std::collections::BTreeSet;

use toml::{Table, Value};

use super::document;

pub(super) struct Merged {
    pub(super) text: String,
    /// What is wanted, but was not applied because the operator has chosen something else.
    pub(super) conflicts: Vec<String>,
}

/// The wanted items that the operator has not deleted, and then those that the operator has added.
pub(super) fn items<'a>(written: &[&str], present: &[&'a str], wanted: &[&'a str]) -> Vec<&'a str> {
    let is_in = |all: &[&str], item: &str| {
        all.iter().any(|other| other.split_whitespace().eq(item.split_whitespace()))
    };

    let own = wanted.iter().filter(|item| is_in(present, item) || !is_in(written, item));
    let added = present.iter().filter(|item| !is_in(written, item) && !is_in(wanted, item));
    own.chain(added).copied().collect()
}

/// Changes only the values that differ between `written` and `wanted`. Comments and order stay.
pub(super) fn settings(
    written: &Table,
    present: &str,
    wanted: &Table,
) -> Result<Merged, toml::de::Error> {
    let mut conflicts = Vec::new();
    let before = present.parse()?;
    let after = section("", [written, &before, wanted], &mut conflicts);
    Ok(Merged { text: document::change(present, &before, &after), conflicts })
}

/// The values of `wanted` for which `present` has others.
pub(super) fn overridden(present: &Table, wanted: &Table) -> Vec<String> {
    let mut conflicts = Vec::new();
    section("", [&Table::new(), present, wanted], &mut conflicts);
    conflicts
}

/// Sections are merged key by key, and lists of sections, such as handlers, item by item.
fn section(prefix: &str, all: [&Table; 3], conflicts: &mut Vec<String>) -> Table {
    let [written, present, wanted] = all;
    let mut merged = present.clone();
    let empty = Table::new();

    for key in BTreeSet::from_iter(written.keys().chain(wanted.keys())) {
        let values @ [old, own, new] = all.map(|table| table.get(key));
        let value = if new == old || new == own {
            continue;
        } else if own == old {
            new.cloned()
        } else if values.into_iter().flatten().all(Value::is_table) {
            let tables = values.map(|value| value.and_then(Value::as_table).unwrap_or(&empty));
            Some(section(&format!("{prefix}{key}."), tables, conflicts).into())
        } else if values.into_iter().flatten().all(document::is_list_of_sections) {
            Some(list(
                values.map(|value| value.and_then(Value::as_array).map_or(&[][..], Vec::as_slice)),
            ))
        } else {
            let name = format!("{prefix}{key}");
            conflicts.push(new.map_or(format!("no {name}"), |new| format!("{name} = {new}")));
            continue;
        };

        merged.remove(key);
        merged.extend(value.map(|value| (key.clone(), value)));
    }
    merged
}

fn list([written, present, wanted]: [&[Value]; 3]) -> Value {
    let kept = present.iter().filter(|item| wanted.contains(item) || !written.contains(item));
    let added = wanted.iter().filter(|item| !present.contains(item) && !written.contains(item));
    Value::Array(kept.chain(added).cloned().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_replaced_beside_the_lines_that_an_operator_has_added_and_deleted() {
        let merged = items(
            &["dns old", "metrics m"],
            &["read mine", " dns  old"],
            &["dns new", "metrics m"],
        );
        assert_eq!(merged, ["dns new", "read mine"]);
    }

    #[test]
    fn a_setting_follows_the_folder_unless_an_operator_has_edited_it() {
        let written = "join = ['a']\nstore = true\nredis = 'x'\nhttp = 'h'".parse().unwrap();
        let wanted = "join = ['b']\nstore = true\nrecheck = 1\nhttp = 'i'".parse().unwrap();
        let present = "join = [\n  'a',\n] # é\nstore = false\nredis = 'x'\nhttp = 'mine'\n[tags]\njoin = 'a'\n[[handlers]]\na.b = 1\n";

        let Merged { text, conflicts } = settings(&written, present, &wanted).unwrap();
        let expected = "join = [\"b\"] # é\nstore = false\nhttp = 'mine'\nrecheck = 1\n[tags]\njoin = 'a'\n[[handlers]]\na.b = 1\n";
        assert_eq!(text, expected);
        assert_eq!(conflicts, ["http = \"i\""]);
    }
}

//! Brings a file up to date without undoing the edits of an operator.
//!
//! Each function compares what `setup` has written last, what the file has now, and what is wanted.

use std::collections::{BTreeMap, BTreeSet};

use toml::{Spanned, Table, Value};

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
    let mut merged = Merged { text: present.to_owned(), conflicts: Vec::new() };
    let keys = BTreeSet::from_iter(written.keys().chain(wanted.keys()));

    for key in keys.into_iter().filter(|key| written.get(*key) != wanted.get(*key)) {
        let text = &mut merged.text;
        let found = toml::from_str::<BTreeMap<String, Spanned<Value>>>(text)?.remove(key);
        let value = found.as_ref().map(Spanned::get_ref);

        match (found.as_ref().map(Spanned::span), wanted.get(key)) {
            (_, new) if new == value => {}
            (_, new) if written.get(key) != value => {
                merged
                    .conflicts
                    .push(new.map_or(format!("no {key}"), |new| format!("{key} = {new}")));
            }
            (Some(span), Some(new)) => text.replace_range(span, &new.to_string()),
            (Some(span), None) => {
                let line = text[..span.start].rfind('\n').map_or(0, |end| end + 1);
                text.replace_range(line..span.end, "");
            }
            // At the end of the file, it could become part of a table.
            (None, Some(new)) => text.insert_str(0, &format!("{key} = {new}\n")),
            (None, None) => unreachable!("the first case covers equal values"),
        }
    }
    Ok(merged)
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
        let expected = "recheck = 1\njoin = [\"b\"] # é\nstore = false\n\nhttp = 'mine'\n[tags]\njoin = 'a'\n[[handlers]]\na.b = 1\n";
        assert_eq!(text, expected);
        assert_eq!(conflicts, ["http = \"i\""]);
    }
}

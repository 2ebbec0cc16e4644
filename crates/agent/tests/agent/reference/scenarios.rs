//! The page of scenario files, from the keys that their parser accepts.

use tidings_lab::scenario::keys::{self, Key, Omitted, Verb};

pub(super) fn page() -> String {
    include_str!("scenarios.md.in")
        .replace("{top}", &items(&keys::TOP))
        .replace("{network}", &items(&keys::NETWORK))
        .replace("{region}", &items(&keys::REGION))
        .replace("{group}", &items(&keys::GROUP))
        .replace("{keyspace}", &items(&keys::KEYSPACE))
        .replace("{timing}", &items(&keys::TIMING))
        .replace("{verbs}", &keys::VERBS.map(section).join("\n\n"))
        .replace("{expect}", &items(&keys::EXPECT))
        .replace("{sweep}", &items(&keys::SWEEP))
}

fn items(keys: &[Key]) -> String {
    let item = |Key { name, takes, omitted, meaning }: &Key| {
        let omitted = match omitted {
            Omitted::Unset => String::new(),
            Omitted::Required => " Required.".to_owned(),
            Omitted::Is(default) => format!(" Default: {default}."),
        };
        format!("- **`{name}`**: {meaning} Takes {takes}.{omitted}")
    };
    Vec::from_iter(keys.iter().map(item)).join("\n")
}

fn section(Verb { key, options, can_be_undone }: Verb) -> String {
    let Key { name, takes, meaning, .. } = key;
    let undone = if can_be_undone { " It can be undone with `for`." } else { "" };
    let text = format!("### `{name}`\n\n{meaning} Takes {takes}.{undone}\n\n{}", items(options));
    text.trim_end().to_owned()
}

#[test]
fn the_example_of_the_page_meets_its_expectations() {
    let page = page();
    let (_, rest) = page.split_once("```toml\n").unwrap();
    let (example, _) = rest.split_once("```").unwrap();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("example.toml");
    std::fs::write(&file, example).unwrap();

    let output = crate::support::run(&["sim", "run", file.to_str().unwrap()]);

    assert!(output.status.success(), "{output:?}");
}

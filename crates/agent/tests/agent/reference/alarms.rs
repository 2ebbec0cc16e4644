//! The page of problems and alarms, from the rows that the health status uses.

use tidings_proto::io::Alarm;
use tidings_server::verdict::rows::{ALL, Row};

use super::markdown::sentence;

pub(super) fn page() -> String {
    let mut rows = ALL.to_vec();
    rows.sort_by_key(|row| row.name);
    let (alarms, problems): (Vec<_>, Vec<_>) =
        rows.into_iter().partition(|row| Alarm::NAMES.contains(&row.name));

    let sections = |rows: Vec<&Row>| Vec::from_iter(rows.into_iter().map(section)).join("\n\n");
    include_str!("alarms.md.in")
        .replace("{problems}", &sections(problems))
        .replace("{alarms}", &sections(alarms))
}

fn section(row: &Row) -> String {
    let [title, cost, remedy] = [row.title, row.cost, row.remedy].map(capitalised);
    let meaning = format!("{title} {}", row.details);
    format!(
        "### `{}`\n\n{}\n\n- Level: {}\n- Cost: {cost}\n- What to do: {remedy}",
        row.name,
        meaning.trim_end(),
        row.level.as_str(),
    )
}

fn capitalised(text: &str) -> String {
    let mut text = sentence(text);
    text[..1].make_ascii_uppercase();
    text
}

//! The tag in which an agent announces the problems that the other members cannot see by themselves.
//!
//! It has only their names, such as `reload_refused !tls_expired`, where `!` marks a critical one. An
//! agent without such problems has no tag.

use tidings_proto::base::policy::PROBLEMS_TAG;

use super::facts::Facts;
use super::rows::{Row, Spread};
use crate::api::verdict::{Level, Problem};

pub const TAG: &str = PROBLEMS_TAG;
/// The least grave problems are left out beyond this, because the tag shares its room with others.
const TAG_BYTES_MAX: usize = 96;
/// The most that it takes of a member's record, with its name and both lengths.
pub const RECORD_BYTES_MAX: usize = TAG.len() + TAG_BYTES_MAX + 2;

/// The problems of this agent that it announces, the worst first.
pub fn problems(facts: &Facts) -> Vec<Problem> {
    let mut problems = super::judge(facts).problems;
    problems.retain(|problem| {
        Row::named(&problem.name).is_some_and(|row| row.spread == Spread::Announced)
    });
    problems
}

pub fn tag_of(problems: &[Problem]) -> String {
    let mut tag = String::new();
    for Problem { name, level, .. } in problems {
        let mark = if *level == Level::Critical { "!" } else { "" };
        let longer = format!("{tag} {mark}{name}");
        if longer.len() <= TAG_BYTES_MAX {
            tag = longer;
        }
    }
    tag.trim_start().to_owned()
}

/// The problems in a tag, with words that stand in until their member is asked.
pub fn read(tag: &str) -> Vec<Problem> {
    let named = tag.split(' ').filter_map(|word| {
        let level = if word.starts_with('!') { Level::Critical } else { Level::Warning };
        let name = word.trim_start_matches('!');
        let is_name =
            !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');

        is_name.then(|| stand_in(name).at(level))
    });
    named.take(NAMES_MAX).collect()
}

fn stand_in(name: &str) -> Problem {
    let found = match Row::named(name) {
        Some(row) => row.problem(row.title),
        None => {
            let what = format!("The agent announces {name}, but has not given the details.");
            Problem { name: name.to_owned(), what, ..Problem::default() }
                .costing("only that agent knows the cost")
        }
    };
    found.advising("run `tidings status` on that host")
}

/// Further names in a tag are not read.
const NAMES_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use tidings_proto::base::rng::Rng;

    use super::*;

    #[test]
    fn any_tag_reads_as_names_that_survive_a_round_trip() {
        let mut rng = Rng::from_u64(1);
        for _ in 0..2000 {
            let pieces = ["a", "_", " ", " ", "!", "é", "`", "\n", "tls_expired"];
            let text =
                String::from_iter((0..rng.index(60)).map(|_| pieces[rng.index(pieces.len())]));

            let tag = tag_of(&read(&text));
            assert!(tag.len() <= TAG_BYTES_MAX && tag.is_ascii() && !tag.contains(['`', '\n']));
            assert_eq!(tag_of(&read(&tag)), tag);
        }
    }
}

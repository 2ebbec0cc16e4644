//! The tag in which an agent announces the problems that the other members cannot see by themselves.
//!
//! It has only their names, such as `reload_refused !tls_expired`, where `!` marks a critical one. An
//! agent without such problems has no tag.

use tidings_proto::base::policy::PROBLEMS_TAG;

use super::facts::Facts;
use super::words::problem;
use crate::api::verdict::{Level, Problem};

pub const TAG: &str = PROBLEMS_TAG;
/// The least grave problems are left out beyond this, because the tag shares its room with others.
const TAG_BYTES_MAX: usize = 96;
/// The most that it takes of a member's record, with its name and both lengths.
pub const RECORD_BYTES_MAX: usize = TAG.len() + TAG_BYTES_MAX + 2;

/// Every member finds these by itself. If all announced them, one fault would change every record.
const SEEN_BY_ALL: &str = "acl_duplicates acl_full acl_nearly_full alone flapping flood forged_accusation \
    gateways_lost incarnation_jump name_conflict no_majority older_release policy_conflict revoked \
    many_revocations nearly_full packet_loss stranger uncertified unreachable_address";
/// These end by themselves within moments, or come from an agent that nobody hears.
const PASSING: &str = "cut_off not_ready paused";

/// The problems of this agent that it announces, the worst first.
pub fn problems(facts: &Facts) -> Vec<Problem> {
    let is_left_out =
        |name: &str| SEEN_BY_ALL.split(' ').chain(PASSING.split(' ')).any(|other| other == name);

    let mut problems = super::judge(facts).problems;
    problems.retain(|problem| !is_left_out(&problem.name));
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

        let what = format!("the agent announces {name}, but has not given the details");
        let next = "run `tidings status` on that host";
        is_name.then(|| problem(name, level, &what, "only that agent knows the cost", next))
    });
    named.take(NAMES_MAX).collect()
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

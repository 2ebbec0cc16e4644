//! Finds the problems of the other members. Gossip brings their names, and this agent asks a few of
//! the members for the words when somebody wants to read them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tidings::{Node, Stopped};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::api::verdict::Problem;
use crate::verdict::{Report, announced};

/// What one agent asks another about itself.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Inquiry {
    /// The sites that a gateway does not reach.
    UnreachableSites,
    Problems,
    Restart,
    Files,
}

/// The last reports, so that many viewers cause no more questions than one.
#[derive(Default)]
pub(super) struct Reported(Mutex<Option<Gathered>>);

struct Gathered {
    at: Instant,
    tags: Vec<(String, String)>,
    reports: Arc<[Report]>,
}

/// A silent member delays a status by this much.
const ANSWER_WAIT: Duration = Duration::from_millis(500);
const REUSED_FOR: Duration = Duration::from_secs(1);
/// Of further members, only the tags count.
const ASKED_MAX: usize = 12;
const ANSWER_BYTES_MAX: usize = 64 * 1024;

impl Reported {
    /// The members that have answered come first.
    pub(super) async fn reports(&self, node: &Node) -> Result<Arc<[Report]>, Stopped> {
        let mut last = self.0.lock().await;
        let tags = problem_tags(node).await?;
        if let Some(last) = &*last
            && last.tags == tags
            && last.at.elapsed() < REUSED_FOR
        {
            return Ok(Arc::clone(&last.reports));
        }

        let reports: Arc<[Report]> = gather(node, &tags).await.into();
        *last = Some(Gathered { at: Instant::now(), tags, reports: Arc::clone(&reports) });
        Ok(reports)
    }
}

/// `None` if the member gives no answer that this release can read.
pub async fn inquire<T: DeserializeOwned>(
    node: &Node,
    name: &str,
    inquiry: Inquiry,
    limit: Duration,
) -> Option<T> {
    let member = node.members().get(name)?.id;
    let question = serde_json::to_vec(&inquiry).expect("a name is JSON");

    let answer = node.ask(member, question, limit).await.ok();
    serde_json::from_slice(&answer.filter(|answer| answer.len() <= ANSWER_BYTES_MAX)?).ok()
}

/// Those of the other members, by name.
async fn problem_tags(node: &Node) -> Result<Vec<(String, String)>, Stopped> {
    let silent = node.query(|view, _| {
        // Where the tag may not fit, its absence says nothing, so that member is asked too.
        let crowded = view.crowded_members(announced::RECORD_BYTES_MAX);
        let silent = crowded.filter(|facts| !facts.tags.contains_key(announced::TAG));
        Vec::from_iter(silent.map(|facts| (facts.name.to_string(), String::new())))
    });

    let mut tags = silent.await?;
    node.with_tag_groups(|groups| {
        tags.extend(groups.live_tags(announced::TAG).map(|(name, tag)| (name.into(), tag.into())));
    });
    tags.retain(|(name, _)| name != node.name());
    tags.sort();
    Ok(tags)
}

async fn gather(node: &Node, tags: &[(String, String)]) -> Vec<Report> {
    // One member of each kind is asked before a second one of any.
    let mut kinds = BTreeSet::new();
    let mut ranked = Vec::from_iter(tags.iter().map(|(name, tag)| (!kinds.insert(tag), name)));
    ranked.sort();

    let mut asked = JoinSet::new();
    for (_, name) in ranked.into_iter().take(ASKED_MAX) {
        let node = node.clone();
        let member = name.clone();
        asked.spawn(async move {
            let problems: Vec<Problem> =
                inquire(&node, &member, Inquiry::Problems, ANSWER_WAIT).await?;
            Some(Report { member, problems })
        });
    }

    let mut answered = Vec::from_iter(asked.join_all().await.into_iter().flatten());
    answered.sort_by(|a, b| a.member.cmp(&b.member));

    let others =
        tags.iter().filter(|(name, _)| answered.iter().all(|report| report.member != *name));
    let others =
        others.map(|(name, tag)| Report { member: name.clone(), problems: announced::read(tag) });
    answered.iter().cloned().chain(others).collect()
}

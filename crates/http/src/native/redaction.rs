//! Removes from the reports of an agent the names that their reader may not see.
//!
//! A sentence cannot be filtered, so it is withheld whole. Levels and numbers stay.

use tidings_server::acl::Resource;
use tidings_server::api::keyspace::KeyspaceUsage;
use tidings_server::api::overview::Overview;
use tidings_server::api::signatures::Signatures;
use tidings_server::api::status::{Alarm, Consensus, Status};
use tidings_server::api::verdict::{Problem, Verdict};
use tidings_server::verdict::rows::{Mentions, Row};

use crate::server::Caller;

const WITHHELD: &str = "The details can name nodes, services or keys that this token may not read.";

pub(super) fn withhold(text: &mut String) {
    WITHHELD.clone_into(text);
}

/// For lists whose length matters.
pub(super) fn node(caller: &Caller, name: String) -> String {
    if caller.sees(Resource::Node, &name) { name } else { "<hidden>".to_owned() }
}

/// Whether the caller may read the sentences of the alarm or problem with this name.
pub(super) fn sees_text(caller: &Caller, name: &str) -> bool {
    let sees_rest = match Row::named(name).map(|row| row.mentions) {
        Some(Mentions::Nodes) => true,
        Some(Mentions::Queries) => caller.sees_all(Resource::Query),
        // The key can be in any keyspace, and a problem of a later release may name one too.
        Some(Mentions::Keys) | None => caller.rights().may_back_up(),
    };
    caller.noting(caller.sees_catalog() && sees_rest)
}

pub(super) fn verdict(caller: &Caller, mut verdict: Verdict) -> Verdict {
    verdict.cluster = verdict.cluster.map(|cluster| Box::new(self::verdict(caller, *cluster)));

    // A member describes its own files and settings, which need the right to that agent.
    let is_hidden = |problem: &&mut Problem| {
        !problem.names().all(|name| sees_text(caller, name))
            || !problem.authors.iter().all(|member| caller.sees(Resource::Agent, member))
    };
    for problem in verdict.problems.iter_mut().filter(is_hidden) {
        let reporter = if problem.members.is_empty() { "This agent" } else { "A member" };
        nodes(caller, &mut problem.members);

        let what = format!("{reporter} reports the problem {:?}.", problem.name.replace('_', " "));
        if verdict.summary == problem.headline() {
            verdict.summary.clone_from(&what);
        }
        problem.headline = problem.headline.as_ref().map(|_| what.clone());
        problem.what = what;
        problem.subject = None;
        withhold(&mut problem.cost);
        problem.next = "Ask with a token that may read all of them.".to_owned();
    }
    verdict
}

pub(super) fn overview(caller: &Caller, mut overview: Overview) -> Overview {
    overview.verdict = verdict(caller, overview.verdict);
    overview.keyspaces.retain(|name| caller.sees_keyspace(name));
    alarms(caller, &mut overview.alarms);
    voters(caller, &mut overview.consensus);
    if !caller.sees_catalog() {
        overview.warnings.clear();
    }
    overview
}

pub(super) fn status(caller: &Caller, mut status: Status) -> Status {
    status.verdict = status.verdict.map(|it| verdict(caller, it));
    // With a hash, anybody could test guesses of a password.
    status.files.retain(|_, _| caller.rights().manages());
    status.keyspaces.retain(|name| caller.sees_keyspace(name));
    status.usage.retain(|name, _| caller.sees_size_of(name));
    status.usage.values_mut().for_each(|usage| writers(caller, usage));
    status
        .delays
        .retain(|topic, _| topic.strip_prefix("kv/").is_none_or(|it| caller.sees_keyspace(it)));
    alarms(caller, &mut status.alarms);
    voters(caller, &mut status.consensus);
    nodes(caller, &mut status.tombstones.wait_for);
    status.store.iter_mut().for_each(|store| nodes(caller, &mut store.absent));
    if !caller.sees_catalog() {
        status.warnings.clear();
        status.seeds.clear();
        status.signatures =
            status.signatures.map(|it| Signatures { mode: it.mode, ..Signatures::default() });
    }
    status
}

pub(super) fn writers(caller: &Caller, usage: &mut KeyspaceUsage) {
    usage.writers.retain(|writer| caller.sees(Resource::Node, &writer.name));
}

fn alarms(caller: &Caller, alarms: &mut [Alarm]) {
    let hidden = alarms.iter_mut().filter(|it| !sees_text(caller, &it.alarm));
    hidden.for_each(|it| withhold(&mut it.text));
}

fn voters(caller: &Caller, log: &mut Option<Consensus>) {
    if let Some(log) = log {
        nodes(caller, &mut log.voters);
        nodes(caller, &mut log.absent);
    }
}

fn nodes(caller: &Caller, names: &mut Vec<String>) {
    *names = names.drain(..).map(|name| node(caller, name)).collect();
}

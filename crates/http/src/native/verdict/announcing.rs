//! Announces the problems and the shared settings of this agent. It sends nothing while they stay the same.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tidings::Error;
use tidings::errors::{CommandError, Stopped};
use tidings_server::api::verdict::Problem;
use tidings_server::enrolment::groups;
use tidings_server::verdict::announced;
use tidings_server::verdict::differences::{self, Shared};
use tokio::time::timeout;

use super::quorums;
use crate::server::polls::Poll;
use crate::server::{ApiError, App};

const INTERVAL: Duration = Duration::from_secs(3);

/// One reserved tag of this agent. The empty value stands for none.
struct Announcement {
    tag: &'static str,
    shown: String,
    /// The last value that was refused, so that the agent's log says that only once.
    refused: Option<String>,
}

/// Runs until the node stops, which is the only error.
pub(crate) async fn keep_announcing(app: Arc<App>) -> Result<(), ApiError> {
    let mut problems = Announcement::new(announced::TAG);
    let mut settings = Announcement::new(differences::TAG);
    let mut edition = Announcement::new(groups::TAG);
    let mut reloads = app.restart.facts.subscribe();
    let mut earlier = Vec::new();

    loop {
        settings.set(&app, shared_settings(&app).await?).await;
        let issued = app.enrolment.edition().map(|edition| edition.to_string());
        edition.set(&app, issued.unwrap_or_default()).await;
        app.foreign_site.send_replace(foreign_site(&app));
        let _ = timeout(INTERVAL, reloads.changed()).await; // it looks in both cases

        let found = own_problems(&app, &app.polls.last()).await?;
        log_new(&app, &found, &earlier);
        problems.set(&app, announced::tag_of(&found)).await;
        earlier = found;
    }
}

/// What this agent has to add to the verdicts of the others.
pub(in crate::native) async fn own_problems(
    app: &App,
    poll: &Poll,
) -> Result<Vec<Problem>, ApiError> {
    let mut facts = super::own_facts(app).await?;
    if facts.own.outside.is_some() {
        return Ok(Vec::new());
    }

    // Other agents know only what gossip says about the quorums, as every member does.
    if app.polls.are_taken {
        facts.quorums = quorums::known(app, poll).await?;
    }
    super::causes::review(app, &facts.quorums).await?;
    facts.alarms = super::open_alarms(app);
    Ok(announced::problems(&facts))
}

async fn shared_settings(app: &App) -> Result<String, Stopped> {
    let datacenter = app.datacenter().to_ascii_lowercase();
    let mut own = vec![Shared { key: "datacenter", value: datacenter, default: "dc1" }];
    if app.node.pool().is_some() {
        let value = app.about.wan_access.to_string();
        own.push(Shared { key: "wan_access", value, default: "discovery" });
    }

    let value = app.node.query(|view, _| view.config().split_policy.to_string()).await?;
    own.push(Shared { key: "split_policy", value, default: "none" });

    Ok(app.node.with_tag_groups(|groups| {
        let tags = groups.live().filter_map(|group| group.tag(differences::TAG));
        differences::tag_of(&own, &BTreeSet::from_iter(tags))
    }))
}

fn foreign_site(app: &App) -> Option<String> {
    let of_most = app.node.with_tag_groups(|groups| {
        let tags =
            groups.live().map(|it| (it.tag(differences::TAG).unwrap_or(""), it.names().len()));
        differences::value_of_most("datacenter", tags).map(str::to_owned)
    });
    of_most.filter(|site| !site.eq_ignore_ascii_case(app.datacenter()))
}

/// An alarm has a line of its own.
fn log_new(app: &App, found: &[Problem], earlier: &[Problem]) {
    let new = found.iter().filter(|problem| earlier.iter().all(|old| old.name != problem.name));
    for Problem { name, what, next, .. } in new {
        if super::open_alarms(app).iter().all(|alarm| alarm.name() != name) {
            tracing::warn!("{name}: {what} {next}");
        }
    }
}

impl Announcement {
    fn new(tag: &'static str) -> Announcement {
        Announcement { tag, shown: String::new(), refused: None }
    }

    async fn set(&mut self, app: &App, value: String) {
        if value == self.shown {
            return;
        }

        let result = match value.as_str() {
            "" => app.node.unset_reserved_tag(self.tag).await,
            _ => app.node.set_reserved_tag(self.tag, value.clone()).await,
        };
        match result {
            Ok(()) => self.shown = value,
            // A member that is leaving has nothing more to announce.
            Err(Error::Refused(CommandError::Left)) => {}
            Err(_) if self.refused.as_ref() == Some(&value) => {}
            Err(error) => {
                tracing::warn!("cannot tell the other members of this agent's state yet: {error}");
                self.refused = Some(value);
            }
        }
    }
}

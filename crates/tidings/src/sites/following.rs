//! Keeps a copy equal to its source, through whichever gateway answers.
//!
//! A new subscription begins with all items, which replace the copy only once they are complete.
//! So deletes need no tombstones, and a cut of any length costs one snapshot.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::content::Items;
use super::copies::Feed;
use super::error::SiteError;
use super::link::{Link, unreadable};
use super::message::{Condition, Reply, Request};
use super::planted::Bug;
use super::route::Lease;

/// `lease` gives the route on which the site is reached now.
pub(super) async fn follow(feed: &Feed, lease: impl Fn(&str) -> Result<Lease, SiteError>) {
    let (site, mut heard_at) = (feed.site(), Instant::now());
    let mut pause = RETRY_PAUSE;
    loop {
        let lease = match lease(site) {
            Ok(lease) => lease,
            Err(error) => {
                feed.fail(error, heard_at);
                sleep(RETRY_PAUSE).await;
                continue;
            }
        };
        let link = match lease.link().await {
            Ok(link) => link,
            Err(reason) => {
                feed.fail(SiteError::unreachable(site, &reason), heard_at);
                // Without a change of the route, it looks whether the site was removed.
                let _ = timeout(RETRY_PAUSE, lease.changed_from(&reason)).await;
                continue;
            }
        };
        let mut has_completed = false;
        let subscription = subscribe(feed, &link, |items, condition| {
            complete(feed, items, condition, &link);
            has_completed = true;
        });
        let error = tokio::select! {
            biased;
            error = subscription => Some(error),
            () = lease.replaced(&link) => None,
        };
        if has_completed {
            (heard_at, pause) = (link.heard_at(), RETRY_PAUSE);
        }
        // Only one change of gateway stays unnoticed, or gateways that keep failing would hide
        // that the copy is old.
        match error.filter(|_| !link.has_ended()) {
            Some(error) => {
                feed.fail(error, heard_at);
                let _ = timeout(pause, lease.replaced(&link)).await; // either is a new try
                pause = (pause * 2).min(REFUSED_PAUSE_MAX);
            }
            None if has_completed || !feed.held().is_settled() => {}
            None => feed.fail(SiteError::unreachable(site, "its gateways keep failing"), heard_at),
        }
    }
}

/// Passes on each complete version, until the subscription fails.
pub(super) async fn subscribe(
    feed: &Feed,
    link: &Arc<Link>,
    mut take: impl FnMut(&Items, Condition),
) -> SiteError {
    let site = feed.site();
    let ended = || SiteError::unreachable(site, "a gateway has ended the subscription");
    let request = Request::Follow { site: site.to_owned(), topic: feed.topic().clone() };
    let Ok(mut channel) = link.open() else { return ended() };
    if channel.send(&request.encode()).await.is_err() {
        return ended();
    }
    let (mut items, mut is_midway, mut is_first) = (Items::default(), true, true);
    if let Some(old) = feed.held().content.filter(|_| Bug::MergesSnapshots.is_planted()) {
        items = old.items.clone();
    }
    loop {
        let message = match is_midway {
            true => channel.receive_within(PART_WAIT).await.ok(),
            false => channel.receive().await.ok(),
        };
        let Some(message) = message else { return ended() };
        let nonsense = |why| SiteError::unreachable(site, unreadable(why).to_string());
        is_midway = match Reply::decode(&message, site) {
            Ok(Reply::Changes(changes)) => {
                let (shown, now_us) = (feed.held().content, feed.now_us());
                let apply = |change| items.apply(feed.topic(), change, shown.as_deref(), now_us);
                let applied = changes.into_iter().try_for_each(apply);
                let applied = applied.map_err(|error| nonsense(error.to_string()));
                if let Err(error) = applied.and_then(|()| feed.reserve(items.bytes, is_first)) {
                    return error;
                }
                true
            }
            Ok(Reply::Complete(condition)) => {
                take(&items, condition);
                is_first = false;
                false
            }
            Ok(Reply::Failed(error)) => return error,
            Ok(_) => return nonsense("no part of a copy".to_owned()),
            Err(error) => return nonsense(error.to_string()),
        };
        tokio::task::yield_now().await;
    }
}

fn complete(feed: &Feed, items: &Items, condition: Condition, link: &Link) {
    let Condition { has_content, fault, version } = condition;
    let held = feed.held();
    let Some((error, age)) = fault else {
        // The clock of another gateway at the source may be behind that of the last one.
        return feed.publish(items.clone(), version.map(|new| held.next_version(new)), None);
    };

    // During an outage, the copy of another gateway may be older than this one.
    if has_content && held.is_outdated_by(version, age) {
        feed.publish(items.clone(), version, Some((error, age)));
    } else {
        let heard_at = link.heard_at().checked_sub(age).filter(|_| has_content);
        feed.fail(error, heard_at.unwrap_or_else(|| link.heard_at()));
    }
}

const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// After a copy was too large or unreadable, each further try costs a whole snapshot.
const REFUSED_PAUSE_MAX: Duration = Duration::from_secs(120);
/// How long the next part of a version may take without progress.
const PART_WAIT: Duration = Duration::from_secs(30);

//! While the home of a kept prefix does not answer, a gateway takes newer copies from the others of
//! its site. So the prefix outlasts the replacement of all of them.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::sleep;

use super::content::Items;
use super::copies::Feed;
use super::error::{Fault, SiteError};
use super::following::subscribe;
use super::message::Condition;
use super::route::Route;

/// `home` leads to the gateways of this site.
pub(super) async fn keep_borrowing(feed: &Feed, home: &Route) {
    let mut pause = PAUSE_MIN;
    loop {
        sleep(pause).await;
        if outage(feed).is_none() {
            pause = PAUSE_MIN;
            continue;
        }
        for route in home.to_each_other() {
            if let Err(reason) = borrow(feed, &route).await {
                tracing::debug!("sites: a gateway gives no copy of a kept prefix: {reason}");
            }
        }
        // Each look costs a whole copy, unless nobody has one.
        pause =
            (pause * 2).min(if feed.held().content.is_some() { PAUSE_MAX } else { EMPTY_PAUSE });
    }
}

async fn borrow(feed: &Feed, route: &Arc<Route>) -> Result<(), String> {
    let (lease, done) = (route.lease(), Notify::new());
    let link = lease.link().await?;
    let subscription = subscribe(feed, &link, |items, condition| {
        take_if_newer(feed, items, condition);
        done.notify_one();
    });
    tokio::select! {
        biased;
        () = done.notified() => Ok(()),
        error = subscription => Err(error.reason),
    }
}

/// The copy keeps its fault. Otherwise two gateways could vouch for each other without a source.
fn take_if_newer(feed: &Feed, items: &Items, Condition { has_content, fault, version }: Condition) {
    let age = fault.map_or(Duration::ZERO, |(_, age)| age);
    let is_newer = feed.held().is_outdated_by(version, age.saturating_add(PAUSE_MIN));
    if let Some(own) = outage(feed).filter(|_| has_content && is_newer) {
        feed.publish(items.clone(), version, Some((own, age)));
    }
}

fn outage(feed: &Feed) -> Option<SiteError> {
    feed.held().fault.filter(|error| !matches!(error.fault, Fault::Removed | Fault::Unknown))
}

const PAUSE_MIN: Duration = Duration::from_secs(1);
const EMPTY_PAUSE: Duration = Duration::from_secs(4);
const PAUSE_MAX: Duration = Duration::from_secs(120);

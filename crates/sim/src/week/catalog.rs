//! The deployments of a week in the climate of a fleet, and the rules for its services.

use std::collections::VecDeque;
use std::time::Duration;

use tidings_proto::Time;

use super::climate::SERVICE_TIME;
use super::fleet::Dead;
use super::rules::LISTED_MAX;
use super::{Week, WeekRule};
use crate::services::{Deployment, Services, instances_held};
use crate::shortage::Shortage;
use crate::trace::seconds;

pub(super) struct Catalog {
    pub services: Services,
    pub deploy_at: Time,
    /// The changes that are not yet due at all members, oldest first.
    under_way: VecDeque<Deployment>,
}

impl Catalog {
    pub(super) fn new(seed: u64) -> Catalog {
        Catalog { services: Services::new(seed), deploy_at: Time::ZERO, under_way: VecDeque::new() }
    }
}

impl Week {
    pub(super) fn run_deployments(&mut self) {
        let world = &mut self.fleet.world;
        let catalog = &mut self.fleet.catalog;
        let now = world.now();

        catalog.under_way.extend(catalog.services.register(world));
        if catalog.deploy_at <= now {
            catalog.deploy_at = now + DEPLOY_EVERY;
            catalog.under_way.extend(catalog.services.deploy(world, |_| true, 1));
        }

        let due = catalog.under_way.partition_point(|change| change.at + ARRIVAL_MAX <= now);
        for change in Vec::from_iter(catalog.under_way.drain(..due)) {
            self.check_arrival(&change);
        }
    }

    /// Overloads all members for some seconds.
    pub(super) fn run_short_of_cpu(&mut self) {
        let shortage = Shortage { usual: SERVICE_TIME, meanwhile: Duration::from_millis(40) };
        let course = shortage.run(&mut self.fleet.world, &mut self.fleet.catalog.services);
        self.note(WeekRule::ShortageEnds, course.lasting_harm());
    }

    /// Checks a cluster without faults and recent deployments.
    pub(super) fn check_catalog(&mut self) {
        let world = &self.fleet.world;
        let outdated = self.fleet.catalog.services.outdated(world).pop();
        let lacking = outdated.map(|(host, author)| format!("n{host} lacks services of n{author}"));

        let is_overdue = |dead: &Dead| world.now().since(dead.since) > LISTED_MAX;
        let kept = self.fleet.dead.iter().filter(|dead| is_overdue(dead)).find_map(|dead| {
            let host =
                world.members().find(|&host| instances_held(&world.view(host), dead.id) > 0)?;
            Some(format!(
                "n{host} has services of {}, dead since {}",
                dead.name,
                seconds(dead.since)
            ))
        });

        self.note(WeekRule::CatalogIsComplete, lacking);
        self.note(WeekRule::DeadLeaveCatalog, kept);
    }

    /// What a fault or the end of a process has held up is left to [`Week::check_catalog`].
    fn check_arrival(&mut self, change: &Deployment) {
        let world = &self.fleet.world;
        let has_stayed = |host: usize| world.is_up(host) && world.hosts[host].started <= change.at;
        if change.at < self.fleet.connected_since || !has_stayed(change.host) {
            return;
        }

        let lacks_it = |host: usize| !change.instance.is_shown(&world.view(host));
        let late = world.members().find(|&host| has_stayed(host) && lacks_it(host));
        let found = late.map(|host| {
            format!("n{host} lacks what n{} has deployed at {}", change.host, seconds(change.at))
        });
        self.note(WeekRule::ChangesArrive, found);
        self.report.changes_checked += 1;
    }
}

const DEPLOY_EVERY: Duration = Duration::from_secs(4);
const ARRIVAL_MAX: Duration = Duration::from_secs(10);

//! `/v1/catalog/services`: the names of all services with their tags. With conditions, only the
//! first request reads the whole catalog.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Serialize;
use tidings::services::PackedInstance;
use tidings::services::change_log::Followed;
use tidings_server::acl::Resource;

use super::selection::{Outcome, Selection};
use super::shape;
use crate::server::ApiError;
use crate::server::caches::digests;
use crate::server::caches::materialized::Incremental;

/// The digest of an answer, and the answer.
type Rendered = (u64, Result<Vec<u8>, ApiError>);

/// Counts the instances that meet the conditions of a request.
#[derive(Default)]
struct Matching {
    by_name: BTreeMap<String, Counts>,
    /// The number of instances that the caller may not see.
    hidden: usize,
}

#[derive(Default)]
struct Counts {
    instances: usize,
    by_tag: BTreeMap<String, usize>,
}

pub(super) fn services(wanted: &Selection<'_>) -> Result<Vec<u8>, ApiError> {
    let (digest, answer) = if wanted.has_conditions() { matching(wanted) } else { all(wanted) };

    wanted.count_registrations();
    wanted.count(digest);
    answer
}

fn all(wanted: &Selection<'_>) -> Rendered {
    let names = wanted.app.catalog.names().borrow().clone();
    let visible =
        names.tags.iter().filter(|(name, _)| wanted.caller.sees(Resource::Service, &***name));
    let reached = visible.take_while(|(_, tags)| wanted.may_describe(1 + tags.len() / 50));
    render(wanted, &BTreeMap::from_iter(reached.map(|(name, tags)| (&**name, tags))))
}

fn matching(wanted: &Selection<'_>) -> Rendered {
    let read = |matching: &Matching| {
        wanted.caller.noting(matching.hidden == 0);
        let services = matching.by_name.iter();
        let reached =
            services.take_while(|(_, counts)| wanted.may_describe(1 + counts.by_tag.len() / 50));
        let tags = reached.map(|(name, counts)| (name, Vec::from_iter(counts.by_tag.keys())));
        render(wanted, &BTreeMap::from_iter(tags))
    };

    // Without a result the job is over, and its answer is discarded.
    let rendered = wanted.of_all_instances(|instance| judge(wanted, instance), read);
    rendered.unwrap_or((0, Ok(Vec::new())))
}

/// The tags are borrowed, because a full agent has no memory for a copy of all of them.
fn render(wanted: &Selection<'_>, tags_by_name: &impl Serialize) -> Rendered {
    (wanted.digest(|| digests::of(tags_by_name)), wanted.json(tags_by_name))
}

fn judge(wanted: &Selection<'_>, instance: &PackedInstance) -> Outcome<()> {
    let describe = || shape::catalog_entry(&instance.unpack(), wanted.datacenter);
    if !wanted.may_read(instance) {
        Outcome::Hidden
    } else if wanted.admits(instance) && wanted.keeps(describe) {
        Outcome::Wanted(())
    } else {
        Outcome::Unwanted
    }
}

impl Incremental for Matching {
    type Part = Outcome<()>;
    const FOLLOWED: Followed = Followed::Registrations;

    fn add(&mut self, instance: &Arc<PackedInstance>, part: Self::Part) {
        match part {
            Outcome::Hidden => self.hidden += 1,
            Outcome::Unwanted => {}
            Outcome::Wanted(()) => {
                let counts = self.by_name.entry(instance.service.name().to_owned()).or_default();
                counts.instances += 1;
                for tag in instance.service.tags() {
                    *counts.by_tag.entry(tag.to_owned()).or_default() += 1;
                }
            }
        }
    }

    fn remove(&mut self, instance: &Arc<PackedInstance>, part: Self::Part) {
        match part {
            Outcome::Hidden => self.hidden -= 1,
            Outcome::Unwanted => {}
            Outcome::Wanted(()) => {
                let name = instance.service.name();
                let counts = self.by_name.get_mut(name).expect("it was added");
                for tag in instance.service.tags() {
                    let count = counts.by_tag.get_mut(tag).expect("it was added");
                    *count -= 1;
                    if *count == 0 {
                        counts.by_tag.remove(tag);
                    }
                }

                counts.instances -= 1;
                if counts.instances == 0 {
                    self.by_name.remove(name);
                }
            }
        }
    }

    fn weight(&self) -> usize {
        self.by_name.values().map(|counts| 1 + counts.by_tag.len()).sum()
    }
}

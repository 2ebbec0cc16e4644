//! Counts the instances of each service by their health. Only the first request with some rules for
//! nodes reads the whole catalog.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidings::services::change_log::Followed;
use tidings::services::{Health, PackedInstance};
use tidings_server::acl::Resource;

use crate::server::caches::materialized::Incremental;
use crate::server::{App, Caller};

/// The instances of one service.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct InstanceCounts {
    pub(super) passing: usize,
    pub(super) warning: usize,
    pub(super) critical: usize,
    /// Those that pass on a silent host. They also count as passing.
    pub(super) avoided: usize,
    /// Those on nodes that the caller may not see. They count only here.
    pub(super) hidden: usize,
}

#[derive(Default)]
struct ByService(BTreeMap<Arc<str>, InstanceCounts>);

enum Visibility {
    Visible,
    Hidden,
}

/// The counts of all services by their names, also of those that the caller may not see.
pub(super) fn of_all(app: &App, caller: &Caller) -> BTreeMap<Arc<str>, InstanceCounts> {
    let rights = caller.rights();
    let key = format!("{:x}", rights.fingerprint(Resource::Node));
    let visibility = |instance: &PackedInstance| {
        let may_read = rights.may_read(Resource::Node, &instance.host.name);
        if may_read { Visibility::Visible } else { Visibility::Hidden }
    };

    let read = |counts: &ByService| counts.0.clone();
    app.materialized.of_instances_in_turn(&key, &app.catalog, visibility, read)
}

impl InstanceCounts {
    /// Changes each count that includes this instance.
    fn change(&mut self, instance: &PackedInstance, visibility: &Visibility, step: fn(&mut usize)) {
        match (visibility, instance.health) {
            (Visibility::Hidden, _) => step(&mut self.hidden),
            (Visibility::Visible, Health::Critical) => step(&mut self.critical),
            (Visibility::Visible, Health::Warning) => step(&mut self.warning),
            (Visibility::Visible, Health::Passing) => {
                step(&mut self.passing);
                if instance.host.avoided {
                    step(&mut self.avoided);
                }
            }
        }
    }
}

impl Incremental for ByService {
    type Part = Visibility;
    const FOLLOWED: Followed = Followed::Everything;

    fn add(&mut self, instance: &Arc<PackedInstance>, visibility: Visibility) {
        let counts = self.0.entry(instance.service.name().into()).or_default();
        counts.change(instance, &visibility, |count| *count += 1);
    }

    fn remove(&mut self, instance: &Arc<PackedInstance>, visibility: Visibility) {
        let name = instance.service.name();
        let counts = self.0.get_mut(name).expect("it was added");
        counts.change(instance, &visibility, |count| *count -= 1);

        if *counts == InstanceCounts::default() {
            self.0.remove(name);
        }
    }

    fn weight(&self) -> usize {
        self.0.len()
    }
}

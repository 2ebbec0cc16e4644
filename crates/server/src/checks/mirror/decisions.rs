//! Decides which instances are mirrored, and how healthy they are. It does no I/O, and has no clock.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tidings::services::{Check, Health};
use tidings::{Error, Service};
use tokio::time::Instant;

use super::answers::{Applied, Around, Catalog, Entry, Scope, Services};
use super::doubts::{Difference, Doubts};
use crate::checks::state::NODE;
use crate::last_run::{Absence, LastRun};

/// An instance is critical when Consul has not listed it for this long.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(30);
/// So much time is added while Consul runs, but holds the requests until a server answers.
pub(super) const HELD_MAX: Duration = Duration::from_secs(60);
/// How long a check keeps its status although Consul has restarted it.
pub(super) const KEPT_MAX: Duration = Duration::from_secs(60);
/// Consul logs each lookup that it refuses, so only this many are repeated in one round.
pub(super) const REPEATED_LOOKUPS_MAX: usize = 5;
/// The type of the check that makes an outdated instance critical.
const MARK: &str = "mirror";
/// Consul writes an output for each result of a check of these types. Others can fail silently,
/// which looks like a restart.
const EXPLAINING_TYPES: [&str; 6] = ["alias", "grpc", "h2ping", "http", "tcp", "udp"];
/// A warning has only the beginning of a longer id.
const SHOWN_ID_BYTES_MAX: usize = 128;
const FILTERED: &str = "Consul's ACLs hide some services or checks from the mirror, which may \
    therefore pass instances that fail: it needs a token in `mirror_consul_token_file` that can \
    read all services and nodes";
const HELD: &str = "the Consul agent runs, but holds the mirror's requests, so mirrored statuses \
    may be old: check that it can reach its servers";

#[derive(Debug, Default)]
pub(in crate::checks) struct Mirror {
    instances: BTreeMap<String, Instance>,
    /// The reason for each service of Consul that cannot be offered.
    refused: BTreeMap<String, String>,
    token: TokenFile,
    view: View,
    /// Consul has given its lists since the polls last began.
    has_listed: bool,
    /// The time of the last readable answer, or else that of the beginning.
    read_at: Option<Instant>,
    /// The last time since then at which Consul ran, but held a request.
    held_at: Option<Instant>,
    /// Why there has been no readable answer since then.
    fault: Option<String>,
    alarm: Option<String>,
    doubts: Doubts,
    changes: BTreeMap<String, Change>,
}

/// Whether the settings name a token for Consul.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum TokenFile {
    #[default]
    Missing,
    Given,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Content,
    /// The instance is new or gone.
    Presence,
}

/// Whether Consul says that its ACLs have removed something from its lists.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum View {
    #[default]
    Whole,
    Filtered,
}

/// What Consul has said when it was asked for one service.
pub(super) enum Lookup {
    NotFound,
    Other(String),
}

#[derive(Debug)]
struct Instance {
    /// Without checks.
    service: Service,
    /// By id.
    checks: BTreeMap<String, Applied>,
    /// The checks that have their previous status, each with the time at which that ends.
    kept: BTreeMap<String, Instant>,
    /// `None` if that was too long before this process started.
    listed_at: Option<Instant>,
    standing: Standing,
    gap: Gap,
    /// Why its checks no longer count.
    outdated: Option<String>,
}

#[derive(Debug, PartialEq)]
enum Standing {
    Listed,
    /// The last list lacks it, which proves nothing: Consul leaves out what a token may not read.
    Missing,
    /// Consul was asked for it at this time, and has not said that it is gone.
    Doubtful(Instant, String),
}

/// What the mirror may have missed since Consul last listed an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Gap {
    None,
    /// Consul may have restarted: it was not asked, did not answer, or left the instance out.
    Restart,
    /// This process has not seen the instance listed, so it also lacks the outputs.
    Everything,
}

impl Mirror {
    /// Continues with an instance that the previous process has offered.
    pub(in crate::checks) fn resume(
        &mut self,
        now: Instant,
        mut service: Service,
        last_run: Option<LastRun>,
    ) {
        let mut checks = std::mem::take(&mut service.checks);
        let was_outdated = checks.pop_if(|check| check.kind == MARK).is_some();
        let is_recent = !was_outdated && !last_run.is_some_and(was_long_ago);

        let own = |check: Check| (check.id.clone(), Applied { check, scope: Scope::Instance });
        let (id, checks) = (service.id.clone(), checks.into_iter().map(own).collect());
        let mut instance = Instance::new(service, checks, is_recent.then_some(now));
        instance.gap = Gap::Everything;
        instance.tick(now, None, None);
        self.instances.insert(id, instance);
    }

    /// Polls begin, or begin again with other settings.
    pub(super) fn begin(&mut self, now: Instant, token: TokenFile) {
        (self.token, self.view, self.has_listed) = (token, View::Whole, false);
        self.read_at.get_or_insert(now);
        self.note_gap();
    }

    /// Removes all instances.
    pub(super) fn end(&mut self) {
        let mut changes = std::mem::take(&mut self.changes);
        changes.extend(self.instances.keys().map(|id| (id.clone(), Change::Presence)));
        *self = Mirror { changes, ..Mirror::default() };
    }

    /// Returns the warning if it is new.
    pub(super) fn sees(&mut self, view: View) -> Option<&'static str> {
        let before = std::mem::replace(&mut self.view, view);
        (view == View::Filtered && before != view).then_some(FILTERED)
    }

    /// Takes Consul's lists, as far as they can be believed. Returns the warnings that are new.
    pub(super) fn listed(
        &mut self,
        now: Instant,
        services: &Services,
        checks: Around<'_>,
        catalog: &Catalog,
    ) -> Vec<String> {
        (self.read_at, self.held_at, self.fault, self.has_listed) = (Some(now), None, None, true);

        // 1. Find what may differ only because Consul reloads.
        let doubted = self.doubts.among(now, self.differences(services, checks), catalog);
        let refused_before = std::mem::take(&mut self.refused);

        // 2. Note the instances that the lists lack.
        for (id, instance) in &mut self.instances {
            if instance.standing != Standing::Listed || services.contains_key(id) {
                continue;
            }
            if !doubted.contains_key(id) {
                instance.standing = Standing::Missing;
                instance.gap = instance.gap.max(Gap::Restart);
            } else if instance.outdated.is_none() {
                instance.listed_at = Some(now); // a long reload would make it outdated otherwise
            }
        }

        // 3. Take the others. Their results count at once, also beside a check that is in doubt.
        for (id, entry) in services {
            match (entry, doubted.get(id)) {
                (Entry::Service(service), None) => self.put(now, service, checks.of(id), &[]),
                (Entry::Service(service), Some(Difference::FewerChecks(gone))) => {
                    self.put(now, service, checks.of(id), gone);
                }
                (Entry::Service(_), Some(Difference::New | Difference::Gone)) => {}
                (Entry::Proxy, _) => self.remove(id),
                (Entry::Refused(why), _) => self.refuse(id, why.clone()),
            }
        }

        let new = self.refused.iter().filter(|(id, why)| refused_before.get(*id) != Some(*why));
        new.map(|(id, why)| refusal(id, why)).collect()
    }

    /// Whether the lists have to be read again soon, and the catalog too.
    pub(super) fn has_doubts(&self) -> bool {
        !self.doubts.is_empty()
    }

    /// Consul has given the same lists as the last time, on the same connection.
    pub(super) fn listed_again(&mut self, now: Instant) {
        (self.read_at, self.held_at) = (Some(now), None);
        for instance in self.instances.values_mut() {
            if instance.standing == Standing::Listed {
                instance.listed_at = Some(now);
            }
        }
    }

    /// Consul runs, but has not answered a request with the token yet.
    pub(super) fn held(&mut self, now: Instant) {
        // More time would bring back statuses that no longer count.
        if !self.is_silent(now) {
            self.held_at = Some(now);
        }
    }

    /// Consul has given no readable answer.
    pub(super) fn failed(&mut self, why: String) {
        self.fault = Some(why);
        self.note_gap();
    }

    /// The instances for which Consul has to be asked now, one by one.
    pub(super) fn to_look_up(&self) -> Vec<String> {
        let mut missing = Vec::new();
        let mut longest_ago_first = BTreeSet::new();
        for (id, instance) in &self.instances {
            match instance.standing {
                Standing::Listed => {}
                Standing::Missing => missing.push(id),
                Standing::Doubtful(asked_at, _) => drop(longest_ago_first.insert((asked_at, id))),
            }
        }

        let repeated = longest_ago_first.into_iter().take(REPEATED_LOOKUPS_MAX).map(|(_, id)| id);
        missing.into_iter().chain(repeated).cloned().collect()
    }

    pub(super) fn looked_up(&mut self, now: Instant, id: &str, lookup: Lookup) {
        let Some(instance) = self.instances.get_mut(id) else { return };
        assert!(instance.standing != Standing::Listed, "only missing instances are looked up");

        match lookup {
            Lookup::NotFound => self.remove(id),
            Lookup::Other(answer) => instance.standing = Standing::Doubtful(now, answer),
        }
    }

    /// Applies the time limits. It has to follow each other input, and to come about once a second.
    pub(super) fn tick(&mut self, now: Instant) {
        for (id, instance) in &mut self.instances {
            if instance.tick(now, self.held_at, self.fault.as_deref()) {
                self.changes.entry(id.clone()).or_insert(Change::Content);
            }
        }

        self.alarm = match self.is_silent(now) {
            true => Some(silence(self.fault.as_deref())),
            false => self.instances.values().find_map(Instance::alarm),
        };
    }

    pub(super) fn take_changes(&mut self) -> BTreeMap<String, Change> {
        std::mem::take(&mut self.changes)
    }

    pub(super) fn alarm(&self) -> Option<&str> {
        self.alarm.as_deref()
    }

    /// A fault that has not yet raised the alarm, services that are hidden, and the refused ones.
    pub(in crate::checks) fn warnings(&self) -> impl Iterator<Item = String> {
        let fault = self.fault.iter().filter(|_| self.alarm.is_none());
        let fault = fault.map(|why| format!("the mirror cannot read Consul: {why}"));
        let held = (self.held_at.is_some() && self.alarm.is_none()).then(|| HELD.to_owned());
        let filtered = (self.view == View::Filtered).then(|| FILTERED.to_owned());

        let works = self.has_listed && self.fault.is_none();
        let is_empty = self.instances.is_empty() && self.refused.is_empty();
        let lack = (works && is_empty).then(|| no_services(self.token));
        let refused = self.refused.iter().map(|(id, why)| refusal(id, why));
        fault.chain(held).chain(filtered.or(lack)).chain(refused)
    }

    pub(super) fn has_check(&self, id: &str, check: &str) -> bool {
        self.instances.get(id).is_some_and(|instance| instance.checks.contains_key(check))
    }

    /// The status of Consul's check with this id, at an instance or at [`NODE`].
    pub(in crate::checks) fn status(&self, owner: &str, check: &str) -> Option<Health> {
        if owner != NODE {
            return self.instances.get(owner)?.status(check);
        }

        let current = || self.instances.values().filter(|instance| instance.outdated.is_none());
        // Before the first poll there are only the offers of the previous process. They lack the
        // checks of the node that passed.
        let is_resuming = self.read_at.is_none() && current().next().is_some();
        let worst = current().filter_map(|instance| instance.status(check)).max();
        worst.or(is_resuming.then_some(Health::Passing))
    }

    /// The critical checks of Consul's node, as they apply to this instance.
    pub(in crate::checks) fn failing_node_checks(&self, id: &str) -> impl Iterator<Item = &Check> {
        let checks = self.instances.get(id).into_iter().flat_map(|it| it.checks.values());
        let of_node = checks.filter(|it| it.scope == Scope::Node).map(|it| &it.check);
        of_node.filter(|check| check.health == Health::Critical)
    }

    /// By id, without checks.
    pub(in crate::checks) fn services(&self) -> impl Iterator<Item = &Service> {
        self.instances.values().map(|instance| &instance.service)
    }

    /// Without checks.
    pub(in crate::checks) fn service(&self, id: &str) -> Option<&Service> {
        Some(&self.instances.get(id)?.service)
    }

    /// With its checks and their outputs.
    pub(in crate::checks) fn offer(&self, id: &str) -> Option<Service> {
        let instance = self.instances.get(id)?;
        Some(Service { checks: instance.offered_checks(), ..instance.service.clone() })
    }

    fn is_silent(&self, now: Instant) -> bool {
        self.read_at.is_some_and(|read_at| now >= end_of_trust(read_at, self.held_at))
    }

    fn differences(&self, services: &Services, checks: Around<'_>) -> BTreeMap<String, Difference> {
        let mut differences = BTreeMap::new();
        for (id, instance) in &self.instances {
            if services.contains_key(id) {
                let listed = checks.of(id);
                let gone = instance.checks.keys().filter(|check| !listed.contains_key(*check));
                let gone = Vec::from_iter(gone.cloned());
                if !gone.is_empty() {
                    differences.insert(id.clone(), Difference::FewerChecks(gone));
                }
            } else if instance.standing == Standing::Listed {
                differences.insert(id.clone(), Difference::Gone);
            }
        }

        let new = services.keys().filter(|id| !self.instances.contains_key(*id));
        differences.extend(new.map(|id| (id.clone(), Difference::New)));
        differences
    }

    /// The checks in `doubted` are not listed, and stay as they are.
    fn put(
        &mut self,
        now: Instant,
        service: &Service,
        mut checks: BTreeMap<String, Applied>,
        doubted: &[String],
    ) {
        let id = &service.id;
        let old = self.instances.get(id);
        let mut kept = BTreeMap::new();
        if let Some(old) = old {
            kept = old.keep_previous(now, &mut checks);
            for check in doubted {
                checks.insert(check.clone(), old.checks[check].clone());
                kept.extend(old.kept.get(check).map(|until| (check.clone(), *until)));
            }
        }

        if old.is_none_or(|old| old.service != *service || old.checks != checks) {
            // Without room for the mark, the instance could not become critical.
            let published = checks.values().map(without_output).chain([mark(id, "")]);
            let outdated = Service { checks: published.collect(), ..service.clone() };
            if let Err(error) = outdated.check_limits() {
                return self.refuse(id, without_id(error));
            }
            let change = if old.is_some() { Change::Content } else { Change::Presence };
            self.changes.entry(id.clone()).or_insert(change);
        }

        let outdated = old.and_then(|old| old.outdated.clone());
        let new = Instance::new(service.clone(), checks, Some(now));
        self.instances.insert(id.clone(), Instance { kept, outdated, ..new });
    }

    fn refuse(&mut self, id: &str, why: String) {
        self.remove(id);
        self.refused.insert(id.to_owned(), why);
    }

    fn remove(&mut self, id: &str) {
        if self.instances.remove(id).is_some() {
            self.changes.insert(id.to_owned(), Change::Presence);
        }
    }

    fn note_gap(&mut self) {
        for instance in self.instances.values_mut() {
            instance.gap = instance.gap.max(Gap::Restart);
        }
    }
}

impl Instance {
    fn new(
        service: Service,
        checks: BTreeMap<String, Applied>,
        listed_at: Option<Instant>,
    ) -> Instance {
        Instance {
            service,
            checks,
            kept: BTreeMap::new(),
            listed_at,
            standing: Standing::Listed,
            gap: Gap::None,
            outdated: None,
        }
    }

    /// Some clients, such as Fabio, use an instance if any one of its checks passes. So a failed
    /// instance must have no check that passes for another reason than its own health.
    fn offered_checks(&self) -> Vec<Check> {
        let own = self.checks.values().filter(|applied| applied.scope == Scope::Instance);
        let least = own.map(|applied| applied.check.health).fold(Health::Warning, Health::max);
        let counts = |it: &&Applied| it.scope == Scope::Instance || it.check.health >= least;
        let checks = self.checks.values().filter(counts).map(|applied| applied.check.clone());

        let Some(why) = &self.outdated else { return checks.collect() };
        let failed = checks.map(|it| Check { health: Health::Critical, output: why.clone(), ..it });
        failed.chain([mark(&self.service.id, why)]).collect()
    }

    fn status(&self, check: &str) -> Option<Health> {
        let health = self.checks.get(check)?.check.health;
        Some(if self.outdated.is_some() { Health::Critical } else { health })
    }

    /// Gives each check that Consul has restarted, and not yet run, its previous result.
    fn keep_previous(
        &self,
        now: Instant,
        checks: &mut BTreeMap<String, Applied>,
    ) -> BTreeMap<String, Instant> {
        let mut kept = BTreeMap::new();
        if self.outdated.is_some() {
            return kept;
        }

        for Applied { check, .. } in checks.values_mut() {
            let previous = self.checks.get(&check.id).map(|previous| &previous.check);
            let Some(previous) = previous.filter(|previous| seems_restarted(check, previous))
            else {
                continue;
            };

            let may_have_restarted = match self.gap {
                Gap::None => false,
                // With `discard_check_output`, each failure would look like a restart.
                Gap::Restart => !previous.output.is_empty(),
                Gap::Everything => true,
            };
            let begins = previous.health != Health::Critical && may_have_restarted;
            let until = self.kept.get(&check.id).copied().or(begins.then(|| now + KEPT_MAX));
            let Some(until) = until else { continue };

            check.health = previous.health;
            check.output.clone_from(&previous.output);
            kept.insert(check.id.clone(), until);
        }
        kept
    }

    /// Returns whether its offer has changed.
    fn tick(&mut self, now: Instant, held_at: Option<Instant>, fault: Option<&str>) -> bool {
        let mut has_changed = false;
        self.kept.retain(|id, until| {
            if now < *until {
                return true;
            }
            if let Some(Applied { check, .. }) = self.checks.get_mut(id) {
                (check.health, check.output) = (Health::Critical, String::new());
            }
            has_changed = true;
            false
        });

        let held_at = held_at.filter(|_| self.standing == Standing::Listed);
        let is_outdated = self.listed_at.is_none_or(|at| now >= end_of_trust(at, held_at));
        let outdated = is_outdated.then(|| match (&self.standing, fault) {
            (Standing::Doubtful(_, answer), None) => unlisted(&self.service.id, answer),
            _ => silence(fault),
        });
        has_changed |= outdated != self.outdated;
        self.outdated = outdated;
        has_changed
    }

    fn alarm(&self) -> Option<String> {
        let Standing::Doubtful(..) = self.standing else { return None };
        self.outdated.clone()
    }
}

/// Consul restarts a check as critical, with the output that it had at its last registration. That
/// is none, or one of a success if the program has registered again while the check passed.
fn seems_restarted(check: &Check, previous: &Check) -> bool {
    // The page that an HTTP check has fetched may differ each time.
    let [summary, previous_summary] =
        [check, previous].map(|either| either.output.split(" Output: ").next());
    EXPLAINING_TYPES.contains(&check.kind.as_str())
        && check.health == Health::Critical
        && (check.output.is_empty() || summary == previous_summary)
}

/// When an answer no longer counts.
fn end_of_trust(answered_at: Instant, held_at: Option<Instant>) -> Instant {
    let held = held_at.map_or(Duration::ZERO, |at| at.saturating_duration_since(answered_at));
    answered_at + held.min(HELD_MAX) + SILENCE_MAX
}

/// After a crash the time is unknown, because an idle mirror writes nothing to the disk.
fn was_long_ago(last_run: LastRun) -> bool {
    match last_run.absence {
        Absence::Reboot => true,
        Absence::AtLeast(away) => last_run.was_stopped() && away >= SILENCE_MAX,
    }
}

fn mark(id: &str, why: &str) -> Check {
    let mut check = Check::new(format!("_mirror:{id}"));
    check.name = "The mirror can read Consul".to_owned();
    check.kind = MARK.to_owned();
    check.health = Health::Critical;
    check.output = why.to_owned();
    check
}

fn without_output(applied: &Applied) -> Check {
    Check { output: String::new(), ..applied.check.clone() }
}

fn silence(fault: Option<&str>) -> String {
    format!("the mirror cannot read Consul: {}", fault.unwrap_or("there is no answer yet"))
}

fn unlisted(id: &str, answer: &str) -> String {
    format!(
        "the Consul agent hides the mirrored service {id:?}, and answers {answer}: the token lacks \
         the right to read it, or Consul cannot check the token without its servers"
    )
}

fn no_services(token: TokenFile) -> String {
    let remedy = match token {
        TokenFile::Missing => "the mirror has no token, and needs one",
        TokenFile::Given => "the mirror needs a token",
    };
    format!(
        "the mirror finds no services in the Consul agent; if that has some, its ACLs hide them: \
         {remedy} in `mirror_consul_token_file` that can read all services and nodes"
    )
}

fn refusal(id: &str, why: &str) -> String {
    let beginning = &id[..id.floor_char_boundary(SHOWN_ID_BYTES_MAX)];
    let rest = if beginning == id { "" } else { "..." };
    format!(
        "service {beginning:?}{rest} of Consul is not mirrored: {why}; change its registration in \
         Consul"
    )
}

fn without_id(error: Error) -> String {
    match error {
        Error::Service { expected, .. } => format!("expected {expected}"),
        other => other.to_string(),
    }
}

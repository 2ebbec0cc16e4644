//! Decides which instances are mirrored, and how healthy they are. It does no I/O, and has no clock.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tidings::services::{Check, Health};
use tidings::{Error, Service};
use tokio::time::Instant;

use super::answers::{Checks, Entry, Services};
use crate::checks::state::NODE;
use crate::last_run::{Absence, LastRun};

/// An instance is critical when Consul has not listed it for this long.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(30);
/// How long a check keeps its status although Consul has restarted it.
pub(super) const KEPT_MAX: Duration = Duration::from_secs(60);
/// Consul logs each lookup that it refuses, so only this many are repeated in one round.
pub(super) const REPEATED_LOOKUPS_MAX: usize = 5;
/// The type of the check that makes an outdated instance critical.
const MARK: &str = "mirror";
/// Consul writes an output for each failure of a check of these types. Others can fail silently.
const EXPLAINING_TYPES: [&str; 6] = ["alias", "grpc", "h2ping", "http", "tcp", "udp"];
/// A warning has only the beginning of a longer id.
const SHOWN_ID_BYTES_MAX: usize = 128;

#[derive(Debug, Default)]
pub(in crate::checks) struct Mirror {
    instances: BTreeMap<String, Instance>,
    /// The reason for each service of Consul that cannot be offered.
    refused: BTreeMap<String, String>,
    token: TokenFile,
    /// Consul has given its lists since the polls last began.
    has_listed: bool,
    /// The time of the last readable answer, or else that of the beginning.
    read_at: Option<Instant>,
    /// Why there has been no readable answer since then.
    fault: Option<String>,
    alarm: Option<String>,
    /// The last lists were not taken, because they lacked something.
    has_postponed: bool,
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

/// Consul's checks just before and just after it has listed its services.
///
/// With only one list, a service that comes or goes between two requests would seem to have no
/// checks, and so to be healthy.
#[derive(Clone, Copy)]
pub(super) struct Around<'a> {
    pub(super) before: &'a Checks,
    pub(super) after: &'a Checks,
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
    checks: Vec<Check>,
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
    /// The mirror did not run.
    Own,
    /// Consul may have restarted: it did not answer, left the instance out, or has reset a check.
    Consul,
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

        let id = service.id.clone();
        let mut instance = Instance::new(service, checks, is_recent.then_some(now));
        instance.tick(now, None);
        self.instances.insert(id, instance);
    }

    /// Polls begin, or begin again with other settings.
    pub(super) fn begin(&mut self, now: Instant, token: TokenFile) {
        (self.token, self.has_listed) = (token, false);
        self.read_at.get_or_insert(now);
        self.note_gap(Gap::Own);
    }

    /// Removes all instances.
    pub(super) fn end(&mut self) {
        let mut changes = std::mem::take(&mut self.changes);
        changes.extend(self.instances.keys().map(|id| (id.clone(), Change::Presence)));
        *self = Mirror { changes, ..Mirror::default() };
    }

    /// Whether to ignore these lists, and to ask again in a moment. It never does so twice in a row.
    ///
    /// While Consul reloads, it removes all services and checks, and adds them again one by one.
    /// Meanwhile it answers 404 for healthy instances, and lists failing ones without their checks.
    pub(super) fn postpones(&mut self, services: &Services, checks: Around<'_>) -> bool {
        let loses_something = |(id, instance): (&String, &Instance)| {
            let is_gone = |check: &Check| !checks.has(id, &check.id);
            instance.standing == Standing::Listed
                && (!services.contains_key(id) || instance.checks.iter().any(is_gone))
        };
        self.has_postponed = !self.has_postponed && self.instances.iter().any(loses_something);
        self.has_postponed
    }

    /// Takes Consul's lists. Returns the warnings that are new.
    pub(super) fn listed(
        &mut self,
        now: Instant,
        services: &Services,
        checks: Around<'_>,
    ) -> Vec<String> {
        (self.read_at, self.fault, self.has_listed) = (Some(now), None, true);
        let refused_before = std::mem::take(&mut self.refused);

        if self.instances.values().any(|instance| instance.shows_missed_restart(checks)) {
            self.note_gap(Gap::Consul);
        }

        for (id, instance) in &mut self.instances {
            if instance.standing == Standing::Listed && !services.contains_key(id) {
                (instance.standing, instance.gap) = (Standing::Missing, Gap::Consul);
            }
        }

        for (id, entry) in services {
            match entry {
                Entry::Service(service) => self.put(now, service, checks.of(id)),
                Entry::Proxy => self.remove(id),
                Entry::Refused(why) => self.refuse(id, why.clone()),
            }
        }

        let new = self.refused.iter().filter(|(id, why)| refused_before.get(*id) != Some(*why));
        new.map(|(id, why)| refusal(id, why)).collect()
    }

    /// Consul has given the same lists as the last time, on the same connection.
    pub(super) fn listed_again(&mut self, now: Instant) {
        self.read_at = Some(now);
        for instance in self.instances.values_mut() {
            if instance.standing == Standing::Listed {
                instance.listed_at = Some(now);
            }
        }
    }

    /// Consul has given no readable answer.
    pub(super) fn failed(&mut self, why: String) {
        (self.fault, self.has_postponed) = (Some(why), false);
        self.note_gap(Gap::Consul);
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
            if instance.tick(now, self.fault.as_deref()) {
                self.changes.entry(id.clone()).or_insert(Change::Content);
            }
        }

        let is_silent = self.read_at.is_some_and(|read_at| now >= read_at + SILENCE_MAX);
        self.alarm = match is_silent {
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

    /// A fault that has not yet raised the alarm, a lack of services, and those that are refused.
    pub(in crate::checks) fn warnings(&self) -> impl Iterator<Item = String> {
        let fault = self.fault.iter().filter(|_| self.alarm.is_none());
        let fault = fault.map(|why| format!("the mirror cannot read Consul: {why}"));

        let works = self.has_listed && self.fault.is_none();
        let is_empty = self.instances.is_empty() && self.refused.is_empty();
        let lack = (works && is_empty).then(|| no_services(self.token));
        fault.chain(lack).chain(self.refused.iter().map(|(id, why)| refusal(id, why)))
    }

    pub(super) fn has_check(&self, id: &str, check: &str) -> bool {
        let instance = self.instances.get(id);
        instance.is_some_and(|instance| instance.checks.iter().any(|known| known.id == check))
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
        let mark = instance.outdated.as_ref().map(|why| mark(id, why));
        let checks = instance.checks.iter().cloned().chain(mark).collect();
        Some(Service { checks, ..instance.service.clone() })
    }

    fn put(&mut self, now: Instant, service: &Service, mut checks: Vec<Check>) {
        let id = &service.id;
        let old = self.instances.get(id);
        let kept = old.map(|old| old.keep_previous(now, &mut checks)).unwrap_or_default();

        if old.is_none_or(|old| old.service != *service || old.checks != checks) {
            // Without room for the mark, the instance could not become critical.
            let published = checks.iter().map(without_output).chain([mark(id, "")]);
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

    fn note_gap(&mut self, gap: Gap) {
        for instance in self.instances.values_mut() {
            instance.gap = instance.gap.max(gap);
        }
    }
}

impl Around<'_> {
    /// The checks of a service, and a copy of each check of the node. As checks of this node, those
    /// would also affect the services of files and requests.
    fn of(self, id: &str) -> Vec<Check> {
        let copy = |check: Check| Check { id: format!("{}:{id}", check.id), ..check };
        self.owned_by(id).chain(self.owned_by(NODE).map(copy)).collect()
    }

    /// Whether [`Around::of`] would return a check with this id.
    fn has(self, id: &str, check: &str) -> bool {
        let is_listed = |owner: &str, check: &str| {
            let mut both = [self.before, self.after].into_iter().filter_map(|all| all.get(owner));
            both.any(|owned| owned.contains_key(check))
        };
        let original = check.strip_suffix(id).and_then(|rest| rest.strip_suffix(':'));
        is_listed(id, check) || original.is_some_and(|original| is_listed(NODE, original))
    }

    fn owned_by(self, owner: &str) -> impl Iterator<Item = Check> {
        let both = [self.before, self.after].into_iter().filter_map(|checks| checks.get(owner));
        let mut latest: BTreeMap<&String, &Check> = BTreeMap::new();
        latest.extend(both.flatten());
        latest.into_values().cloned()
    }
}

impl Instance {
    fn new(service: Service, checks: Vec<Check>, listed_at: Option<Instant>) -> Instance {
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

    /// Whether one of its checks shows that Consul has restarted while the mirror did not run.
    ///
    /// A check that has a result does not show the opposite, because it may have run again already.
    fn shows_missed_restart(&self, checks: Around<'_>) -> bool {
        let was_reset = |check: &Check| {
            let previous = self.checks.iter().find(|previous| previous.id == check.id);
            let previous = previous.filter(|previous| previous.health != Health::Critical);
            EXPLAINING_TYPES.contains(&check.kind.as_str())
                && previous.is_some_and(|previous| seems_restarted(check, previous))
        };
        self.gap == Gap::Own && checks.of(&self.service.id).iter().any(was_reset)
    }

    /// Gives each check that Consul has restarted, and not yet run, its previous result.
    fn keep_previous(&self, now: Instant, checks: &mut [Check]) -> BTreeMap<String, Instant> {
        let mut kept = BTreeMap::new();
        if self.outdated.is_some() {
            return kept;
        }

        for check in checks {
            let previous = self.checks.iter().find(|previous| previous.id == check.id);
            let Some(previous) = previous.filter(|previous| seems_restarted(check, previous))
            else {
                continue;
            };

            // A failure without output looks the same, and must count if Consul has not restarted.
            let begins = previous.health != Health::Critical && self.gap == Gap::Consul;
            let until = self.kept.get(&check.id).copied().or(begins.then(|| now + KEPT_MAX));
            let Some(until) = until else { continue };

            check.health = previous.health;
            check.output.clone_from(&previous.output);
            kept.insert(check.id.clone(), until);
        }
        kept
    }

    /// Returns whether its offer has changed.
    fn tick(&mut self, now: Instant, fault: Option<&str>) -> bool {
        let mut has_changed = false;
        self.kept.retain(|id, until| {
            if now < *until {
                return true;
            }
            for check in self.checks.iter_mut().filter(|check| check.id == *id) {
                (check.health, check.output) = (Health::Critical, String::new());
            }
            has_changed = true;
            false
        });

        let is_outdated = self.listed_at.is_none_or(|listed_at| now >= listed_at + SILENCE_MAX);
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
    check.health == Health::Critical && (check.output.is_empty() || summary == previous_summary)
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

fn without_output(check: &Check) -> Check {
    Check { output: String::new(), ..check.clone() }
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

//! Brings a folder into line with its `setup.toml`. Every command that writes files ends here.
//!
//! The same code first runs as a rehearsal in memory, so that a mistake changes no file.

use std::collections::{BTreeMap, BTreeSet};

use clap::ValueEnum;
use tidings::signatures::{Authority, Terms, read_certificate};
use tidings_server::failure::Failure;

use super::certificates::NodeCertificate;
use super::files::Files;
use super::folder::{
    CLIENT_CERT, CLIENT_KEY, Folder, Mode, NODE_CERT, TLS_CA, TLS_KEY, WAN_RULES, WAN_TOKEN,
    WATCH_TOKEN, enrol_token, failed, quoted, refused, set_mode,
};
use super::followups::{Derived, expired_hosts};
use super::host::Sources;
use super::inventory::{Access, Host, Inventory};
use super::pool::{Pool, WAN_CERT};
use super::report::{Action, Change, Report};
use super::tls::{self, TlsCertificates};
use super::tokens::{Token, awaits_grant, words};
use super::{drafts, exposure, image, issuers, settings, sharing, strays, users};
use crate::progress::Progress;

/// The hosts and groups that get a new key, although what it may do stays the same.
#[derive(Default)]
pub(super) struct Renewal {
    pub(super) nodes: BTreeSet<String>,
    pub(super) tls: BTreeSet<String>,
    pub(super) in_pool: BTreeSet<String>,
    pub(super) issuers: BTreeSet<String>,
}

pub(super) fn run(
    folder: &Folder,
    inventory: &mut Inventory,
    renewal: &Renewal,
) -> Result<Report, Failure> {
    check(folder, inventory, renewal)?;
    derive(folder, inventory, renewal)
}

pub(super) fn check(
    folder: &Folder,
    inventory: &Inventory,
    renewal: &Renewal,
) -> Result<(), Failure> {
    derive(&folder.rehearsal(Mode::Check), &mut inventory.clone(), renewal).map(drop)
}

/// The files of each host that `apply` would change.
pub(super) fn pending(
    folder: &Folder,
    inventory: &Inventory,
) -> Result<BTreeMap<String, Change>, Failure> {
    let rehearsal = folder.rehearsal(Mode::Check);
    Ok(derive(&rehearsal, &mut inventory.clone(), &Renewal::default())?.hosts)
}

pub(super) fn derive(
    folder: &Folder,
    inventory: &mut Inventory,
    renewal: &Renewal,
) -> Result<Report, Failure> {
    drafts::delete_abandoned(folder)?;
    let earlier = Derived::read(folder, inventory)?;
    // The files show it too, in case `state.toml` was lost.
    let has_token = folder.has(WATCH_TOKEN) || folder.has(WAN_TOKEN);
    inventory.state.has_recheck_tokens = inventory.has_rechecks()
        && (inventory.state.has_recheck_tokens || has_token || !earlier.has_rechecks());
    folder.save(inventory)?;
    create_secrets(folder, inventory)?;
    let regrouped = issuers::update(folder, inventory, &renewal.issuers)?;
    exposure::recount(folder, inventory)?;
    sharing::update(folder, inventory)?;

    let mut report = group_tasks(folder, inventory, &regrouped);
    let gateways = due_gateways(folder, inventory, renewal)?;
    let pool = open_pool(folder, inventory, &gateways, &mut report.tasks)?;
    pool.iter().try_for_each(|pool| sharing::follow_pool(folder, inventory, pool))?;
    let sources = Sources { folder, inventory, pool: pool.as_ref() };

    report.hosts = update_hosts(sources, renewal, &gateways)?;
    report.expired = expired_hosts(folder, inventory);
    if inventory.state.founded {
        report.tasks.extend(earlier.tasks_for(&Derived::read(folder, inventory)?, folder));
        report.tasks.extend(awaits_grant(inventory).then(|| {
            format!(
                "then: run `tidings setup finish {}`, which updates the tokens of watches and gateways",
                quoted(folder.root())
            )
        }));
    }

    for group in &inventory.groups {
        report.groups.insert(group.name.clone(), image::update(sources, group)?);
    }
    report.groups.retain(|_, files| !files.is_empty());
    sources.update_env()?;

    for host in &inventory.hosts {
        if host.revoked {
            folder.warn(&format!("{} is revoked, and is left out", host.name));
        } else {
            inventory.state.hosts.insert(host.name.clone());
            inventory.state.removed.remove(&host.name);
        }
    }
    if inventory.parallel_transactions.is_some() {
        folder.warn("parallel_transactions in setup.toml has no effect: remove it");
    }
    if let Some(complaint) = strays::complaint(folder, inventory)? {
        folder.warn(&complaint);
    }

    sharing::mark_applied(folder, inventory)?;
    folder.save(inventory).map(|()| report)
}

/// A secret that is in use is never made again, because a new one would shut its users out.
pub(super) fn create_secrets(folder: &Folder, inventory: &Inventory) -> Result<(), Failure> {
    users::create_passwords(folder, inventory)?;
    for group in
        inventory.groups.iter().filter(|group| !inventory.state.admitted.contains(&group.name))
    {
        folder.create_secret(&enrol_token(&group.name))?;
    }
    for (token, _) in Token::of_rechecks(inventory) {
        if !inventory.state.granted.contains_key(&token.file) {
            folder.create_secret(&token.file)?;
        }
    }
    if inventory.state.founded || !strays::known_hosts(folder, inventory)?.is_empty() {
        return Ok(());
    }

    if !folder.is_rehearsal() {
        set_mode(folder.root(), 0o700)?;
    }
    words(inventory).iter().try_for_each(|(_, file)| folder.create_secret(file))?;
    folder.create_keys()?;
    if folder.lacks_tls(TLS_CA, TLS_KEY) {
        folder.create_tls(TLS_CA, TLS_KEY)?;
    }
    Ok(())
}

fn update_hosts(
    sources: Sources<'_>,
    renewal: &Renewal,
    gateways: &BTreeSet<String>,
) -> Result<BTreeMap<String, Change>, Failure> {
    let Sources { folder, inventory, pool } = sources;
    let Due { nodes, servers } = Due::find(folder, inventory, renewal)?;
    let authority = if nodes.is_empty() { None } else { folder.signer()? };
    let certified = || inventory.members().filter(|host| nodes.contains_key(&host.name));
    authority.iter().try_for_each(|authority| check_beyond_issuers(authority, certified()))?;

    let is_interrupted = folder.has(CLIENT_KEY) && !folder.has(CLIENT_CERT);
    let needs_tls = !servers.is_empty() || is_interrupted && folder.has(TLS_KEY);
    let tls = needs_tls.then(|| issue_tls(sources, &servers, renewal)).transpose()?;

    let mut changes = BTreeMap::new();
    let mut progress = Progress::new();
    for host in inventory.members() {
        progress.show(format_args!("deriving the files of {}", host.name));
        let mut files = Files::open(folder, &folder.of_host(host));

        // This comes before the settings, whose last copy shows which role has to go.
        if let Some(terms) = nodes.get(&host.name) {
            files.certify(NODE_CERT, authority.as_ref(), terms)?;
        }
        if let Some(tls) = tls.as_ref().filter(|_| servers.contains(&host.name)) {
            tls.write_for(folder, host, &mut files)?;
        }
        if let Some(pool) = pool.filter(|_| gateways.contains(&host.name)) {
            pool.certify(inventory, host, &mut files)?;
        }

        let action = sources.update(host, &mut files)?.max(Action::Reload);
        if !files.changed.is_empty() {
            files.changed.sort_unstable();
            changes.insert(host.name.clone(), Change { files: files.changed, action });
        }
    }
    Ok(changes)
}

/// The hosts that need a new certificate for signatures, and those that need one for TLS.
#[derive(Default)]
struct Due {
    nodes: BTreeMap<String, Terms>,
    servers: BTreeSet<String>,
}

impl Due {
    fn find(folder: &Folder, inventory: &Inventory, renewal: &Renewal) -> Result<Due, Failure> {
        let latest = folder.latest_certificates(inventory)?;
        let mut due = Due::default();

        for host @ Host { name, .. } in inventory.members() {
            let files = Files::open(folder, &folder.of_host(host));
            let node = NodeCertificate::of(inventory, host, latest.get(name), &files)?;
            if node.is_due || renewal.nodes.contains(name) {
                due.nodes.insert(name.clone(), node.terms);
            }
            if renewal.tls.contains(name) || tls::is_due(host, &files)? {
                due.servers.insert(name.clone());
            }
        }
        Ok(due)
    }
}

/// The authority checks this too, but only when other files are written already.
fn check_beyond_issuers<'a>(
    authority: &Authority,
    hosts: impl Iterator<Item = &'a Host>,
) -> Result<(), Failure> {
    let issuers = authority.issuers().map_err(refused)?;
    for Host { name, .. } in hosts.filter(|host| host.voter || host.store) {
        if let Some(issuer) =
            issuers.iter().find(|issuer| !issuer.is_revoked && issuer.covers(name))
        {
            return Err(Failure::Failed(format!(
                "{name} has roles: expected a name that the issuer {:?} cannot give to others",
                issuer.name
            )));
        }
    }
    Ok(())
}

fn issue_tls(
    Sources { folder, inventory, .. }: Sources<'_>,
    due: &BTreeSet<String>,
    renewal: &Renewal,
) -> Result<TlsCertificates, Failure> {
    if !folder.has(TLS_KEY) {
        folder.check_online()?;
    }
    let hosts = inventory.members().filter(|host| due.contains(&host.name));
    let tls = TlsCertificates::issue(folder.open_tls()?, folder, inventory, hosts)?;
    tls.warn(folder, inventory);

    if !renewal.tls.is_empty() || !folder.has(CLIENT_CERT) {
        tls.write_for_operator(folder)?;
    }
    Ok(tls)
}

fn due_gateways(
    folder: &Folder,
    inventory: &Inventory,
    renewal: &Renewal,
) -> Result<BTreeSet<String>, Failure> {
    let mut due = BTreeSet::new();
    for host in inventory.gateways() {
        let file = folder.of_host(host).join(WAN_CERT);
        let name = inventory.name_in_pool(host);
        if file.exists() && read_certificate(&file).map_err(refused)?.name != name {
            return Err(failed(&file)(format!(
                "it is not for {name}: correct `datacenter`, or delete it"
            )));
        }
        if !file.exists() || renewal.in_pool.contains(&host.name) {
            due.insert(host.name.clone());
        }
    }
    Ok(due)
}

/// Lists this site in the pool. The pool may be offline, unless a gateway needs a certificate.
fn open_pool(
    folder: &Folder,
    inventory: &Inventory,
    due: &BTreeSet<String>,
    tasks: &mut Vec<String>,
) -> Result<Option<Pool>, Failure> {
    let Some(wan) = &inventory.wan else { return Ok(None) };
    let path = folder.place.join(&wan.pool);
    let rules = folder.load(&folder.path(WAN_RULES))?;
    let is_certified = |host: &Host| folder.of_host(host).join(WAN_CERT).exists();

    let pool = if rules.is_none() && !inventory.hosts.iter().any(is_certified) {
        Some(Pool::enter(&path, inventory)?)
    } else {
        (!due.is_empty() || Pool::is_online(&path)).then(|| Pool::open(&path)).transpose()?
    };
    let mut pool = pool.map(|pool| pool.with_gateways(inventory)).transpose()?;
    if !folder.is_rehearsal() {
        // Saving moves a new pool to its place.
        pool = pool.map(|pool| pool.save().and_then(|()| Pool::open(&path))).transpose()?;
    }

    // Rules that the operator has edited stay.
    let mut others = Access::value_variants().iter().filter(|access| **access != wan.access);
    if rules
        .as_ref()
        .is_none_or(|rules| others.any(|access| *rules == settings::of_other_sites(*access)))
    {
        folder.write(WAN_RULES, &settings::of_other_sites(wan.access))?;
        let verb = if rules.is_some() { "update" } else { "create" };
        let file = quoted(&folder.path(WAN_RULES));
        let task = format!("then: run `tidings acl policy {verb} wan-access --rules {file}`");
        tasks.extend(inventory.state.founded.then_some(task));
    }
    Ok(pool)
}

fn group_tasks(folder: &Folder, inventory: &Inventory, changed: &[String]) -> Report {
    let state = &inventory.state;
    let root = quoted(folder.root());
    let mut report = Report::default();

    let lacks_token = inventory.groups.iter().any(|group| !state.admitted.contains(&group.name));
    if state.founded && (lacks_token || !changed.is_empty()) {
        report.preparation =
            Some(format!("first: run `tidings setup finish {root}` for the groups"));
    }
    if state.rotation.is_none() && inventory.has_exposed_tokens() {
        report.tasks.push(format!("then: {}", exposure::advice(folder)));
    }
    if state.rotation.is_none() && state.former_issuers().next().is_some() {
        report.tasks.push(format!(
            "note: a group's earlier issuer stays valid until `tidings setup rotate {root} issuer`"
        ));
    }
    report
}

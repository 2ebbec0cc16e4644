//! `setup init`, `add` and `renew`, which work on files alone and print no secret.

use std::collections::BTreeMap;
use std::path::Path;

use tidings::signatures::{Authority, Role, read_certificate};
use tidings_server::failure::Failure;
use tidings_server::text;

use super::certificates::for_gossip;
use super::files::Files;
use super::folder::{
    AUTHORITY, DNS_TOKEN, Draft, Folder, HOSTS, INVENTORY, METRICS_TOKEN, OPERATOR_TOKEN,
    RECOVERY_TOKEN, REDIS_PASSWORD, TLS_CA, TLS_KEY, WAN_RULES, failed, quoted, refused,
};
use super::host::Sources;
use super::inventory::{Host, Inventory, VERSION, Wan};
use super::pool::Pool;
use super::tls::TlsCertificates;
use super::{Add, Init, NewHosts, settings};
use crate::flags::weakness;
use crate::progress::Progress;
use crate::{counted, print_line, table, timestamp, warn};

pub(super) fn init(flags: Init) -> Result<(), Failure> {
    let Init { folder, mut new, cluster, datacenter, voters, strong, ttl_days, days, recheck } =
        flags;
    let (path, count) = (text::path(folder), new.hosts.len());
    if path.to_str().is_some_and(|it| Host::parse(it).is_ok()) {
        return Err(Failure::Misuse(format!("{path:?}: expected a folder before the hosts")));
    }
    let voters = voters.map_or(count.min(3), usize::from);
    if voters > count {
        let hosts = counted(count, "host");
        return Err(Failure::Misuse(format!("--voters {voters}: expected at most the {hosts}")));
    }
    new.hosts[..voters].iter_mut().for_each(|it| (it.voter, it.store) = (true, true));
    let mut inventory = Inventory {
        version: VERSION,
        cluster,
        datacenter,
        strong,
        days: days.unwrap_or(ttl_days),
        recheck,
        founded: false,
        has_rotated: false,
        rotation: None,
        wan: None,
        hosts: Vec::new(),
    };
    enlist(&mut new, &mut inventory, &path)?;
    inventory.check().map_err(Failure::Misuse)?;

    let (draft, pool) = (Draft::begin(&path)?, pool_of(&new, &inventory)?);
    let folder = Folder::lock(draft.path())?;
    for name in [OPERATOR_TOKEN, RECOVERY_TOKEN, METRICS_TOKEN, DNS_TOKEN, REDIS_PASSWORD] {
        folder.create_secret(name)?;
    }
    folder.create_keys()?;
    folder.create_tls(TLS_CA, TLS_KEY)?;

    let sources = Sources { folder: &folder, inventory: &inventory, pool: pool.as_ref() };
    write_hosts(sources, &new)?.write_for_operator(&folder)?;
    sources.update_env(draft.target())?;
    save(&folder, &inventory, &new, pool)?;
    draft.finish()?;

    if let Some(weakness) = weakness(voters, "voter") {
        warn(&weakness);
    }
    print_hosts(&path.join(HOSTS), &new.hosts)?;
    print_line(&format!(
        "then: run `tidings setup finish {}`, and keep {} offline, with a backup",
        quoted(&path),
        quoted(&path.join(AUTHORITY))
    ))
}

pub(super) fn add(Add { folder, mut new, voter, store }: Add) -> Result<(), Failure> {
    let (folder, mut inventory) = Folder::open(&folder)?;
    new.hosts.iter_mut().for_each(|it| (it.voter, it.store) = (voter, store));
    enlist(&mut new, &mut inventory, &folder.path(""))?;
    inventory.check().map_err(|why| {
        Failure::Misuse(format!(
            "{why}; {:?} lists the earlier hosts, and `setup remove` deletes one",
            folder.path(INVENTORY)
        ))
    })?;
    let pool = pool_of(&new, &inventory)?;
    write_hosts(Sources { folder: &folder, inventory: &inventory, pool: pool.as_ref() }, &new)?;
    save(&folder, &inventory, &new, pool)?;
    let changes =
        Sources { folder: &folder, inventory: &inventory, pool: None }.update_all(|_, _| Ok(()))?;

    print_hosts(&folder.path(HOSTS), &new.hosts)?;
    if inventory.founded && new.pool.is_some() {
        let rules = quoted(&folder.path(WAN_RULES));
        print_line(&format!("then: run `tidings acl policy create wan-access --rules {rules}`"))?;
    }
    if inventory.founded && store {
        print_line("then: run `tidings ring commit`, which moves keys to the new members")?;
    }
    if inventory.founded && voter {
        print_line("note: a new voter is a spare, until `tidings consensus voters set` names it")?;
    }
    changes.print(&folder)
}

pub(super) fn renew(path: &Path, names: &[String]) -> Result<(), Failure> {
    let (folder, inventory) = Folder::open(path)?;
    folder.check_names(&inventory, names)?;
    let is_named = |host: &&Host| names.is_empty() || names.contains(&host.name);
    let wan = inventory.wan.as_ref().filter(|_| inventory.gateways().any(|it| is_named(&it)));
    let pool = wan.map(|wan| Pool::open(&wan.pool)).transpose()?;

    let nodes = folder.open_keys()?;
    let tls = folder.open_tls()?;
    let latest = folder.latest_certificates(&inventory)?;
    let mut due = BTreeMap::new();
    for host in inventory.hosts.iter().filter(is_named) {
        let name = &host.name;
        let is_shut_out = match &pool {
            Some(pool) if host.gateway => pool.has_revoked(&inventory.name_in_pool(host))?,
            _ => false,
        };
        match latest.get(name) {
            Some(last) if !host.revoked && !is_shut_out => {
                due.insert(name, &last.certificate);
            }
            // A later certificate would let it in again.
            _ if names.is_empty() && (host.revoked || is_shut_out) => {
                warn(&format!("{name} is revoked, and is left out"));
            }
            _ if is_shut_out => {
                let text = format!("{name} is revoked in the pool, so nothing was renewed");
                return Err(Failure::Failed(text));
            }
            _ => {
                return Err(Failure::Failed(format!(
                    "{name} is revoked or unknown to the authority, so nothing was renewed: see \
                     `tidings authority list` in {:?}",
                    folder.path(AUTHORITY)
                )));
            }
        }
    }

    let renewed = || inventory.members().filter(|host| due.contains_key(&host.name));
    let tls = TlsCertificates::issue(tls, &folder, &inventory, renewed())?;
    tls.warn(&folder, &inventory);
    tls.write_for_operator(&folder)?;

    let sources = Sources { folder: &folder, inventory: &inventory, pool: pool.as_ref() };
    let changes = sources.update_all(|host, files| match due.get(&host.name) {
        Some(earlier) => {
            certify(sources, (&nodes, &tls), host, (&earlier.roles, &earlier.services), files)
        }
        None => Ok(()),
    })?;
    folder.save(&inventory)?;

    let rows = renewed().map(|host| {
        // The files are written, so a damaged certificate of the operator's must not hide them.
        let end = expiry(&folder.of_host(host), &tls).unwrap_or_else(|failure| {
            warn(&failure.to_string());
            "unknown".to_owned()
        });
        vec![host.name.clone(), end, quoted(&folder.of_host(host))]
    });
    print_line(&table(&["HOST", "EXPIRES", "FOLDER"], rows.collect()))?;
    changes.print(&folder)
}

/// The earlier end of the two certificates in a host's folder.
fn expiry(place: &Path, tls: &TlsCertificates) -> Result<String, Failure> {
    let files = Files::open(place)?;
    let node = read_certificate(&files.path("node.cert")).map_err(refused)?;
    let node = jiff::Timestamp::try_from(node.expires).map_err(failed(place))?;
    Ok(format!("{:.0}", node.min(timestamp(tls.expires_ms(&files)?))))
}

fn certify(
    Sources { inventory, pool, .. }: Sources<'_>,
    (nodes, tls): (&Authority, &TlsCertificates),
    host: &Host,
    terms: (&[Role], &[String]),
    files: &mut Files,
) -> Result<(), Failure> {
    tls.write_for(host, files)?;
    for_gossip(nodes, (inventory, host), terms, files)?;
    pool.filter(|_| host.gateway).map_or(Ok(()), |pool| pool.certify(inventory, host, files))
}

/// Adds the hosts to the inventory of the folder at `root`, and with the first gateways their pool.
fn enlist(new: &mut NewHosts, inventory: &mut Inventory, root: &Path) -> Result<(), Failure> {
    for name in &new.gateways {
        let unknown =
            || Failure::Misuse(format!("--gateway {name}: expected one of the new hosts"));
        new.hosts.iter_mut().find(|it| it.name == *name).ok_or_else(unknown)?.gateway = true;
    }
    inventory.hosts.extend(new.hosts.iter().cloned());
    let Some(typed) = &new.pool else { return Ok(()) };
    let absolute = |path: &Path| std::path::absolute(path).map_err(failed(path));
    let (pool, root) = (absolute(&text::path(typed))?, absolute(root)?);
    let refuse = |why: String| Err(Failure::Misuse(format!("--pool {typed:?}: {why}")));
    if let Some(wan) = &inventory.wan {
        return refuse(format!("leave it out, because this site has the pool {:?}", wan.pool));
    }
    if pool.starts_with(&root) || root.starts_with(&pool) {
        return refuse("expected a folder beside that of the site".to_owned());
    }
    inventory.wan = Some(Wan { pool, access: new.wan_access.unwrap_or_default() });
    Ok(())
}

/// Only new gateways need the pool.
fn pool_of(new: &NewHosts, inventory: &Inventory) -> Result<Option<Pool>, Failure> {
    let pool = match &inventory.wan {
        Some(wan) if new.pool.is_some() => Pool::enter(&wan.pool, inventory)?,
        Some(wan) if !new.gateways.is_empty() => Pool::open(&wan.pool)?,
        _ => return Ok(None),
    };
    pool.with_gateways(inventory).map(Some)
}

fn save(
    folder: &Folder,
    inventory: &Inventory,
    new: &NewHosts,
    pool: Option<Pool>,
) -> Result<(), Failure> {
    if let Some(wan) = inventory.wan.as_ref().filter(|_| new.pool.is_some()) {
        folder.write(WAN_RULES, &settings::of_other_sites(wan.access))?;
    }
    pool.map_or(Ok(()), Pool::save)?;
    folder.save(inventory)
}

/// No folder appears before all are complete.
fn write_hosts(sources: Sources<'_>, new: &NewHosts) -> Result<TlsCertificates, Failure> {
    let nodes = sources.folder.open_keys()?;
    let tls = sources.folder.open_tls()?;
    let tls = TlsCertificates::issue(tls, sources.folder, sources.inventory, &new.hosts)?;
    tls.warn(sources.folder, sources.inventory);

    let drafts = new.hosts.iter().map(|host| Draft::begin(&sources.folder.of_host(host)));
    let (drafts, mut progress) = (drafts.collect::<Result<Vec<_>, _>>()?, Progress::new());
    for (host, draft) in new.hosts.iter().zip(&drafts) {
        progress.show(format_args!("writing {}", host.name));
        let mut files = Files::open(draft.path())?;
        sources.update(host, &mut files)?;
        certify(sources, (&nodes, &tls), host, (&[], &new.services), &mut files)?;
    }
    drafts.into_iter().try_for_each(Draft::finish)?;
    Ok(tls)
}

fn print_hosts(parent: &Path, hosts: &[Host]) -> Result<(), Failure> {
    let word = |is| if is { "yes" } else { "no" }.to_owned();
    let row = |it: &Host| {
        let folder = quoted(&parent.join(&it.name));
        vec![it.name.clone(), settings::url(it), word(it.voter), word(it.store), folder]
    };
    let header = ["HOST", "URL", "VOTER", "STORE", "FOLDER"];
    print_line(&table(&header, hosts.iter().map(row).collect()))?;
    let gateways = Vec::from_iter(hosts.iter().filter(|it| it.gateway).map(|it| &*it.name));
    if !gateways.is_empty() {
        let (names, port) = (gateways.join(", "), settings::WAN);
        print_line(&format!("gateways: {names}; open port {port}, UDP and TCP, to all gateways"))?;
    }
    print_line(
        "next: copy the files of each folder to /etc/tidings on its host, with `scp -p`\n\
         then: run `chgrp -R tidings /etc/tidings && systemctl restart --no-block tidings` there",
    )
}

//! `setup init`, `add` and `renew`, which work on files alone and print no secret.

use std::path::Path;

use tidings_server::failure::Failure;
use tidings_server::text;

use super::folder::{
    AUTHORITY, DNS_TOKEN, Draft, ENV, Folder, HOSTS, INVENTORY, KEYRING, METRICS_TOKEN,
    OPERATOR_TOKEN, RECOVERY_TOKEN, REDIS_PASSWORD, failed, quoted,
};
use super::host::Authorities;
use super::inventory::{Host, Inventory, VERSION};
use super::{Add, Init, NewHosts, settings};
use crate::flags::weakness;
use crate::progress::Progress;
use crate::{counted, print_line, table, warn};

pub(super) fn init(flags: Init) -> Result<(), Failure> {
    let Init { folder, mut new, cluster, voters, strong, days, recheck } = flags;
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
    let hosts = new.hosts.clone();
    let inventory =
        Inventory { version: VERSION, cluster, strong, days, recheck, founded: false, hosts };
    inventory.check().map_err(Failure::Misuse)?;

    let draft = Draft::begin(&path)?;
    let folder = Folder::lock(draft.path())?;
    write_secrets(&folder)?;
    folder.write(ENV, &settings::of_shell(draft.target(), &new.hosts[0]))?;
    write_hosts(&folder, &Authorities::create(&folder, &inventory)?, &new)?;
    folder.save(&inventory)?;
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
    inventory.hosts.extend(new.hosts.iter().cloned());
    inventory.check().map_err(|why| {
        Failure::Misuse(format!("{why}; {:?} lists the earlier hosts", folder.path(INVENTORY)))
    })?;
    write_hosts(&folder, &Authorities::open(&folder, &inventory)?, &new)?;
    folder.save(&inventory)?;
    print_hosts(&folder.path(HOSTS), &new.hosts)?;
    if inventory.founded && store {
        print_line("then: run `tidings store commit`, which moves keys to the new members")?;
    }
    if inventory.founded && voter {
        print_line("note: a new voter is a spare, until `tidings consensus voters set` names it")?;
    }
    Ok(())
}

pub(super) fn renew(path: &Path, names: &[String]) -> Result<(), Failure> {
    let (folder, inventory) = Folder::open(path)?;
    if let Some(name) = names.iter().find(|&name| inventory.hosts.iter().all(|it| it.name != *name))
    {
        let file = folder.path(INVENTORY);
        return Err(Failure::Misuse(format!("NAME {name:?}: expected a host of {file:?}")));
    }
    let authorities = Authorities::open(&folder, &inventory)?;
    let (issued, mut due) = (authorities.issued()?.certificates, Vec::new());
    for host in inventory.hosts.iter().filter(|it| names.is_empty() || names.contains(&it.name)) {
        let name = &host.name;
        match issued.iter().rfind(|(it, _)| it.name == *name) {
            Some((earlier, false)) => due.push((host, earlier)),
            // A later certificate would let it in again.
            Some(_) if names.is_empty() => warn(&format!("{name} is revoked, and is left out")),
            _ => {
                return Err(Failure::Failed(format!(
                    "{name} is revoked or unknown to the authority, so nothing was renewed: see \
                     `tidings authority list` in {:?}",
                    folder.path(AUTHORITY)
                )));
            }
        }
    }
    let (mut progress, mut rows) = (Progress::new(), Vec::new());
    for (host, earlier) in due {
        progress.show(format_args!("renewing {}", host.name));
        let to = folder.path(HOSTS).join(&host.name);
        tidings_files::private::create_folder(&to).map_err(failed(&to))?;
        authorities.certify(host, &earlier.roles, &earlier.services, &to)?;
        let end = jiff::Timestamp::now() + inventory.lifetime(host);
        rows.push(vec![host.name.clone(), format!("{end:.0}"), quoted(&to)]);
    }
    progress.erase();
    print_line(&table(&["HOST", "EXPIRES", "FOLDER"], rows))?;
    print_line(
        "next: copy node.cert, tls.pem and tls.key to /etc/tidings on each host, and run \
         `systemctl reload tidings` there",
    )
}

fn write_secrets(folder: &Folder) -> Result<(), Failure> {
    for name in [OPERATOR_TOKEN, RECOVERY_TOKEN, METRICS_TOKEN, DNS_TOKEN, REDIS_PASSWORD] {
        let secret = tidings_server::acl::new_id().map_err(failed(&folder.path(name)))?;
        folder.write(name, &format!("{secret}\n"))?;
    }
    let (keyring, today) = (folder.path(KEYRING), jiff::Zoned::now().date().to_string());
    tidings::keyring::add_key(&keyring, &today).map(drop).map_err(failed(&keyring))
}

/// No folder appears before all are complete.
fn write_hosts(folder: &Folder, by: &Authorities<'_>, new: &NewHosts) -> Result<(), Failure> {
    let drafts = new.hosts.iter().map(|host| Draft::begin(&folder.path(HOSTS).join(&host.name)));
    let (drafts, mut progress) = (drafts.collect::<Result<Vec<_>, _>>()?, Progress::new());
    for (host, draft) in new.hosts.iter().zip(&drafts) {
        progress.show(format_args!("writing {}", host.name));
        by.equip(host, &new.services, draft.path())?;
    }
    drafts.into_iter().try_for_each(Draft::finish)
}

fn print_hosts(parent: &Path, hosts: &[Host]) -> Result<(), Failure> {
    let word = |is| if is { "yes" } else { "no" }.to_owned();
    let row = |it: &Host| {
        let folder = quoted(&parent.join(&it.name));
        vec![it.name.clone(), settings::url(it), word(it.voter), word(it.store), folder]
    };
    let header = ["HOST", "URL", "VOTER", "STORE", "FOLDER"];
    print_line(&table(&header, hosts.iter().map(row).collect()))?;
    print_line(
        "next: copy the files of each folder to /etc/tidings on its host, with `scp -p`\n\
         then: run `chgrp -R tidings /etc/tidings && systemctl restart --no-block tidings` there",
    )
}

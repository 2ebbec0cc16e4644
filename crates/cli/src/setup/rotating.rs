//! `setup rotate`: replaces secrets and authorities. A call with WHAT takes the first step. A call without
//! it checks that the hosts have taken the last step, and writes the files of the next one.

use std::time::Duration;

use clap::ValueEnum;
use tidings_server::failure::Failure;

use super::Rotate;
use super::asking::{first_ready, voters};
use super::certificates::for_gossip;
use super::checking::{concerns_hosts, copies_of, dependents, outdated_hosts, strangers};
use super::folder::{
    DNS_TOKEN, ENV, Folder, HOSTS, METRICS_TOKEN, NEXT, OPERATOR_TOKEN, RECOVERY_TOKEN,
    REDIS_PASSWORD, TLS_CA, create_folder, next, quoted,
};
use super::host::{Changes, Sources};
use super::inventory::{Inventory, Rotation, Secret, Step};
use super::tls::TlsCertificates;
use super::tokens::{DNS, OPERATOR};
use crate::{block_on, counted, plain, print_line, warn};

/// The secrets that are one word in a file.
const WORDS: [(Secret, &str); 5] = [
    (Secret::OperatorToken, OPERATOR_TOKEN),
    (Secret::DnsToken, DNS_TOKEN),
    (Secret::RecoveryToken, RECOVERY_TOKEN),
    (Secret::MetricsToken, METRICS_TOKEN),
    (Secret::RedisPassword, REDIS_PASSWORD),
];

/// Gossip gets so many pauses to bring the news of the last reload.
const PAUSES_MAX: usize = 20;
const PAUSE: Duration = Duration::from_millis(250);

pub(super) fn run(flags: &Rotate) -> Result<(), Failure> {
    let (folder, mut inventory) = Folder::open(&flags.folder)?;
    let mut rotation = under_way(&inventory, &flags.what)?;
    // A retried job may finish the first step, which it has begun itself, but must take no other.
    if !flags.what.is_empty() && (rotation.is_written || rotation.step != Step::Add) {
        return report_repetition(&folder, &rotation);
    }

    let place = rotation.place() + usize::from(rotation.is_written);
    let step = rotation.steps().get(place).copied();

    if step.is_some() && rotation.steps().contains(&Step::Reissue) {
        folder.check_online()?;
    }
    if let Some(step) = step.filter(|_| rotation.has(Secret::TlsAuthority))
        && let Some(next) = folder.next_tls(step)?
    {
        // A rotation cannot be taken back, so it must not begin with an authority that is of no use.
        TlsCertificates::issue(next, &folder, &inventory, inventory.members())?
            .warn(&folder, &inventory);
    }
    // An interrupted step has passed its check, and has changed the files since.
    if !flags.force && (rotation.is_written || inventory.rotation.is_none()) {
        block_on(check(&folder, &inventory, &rotation, step))?;
    }

    let Some(step) = step else {
        inventory.rotation = None;
        folder.save(&inventory)?;
        if !rotation.removed.is_empty() {
            let names = rotation.removed.join(", ");
            return print_line(&format!(
                "This rotation has ended, but removed hosts may have the new secrets too: {names}\n\
                 next: run `tidings setup rotate {} all`",
                quoted(folder.root())
            ));
        }

        let hosts = if flags.force {
            "The hosts were not checked."
        } else {
            "No host of this folder accepts the old secrets."
        };
        return print_line(&format!("The rotation is complete. {hosts}"));
    };

    rotation.step = step;
    inventory.has_rotated = true;
    inventory.rotation = Some(Rotation { is_written: false, ..rotation.clone() });
    folder.save(&inventory)?;

    let changes = write_step(&folder, &inventory, &rotation).map_err(|failure| {
        Failure::Failed(format!("{failure}; `tidings setup rotate` resumes here"))
    })?;
    inventory.rotation = Some(Rotation { is_written: true, ..rotation.clone() });
    folder.save(&inventory)?;

    print_line(&format!("Step {} of {}: {}", place + 1, rotation.steps().len(), title(step)))?;
    changes.print(&folder)?;
    print_tasks(&folder, &rotation)
}

fn report_repetition(folder: &Folder, rotation: &Rotation) -> Result<(), Failure> {
    // After a success, a script would deploy the files of half a step.
    if !rotation.is_written {
        return Err(Failure::Failed(format!(
            "nothing was changed: this rotation was interrupted ({}); `tidings setup rotate {}` \
             resumes there",
            progress(rotation),
            quoted(folder.root())
        )));
    }

    print_line(&format!(
        "Nothing was changed, because this rotation is under way ({}): {}\n\
         next: unless you have done so, copy the files from {}/HOST to each host, and reload",
        progress(rotation),
        title(rotation.step),
        quoted(&folder.path(HOSTS))
    ))?;
    print_tasks(folder, rotation)
}

/// Such as `keyring dns-token, at step 1 of 2`.
fn progress(rotation: &Rotation) -> String {
    let values = rotation.what.iter().filter_map(Secret::to_possible_value);
    let names = Vec::from_iter(values.map(|value| value.get_name().to_owned()));
    format!("{}, at step {} of {}", names.join(" "), rotation.place() + 1, rotation.steps().len())
}

fn print_tasks(folder: &Folder, rotation: &Rotation) -> Result<(), Failure> {
    for task in tasks(folder, rotation) {
        print_line(&format!("then: {task}"))?;
    }
    print_line(&format!("then: run `tidings setup rotate {}`", quoted(folder.root())))
}

/// The rotation that this call continues or begins.
fn under_way(inventory: &Inventory, what: &[Secret]) -> Result<Rotation, Failure> {
    let refusal = match &inventory.rotation {
        Some(rotation) if what.is_empty() || rotation.replaces_just(what) => {
            return Ok(rotation.clone());
        }
        Some(rotation) => &format!(
            "another rotation is under way ({}): leave out WHAT to continue that one first",
            progress(rotation)
        ),
        None if what.is_empty() => {
            "no rotation is under way: expected WHAT, such as keyring or all"
        }
        None => {
            return Ok(Rotation {
                what: what.to_vec(),
                step: Step::Add,
                is_written: false,
                removed: Vec::new(),
            });
        }
    };
    Err(Failure::Misuse(refusal.to_owned()))
}

async fn check(
    folder: &Folder,
    inventory: &Inventory,
    rotation: &Rotation,
    next: Option<Step>,
) -> Result<(), Failure> {
    let refuse = |reasons: Vec<String>, remedy: &str| {
        let reasons = plain(&reasons.join("; "));
        Err(Failure::Failed(format!(
            "nothing was changed: {reasons}. {remedy}, or go on with --force"
        )))
    };

    for (_, file) in
        WORDS.iter().filter(|(secret, _)| next == Some(Step::Drop) && rotation.has(*secret))
    {
        let copies = copies_of(folder, inventory, file)?;
        if !copies.is_empty() {
            return refuse(copies, "Put the secret from the folder `next` there and deploy");
        }
    }

    let outdated = outdated_hosts(folder, inventory, rotation).await;
    if !outdated.is_empty() {
        return refuse(
            outdated,
            "Bring any edits from those hosts into this folder, copy the files and reload. If one \
             is gone for good, run `tidings setup remove`",
        );
    }

    let voters = voters(folder, inventory)?;
    let (agent, _) = first_ready(&voters).await?;
    let strangers = strangers(agent, inventory).await?;
    if let Some(first) = strangers.first().filter(|_| concerns_hosts(rotation)) {
        let some = counted(strangers.len(), "member");
        warn(&format!(
            "this folder has no files for {some}, such as {first:?}: make each step there yourself"
        ));
    }

    if next != Some(Step::Drop) {
        return Ok(());
    }
    let mut left = Vec::new();
    for _ in 0..PAUSES_MAX {
        left = dependents(agent, folder, rotation).await?;
        if left.is_empty() {
            return Ok(());
        }
        tokio::time::sleep(PAUSE).await;
    }
    refuse(left, "Bring those members up to date or revoke them")
}

fn write_step(
    folder: &Folder,
    inventory: &Inventory,
    rotation: &Rotation,
) -> Result<Changes, Failure> {
    let step = rotation.step;
    create_folder(&folder.path(NEXT))?;

    // This comes first, while the folder still has all that it needs to reach the voters.
    block_on(rotate_words(folder, inventory, rotation))?;
    if rotation.has(Secret::Keyring) {
        folder.rotate_keyring(step)?;
    }
    if rotation.has(Secret::Authority) {
        folder.rotate_authority(step, inventory)?;
    }
    if rotation.has(Secret::TlsAuthority) {
        folder.rotate_tls(step, inventory)?;
    }

    let reissues = |secret| step == Step::Reissue && rotation.has(secret);
    let issue =
        || TlsCertificates::issue(folder.open_tls()?, folder, inventory, inventory.members());
    let tls = reissues(Secret::TlsAuthority).then(issue).transpose()?;
    let nodes = reissues(Secret::Authority).then(|| folder.open_keys()).transpose()?;
    let latest = nodes.as_ref().map(|_| folder.latest_certificates(inventory)).transpose()?;
    tls.iter().try_for_each(|tls| tls.write_for_operator(folder))?;

    Sources { folder, inventory, pool: None }.update_all(|host, files| {
        tls.iter().try_for_each(|tls| tls.write_for(host, files))?;
        let Some((nodes, latest)) = nodes.as_ref().zip(latest.as_ref()) else { return Ok(()) };

        let unknown =
            || Failure::Failed(format!("copy node.cert from {0} to the folder of {0}", host.name));
        let earlier = &latest.get(&host.name).ok_or_else(unknown)?.certificate;
        for_gossip(nodes, (inventory, host), (&earlier.roles, &earlier.services), files)
    })
}

async fn rotate_words(
    folder: &Folder,
    inventory: &Inventory,
    rotation: &Rotation,
) -> Result<(), Failure> {
    let voters = voters(folder, inventory)?;
    for (_, file) in WORDS.into_iter().filter(|(secret, _)| rotation.has(*secret)) {
        let token = [OPERATOR, DNS].into_iter().find(|token| token.file == file);
        let new = next(file);

        if rotation.step == Step::Add {
            if !folder.has(&new) {
                folder.create_secret(&new)?;
            }
            if let Some(token) = token {
                token.create(first_ready(&voters).await?.0, folder, &folder.secret(&new)?).await?;
            }
        } else if rotation.step == Step::Drop && folder.has(&new) {
            if let Some(token) = token {
                token.delete(first_ready(&voters).await?.0, folder).await?;
            }
            folder.rename(&new, file)?;
        }
    }
    Ok(())
}

fn title(step: Step) -> &'static str {
    match step {
        Step::Add => "the hosts accept both the old and the new.",
        Step::Reissue => "the hosts get new certificates.",
        Step::Drop => "the hosts accept only the new.",
    }
}

/// What the operator has to do beyond the hosts.
fn tasks(folder: &Folder, rotation: &Rotation) -> Vec<String> {
    let file = |name: &str| quoted(&folder.path(name));
    let all = [
        (
            Step::Add,
            Secret::MetricsToken,
            format!("give Prometheus the token in {}", file(&next(METRICS_TOKEN))),
        ),
        (
            Step::Add,
            Secret::RedisPassword,
            format!("give clients of Redis the password in {}", file(&next(REDIS_PASSWORD))),
        ),
        (
            Step::Add,
            Secret::OperatorToken,
            format!("give other operators the token in {}", file(&next(OPERATOR_TOKEN))),
        ),
        (
            Step::Add,
            Secret::TlsAuthority,
            format!("let all clients trust {}, which has both authorities", file(TLS_CA)),
        ),
        (
            Step::Reissue,
            Secret::Authority,
            "if hosts enrol, replace their issuers (docs/operating/enrolment.md)".to_owned(),
        ),
        (
            Step::Drop,
            Secret::TlsAuthority,
            format!("give all clients {} again, without the old authority", file(TLS_CA)),
        ),
        (
            Step::Drop,
            Secret::OperatorToken,
            format!("run `. {}` again, because the old token is deleted", file(ENV)),
        ),
    ];

    let due =
        all.into_iter().filter(|(step, secret, _)| *step == rotation.step && rotation.has(*secret));
    due.map(|(.., task)| task).collect()
}

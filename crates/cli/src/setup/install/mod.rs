//! `setup install`: gives a host the files of its folder, unless they would harm it.

mod acls;
mod authorities;
mod descent;
mod fitting;
mod rehearsal;
mod sandbox;
mod service;
mod staged;
mod target;
mod writable;

use std::path::{Path, PathBuf};

use serde::Serialize;
use tidings::errors::OR_FORCE;
use tidings_server::api::reload::Reloaded;
use tidings_server::config::elsewhere;
use tidings_server::config::fingerprints::HISTORY_FILE;
use tidings_server::failure::Failure;
use tidings_server::text;

use self::authorities::Lists;
use self::descent::Descent;
use self::service::{Outcome, Start};
use self::staged::{MANIFEST, Staged};
use self::target::{Changes, Content, Target};
use super::folder::{AUTHORITIES, SETTINGS};
use crate::daemon::Daemon;
use crate::output::{plain, print_json, print_line, to_json};
use crate::validate;

const ROOT: &str = "/etc/tidings";

#[derive(clap::Args, Debug)]
pub(crate) struct Flags {
    /// A copy of this host's folder in `hosts`.
    folder: PathBuf,
    /// Only check the files, and list what would change.
    #[arg(long)]
    dry_run: bool,
    /// Skip the checks, including the one that refuses an outdated copy of the folder, and force
    /// the reload. Such a copy is still refused if it would invalidate the ACLs.
    #[arg(long)]
    force: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Default, Serialize)]
struct Installed {
    changed: bool,
    written: Vec<PathBuf>,
    removed: Vec<PathBuf>,
    /// Whether the agent was started, and not just reloaded.
    started: bool,
    needs_restart: Vec<String>,
    warnings: Vec<String>,
}

/// How the agent gets to use the new files.
#[derive(Clone, Copy, PartialEq)]
enum Activation {
    Reload,
    Start,
    /// The running agent is another member or of another cluster, which no reload can change.
    Replace,
}

pub(super) fn run(flags: &Flags, daemon: &Daemon) -> Result<(), Failure> {
    let target = Target::lock(Path::new(ROOT))?;
    let staged = Staged::read(&text::path(&flags.folder), &target, service::owner()?)?;

    let installed = install(&staged, &target, flags, daemon);
    installed
        .map_err(|failure| if flags.dry_run { failure } else { with_state(failure) })?
        .print(flags)
}

fn install(
    staged: &Staged,
    target: &Target,
    flags: &Flags,
    daemon: &Daemon,
) -> Result<Installed, Failure> {
    let changes = staged.changes(target)?;
    check(staged, target, &changes, flags, daemon).map_err(|failure| failure.after(UNCHANGED))?;

    let lists = Lists::of_cluster(staged, target)?;
    let activation = activation(staged, target, &lists)?;
    let mut installed = Installed::of(&changes, activation);
    if flags.dry_run {
        return Ok(installed);
    }

    let skips_certificate = lists.drop_own_authority();
    let present = target.undoing(&changes)?;
    let undoing = keep_revocations(present.clone(), staged, target)?;

    // If this command is killed later, the next one must not reload the former member.
    if activation == Activation::Replace {
        service::stop()?;
    }
    if let Err(failure) = target.apply(&changes) {
        // On a full disk, going back would fail too, although the old files are still there.
        let is_unchanged = target.undoing(&changes).is_ok_and(|found| found == present);
        return Err(match is_unchanged {
            true => resume(activation, failure),
            false => put_back(target, &undoing, activation, &failure.to_string()),
        });
    }

    // Also without changes, because the last run may have ended before this.
    let outcome = match activation {
        Activation::Reload => service::reload(flags.force)?.map(|done| installed.add(done)),
        Activation::Start | Activation::Replace => service::start()?.map(|start| {
            installed.warnings.extend((start == Start::Waiting).then(|| STILL_STARTING.to_owned()));
        }),
    };
    match outcome.map_err(|why| if skips_certificate { warn_of_forcing(&why) } else { why }) {
        Ok(()) => Ok(installed),
        Err(why) if undoing.is_empty() => Err(Failure::Failed(why)),
        Err(why) => Err(put_back(target, &undoing, activation, &why)),
    }
}

fn check(
    staged: &Staged,
    target: &Target,
    changes: &Changes,
    flags: &Flags,
    daemon: &Daemon,
) -> Result<(), Failure> {
    // This comes first, so that no refusal offers a flag that would do harm.
    let descent = Descent::of(staged, target)?;
    acls::check(staged, target, changes, descent)?;
    if flags.force {
        return Ok(());
    }

    if let Some(why) = descent.objection() {
        return Err(Failure::Failed(format!("{why}; --force takes them all the same")));
    }
    check_settings(staged)?;
    check_files(target, changes, daemon)
}

fn check_settings(staged: &Staged) -> Result<(), Failure> {
    // The check of the files reports settings that cannot be read.
    let Ok(loaded) = elsewhere::read(&staged.text(SETTINGS)?.unwrap_or_default()) else {
        return Ok(());
    };

    // An empty file is valid, and would start an agent that belongs to no cluster.
    if loaded.is_default("cluster") && staged.text(AUTHORITIES)?.is_some() {
        let why = format!("{SETTINGS} lacks the settings of a host: run `tidings setup apply`");
        return Err(Failure::Failed(why));
    }

    let sandbox = service::sandbox()?;
    fitting::check(&loaded.settings)
        .and_then(|()| writable::check(&loaded.settings, &sandbox))
        .map_err(|why| Failure::Failed(plain(&why)))
}

/// Checks them together with the files of other programs, as a start would find them.
fn check_files(target: &Target, changes: &Changes, daemon: &Daemon) -> Result<(), Failure> {
    let errors = target.try_out(changes, |trial| {
        let settings = trial.join(SETTINGS);
        let place = trial.to_string_lossy();
        let moved = with_root(&text::read(&settings)?, trial);

        // It may be a link to the real file.
        std::fs::remove_file(&settings)?;
        std::fs::write(&settings, moved)?;
        Ok(validate::errors_of(&settings, daemon).join("; ").replace(&*place, ROOT))
    })?;

    match errors.is_empty() {
        true => Ok(()),
        false => Err(Failure::Failed(plain(&format!("with these files, {errors}")))),
    }
}

/// The same settings for files that are in the folder `trial`.
fn with_root(settings: &str, trial: &Path) -> String {
    settings.replace(&format!("{ROOT}/"), &format!("{}/", trial.display()))
}

fn activation(staged: &Staged, target: &Target, lists: &Lists) -> Result<Activation, Failure> {
    if !service::is_running()? {
        return Ok(Activation::Start);
    }

    let name = |settings: Option<String>| settings?.parse::<toml::Table>().ok()?.remove("name");
    let names = name(target.text(SETTINGS)?).zip(name(staged.text(SETTINGS)?));
    let is_renamed = names.is_some_and(|(present, next)| present != next);
    if is_renamed || !lists.share_authority() {
        return Ok(Activation::Replace);
    }
    Ok(Activation::Reload)
}

/// Going back to the present files keeps new revocations, with the step that records them.
fn keep_revocations(
    mut undoing: Changes,
    staged: &Staged,
    target: &Target,
) -> Result<Changes, Failure> {
    for list in [AUTHORITIES, "wan-authorities.txt"] {
        let Some(kept) = Lists::read(list, staged, target)?.with_revocations() else { continue };

        if let Some(Some(entry)) = undoing.get_mut(Path::new(list)) {
            entry.content = Content::File(kept.into_bytes());
        }
        undoing.remove(Path::new(HISTORY_FILE));
    }
    Ok(undoing)
}

/// Starts the agent again that was stopped for files which it has not got.
fn resume(activation: Activation, failure: Failure) -> Failure {
    let failure = failure.after(UNCHANGED);
    if activation != Activation::Replace {
        return failure;
    }

    Failure::Failed(match service::start().unwrap_or_else(|error| Err(error.to_string())) {
        Ok(_) => format!("{failure}; the agent was restarted with its old files"),
        Err(second) => format!("{failure}; with its old files, {second}"),
    })
}

fn put_back(target: &Target, undoing: &Changes, activation: Activation, why: &str) -> Failure {
    let restored = target.apply(undoing).and_then(|()| -> Result<Outcome<()>, Failure> {
        match activation {
            // A refused reload may have applied a part.
            Activation::Reload => Ok(service::reload(false)?.map(drop)),
            Activation::Replace => Ok(service::start()?.map(drop)),
            Activation::Start => Ok(Ok(())),
        }
    });

    Failure::Failed(match restored {
        Ok(Ok(())) => format!("{why}; the old files are back, except for new revocations"),
        Ok(Err(second)) => format!("{why}; the old files are back, but {second}"),
        Err(failure) => format!("{why}; going back to the old files has failed too: {failure}"),
    })
}

/// Adds that the agent does not run, whichever step has failed.
fn with_state(failure: Failure) -> Failure {
    Failure::Failed(match service::is_running() {
        Ok(true) => return failure,
        Ok(false) => format!("{failure}; the agent is stopped"),
        Err(second) => format!("{failure}; the agent may be stopped: {second}"),
    })
}

/// The agent advises force, but cannot know whether any peer has signed the ACLs again.
fn warn_of_forcing(why: &str) -> String {
    match why.contains(OR_FORCE) {
        true => why.replace(OR_FORCE, "") + ". " + MISSED_CERTIFICATE,
        false => why.to_owned(),
    }
}

impl Installed {
    fn of(changes: &Changes, activation: Activation) -> Installed {
        let started = activation != Activation::Reload;
        let mut installed =
            Installed { changed: started || !changes.is_empty(), started, ..Installed::default() };

        for (name, entry) in changes.iter().filter(|(name, _)| *name != Path::new(MANIFEST)) {
            let list =
                if entry.is_some() { &mut installed.written } else { &mut installed.removed };
            list.push(name.clone());
        }
        installed
    }

    fn add(&mut self, reloaded: Reloaded) {
        self.changed |= !reloaded.changed.is_empty();
        self.needs_restart = reloaded.restart;
        self.warnings = reloaded.warnings;

        let cut_off = reloaded.cut_off.iter();
        self.warnings
            .extend(cut_off.map(|name| format!("{name} has none of these keys, and is isolated")));
    }

    fn print(&self, flags: &Flags) -> Result<(), Failure> {
        if flags.json {
            return print_json(&to_json(self)?);
        }

        let names =
            |paths: &[PathBuf]| Vec::from_iter(paths.iter().map(|path| path.display().to_string()));
        let lists = [
            ("written", names(&self.written)),
            ("removed", names(&self.removed)),
            ("needs a restart", self.needs_restart.clone()),
        ];
        for (label, items) in lists.iter().filter(|(_, items)| !items.is_empty()) {
            print_line(&plain(&format!("{label}: {}", items.join(", "))))?;
        }
        self.warnings.iter().for_each(|warning| crate::output::warn(&plain(warning)));

        print_line(match (flags.dry_run, self.started, self.changed) {
            (true, ..) => "This was a dry run, so no file was written.",
            (false, true, _) => "The agent is started.",
            (false, false, true) => "The agent has reloaded its files.",
            (false, false, false) => "Nothing was changed, because all files are up to date.",
        })
    }
}

const STILL_STARTING: &str = "the agent is not ready yet, perhaps because it waits for other \
    hosts: see `systemctl status tidings`";
const UNCHANGED: &str = "nothing was changed";
const MISSED_CERTIFICATE: &str = "This host has missed its certificate of the new CA. If a voter \
    already runs with these files and has the ACLs, stop this agent and deploy again. If none \
    does, that would invalidate all ACLs, so follow docs/operating/team.md#if-the-folder-is-lost";

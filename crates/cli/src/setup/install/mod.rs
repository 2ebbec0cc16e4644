//! `setup install`: gives a host the files of its folder, unless they would harm it.

mod fitting;
mod service;
mod staged;
mod target;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde::Serialize;
use tidings_server::api::reload::Reloaded;
use tidings_server::config::elsewhere;
use tidings_server::config::fingerprints::HISTORY_FILE;
use tidings_server::failure::Failure;
use tidings_server::text;

use self::service::{Outcome, Start};
use self::staged::{MANIFEST, Staged};
use self::target::{Changes, Content, Target};
use super::folder::{AUTHORITIES, SETTINGS};
use super::steps::{History, STALE_REMEDY};
use crate::{Daemon, plain, print_json, print_line, to_json, validate};

const ROOT: &str = "/etc/tidings";

#[derive(clap::Args, Debug)]
pub(crate) struct Flags {
    /// A copy of this host's folder in `hosts`.
    folder: PathBuf,
    /// Only check the files, and list what would change.
    #[arg(long)]
    dry_run: bool,
    /// Skip all checks, including the one that refuses an outdated copy of the folder, and force
    /// the reload.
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
    let changes = staged.changes(&target)?;
    if !flags.force {
        let checked = check_descent(&staged, &target)
            .and_then(|()| check_settings(&staged))
            .and_then(|()| check_files(&target, &changes, daemon));
        checked.map_err(|failure| failure.after("nothing was changed"))?;
    }

    let activation = activation(&staged, &target)?;
    let mut installed = Installed::of(&changes, activation);
    if flags.dry_run {
        return installed.print(flags);
    }

    // If this command is killed later, the next one must not reload the former member.
    if activation == Activation::Replace {
        service::stop()?;
    }
    let undoing = undoing(&staged, &target, &changes)?;
    target.apply(&changes)?;

    // Also without changes, because the last run may have ended before this.
    let outcome = match activation {
        Activation::Reload => service::reload(flags.force)?.map(|done| installed.add(done)),
        Activation::Start | Activation::Replace => service::start()?.map(|start| {
            installed.warnings.extend((start == Start::Waiting).then(|| STILL_STARTING.to_owned()));
        }),
    };
    match outcome {
        Ok(()) => installed.print(flags),
        Err(why) if undoing.is_empty() => Err(Failure::Failed(why)),
        Err(why) => Err(put_back(&target, &undoing, activation, &why)),
    }
}

/// Refuses the files of another cluster, and those that would undo a rotation or a revocation.
fn check_descent(staged: &Staged, target: &Target) -> Result<(), Failure> {
    let refused = |why: &str| Failure::Failed(format!("{why}; --force takes them all the same"));
    let of_stranger = || refused("these files are of another cluster (docs/operating/team.md)");

    let Some(own) = target.text(HISTORY_FILE)? else {
        let has_cluster = target.text(AUTHORITIES)?.is_some();
        let is_foreign = has_cluster && !shares_authority(staged, target)?;
        return if is_foreign { Err(of_stranger()) } else { Ok(()) };
    };
    let own = History::parse(&own).map_err(|why| {
        refused(&format!("cannot compare them with {ROOT}/{HISTORY_FILE}: {why}"))
    })?;

    let history = staged.text(HISTORY_FILE)?.and_then(|text| History::parse(&text).ok());
    // A copy from before a rotation of the authority shares only its first step with this host.
    let is_older_copy = history.as_ref().is_some_and(|history| history.first() == own.first());
    match history {
        Some(history) if history.has(own.latest()) => Ok(()),
        _ if !is_older_copy && !shares_authority(staged, target)? => Err(of_stranger()),
        _ => Err(refused(&format!(
            "this host has a rotation or a revocation that these files lack, or other Redis users. \
             {STALE_REMEDY}"
        ))),
    }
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
    fitting::check(&loaded.settings).map_err(|why| Failure::Failed(plain(&why)))
}

/// Checks them together with the files of other programs, as a start would find them.
fn check_files(target: &Target, changes: &Changes, daemon: &Daemon) -> Result<(), Failure> {
    let errors = target.try_out(changes, |trial| {
        let settings = trial.join(SETTINGS);
        let place = trial.to_string_lossy();
        let moved = text::read(&settings)?.replace(&format!("{ROOT}/"), &format!("{place}/"));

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

fn activation(staged: &Staged, target: &Target) -> Result<Activation, Failure> {
    if !service::is_running()? {
        return Ok(Activation::Start);
    }

    let name = |settings: Option<String>| settings?.parse::<toml::Table>().ok()?.remove("name");
    let names = name(target.text(SETTINGS)?).zip(name(staged.text(SETTINGS)?));
    let is_renamed = names.is_some_and(|(present, next)| present != next);
    if is_renamed || !shares_authority(staged, target)? {
        return Ok(Activation::Replace);
    }
    Ok(Activation::Reload)
}

/// What brings the present files back. It keeps new revocations, with the step that records them.
fn undoing(staged: &Staged, target: &Target, changes: &Changes) -> Result<Changes, Failure> {
    let mut undoing = target.undoing(changes)?;

    for list in [AUTHORITIES, "wan-authorities.txt"] {
        let texts = target.text(list)?.zip(staged.text(list)?);
        let Some(kept) = texts.and_then(|(present, next)| with_revocations(&present, &next)) else {
            continue;
        };

        if let Some(Some(entry)) = undoing.get_mut(Path::new(list)) {
            entry.content = Content::File(kept.into_bytes());
        }
        undoing.remove(Path::new(HISTORY_FILE));
    }
    Ok(undoing)
}

/// The present file of authorities with the further revocations of the next, if that has any.
fn with_revocations(present: &str, next: &str) -> Option<String> {
    let known = BTreeSet::from_iter(present.lines());
    let added = |kind: &'static str| {
        next.lines().filter(|line| !known.contains(line)).filter(move |line| line.starts_with(kind))
    };
    added("revocation ").next().filter(|_| have_common_authority(present, next))?;

    // The version allows a larger file.
    let lines = present.lines().chain(added("version ")).chain(added("revocation "));
    Some(lines.flat_map(|line| [line, "\n"]).collect())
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

fn shares_authority(staged: &Staged, target: &Target) -> Result<bool, Failure> {
    let texts = target.text(AUTHORITIES)?.zip(staged.text(AUTHORITIES)?);
    Ok(texts.is_some_and(|(present, next)| have_common_authority(&present, &next)))
}

fn have_common_authority(one: &str, other: &str) -> bool {
    fn keys(list: &str) -> BTreeSet<&str> {
        list.lines().filter_map(|line| line.strip_prefix("authority ")?.split(' ').next()).collect()
    }
    !keys(one).is_disjoint(&keys(other))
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
            .extend(cut_off.map(|name| format!("{name} has none of these keys, and is cut off")));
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
        self.warnings.iter().for_each(|warning| crate::warn(&plain(warning)));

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_files_come_back_with_their_authorities_and_with_new_revocations() {
        let present = "authority old\nauthority new\nrevocation old a";
        let kept = with_revocations(present, "authority new\nrevocation new b\n");
        assert_eq!(kept.unwrap(), format!("{present}\nrevocation new b\n"));

        assert_eq!(with_revocations(present, "authority new\nrevocation old a\n"), None);
        assert_eq!(with_revocations(present, "authority foreign\nrevocation foreign c\n"), None);
    }
}

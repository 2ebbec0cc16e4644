//! The operator's folder: where its files are, and how they are read and written.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use tidings::signatures::FileError;
use tidings::signatures::succession::{Latest, latest_certificates};
use tidings_files::{DirectoryLock, if_present, private};
use tidings_server::failure::Failure;
use tidings_server::text;

use super::inventory::{Host, Inventory, parse_versioned};
pub(super) use super::listing::failed;
use super::modes;

pub(super) const INVENTORY: &str = "setup.toml";
const STATE: &str = "state.toml";
pub(super) const GROUPS: &str = "groups";
pub(super) const HOSTS: &str = "hosts";
pub(super) const AUTHORITY: &str = "authority";
pub(super) const KEYRING: &str = "keyring";
pub(super) const TLS_CA: &str = "tls-ca.pem";
pub(super) const ENV: &str = "env";
pub(super) const OPERATOR_TOKEN: &str = "operator.token";
pub(super) const RECOVERY_TOKEN: &str = "recovery.token";
pub(super) const METRICS_TOKEN: &str = "metrics.token";
pub(super) const DNS_TOKEN: &str = "dns.token";
pub(super) const WATCH_TOKEN: &str = "watch.token";
pub(super) const WAN_TOKEN: &str = "wan.token";
pub(super) const REDIS_PASSWORD: &str = "redis.password";
pub(super) const WAN_RULES: &str = "wan-access.hcl";
pub(super) const CLIENT_CERT: &str = "client.pem";
pub(super) const CLIENT_KEY: &str = "client.key";
pub(super) const TLS_KEY: &str = "authority/tls-ca.key";
/// The new secrets during a rotation.
pub(super) const NEXT: &str = "next";
const LOCK: &str = ".lock";

// These are in the folder of a host.
pub(super) const SETTINGS: &str = "agent.toml";
pub(super) const TOKENS: &str = "tokens";
pub(super) const USERS: &str = "redis-users";
pub(super) const NODE_CERT: &str = "node.cert";
pub(super) const AUTHORITIES: &str = "authorities.txt";

// `tidings authority` finds these two if it runs in that folder.
pub(super) const KEY: &str = "authority/authority.key";
pub(super) const LIST: &str = "authority/authorities.txt";

/// On the host, the agent's group reads these files. Until then their private folder protects them.
pub(super) const SECRET: u32 = 0o640;
pub(super) const PUBLIC: u32 = 0o644;

/// `tidings keyring add` has the same limit.
const KEYRING_BYTES_MAX: u64 = 64 * 1024;

/// It is locked, so that two commands do not lose each other's changes.
pub(super) struct Folder {
    root: PathBuf,
    /// Where it will be, once it is no draft any more.
    pub(super) place: PathBuf,
    mode: Mode,
    /// What a rehearsal would have written, or with `None` deleted.
    pretended: RefCell<BTreeMap<PathBuf, Option<String>>>,
    has_changed: Cell<bool>,
    /// A rehearsal relies on the lock of its original.
    _lock: Option<DirectoryLock>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Mode {
    Write,
    /// A rehearsal, which keeps its files in memory.
    DryRun,
    /// The same without warnings, because the real run follows.
    Check,
}

impl Folder {
    pub(super) fn open(typed: &Path) -> Result<(Folder, Inventory), Failure> {
        let root = text::path(typed);
        let file = root.join(INVENTORY);
        if !file.try_exists().map_err(failed(&file))? {
            let text = format!(
                "{root:?}: expected a folder of `tidings setup init`, or with a {INVENTORY}"
            );
            return Err(Failure::Misuse(text));
        }
        let folder = Folder::lock(&root)?;
        let mut inventory = Inventory::parse(&folder.read(INVENTORY)?).map_err(failed(&file))?;
        inventory.check().map_err(failed(&file))?;
        folder.read_state(&mut inventory)?;
        inventory.default_to_rechecks();

        // While the authority is offline, the last command that had it knows best.
        if folder.has(LIST) {
            let latest = folder.latest_certificates(&inventory)?;
            for host in &mut inventory.hosts {
                let Some(last) = latest.get(&host.name) else { continue };
                // A revocation ends with its authority, but the next renewal must not let the host in.
                host.revoked = last.is_revoked || host.revoked && last.is_retired;
            }
        }
        Ok((folder, inventory))
    }

    fn read_state(&self, inventory: &mut Inventory) -> Result<(), Failure> {
        let file = self.path(STATE);
        if let Some(text) = self.load(&file)? {
            inventory.state = parse_versioned(&text).map_err(failed(&file))?;
        } else {
            let certified =
                inventory.hosts.iter().filter(|host| self.of_host(host).join(NODE_CERT).exists());
            inventory.state.hosts = certified.map(|host| host.name.clone()).collect();

            // Otherwise `finish` could found a second log, and a rotation would be forgotten.
            if !inventory.state.hosts.is_empty() && !inventory.has_own_state() {
                return Err(failed(&file)(
                    "it is missing: put it back; if it is lost, see docs/reference/setup.md",
                ));
            }
        }

        for host in &mut inventory.hosts {
            host.revoked |= inventory.state.revoked.contains(&host.name);
        }
        Ok(())
    }

    pub(super) fn rehearsal(&self, mode: Mode) -> Folder {
        Folder { place: self.place.clone(), ..Folder::unlocked(&self.root, mode) }
    }

    fn unlocked(root: &Path, mode: Mode) -> Folder {
        Folder {
            root: root.to_owned(),
            place: root.to_owned(),
            mode,
            pretended: RefCell::default(),
            has_changed: Cell::new(false),
            _lock: None,
        }
    }

    /// The library writes keys and certificates itself, so a rehearsal must not ask it for any.
    pub(super) fn is_rehearsal(&self) -> bool {
        self.mode != Mode::Write
    }

    /// Gives a file of a rehearsal a new content, in place of what the library would write.
    pub(super) fn pretend_change(&self, name: &str) -> Result<(), Failure> {
        assert!(self.is_rehearsal(), "{name} would get a placeholder");
        self.write(name, &(self.load(&self.path(name))?.unwrap_or_default() + "\n# changed\n"))
    }

    /// Whether this command has changed a file or the cluster.
    pub(super) fn has_changed(&self) -> bool {
        self.has_changed.get()
    }

    pub(super) fn note_change(&self) {
        self.has_changed.set(true);
    }

    pub(super) fn warn(&self, text: &str) {
        if self.mode != Mode::Check {
            crate::output::warn(text);
        }
    }

    /// It is empty while the authority is offline.
    pub(super) fn latest_certificates(
        &self,
        of: &Inventory,
    ) -> Result<BTreeMap<String, Latest>, Failure> {
        if !self.path(LIST).exists() {
            return Ok(BTreeMap::new());
        }

        let files = Vec::from_iter(of.hosts.iter().map(|host| self.of_host(host).join(NODE_CERT)));
        latest_certificates(&self.path(AUTHORITY), &self.path(LIST), &files).map_err(refused)
    }

    pub(super) fn check_names(
        &self,
        inventory: &Inventory,
        names: &[String],
    ) -> Result<(), Failure> {
        let is_unknown = |name: &&String| inventory.hosts.iter().all(|host| host.name != **name);
        let Some(name) = names.iter().find(is_unknown) else { return Ok(()) };
        Err(Failure::Misuse(format!(
            "NAME {name:?}: expected a host of {:?}",
            self.path(INVENTORY)
        )))
    }

    pub(super) fn root(&self) -> &Path {
        &self.root
    }

    pub(super) fn of_host(&self, host: &Host) -> PathBuf {
        self.path(HOSTS).join(&host.name)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        let path = self.path(name);
        self.pretended.borrow().get(&path).map_or_else(|| path.exists(), Option::is_some)
    }

    pub(super) fn lock(root: &Path) -> Result<Folder, Failure> {
        let lock = DirectoryLock::take(&root.join(LOCK)).map_err(failed(root))?;

        // Without secrets it may be a whole repository, whose mode is not ours to change.
        if root.join(KEYRING).exists() {
            modes::repair(root)?;
        }
        Ok(Folder { _lock: Some(lock), ..Folder::unlocked(root, Mode::Write) })
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    pub(super) fn read(&self, name: &str) -> Result<String, Failure> {
        let path = self.path(name);
        self.load(&path)?.ok_or_else(|| failed(&path)("there is no such file"))
    }

    pub(super) fn load(&self, path: &Path) -> Result<Option<String>, Failure> {
        self.pretended.borrow().get(path).cloned().map_or_else(|| read_if_present(path), Ok)
    }

    /// It does not touch a file that has this text already.
    pub(super) fn store(&self, path: &Path, text: &str, mode: u32) -> Result<(), Failure> {
        if self.load(path).is_ok_and(|present| present.as_deref() == Some(text)) {
            return Ok(());
        }
        check_size(path, text)?;
        self.note_change();

        if self.is_rehearsal() {
            self.pretended.borrow_mut().insert(path.to_owned(), Some(text.to_owned()));
            return Ok(());
        }
        path.parent().filter(|parent| !parent.exists()).map_or(Ok(()), create_folder)?;
        tidings_files::replace(path, text.as_bytes()).map_err(failed(path))?;
        set_mode(path, mode)
    }

    pub(super) fn delete(&self, path: &Path) -> Result<(), Failure> {
        if !path.exists() {
            return Ok(());
        }
        self.note_change();

        if self.is_rehearsal() {
            self.pretended.borrow_mut().insert(path.to_owned(), None);
            return Ok(());
        }
        fs::remove_file(path).map_err(failed(path))
    }

    /// While the authority is offline, the longest copy for a host has all revocations.
    pub(super) fn list_or_copy(&self, inventory: &Inventory) -> PathBuf {
        let copies = inventory.members().map(|host| self.of_host(host).join(AUTHORITIES));
        let longest = copies.max_by_key(|copy| copy.metadata().map_or(0, |file| file.len()));
        longest.filter(|_| !self.has(LIST)).unwrap_or_else(|| self.path(LIST))
    }

    pub(super) fn secret(&self, name: &str) -> Result<String, Failure> {
        let secret = text::trim(&self.read(name)?).to_owned();
        match is_secret(&secret) {
            true => Ok(secret),
            false => Err(failed(&self.path(name))("expected one word of at least 12 characters")),
        }
    }

    /// During a rotation, the new secret follows the old one.
    pub(super) fn secrets(&self, name: &str) -> Result<Vec<String>, Failure> {
        let next = Some(next(name)).filter(|next| self.has(next));
        [name].into_iter().chain(next.as_deref()).map(|file| self.secret(file)).collect()
    }

    pub(super) fn newest_secret(&self, name: &str) -> Result<String, Failure> {
        Ok(self.secrets(name)?.pop().expect("there is at least the present one"))
    }

    /// It keeps one that is there.
    pub(super) fn create_secret(&self, name: &str) -> Result<(), Failure> {
        if self.has(name) {
            return Ok(());
        }
        let secret = tidings_server::acl::new_id().map_err(failed(&self.path(name)))?;
        self.write(name, &format!("{secret}\n"))
    }

    /// It does nothing if there is no such file, so that an interrupted step can be repeated.
    pub(super) fn rename(&self, from: &str, to: &str) -> Result<(), Failure> {
        let to = self.path(to);
        if_present(fs::rename(self.path(from), &to)).map_err(failed(&to))?;
        tidings_files::sync_name(&to).map_err(failed(&to))
    }

    pub(super) fn write(&self, name: &str, text: &str) -> Result<(), Failure> {
        self.store(&self.path(name), text, 0o600)
    }

    pub(super) fn save(&self, inventory: &Inventory) -> Result<(), Failure> {
        let mut state = inventory.state.clone();
        state.cluster = Some(inventory.cluster.clone());
        for host in &inventory.hosts {
            state.revoked.remove(&host.name);
            state.revoked.extend(host.revoked.then(|| host.name.clone()));
        }

        // This comes first, because the file of an earlier release is about to lose its state.
        let state = toml::to_string(&state).map_err(failed(&self.path(STATE)))?;
        self.write(STATE, &format!("# Written by `tidings setup`. Do not edit it.\n{state}"))?;

        // It may be a link into a repository.
        let file = self.path(INVENTORY);
        self.store(&file.canonicalize().unwrap_or(file), &inventory.text, PUBLIC)
    }
}

/// A private folder that gets its name only when it is complete. Otherwise it is removed.
pub(super) struct Draft {
    temporary: TempDir,
    target: PathBuf,
}

impl Draft {
    pub(super) fn begin(path: &Path) -> Result<Draft, Failure> {
        check_empty(path)?;
        let target = if path.exists() { path.canonicalize() } else { std::path::absolute(path) };
        let target = target.map_err(failed(path))?;
        // The user's shell would stay in the folder that this one replaces.
        if std::env::current_dir().is_ok_and(|it| it == target) {
            return Err(Failure::Misuse(format!("{path:?}: expected a folder below this one")));
        }
        let parent = target.parent().unwrap_or(&target);
        create_folder(parent)?;
        let parent = &parent.canonicalize().map_err(failed(parent))?;
        let target = parent.join(target.file_name().unwrap_or_default());
        let temporary = tempfile::Builder::new()
            .prefix(".setup-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(parent)
            .map_err(failed(parent))?;
        Ok(Draft { temporary, target })
    }

    pub(super) fn path(&self) -> &Path {
        self.temporary.path()
    }

    /// The absolute path that it will have.
    pub(super) fn target(&self) -> &Path {
        &self.target
    }

    /// A rename fails if the target has got any content meanwhile.
    pub(super) fn finish(mut self) -> Result<(), Failure> {
        fs::rename(self.path(), &self.target).map_err(failed(&self.target))?;
        self.temporary.disable_cleanup(true);
        tidings_files::sync_name(&self.target).map_err(failed(&self.target))
    }
}

pub(super) fn check_empty(path: &Path) -> Result<(), Failure> {
    if names_in(path)?.is_empty() {
        return Ok(());
    }
    let expected = "expected a new or empty folder, because nothing is overwritten";
    Err(Failure::Misuse(format!("{path:?}: {expected}")))
}

/// A folder that does not exist has none.
pub(super) fn names_in(path: &Path) -> Result<Vec<String>, Failure> {
    let entries = if_present(fs::read_dir(path)).map_err(failed(path))?.into_iter().flatten();
    entries
        .map(|entry| Ok(entry.map_err(failed(path))?.file_name().to_string_lossy().into_owned()))
        .collect()
}

pub(super) fn is_secret(word: &str) -> bool {
    word.len() >= 12 && word.bytes().all(|byte| byte.is_ascii_graphic())
}

pub(super) fn enrol_token(group: &str) -> String {
    format!("enrol-{group}.token")
}

pub(super) fn next(name: &str) -> String {
    format!("{NEXT}/{name}")
}

pub(super) fn create_folder(path: &Path) -> Result<(), Failure> {
    private::create_folder(path).map_err(failed(path))
}

pub(super) fn read_if_present(path: &Path) -> Result<Option<String>, Failure> {
    path.exists().then(|| text::read(path)).transpose().map_err(failed(path))
}

fn check_size(path: &Path, text: &str) -> Result<(), Failure> {
    let most = bytes_max(path);
    if text.len() as u64 > most {
        return Err(failed(path)(format!(
            "it would have {} bytes: expected at most {most}, so shorten it or the file that it is \
             copied from, and try again",
            text.len()
        )));
    }
    Ok(())
}

/// What every agent or command reads of such a file.
fn bytes_max(path: &Path) -> u64 {
    match path.file_name().and_then(|name| name.to_str()) {
        Some(KEYRING | "wan-keyring") => KEYRING_BYTES_MAX,
        Some(TLS_CA | CLIENT_CERT | "tls.pem" | TOKENS | USERS) => text::CREDENTIALS_BYTES_MAX,
        _ => text::FILE_BYTES_MAX,
    }
}

pub(super) fn set_mode(path: &Path, mode: u32) -> Result<(), Failure> {
    fs::set_permissions(path, Permissions::from_mode(mode)).map_err(failed(path))
}

pub(super) fn refused(error: FileError) -> Failure {
    Failure::Failed(error.to_string())
}

/// A path as one word for a shell.
pub(super) fn quoted(path: &Path) -> String {
    let text = path.to_string_lossy();
    match text.chars().all(|it| it.is_alphanumeric() || "/._-".contains(it)) {
        true => text.into_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

//! The operator's folder: where its files are, and how they are read and written.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use tidings::signatures::FileError;
use tidings::signatures::growth::is_within_limit;
use tidings::signatures::succession::{Latest, compact, latest_certificates};
use tidings_files::{DirectoryLock, if_present, private};
use tidings_server::failure::Failure;
use tidings_server::text;

use super::inventory::{Host, Inventory};

pub(super) const INVENTORY: &str = "setup.toml";
pub(super) const HOSTS: &str = "hosts";
pub(super) const AUTHORITY: &str = "authority";
pub(super) const KEYRING: &str = "keyring";
pub(super) const TLS_CA: &str = "tls-ca.pem";
pub(super) const ENV: &str = "env";
pub(super) const OPERATOR_TOKEN: &str = "operator.token";
pub(super) const RECOVERY_TOKEN: &str = "recovery.token";
pub(super) const METRICS_TOKEN: &str = "metrics.token";
pub(super) const DNS_TOKEN: &str = "dns.token";
pub(super) const REDIS_PASSWORD: &str = "redis.password";
pub(super) const WAN_RULES: &str = "wan-access.hcl";
pub(super) const CLIENT_CERT: &str = "client.pem";
pub(super) const CLIENT_KEY: &str = "client.key";
pub(super) const TLS_KEY: &str = "authority/tls-ca.key";
/// The new secrets during a rotation.
pub(super) const NEXT: &str = "next";
const LOCK: &str = ".lock";

// `tidings authority` finds these two if it runs in that folder.
pub(super) const KEY: &str = "authority/authority.key";
pub(super) const LIST: &str = "authority/authorities.txt";

/// On the host, the agent's group reads these files. Until then their private folder protects them.
pub(super) const SECRET: u32 = 0o640;
pub(super) const PUBLIC: u32 = 0o644;

/// Agents before 0.6 miss the keys beyond this size.
const KEYRING_BYTES_MAX: u64 = 64 * 1024;

/// It is locked, so that two commands do not lose each other's changes.
pub(super) struct Folder {
    root: PathBuf,
    _lock: DirectoryLock,
}

impl Folder {
    pub(super) fn open(typed: &Path) -> Result<(Folder, Inventory), Failure> {
        let root = text::path(typed);
        let file = root.join(INVENTORY);
        if !file.try_exists().map_err(failed(&file))? {
            let text = format!("{root:?}: expected a folder of `tidings setup init`");
            return Err(Failure::Misuse(text));
        }
        let folder = Folder::lock(&root)?;
        let mut inventory = Inventory::parse(&folder.read(INVENTORY)?).map_err(failed(&file))?;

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

    pub(super) fn latest_certificates(
        &self,
        of: &Inventory,
    ) -> Result<BTreeMap<String, Latest>, Failure> {
        let files =
            Vec::from_iter(of.hosts.iter().map(|host| self.of_host(host).join("node.cert")));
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
        self.path(name).exists()
    }

    pub(super) fn lock(root: &Path) -> Result<Folder, Failure> {
        let _lock = DirectoryLock::take(&root.join(LOCK)).map_err(failed(root))?;
        Ok(Folder { root: root.to_owned(), _lock })
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    pub(super) fn read(&self, name: &str) -> Result<String, Failure> {
        text::read(&self.path(name)).map_err(failed(&self.path(name)))
    }

    /// The file of authorities for the hosts. Release 0.5 may have left one that stops its own agents.
    pub(super) fn authorities(&self) -> Result<String, Failure> {
        let text = self.read(LIST)?;
        if is_within_limit(&text) {
            return Ok(text);
        }

        compact(&self.path(LIST)).map_err(refused)?;
        self.read(LIST)
    }

    pub(super) fn secret(&self, name: &str) -> Result<String, Failure> {
        let secret = text::trim(&self.read(name)?).to_owned();
        match secret.len() >= 12 && secret.bytes().all(|it| it.is_ascii_graphic()) {
            true => Ok(secret),
            false => Err(failed(&self.path(name))("expected one word of at least 12 characters")),
        }
    }

    /// During a rotation, the new secret follows the old one.
    pub(super) fn secrets(&self, name: &str) -> Result<Vec<String>, Failure> {
        let next = Some(next(name)).filter(|next| self.has(next));
        [name].into_iter().chain(next.as_deref()).map(|file| self.secret(file)).collect()
    }

    pub(super) fn create_secret(&self, name: &str) -> Result<(), Failure> {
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
        write(&self.path(name), text, 0o600)
    }

    pub(super) fn save(&self, inventory: &Inventory) -> Result<(), Failure> {
        self.write(INVENTORY, &toml::to_string(inventory).map_err(failed(&self.path(INVENTORY)))?)
    }
}

/// A private folder that gets its name only when it is complete. Otherwise it is removed.
pub(super) struct Draft {
    temporary: TempDir,
    target: PathBuf,
}

impl Draft {
    pub(super) fn begin(path: &Path) -> Result<Draft, Failure> {
        let entries = if_present(fs::read_dir(path)).map_err(failed(path))?;
        let target = match entries.map(Iterator::count) {
            None => std::path::absolute(path),
            Some(0) => path.canonicalize(),
            Some(_) => {
                let expected = "expected a new or empty folder, because nothing is overwritten";
                return Err(Failure::Misuse(format!("{path:?}: {expected}")));
            }
        };
        let target = target.map_err(failed(path))?;
        // The user's shell would stay in the folder that this one replaces.
        if std::env::current_dir().is_ok_and(|it| it == target) {
            return Err(Failure::Misuse(format!("{path:?}: expected a folder below this one")));
        }
        let parent = target.parent().unwrap_or(&target);
        create_folder(parent)?;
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

pub(super) fn next(name: &str) -> String {
    format!("{NEXT}/{name}")
}

pub(super) fn create_folder(path: &Path) -> Result<(), Failure> {
    private::create_folder(path).map_err(failed(path))
}

pub(super) fn read_if_present(path: &Path) -> Result<Option<String>, Failure> {
    path.exists().then(|| text::read(path)).transpose().map_err(failed(path))
}

pub(super) fn write(path: &Path, text: &str, mode: u32) -> Result<(), Failure> {
    let most = bytes_max(path);
    if text.len() as u64 > most {
        return Err(failed(path)(format!(
            "it would have {} bytes: expected at most {most}, so shorten it or the file that it is \
             copied from, and try again",
            text.len()
        )));
    }

    tidings_files::replace(path, text.as_bytes()).map_err(failed(path))?;
    set_mode(path, mode)
}

/// What every agent or command reads of such a file.
fn bytes_max(path: &Path) -> u64 {
    match path.file_name().and_then(|name| name.to_str()) {
        Some(KEYRING | "wan-keyring") => KEYRING_BYTES_MAX,
        Some(TLS_CA | CLIENT_CERT | "tls.pem" | "tokens" | "redis-users") => {
            text::CREDENTIALS_BYTES_MAX
        }
        _ => text::FILE_BYTES_MAX,
    }
}

pub(super) fn set_mode(path: &Path, mode: u32) -> Result<(), Failure> {
    fs::set_permissions(path, Permissions::from_mode(mode)).map_err(failed(path))
}

pub(super) fn failed<E: Display>(path: &Path) -> impl FnOnce(E) -> Failure {
    move |error| Failure::Failed(format!("{path:?}: {error}"))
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

//! Checks that the agent can write to the paths in its settings, as its user and under its unit.

use std::path::Path;
use std::process::{Command, Stdio};

use tidings_proto::base::shell::word;
use tidings_server::config::Settings;

use super::sandbox::{Access, Sandbox, resolve};

const DROP_INS: &str = "/etc/systemd/system/tidings.service.d";

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    /// The agent creates it with all folders above it.
    Directory,
    /// The agent appends to it, and creates it if its folder exists.
    Log,
    /// The agent replaces it, by way of another file in its folder.
    Replaced,
}

pub(super) fn check(settings: &Settings, sandbox: &Sandbox) -> Result<(), String> {
    let enrols = !settings.signatures.enrolment.issuers.is_empty();
    let is_stream = |file: &&Path| file.starts_with("/dev") || file.starts_with("/proc/self/fd");

    let data_dir = settings.data_dir.as_deref();
    let audit_log = settings.audit_log.as_deref().filter(|file| !is_stream(file));
    // The check of the data directory covers a certificate in it.
    let certificate = (settings.signatures.certificate.as_deref())
        .filter(|file| enrols && file.parent() != data_dir);

    for (key, path, kind) in [
        ("data_dir", data_dir, Kind::Directory),
        ("audit_log", audit_log, Kind::Log),
        ("certificate", certificate, Kind::Replaced),
    ] {
        let Some(path) = path else { continue };
        let Some(obstacle) = obstacle(&resolve(path), kind, sandbox)? else { continue };

        let action = if path.exists() { "write to" } else { "create" };
        return Err(format!("{key} = {path:?}: the agent cannot {action} it, because {obstacle}"));
    }
    Ok(())
}

/// What keeps the agent from writing there, with its remedy.
fn obstacle(path: &Path, kind: Kind, sandbox: &Sandbox) -> Result<Option<String>, String> {
    let folder = if kind == Kind::Directory { path } else { path.parent().unwrap_or(path) };
    // The agent changes this file or folder first.
    let changed = match kind {
        Kind::Directory => path.ancestors().find(|at| at.exists()).unwrap_or(path),
        Kind::Log if path.exists() => path,
        Kind::Log | Kind::Replaced => folder,
    };

    let (ruled, access) = sandbox.rule_for(path);
    let is_open = match access {
        Access::Bound => return Ok(None),
        Access::Private => {
            return Ok(Some(format!("the unit has its own {ruled:?}: choose a lasting folder")));
        }
        // systemd creates this folder, or takes it over with all that is in it.
        Access::Managed if !can_write(ruled, sandbox)? => {
            kind == Kind::Directory || folder == ruled || folder.exists()
        }
        _ => can_write(changed, sandbox)?,
    };

    let Sandbox { user, group, .. } = sandbox;
    let mut obstacles = Vec::new();
    if !is_open && !folder.exists() {
        let create = format!("install -d -m 700 -o {user} -g {group} {}", quoted(folder));
        obstacles.push(format!("a folder is missing: run `{create}`"));
    } else if !is_open {
        obstacles.push(format!("the user {user} may not change {changed:?}: give it to that user"));
    } else if access != Access::Managed && !folder.exists() && !changed.starts_with(ruled) {
        obstacles.push(format!("the unit names {ruled:?}, which is missing: create it for {user}"));
    }

    if access == Access::ReadOnly {
        // A unit does not start with a missing folder in `ReadWritePaths`.
        let allowed = if is_open && !folder.exists() { changed } else { folder };
        obstacles.push(format!(
            "the unit makes {allowed:?} read-only: add a drop-in with `{}`",
            drop_in(allowed)
        ));
    }
    Ok((!obstacles.is_empty()).then(|| obstacles.join("; and ")))
}

/// The commands that add the drop-in. Each folder has its own, so the present one stays allowed.
fn drop_in(folder: &Path) -> String {
    let folder = folder.to_string_lossy();
    let name = folder.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");

    // A unit splits its lists at spaces, and expands %.
    let value = folder.replace('%', "%%");
    let value = if value.contains(' ') { format!("\"{value}\"") } else { value };
    let line = word(&format!("ReadWritePaths={value}"));
    format!(
        "mkdir -p {DROP_INS} && (echo '[Service]'; echo {line}) > {DROP_INS}/write{name}.conf && \
         systemctl daemon-reload"
    )
}

fn quoted(path: &Path) -> String {
    word(&path.to_string_lossy())
}

/// The kernel answers, so that all groups, the folders above, and read-only mounts count.
fn can_write(path: &Path, sandbox: &Sandbox) -> Result<bool, String> {
    let mut command = Command::new("setpriv");
    command.args(["--reuid", &sandbox.user, "--regid", &sandbox.group, "--init-groups"]);
    command.args(["test", "-w"]).arg(path).stdin(Stdio::null());

    let failed = |why: &str| format!("cannot try {path:?} as {}: setpriv: {why}", sandbox.user);
    let done = command.output().map_err(|error| failed(&error.to_string()))?;
    if !done.status.success() && !done.stderr.is_empty() {
        return Err(failed(String::from_utf8_lossy(&done.stderr).trim()));
    }
    Ok(done.status.success())
}

//! The file in which the agent keeps what was registered over HTTP.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use jiff::Timestamp;
use serde_json::Value;

use super::definition::{CheckDefinition, Definition, Source};
use super::document::Fields;

/// The agent's own file in its data directory.
pub(super) const SAVED_FILE: &str = "services.json";

/// Replaces a file as a whole, readable only for its owner: headers of checks can be secret.
pub(super) fn save(path: &Path, document: &Value) -> io::Result<()> {
    let draft = path.with_extension("new");
    let mut options = fs::File::options();
    let mut file = options.create(true).write(true).truncate(true).mode(0o600).open(&draft)?;
    file.write_all(&serde_json::to_vec_pretty(document)?)?;
    file.sync_all()?;
    fs::rename(&draft, path)
}

/// What was registered over HTTP before the agent restarted.
#[derive(Debug, Default)]
pub(crate) struct Saved {
    pub(super) services: Vec<Definition>,
    /// Checks of the node.
    pub(super) checks: Vec<CheckDefinition>,
    /// Checks of services from files, each with the id of its service.
    pub(super) added_checks: Vec<(String, CheckDefinition)>,
    /// How long ago this was saved; zero if that is unknown.
    pub(super) age: Duration,
    /// The reason, if the node was in maintenance mode.
    pub(super) maintenance: Option<String>,
    /// The services in maintenance mode with their reasons. Some can come from service files.
    pub(super) maintained: BTreeMap<String, String>,
}

impl Saved {
    pub(crate) fn read(data_dir: Option<&Path>) -> Result<Saved, String> {
        let Some(path) = data_dir.map(|dir| dir.join(SAVED_FILE)) else {
            return Ok(Saved::default());
        };
        let saved = match fs::read(&path) {
            Ok(text) => Saved::parse(&text),
            // The node creates the directory, or reports that it cannot.
            Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                Ok(Saved::default())
            }
            Err(error) => Err(format!("unreadable: {error}")),
        };
        saved.map_err(|error| format!("{}: {error}", path.display()))
    }

    fn parse(text: &[u8]) -> Result<Saved, String> {
        let saved = Fields::parse(text)?;
        let services = [saved.objects("services")?, saved.objects("tls_services")?].concat();
        let checks = [saved.objects("checks")?, saved.objects("tls_checks")?].concat();
        let check = |check: &Fields| CheckDefinition::read(check, Source::Http, "", "");
        let added = |it: &Fields| Ok((it.text("ServiceID")?.unwrap_or_default(), check(it)?));
        let saved_at = saved.text("saved_at")?.and_then(|text| text.parse::<Timestamp>().ok());
        Ok(Saved {
            services: services
                .iter()
                .map(|service| Definition::read(service, Source::Http))
                .collect::<Result<_, _>>()?,
            checks: checks.iter().map(check).collect::<Result<_, _>>()?,
            added_checks: saved
                .objects("added_checks")?
                .iter()
                .map(added)
                .collect::<Result<_, String>>()?,
            age: saved_at.and_then(|at| SystemTime::from(at).elapsed().ok()).unwrap_or_default(),
            maintenance: saved.text("maintenance")?,
            maintained: saved.map("maintained")?,
        })
    }
}

//! Services in files: those that users write, and the one in which the agent keeps what was
//! registered over HTTP.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use jiff::Timestamp;
use serde_json::Value;

use super::definition::{CheckDefinition, Definition, Source};
use super::document::Fields;

/// The agent's own file in its data directory.
pub(super) const SAVED_FILE: &str = "services.json";

/// The content of all service files.
#[derive(Debug, Default)]
pub(crate) struct Defined {
    pub(super) services: Vec<Definition>,
    /// Checks of the node.
    pub(super) checks: Vec<CheckDefinition>,
    /// Checks outside their services, each with the id of its service. `read` moves them there.
    separate: Vec<(String, CheckDefinition)>,
}

/// Reads a service file, or all `.json` and `.toml` files of a directory by name. A file is one
/// service, or it has services in `service` and `services` and checks of the node in `check` and
/// `checks`, as in Consul.
pub(crate) fn read(path: &Path, scripts: bool) -> Result<Defined, String> {
    let mut defined = Defined::default();
    for file in files(path).map_err(|error| format!("{}: {error}", path.display()))? {
        let found = read_file(&file, Source::File { scripts })
            .and_then(|found| defined.add(found))
            .map_err(|error| format!("{}: {error}", file.display()))?;
        if !found {
            let file = file.display();
            tracing::warn!("{file} defines no service and no check: the agent ignores this file");
        }
    }
    for (id, check) in std::mem::take(&mut defined.separate) {
        let service = defined.services.iter_mut().find(|known| known.service.id == id);
        let service = service.ok_or_else(|| {
            let place = path.display();
            format!("{place}: check {:?} is for service {id:?}: expected its definition", check.id)
        })?;
        service.checks.push(check);
    }
    let mut ids = BTreeSet::new();
    let mut checks = defined.services.iter().flat_map(|it| &it.checks).chain(&defined.checks);
    if let Some(twice) = checks.find(|check| !ids.insert(&check.id)) {
        let text = format!("{}: check {:?} is defined twice", path.display(), twice.id);
        return Err(format!("{text}: expected a unique ID for each"));
    }
    for Definition { service, checks } in &defined.services {
        let mut record = service.clone();
        record.checks = checks.iter().map(|check| check.record(Default::default())).collect();
        record.check_limits().map_err(|error| format!("{}: {error}", path.display()))?;
    }
    Ok(defined)
}

impl Defined {
    /// Returns whether the file has defined anything.
    fn add(&mut self, file: Defined) -> Result<bool, String> {
        let found =
            !(file.services.is_empty() && file.checks.is_empty() && file.separate.is_empty());
        self.separate.extend(file.separate);
        for definition in file.services {
            let id = &definition.service.id;
            if self.services.iter().any(|known| known.service.id == *id) {
                let text = format!("service {id:?} is defined twice");
                return Err(format!("{text}: expected a unique ID for each"));
            }
            self.services.push(definition);
        }
        self.checks.extend(file.checks);
        Ok(found)
    }
}

fn files(path: &Path) -> io::Result<Vec<PathBuf>> {
    if !fs::metadata(path)?.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let files: io::Result<Vec<PathBuf>> =
        fs::read_dir(path)?.map(|entry| entry.map(|entry| entry.path())).collect();
    let mut files = files?;
    files.retain(|file| file.extension().is_some_and(|e| e == "json" || e == "toml"));
    files.sort();
    Ok(files)
}

fn read_file(path: &Path, source: Source) -> Result<Defined, String> {
    let text = fs::read_to_string(path).map_err(|error| error.to_string())?;
    let document: Value = match path.extension().is_some_and(|extension| extension == "toml") {
        true => toml::from_str(&text).map_err(|error| one_line(&error.to_string()))?,
        false => serde_json::from_str(&text).map_err(|error| error.to_string())?,
    };
    let fields = Fields::of("", document)?;
    let services = [items(&fields, "service")?, items(&fields, "services")?].concat();
    // An empty file is refused, because it can be one that is being written.
    let is_service = fields.is_empty() || SERVICE_FIELDS.iter().any(|name| fields.has(name));
    if services.is_empty() && is_service {
        let services = vec![Definition::read(&fields, source)?];
        return Ok(Defined { services, ..Defined::default() });
    }
    let services = services.iter().map(|service| Definition::read(service, source));
    let mut defined =
        Defined { services: services.collect::<Result<_, _>>()?, ..Defined::default() };
    for fields in [items(&fields, "check")?, items(&fields, "checks")?].concat() {
        let check = outer_check(&fields, source)?;
        match fields.text("ServiceID")? {
            Some(id) => defined.separate.push((id, check)),
            None => defined.checks.push(check),
        }
    }
    Ok(defined)
}

/// Fields of a service that Consul's settings do not have.
const SERVICE_FIELDS: [&str; 6] = ["Name", "ID", "Port", "Tags", "Address", "Meta"];

/// One object or a list of them.
fn items(fields: &Fields, name: &str) -> Result<Vec<Fields>, String> {
    match fields.is_list(name) {
        true => fields.objects(name),
        false => Ok(fields.object(name)?.into_iter().collect()),
    }
}

/// A check outside the definition of a service.
fn outer_check(fields: &Fields, source: Source) -> Result<CheckDefinition, String> {
    let name = match fields.text("Name")? {
        Some(name) => Some(name),
        None => fields.text("ID")?,
    };
    let name = name.ok_or_else(|| fields.refuse("Name", "the name of the check"))?;
    CheckDefinition::read(fields, source, &name, &name)
}

fn one_line(text: &str) -> String {
    text.lines().map(str::trim).filter(|line| !line.is_empty()).collect::<Vec<_>>().join("; ")
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_hold_one_service_or_several_and_errors_name_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(dir.path().join(name), text).unwrap();
        write("a.json", r#"{"service": {"name": "a"}}"#);
        write("b.toml", "[[services]]\nname = \"b\"\n[[services]]\nname = \"c\"\nport = 80\n");
        write("d.json", r#"{"Name": "d", "Check": {"Args": ["true"], "Interval": "1s"}}"#);
        write("notes.txt", "not a service");
        write("node.json", r#"{"check": {"name": "disk", "ttl": "1m"}, "checks": []}"#);
        write("of-a.json", r#"{"check": {"id": "a1", "service_id": "a", "ttl": "1m"}}"#);
        write("consul.json", r#"{"datacenter": "dc1", "ports": {"dns": 53}}"#);
        let names = |found: Defined| -> Vec<String> {
            let services = found.services.into_iter().map(|definition| definition.service.name);
            services.chain(found.checks.into_iter().map(|check| check.id)).collect()
        };
        assert_eq!(names(read(dir.path(), true).unwrap()), ["a", "b", "c", "d", "disk"]);
        assert_eq!(read(dir.path(), true).unwrap().services[0].checks[0].id, "a1");
        let refused = read(dir.path(), false).unwrap_err();
        assert!(refused.contains("d.json") && refused.contains("scripts = true"), "{refused}");
        write("e.json", r#"{"name": "a"}"#);
        assert!(read(dir.path(), true).unwrap_err().contains("defined twice"));
        write("e.json", &format!(r#"{{"name": "{}"}}"#, "n".repeat(200)));
        assert!(read(dir.path(), true).unwrap_err().contains("a name of 1 to 128 bytes"));
        for unusable in ["{}", r#"{"port": 80, "check": {"ttl": "1m"}}"#] {
            write("e.json", unusable);
            assert!(read(dir.path(), true).unwrap_err().contains("e.json: Name is missing"));
        }
    }
}

//! Reads the services that users define in files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use super::definition::{CheckDefinition, Definition, Source, admit};
use crate::config::{Settings, consul};
use crate::document::formats::{self, Content};
use crate::document::{Fields, Origin};
use crate::failure::Failure;
use crate::memory::FreeMemory;

/// The content of all service files.
#[derive(Debug, Default)]
pub struct Defined {
    pub(super) services: BTreeMap<String, Definition>,
    /// Checks of the node.
    pub(super) checks: Vec<CheckDefinition>,
    pub warnings: Vec<Warning>,
    /// What stops an agent. Reading continues after it, so that all can be listed.
    errors: Vec<String>,
    /// The fields that are not understood. They fail a reload, but no start, because that would
    /// take all services of the host away.
    pub(super) flaws: Vec<String>,
    /// The file of each service and of each check, by id.
    service_files: BTreeMap<String, PathBuf>,
    check_files: BTreeMap<String, PathBuf>,
}

/// Something that a file says and that the agent does not use as it is written.
#[derive(Clone, Debug)]
pub struct Warning {
    pub(crate) file: PathBuf,
    pub(crate) text: String,
    /// Whether it only says that the file has other things than services, as Consul's settings are.
    pub about_settings: bool,
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let file = self.file.display().to_string().replace(char::is_control, "?");
        write!(f, "{file}{} {}", if self.about_settings { "" } else { ":" }, self.text)
    }
}

/// Reads a service file, or all those of a directory. A file is one service, or it has services in
/// `service` and `services` and checks in `check` and `checks`, as in Consul.
pub fn read(path: &Path, scripts: bool) -> Result<Defined, String> {
    let files = list(path).map_err(|error| format!("{}: {error}", path.display()))?;
    let defined = read_all(files, &[path.to_owned()], scripts);
    defined.errors.first().cloned().map_or(Ok(defined), Err)
}

/// As [`read`], for a reload.
pub fn reread(path: &Path, scripts: bool) -> Result<Defined, String> {
    let defined = read(path, scripts)?;
    defined.flaws.first().cloned().map_or(Ok(defined), Err)
}

/// Reads files as a reload would, and returns all errors. `named` are the paths that the user gave.
pub fn examine(files: Vec<PathBuf>, named: &[PathBuf], scripts: bool) -> (Defined, Vec<String>) {
    let mut defined = read_all(files, named, scripts);
    let errors = defined.errors.drain(..).chain(defined.flaws.drain(..)).collect();
    (defined, errors)
}

fn read_all(files: Vec<PathBuf>, named: &[PathBuf], scripts: bool) -> Defined {
    let (mut defined, mut free) = (Defined::default(), FreeMemory::default());
    let (mut outer_checks, mut flawed) = (Vec::new(), Vec::new());
    for path in files {
        let file = File { path, scripts };
        if is_misnamed(&file.path) && !named.contains(&file.path) {
            let text = "expected a name that ends in .json, .toml or .hcl; this file is ignored";
            defined.warnings.push(file.warning(text.to_owned()));
            continue;
        }

        let found = formats::read(&file.path, &mut free).and_then(|content| file.parse(content));
        let found = defined.judge(&file, found).unwrap_or_default();
        defined.warnings.extend(found.warnings);
        defined.flaws.extend(found.flaws.into_iter().map(|flaw| file.warning(flaw).to_string()));
        for definition in found.services {
            let added = defined.add_service(&file.path, definition);
            defined.judge(&file, added);
        }
        flawed.extend(found.flawed);
        outer_checks.push((file, found.checks));
    }

    // A check can belong to a service of a later file.
    for (file, checks) in outer_checks {
        for (service, check) in checks {
            let added = defined.add_check(&file, service, check);
            defined.judge(&file, added);
        }
    }

    // The flaw may be a misspelt check, without which a dead service would pass.
    for id in flawed {
        if let Some(unchecked) = defined.services.get_mut(&id).filter(|it| it.checks.is_empty()) {
            unchecked.checks.push(CheckDefinition::for_unknown_field(&id));
        }
    }
    defined
}

/// The file itself, or those of a directory that are meant to define services, by name.
pub fn list(path: &Path) -> io::Result<Vec<PathBuf>> {
    if !fs::metadata(path)?.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let files: io::Result<BTreeSet<PathBuf>> =
        fs::read_dir(path)?.map(|entry| entry.map(|entry| entry.path())).collect();
    Ok(files?.into_iter().filter(|file| has_format(file) || is_misnamed(file)).collect())
}

fn has_format(file: &Path) -> bool {
    ["json", "toml", "hcl"].contains(&formats::extension(file).as_str())
}

/// Whether a file only gets a warning: YAML, or a file to whose name an editor has added `.txt`.
fn is_misnamed(file: &Path) -> bool {
    match formats::extension(file).as_str() {
        "txt" => has_format(&file.with_extension("")),
        extension => extension == "yaml" || extension == "yml",
    }
}

struct File {
    path: PathBuf,
    scripts: bool,
}

/// What one file defines.
#[derive(Default)]
struct Found {
    services: Vec<Definition>,
    /// Checks outside the definition of a service, each with the id of its service if it has one.
    checks: Vec<(Option<String>, CheckDefinition)>,
    warnings: Vec<Warning>,
    flaws: Vec<String>,
    /// The ids of the services that these may concern.
    flawed: Vec<String>,
}

impl Found {
    fn add_service(&mut self, fields: &Fields, source: Source) -> Result<(), String> {
        let (definition, flaws) = (Definition::read(fields, source)?, fields.take_flaws());
        self.flawed.extend((!flaws.is_empty()).then(|| definition.service.id.clone()));
        self.flaws.extend(flaws);
        self.services.push(definition);
        Ok(())
    }
}

impl Defined {
    /// The services and checks in the files that the settings name.
    pub fn of(
        settings: &Settings,
        read: impl FnOnce(&Path, bool) -> Result<Defined, String>,
    ) -> Result<Defined, Failure> {
        let Some(path) = &settings.services else { return Ok(Defined::default()) };
        read(path, settings.scripts).map_err(Failure::Misuse)
    }

    pub fn services(&self) -> impl Iterator<Item = &tidings::Service> {
        self.services.values().map(|definition| &definition.service)
    }

    /// The numbers of services and of checks.
    pub fn counts(&self) -> (usize, usize) {
        (self.services.len(), self.check_files.len())
    }

    fn judge<T>(&mut self, file: &File, result: Result<T, String>) -> Option<T> {
        result.map_err(|fault| self.errors.push(file.warning(fault).to_string())).ok()
    }

    fn add_service(&mut self, file: &Path, definition: Definition) -> Result<(), String> {
        let id = definition.service.id.clone();
        if let Some(first) = self.service_files.get(&id) {
            return Err(twice("service", &id, first));
        }
        let mut own = BTreeSet::new();
        for check in &definition.checks {
            let first = self.check_files.get(&check.id).map(PathBuf::as_path);
            if let Some(first) = first.or((!own.insert(&check.id)).then_some(file)) {
                return Err(twice("check", &check.id, first));
            }
        }
        check_limits(&definition)?;
        self.check_files.extend(own.into_iter().map(|check| (check.clone(), file.to_owned())));
        self.service_files.insert(id.clone(), file.to_owned());
        self.services.insert(id, definition);
        Ok(())
    }

    fn add_check(
        &mut self,
        file: &File,
        service: Option<String>,
        check: CheckDefinition,
    ) -> Result<(), String> {
        let id = check.id.clone();
        if let Some(first) = self.check_files.get(&id) {
            return Err(twice("check", &id, first));
        }
        match service {
            None => self.checks.push(check),
            Some(service) => {
                let missing =
                    || format!("check {id:?} is for service {service:?}: expected its definition");
                let definition = self.services.get_mut(&service).ok_or_else(missing)?;
                definition.checks.push(check);
                check_limits(definition).inspect_err(|_| drop(definition.checks.pop()))?;
            }
        }
        self.check_files.insert(id, file.path.clone());
        Ok(())
    }
}

impl File {
    fn parse(&self, content: Content) -> Result<Found, String> {
        if content.only_comments {
            return Ok(Found::default());
        }
        let source = Source::File { scripts: self.scripts };
        let fields = Fields::typed(content.document, Origin::Typed)?;
        for path in &content.repeated {
            fields.note(format!("{path} occurs more than once: only the last one counts"));
        }
        let mut services = fields.objects("service")?;
        services.extend(fields.objects("services")?);
        // An empty file is refused, because it can be one that is being written.
        let is_service = fields.is_empty() || SERVICE_FIELDS.iter().any(|name| fields.has(name));
        let mut found = Found::default();
        if services.is_empty() && is_service {
            found.add_service(&fields, source)?;
        } else {
            for service in services {
                found.add_service(&service, source)?;
            }
            for check in [fields.objects("check")?, fields.objects("checks")?].concat() {
                found.checks.push(outer_check(&check, source)?);
            }
            found.flaws.extend(fields.take_flaws());
            let ignored = self.other_fields(&fields, &mut found);
            found.warnings.extend(ignored);
        }
        found.warnings.extend(fields.warnings().into_iter().map(|text| self.warning(text)));
        Ok(found)
    }

    /// Warns of the settings that a file has besides services and checks. Any other block is a flaw.
    fn other_fields(&self, fields: &Fields, found: &mut Found) -> Option<Warning> {
        let mut others = Vec::new();
        for name in fields.unused() {
            match fields.is_block(&name) && !consul::is_setting(&name) {
                true => fields.note_flaw(fields.unknown(&name)),
                false => others.push(name),
            }
        }
        if let flaws @ [_, ..] = &fields.take_flaws()[..] {
            found.flaws.extend_from_slice(flaws);
            found.flawed = found.services.iter().map(|it| it.service.id.clone()).collect();
        }
        if others.len() > NAMED_MAX {
            others.splice(NAMED_MAX.., [format!("{} more", others.len() - NAMED_MAX)]);
        }
        let others = others.join(", ");
        let text = match (found.services.is_empty() && found.checks.is_empty(), others.is_empty()) {
            (false, true) => return None,
            (false, false) => {
                format!("has more than services and checks: the agent ignores {others}")
            }
            (true, true) => "defines no service and no check".to_owned(),
            (true, false) => format!("defines no service and no check: the agent ignores {others}"),
        };
        Some(Warning { about_settings: true, ..self.warning(text) })
    }

    fn warning(&self, text: String) -> Warning {
        Warning { file: self.path.clone(), text, about_settings: false }
    }
}

/// A check outside the definition of a service, and the id of its service.
fn outer_check(
    fields: &Fields,
    source: Source,
) -> Result<(Option<String>, CheckDefinition), String> {
    let name = match fields.word("Name")? {
        Some(name) => Some(name),
        None => fields.word("ID")?,
    };
    let name = name.ok_or_else(|| fields.refuse("Name", "the name of the check"))?;
    let has_id = fields.is_set("ID") || fields.is_set("CheckID");
    let id = if has_id { None } else { fields.word("Name")? };
    let (service, id) = (fields.word("ServiceID")?, id.as_ref().unwrap_or(&name));
    Ok((service, CheckDefinition::read(fields, source, id, &name)?))
}

fn check_limits(Definition { service, checks }: &Definition) -> Result<(), String> {
    let records = checks.iter().map(|check| check.record(Default::default()));
    admit(service, records).map_err(|error| error.to_string())
}

fn twice(what: &str, id: &str, other: &Path) -> String {
    let other = other.file_name().unwrap_or_default();
    format!("{what} {id:?} is defined twice, also in {other:?}: expected a unique ID for each")
}

/// Fields of a service that Consul's settings do not have.
const SERVICE_FIELDS: [&str; 6] = ["Name", "ID", "Port", "Tags", "Address", "Meta"];
/// Ignored settings that one warning names.
const NAMED_MAX: usize = 20;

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
            let services = found.services.into_values().map(|definition| definition.service.name);
            services.chain(found.checks.into_iter().map(|check| check.id)).collect()
        };
        assert_eq!(names(read(dir.path(), true).unwrap()), ["a", "b", "c", "d", "disk"]);
        assert_eq!(read(dir.path(), true).unwrap().services["a"].checks[0].id, "a1");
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

//! `tidings validate`: checks settings files, service files and the configuration of a Consul agent.

use std::path::{Path, PathBuf};

use serde::Serialize;
use serde_json::Value;
use tidings_server::config::consul::{self, Outcome, Verdict};
use tidings_server::config::{self, Loaded, Settings};
use tidings_server::document::formats::read_document;
use tidings_server::failure::{Failure, print_error};
use tidings_server::tls::Tls;
use tidings_server::{checks, enrolment, os, text};

use super::daemon::Daemon;
use super::output::{counted, plain, print, print_json, print_line, to_json};

const SERF_ADVICE: &str = "event_handlers is a setting of Serf, whose files an agent does not read: \
    write a [[handlers]] table for each in the settings file (docs/guides/events.md#coming-from-serf)";

#[derive(clap::Args, Debug)]
#[command(after_help = "\
    Exits with 1 after any error or warning, except warnings about a tag's name or an \
    unexpanded path. Only errors keep an agent from starting.\n\n\
    For a settings file, it also checks the TIDINGS_* variables and the files that the settings \
    name. It does not check whether addresses are free, the data directory opens, or the tags \
    fit their limit.\n\n\
    For a configuration of Consul, it prints a settings file, whose comments say what became of \
    each of Consul's settings. Keys, tokens and cloud credentials are never printed.")]
pub(crate) struct Flags {
    /// A settings file, a service file, a configuration file of Consul, or a directory of them.
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Default, Serialize)]
struct Report {
    /// What stops an agent from starting.
    errors: Vec<String>,
    /// What an agent would not use as it is written.
    warnings: Vec<String>,
    /// How many of the warnings are about lines that may well be meant, and so fail no file.
    #[serde(skip)]
    slips: usize,
    /// What was checked, and what it needs.
    notes: Vec<String>,
    /// What each setting of Consul becomes.
    consul: Vec<Verdict>,
    /// The settings file that results from those.
    settings: Option<String>,
}

/// Checks a `setup.toml`. `setup` uses this command itself, so the caller supplies that.
type CheckSetup = fn(&Path, &Daemon) -> Result<(), String>;

pub(crate) fn run(flags: &Flags, daemon: &Daemon, check_setup: CheckSetup) -> Result<(), Failure> {
    let mut report = Report::default();
    let (mut settings, mut others) = (Vec::new(), Vec::new());
    for path in flags.paths.iter().map(text::path) {
        for file in report.list(&path) {
            if is_of_setup(&file) {
                report.note_setup(&file, check_setup(&file, daemon));
                continue;
            }

            let is_of_serf = has_serf_handlers(&file);
            report.errors.extend(is_of_serf.then(|| format!("{}: {SERF_ADVICE}", file.display())));
            if is_settings_file(&file) {
                settings.push(file);
            } else if !is_of_serf {
                others.push(file);
            }
        }
    }
    settings.iter().for_each(|file| report.check_settings(file, daemon));
    if !others.is_empty() {
        report.check_others(others, &flags.paths);
    }
    if flags.json { print_json(&to_json(&report)?) } else { report.print() }?;
    match (report.errors.len(), report.warnings.len()) {
        (0, warnings) if warnings == report.slips => Ok(()),
        (errors, warnings) => {
            let (errors, warnings) = (counted(errors, "error"), counted(warnings, "warning"));
            Err(Failure::Failed(format!("{errors} and {warnings}")))
        }
    }
}

/// What would stop an agent with this settings file from starting.
pub(crate) fn errors_of(settings: &Path, daemon: &Daemon) -> Vec<String> {
    let mut report = Report::default();
    report.check_settings(settings, daemon);
    report.errors
}

impl Report {
    fn list(&mut self, path: &Path) -> Vec<PathBuf> {
        let files = checks::service_files(path).unwrap_or_else(|error| {
            self.errors.push(format!("{}: {error}", path.display()));
            Vec::new()
        });
        if files.is_empty() && path.is_dir() {
            self.notes.push(format!("{}: no .toml, .json or .hcl file", path.display()));
        }
        files
    }

    fn note_setup(&mut self, file: &Path, checked: Result<(), String>) {
        self.errors.extend(checked.err().map(|why| format!("{}: {why}", file.display())));
        self.notes.push(format!("{}: the hosts of a cluster, for `tidings setup`", file.display()));
    }

    /// Checks a settings file, and the files that it names.
    fn check_settings(&mut self, file: &Path, daemon: &Daemon) {
        let (loaded, failures) = config::examine(file);
        self.errors.extend(failures.iter().map(ToString::to_string));
        self.warnings.extend(loaded.doubts());
        self.slips += loaded.slips.len();
        self.notes.push(format!("{}: settings of an agent", file.display()));
        let refused = [(daemon.check_http)(&loaded).err(), keyring_fault(&loaded)];
        if let Ok(Some(warning)) = Tls::check(&loaded) {
            self.warnings.push(warning);
            self.slips += 1;
        }

        let will_enrol = enrolment::check(&loaded.settings);
        let needs_certificate = matches!(will_enrol, Ok(false));
        self.errors.extend(will_enrol.err().map(|failure| failure.to_string()));
        let signing_fault = needs_certificate.then(|| signing_fault(&loaded.settings)).flatten();
        self.errors.extend(signing_fault.clone());
        self.errors.extend(refused.iter().flatten().map(ToString::to_string));
        let Some(path) = &loaded.settings.services else { return };
        let files = self.list(path);
        let (defined, errors) =
            checks::examine_files(files, std::slice::from_ref(path), loaded.settings.scripts);
        self.errors.extend(errors);
        if needs_certificate && signing_fault.is_none() {
            let checked = checks::check_services(&loaded.settings.signatures, defined.services());
            self.errors.extend(checked.err().map(|unlisted| unlisted.to_string()));
        }
        self.warnings.extend(defined.warnings.iter().map(ToString::to_string));
        self.notes.push(format!("{}: {}", path.display(), summary(defined.counts())));
    }

    /// Checks service files, which may also hold the settings of Consul.
    fn check_others(&mut self, files: Vec<PathBuf>, named: &[PathBuf]) {
        let read = |file: &PathBuf| Some((file.clone(), read_document(file).ok()?));
        // The check of the services reports the files that cannot be read.
        let mut documents: Vec<(PathBuf, Value)> = files.iter().filter_map(read).collect();
        documents.retain(|(_, document)| !is_one_service(document));
        let is_consul = documents.iter().any(|(_, document)| consul::has_settings(document));
        let is_empty = |file: &PathBuf| {
            let is_empty = |it: &Value| it.as_object().is_some_and(|it| it.is_empty());
            documents.iter().any(|(known, document)| known == file && is_empty(document))
        };
        // Consul's packages install files that hold only comments.
        let files: Vec<PathBuf> =
            files.into_iter().filter(|it| !is_consul || !is_empty(it)).collect();
        let (without_scripts, _) = checks::examine_files(files.clone(), named, false);
        let (defined, errors) = checks::examine_files(files, named, true);
        self.errors.extend(errors);
        let warnings = defined.warnings.iter().filter(|it| !(is_consul && it.about_settings));
        self.warnings.extend(warnings.map(ToString::to_string));
        self.notes.push(summary(defined.counts()));
        if without_scripts.counts() != defined.counts() {
            self.notes.push("some checks run programs, which needs `scripts = true`".to_owned());
        }
        if is_consul {
            self.translate(&documents);
        }
    }

    fn translate(&mut self, documents: &[(PathBuf, Value)]) {
        let (verdicts, settings) = consul::translate(documents);
        for verdict in &verdicts {
            let problem = format!("{}: {}", verdict.file, sentence(verdict));
            match verdict.outcome {
                Outcome::Invalid => self.errors.push(problem),
                Outcome::NotSupported => self.warnings.push(problem),
                Outcome::Becomes | Outcome::NotNeeded => {}
            }
        }
        let keyring = consul::KEYRING;
        self.notes
            .push(format!("run `tidings keyring add {keyring}` once, and copy it to every host"));
        self.notes.extend(limits_of_move(&settings));
        (self.consul, self.settings) = (verdicts, Some(settings));
    }

    /// Problems go to standard error. For Consul's configuration, the output is a settings file.
    fn print(&self) -> Result<(), Failure> {
        let mut file = None;
        for verdict in &self.consul {
            if file.replace(&verdict.file) != Some(&verdict.file) {
                print_line(&plain(&format!("# {}", verdict.file)))?;
            }
            print_line(&plain(&format!("#   {}", sentence(verdict))))?;
        }
        let comment = if self.settings.is_some() { "# " } else { "" };
        self.notes.iter().try_for_each(|note| print_line(&plain(&format!("{comment}{note}"))))?;
        if let Some(settings) = &self.settings {
            print(format!("\n{settings}").as_bytes())?;
        }
        self.errors.iter().for_each(|error| print_error(&plain(&format!("error: {error}"))));
        self.warnings.iter().for_each(|it| print_error(&plain(&format!("warning: {it}"))));
        Ok(())
    }
}

/// What no setting of Consul shows, but a move has to plan for.
fn limits_of_move(settings: &str) -> impl Iterator<Item = String> {
    let has = |key: &str| settings.lines().any(|line| line.starts_with(key));
    let limits = [
        (
            true,
            "no key or lock passes between Consul and Tidings: pause the writers of keys, and stop \
            the holders of locks, until all hosts have moved",
        ),
        (
            has("acl_default_policy"),
            "there is no acl/login: auth methods and workload identities fail, \
            and Nomad's templates read only the keys that need no token",
        ),
        (
            has("wan"),
            "Tidings cannot federate with Consul: requests between a moved datacenter and the \
            others fail until all have moved",
        ),
        (
            has("wan") && has("acl_default_policy"),
            "other sites see nothing of this one until you create \
            the policy wan-access (docs/guides/sites.md)",
        ),
    ];
    limits.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned())
}

fn sentence(Verdict { setting, outcome, text, .. }: &Verdict) -> String {
    match outcome {
        Outcome::Becomes => format!("{setting} becomes {text}"),
        Outcome::NotNeeded => format!("{setting} is not needed: {text}"),
        Outcome::NotSupported => format!("{setting} is not supported: {text}"),
        Outcome::Invalid => format!("{setting} is invalid: {text}"),
    }
}

fn summary((services, checks): (usize, usize)) -> String {
    format!("{} and {}", counted(services, "service"), counted(checks, "check"))
}

fn keyring_fault(loaded: &Loaded) -> Option<Failure> {
    let path = loaded.settings.keyring.as_ref()?;
    let fault = tidings::keyring::count_keys(path).err()?;
    let expected = format!("a usable keyring ({fault})");
    Some(loaded.refuse("keyring", &config::existing_path(path), &expected))
}

fn signing_fault(Settings { signatures, name, gossip, .. }: &Settings) -> Option<String> {
    Some(signatures.signing()?.check_for(name, gossip, os::unix_ms()).err()?.to_string())
}

/// Settings are TOML under any name, and have none of the fields that only service files have.
fn is_settings_file(file: &Path) -> bool {
    let extension = text::word(&file.extension().unwrap_or_default().to_string_lossy());
    if ["json", "hcl"].contains(&extension.as_str()) {
        return false;
    }
    // The check of the settings reports a file that cannot be read, with its line.
    let Ok(content) = text::read(file) else { return true };
    let Ok(table) = content.parse::<toml::Table>() else {
        return !content.trim_start().starts_with('{');
    };
    !table.iter().any(|(key, value)| match text::word(key).as_str() {
        "service" | "check" | "checks" | "id" | "port" | "address" | "meta" => true,
        "services" => !value.is_str(),
        "tags" => value.is_array(),
        _ => false,
    })
}

/// No setting of an agent is called `hosts`.
fn is_of_setup(file: &Path) -> bool {
    let table = text::read(file).ok().and_then(|content| content.parse::<toml::Table>().ok());
    table.is_some_and(|table| table.contains_key("version") && table.contains_key("hosts"))
}

fn has_serf_handlers(file: &Path) -> bool {
    let Ok(Value::Object(document)) = read_document(file) else { return false };
    document.keys().any(|key| text::word(key) == "event_handlers")
}

/// Whether the fields of a service are at the top of a file. Consul has no such settings.
fn is_one_service(document: &Value) -> bool {
    let mut keys = document.as_object().into_iter().flatten().map(|(key, _)| text::word(key));
    keys.any(|key| key == "name" || key == "id")
}

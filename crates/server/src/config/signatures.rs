//! The settings for signatures, certificates, protected keyspaces and enrolment.

use std::path::{Path, PathBuf};

use tidings::signatures::{Signatures, Signing};
use tidings_proto::limits::{KEYSPACE_BYTES_MAX, PROTECTED_MAX};
use tidings_proto::signed::Authorship;

use super::following::Following;
use super::table::{BOOLEAN_EXPECTED, Setting, secret_file, setting};
use super::{Loaded, Origin, Settings};
use crate::failure::Failure;
use crate::text;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct SignatureSettings {
    pub mode: Signatures,
    pub certificate: Option<PathBuf>,
    pub authorities: Option<PathBuf>,
    /// In order, and each only once.
    pub protected: Vec<String>,
    pub issuer_groups: Option<PathBuf>,
    pub enrolment: EnrolmentSettings,
}

/// A change of these needs a restart, but their files are read at each use.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct EnrolmentSettings {
    pub issuer_key: Option<PathBuf>,
    /// `HOST:PORT` of each agent that this one asks for its certificates.
    pub issuers: Vec<String>,
    pub token_file: Option<PathBuf>,
    pub succession: Option<PathBuf>,
    pub gets_secrets: bool,
    /// It follows from `succession` and other settings.
    pub following: Option<Following>,
}

impl SignatureSettings {
    pub fn is_on(&self) -> bool {
        self.mode != Signatures::Off
    }

    /// `None` if signatures are off.
    pub fn signing(&self) -> Option<Signing> {
        let (certificate, authorities) = (self.certificate.as_ref()?, self.authorities.as_ref()?);
        let signing = self.is_on().then(|| Signing::new(self.mode, certificate, authorities))?;
        Some(self.protected.iter().fold(signing, Signing::protect))
    }

    /// What is doubtful in the file of authorities.
    pub fn warnings(&self) -> Vec<String> {
        self.signing().map(|signing| signing.warnings()).unwrap_or_default()
    }
}

pub(super) fn rows() -> [Setting; 10] {
    [
        setting("signatures", Some("--signatures"), "off, warn or require", read_mode, |s| {
            s.signatures.mode.to_string()
        }),
        setting("certificate", Some("--certificate"), CERTIFICATE, read_certificate, |s| {
            shown(s.signatures.certificate.as_deref())
        }),
        setting("authorities", Some("--authorities"), AUTHORITIES, read_authorities, |s| {
            shown(s.signatures.authorities.as_deref())
        }),
        setting("protected_keyspaces", Some("--protect"), PROTECTED, read_protected, |s| {
            s.signatures.protected.join(",")
        }),
        setting("issuer_key", None, ISSUER_KEY, read_issuer_key, |s| {
            shown(s.signatures.enrolment.issuer_key.as_deref())
        }),
        setting("issuer_groups", None, OF_SETUP, read_issuer_groups, |s| {
            shown(s.signatures.issuer_groups.as_deref())
        }),
        setting("enrol", None, ISSUERS, read_issuers, |s| {
            let urls = s.signatures.enrolment.issuers.iter().map(|addr| format!("https://{addr}"));
            urls.collect::<Vec<_>>().join(",")
        }),
        setting("enrol_token_file", None, TOKEN_FILE, read_token_file, |s| {
            match s.signatures.enrolment.token_file.as_deref() {
                // It may be the token itself.
                Some(path) if !path.exists() => "(no such file)".to_owned(),
                path => shown(path),
            }
        }),
        setting("enrol_succession", None, OF_SETUP, read_succession, |s| {
            shown(s.signatures.enrolment.succession.as_deref())
        }),
        setting("enrol_secrets", None, BOOLEAN_EXPECTED, read_gets_secrets, |s| {
            s.signatures.enrolment.gets_secrets.to_string()
        }),
    ]
}

/// Checks the settings against each other. It reads no file.
pub(super) fn check(loaded: &Loaded) -> Result<(), Failure> {
    let Settings { signatures, keyring, .. } = &loaded.settings;
    let expected = match signatures {
        SignatureSettings { mode: Signatures::Off, protected, .. } if !protected.is_empty() => {
            let expected = "--signatures warn or require as well: only a signature protects keys";
            return Err(loaded.refuse("protected_keyspaces", &protected.join(","), expected));
        }
        SignatureSettings { mode: Signatures::Off, .. } => return Ok(()),
        SignatureSettings { certificate: None, .. } => {
            "--certificate FILE as well, which `tidings authority issue NAME` makes"
        }
        SignatureSettings { authorities: None, .. } => {
            "--authorities FILE as well, which `tidings authority init` makes"
        }
        _ if keyring.is_none() => "--keyring FILE as well, which `tidings keyring add FILE` makes",
        _ if signatures.enrolment.issuers.is_empty() => return Ok(()),
        _ if loaded.settings.tls.ca_file.is_none() => {
            "tls_ca_file as well, with which `enrol` verifies the issuers"
        }
        _ if signatures.enrolment.token_file.is_none() => "enrol_token_file as well, for `enrol`",
        _ => return Ok(()),
    };
    Err(loaded.refuse("signatures", signatures.mode.as_str(), expected))
}

/// A certificate without a mode looks like protection, and is none. The files may add warnings.
pub(super) fn warning(loaded: &Loaded) -> impl Iterator<Item = String> {
    let is_unused = loaded.settings.signatures.certificate.is_some()
        && loaded.origin("signatures") == Origin::Default;
    let advice = "the certificate is not used: set signatures to warn or require";
    let unused = is_unused.then(|| format!("{}: {advice}", loaded.origin("certificate")));
    unused.into_iter().chain(loaded.settings.signatures.warnings())
}

fn shown(path: Option<&Path>) -> String {
    path.map_or_else(String::new, |path| path.display().to_string())
}

fn read_mode(settings: &mut Settings, text: &str) -> Option<()> {
    settings.signatures.mode = text.parse().ok()?;
    Some(())
}

fn read_certificate(settings: &mut Settings, text: &str) -> Option<()> {
    settings.signatures.certificate = Some(secret_file(text)?);
    Some(())
}

fn read_authorities(settings: &mut Settings, text: &str) -> Option<()> {
    settings.signatures.authorities = Some(secret_file(text)?);
    Some(())
}

fn read_protected(settings: &mut Settings, text: &str) -> Option<()> {
    let names = text.split(',').map(text::trim).filter(|name| !name.is_empty());
    let mut names: Vec<String> = names.map(str::to_owned).collect();
    names.sort_unstable();
    names.dedup();
    let is_possible = |name: &String| {
        name.len() <= KEYSPACE_BYTES_MAX && Authorship::of(name) == Some(Authorship::Publishers)
    };
    let fits = names.len() <= PROTECTED_MAX && names.iter().all(is_possible);
    settings.signatures.protected = fits.then_some(names)?;
    Some(())
}

fn read_issuer_key(settings: &mut Settings, text: &str) -> Option<()> {
    settings.signatures.enrolment.issuer_key = Some(secret_file(text)?);
    Some(())
}

fn read_issuer_groups(settings: &mut Settings, text: &str) -> Option<()> {
    settings.signatures.issuer_groups = Some(secret_file(text)?);
    Some(())
}

fn read_succession(settings: &mut Settings, text: &str) -> Option<()> {
    settings.signatures.enrolment.succession = Some(secret_file(text)?);
    Some(())
}

fn read_gets_secrets(settings: &mut Settings, text: &str) -> Option<()> {
    settings.signatures.enrolment.gets_secrets = text.parse().ok()?;
    Some(())
}

fn read_token_file(settings: &mut Settings, text: &str) -> Option<()> {
    settings.signatures.enrolment.token_file = Some(secret_file(text)?);
    Some(())
}

fn read_issuers(settings: &mut Settings, text: &str) -> Option<()> {
    let addr = |text: &str| {
        let url = url::Url::parse(text).ok()?;
        let addr = format!("{}:{}", url.host_str()?, url.port_or_known_default()?);
        // This refuses another scheme, and a user, a path or a query.
        (url::Url::parse(&format!("https://{addr}")).ok()? == url).then_some(addr)
    };
    let urls = text.split(',').map(text::trim).filter(|url| !url.is_empty());
    settings.signatures.enrolment.issuers = urls.map(addr).collect::<Option<_>>()?;
    Some(())
}

const ISSUER_KEY: &str = "the path of a file that `tidings authority delegate NAME` makes";
const OF_SETUP: &str = "the path of a file that `tidings setup apply` writes for groups";
const ISSUERS: &str = "the addresses of issuers, each as https://HOST:PORT";
const TOKEN_FILE: &str = "the path of a file that holds one token";
const CERTIFICATE: &str = "the path of a file that `tidings authority issue NAME` makes";
const AUTHORITIES: &str = "the path of a file that `tidings authority init` makes";
const PROTECTED: &str =
    "up to 64 names of keyspaces without a leading dot, other than flags and external-services";

//! The settings for TLS, policies, Redis users and the audit log.

use std::fmt;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use tidings::signatures::Signatures;

use super::table::{
    BOOLEAN_EXPECTED, REDIS_EXPECTED, Setting, listens_or_off, secret_file, setting, show_port,
};
use super::{Loaded, Settings, existing_path};
use crate::failure::Failure;

/// The files of both TLS ports, in PEM format.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TlsSettings {
    pub cert_file: Option<PathBuf>,
    pub key_file: Option<PathBuf>,
    pub ca_file: Option<PathBuf>,
    /// Whether a client needs a certificate from an authority in `ca_file`.
    pub verify_clients: bool,
}

/// What applies where no rule of a policy does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DefaultPolicy {
    Allow,
    Deny,
}

impl DefaultPolicy {
    pub fn as_str(self) -> &'static str {
        match self {
            DefaultPolicy::Allow => "allow",
            DefaultPolicy::Deny => "deny",
        }
    }
}

impl fmt::Display for DefaultPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Whether voters and owners check the tokens of other members' clients again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Recheck {
    Off,
    /// The agent sends tokens, but still serves members that send none.
    Send,
    Require,
}

impl Recheck {
    pub(super) fn named(text: &str) -> Option<Recheck> {
        [Recheck::Off, Recheck::Send, Recheck::Require].into_iter().find(|it| it.as_str() == text)
    }

    pub(super) fn as_str(self) -> &'static str {
        match self {
            Recheck::Off => "off",
            Recheck::Send => "send",
            Recheck::Require => "require",
        }
    }
}

impl Settings {
    pub(crate) fn tls_ports(&self) -> impl Iterator<Item = (&'static str, SocketAddr)> {
        those_on([("https", self.https), ("redis_tls", self.redis_tls)])
    }

    fn plain_ports(&self) -> impl Iterator<Item = (&'static str, SocketAddr)> {
        those_on([("http", self.http), ("redis", self.redis)])
    }
}

pub(super) fn tls_rows() -> [Setting; 6] {
    [
        setting(
            "https",
            Some("--https"),
            "IP:PORT such as 0.0.0.0:8501, or off",
            |s, text| listens_or_off(text, 8501).map(|addr| s.https = addr),
            |s| show_port(s.https),
        ),
        setting("redis_tls", Some("--redis-tls"), REDIS_EXPECTED, read_redis_tls, |s| {
            show_port(s.redis_tls)
        }),
        setting(
            "tls_cert_file",
            Some("--tls-cert-file"),
            PEM_EXPECTED,
            |s, text| read_path(&mut s.tls.cert_file, text),
            |s| show_path(s.tls.cert_file.as_deref()),
        ),
        setting(
            "tls_key_file",
            Some("--tls-key-file"),
            PEM_EXPECTED,
            |s, text| read_path(&mut s.tls.key_file, text),
            |s| show_path(s.tls.key_file.as_deref()),
        ),
        setting(
            "tls_ca_file",
            Some("--tls-ca-file"),
            PEM_EXPECTED,
            |s, text| read_path(&mut s.tls.ca_file, text),
            |s| show_path(s.tls.ca_file.as_deref()),
        ),
        setting(
            "tls_verify_clients",
            Some("--tls-verify-clients"),
            BOOLEAN_EXPECTED,
            |s, text| text.parse().ok().map(|is_on| s.tls.verify_clients = is_on),
            |s| s.tls.verify_clients.to_string(),
        ),
    ]
}

pub(super) fn rows() -> Vec<Setting> {
    vec![
        setting(
            "acl_default_policy",
            Some("--acl-default-policy"),
            "deny, allow or off",
            read_default_policy,
            |s| {
                let none = if s.is_acl_chosen { "off" } else { "" };
                s.acl_default_policy.map_or(none, DefaultPolicy::as_str).to_owned()
            },
        ),
        setting("acl_recheck", Some("--acl-recheck"), "require, send or off", read_recheck, |s| {
            s.acl_recheck.as_str().to_owned()
        }),
        setting(
            "redis_users",
            Some("--redis-users"),
            FILE_EXPECTED,
            |s, text| read_path(&mut s.redis_users, text),
            |s| show_path(s.redis_users.as_deref()),
        ),
        setting(
            "audit_log",
            Some("--audit-log"),
            FILE_EXPECTED,
            |s, text| read_path(&mut s.audit_log, text),
            |s| s.audit_log.as_ref().map_or_else(String::new, |file| file.display().to_string()),
        ),
        setting(
            "audit_store_writes",
            Some("--audit-store-writes"),
            BOOLEAN_EXPECTED,
            |s, text| text.parse().ok().map(|is_on| s.audit_store_writes = is_on),
            |s| s.audit_store_writes.to_string(),
        ),
    ]
}

/// Checks the settings against each other. It reads no file.
pub(super) fn check(loaded: &Loaded) -> Result<(), Failure> {
    let settings = &loaded.settings;
    let (tls, port) = (&settings.tls, settings.tls_ports().next());
    let (key, value, expected) = match port {
        _ if settings.http.is_none() && settings.https.is_none() => {
            ("http", "off".to_owned(), "--https IP:PORT as well, so that commands reach the agent")
        }
        Some((key, addr)) if tls.cert_file.is_none() || tls.key_file.is_none() => {
            (key, addr.to_string(), "--tls-cert-file FILE and --tls-key-file FILE as well")
        }
        None if tls.verify_clients => {
            ("tls_verify_clients", "true".to_owned(), "--https or --redis-tls as well")
        }
        _ if tls.verify_clients && tls.ca_file.is_none() => {
            ("tls_verify_clients", "true".to_owned(), "--tls-ca-file FILE as well")
        }
        _ if settings.audit_store_writes && settings.audit_log.is_none() => {
            ("audit_store_writes", "true".to_owned(), "--audit-log FILE as well")
        }
        _ if settings.acl_recheck != Recheck::Off
            && (settings.acl_default_policy.is_none()
                || settings.signatures.mode != Signatures::Require) =>
        {
            let expected = "--acl-default-policy and --signatures require as well";
            ("acl_recheck", settings.acl_recheck.as_str().to_owned(), expected)
        }
        _ => return Ok(()),
    };
    Err(loaded.refuse(key, &value, expected))
}

/// Warns of settings that look like protection, and are none.
pub(super) fn warnings(loaded: &Loaded) -> Vec<String> {
    let (settings, mut warnings) = (&loaded.settings, Vec::new());
    let mut warn = |key, text: &str| warnings.push(format!("{}: {text}", loaded.origin(key)));
    let is_client = !settings.signatures.enrolment.issuers.is_empty();
    if settings.tls.cert_file.is_some() && !is_client && settings.tls_ports().next().is_none() {
        warn("tls_cert_file", "no port uses TLS: set https or redis_tls");
    }
    if settings.tls.key_file.as_deref().is_some_and(is_readable_by_all) {
        warn("tls_key_file", "every user can read tls_key_file: give it the mode 0600 or 0640");
    }
    for (key, addr) in settings.plain_ports() {
        if settings.tls.verify_clients && !addr.ip().to_canonical().is_loopback() {
            warn(key, &format!("other hosts need no certificate at {addr}: set {key} to off"));
        }
    }
    warnings
}

fn is_readable_by_all(file: &Path) -> bool {
    file.metadata().is_ok_and(|it| it.permissions().mode() & 0o004 != 0)
}

fn those_on(
    ports: [(&'static str, Option<SocketAddr>); 2],
) -> impl Iterator<Item = (&'static str, SocketAddr)> {
    ports.into_iter().filter_map(|(key, addr)| Some((key, addr?)))
}

fn read_redis_tls(settings: &mut Settings, text: &str) -> Option<()> {
    settings.redis_tls = listens_or_off(text, 6380)?;
    Some(())
}

fn read_default_policy(settings: &mut Settings, text: &str) -> Option<()> {
    settings.is_acl_chosen = true;
    settings.acl_default_policy = match text {
        "allow" => Some(DefaultPolicy::Allow),
        "deny" => Some(DefaultPolicy::Deny),
        "off" => None,
        _ => return None,
    };
    Some(())
}

fn read_recheck(settings: &mut Settings, text: &str) -> Option<()> {
    settings.acl_recheck = Recheck::named(text)?;
    Some(())
}

pub(super) fn read_path(path: &mut Option<PathBuf>, text: &str) -> Option<()> {
    *path = Some(secret_file(text)?);
    Some(())
}

pub(super) fn show_path(path: Option<&Path>) -> String {
    path.map_or_else(String::new, existing_path)
}

pub(super) const PEM_EXPECTED: &str = "the path of a file in PEM format";
pub(super) const FILE_EXPECTED: &str = "the path of a file";

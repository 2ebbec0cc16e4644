//! The settings for TLS, policies, Redis users and the audit log.

use std::fmt;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use tidings::signatures::Signatures;

use super::kinds::{PEM, boolean, secret_path};
use super::row::{Row, settings};
use super::{Loaded, Settings};
use crate::failure::Failure;
use crate::text;

settings! {
    /// The files of both TLS ports, in PEM format.
    #[derive(PartialEq)]
    pub struct TlsSettings [tls] {
        pub cert_file: Option<PathBuf> => {
            "tls_cert_file", secret_path(PEM), Reload, fingerprint(),
            flag("--tls-cert-file", "FILE",
                "The certificate of both TLS ports, followed by its chain, in PEM format"),
            about("The certificate for `https` and `redis_tls`, followed by its chain.")
        };
        pub key_file: Option<PathBuf> => {
            "tls_key_file", secret_path(PEM), Reload,
            flag("--tls-key-file", "FILE", "The private key of that certificate"),
            about("The private key of `tls_cert_file`.")
        };
        pub ca_file: Option<PathBuf> => {
            "tls_ca_file", secret_path(PEM), Reload, fingerprint(),
            flag("--tls-ca-file", "FILE",
                "The CAs that sign the TLS certificates of clients and of other agents"),
            about("The CAs that sign the TLS certificates of clients, and of the agents at which \
                this host enrols.")
        };
        pub verify_clients: bool => {
            "tls_verify_clients", boolean(), Reload,
            switch("--tls-verify-clients",
                "Require a client certificate on both TLS ports; needs --tls-ca-file"),
            about("Whether both TLS ports require a client certificate (mTLS). It needs \
                `tls_ca_file`.")
        };
    }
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

impl fmt::Display for Recheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Settings {
    /// Each member reads all data, so `deny` needs a keyring to keep strangers out.
    fn takes_no_members(&self) -> bool {
        self.acl_default_policy == Some(DefaultPolicy::Deny)
            && self.keyring.is_none()
            && !self.plaintext
    }

    pub fn keyring_warning(&self) -> Option<String> {
        let text = "this agent takes no members, and has a key that nobody else knows, because `deny` \
            needs a keyring: `tidings keyring add FILE` makes one";
        self.takes_no_members().then(|| text.to_owned())
    }

    pub(crate) fn tls_ports(&self) -> impl Iterator<Item = (&'static str, SocketAddr)> {
        those_on([("https", self.https), ("redis_tls", self.redis_tls)])
    }

    fn plain_ports(&self) -> impl Iterator<Item = (&'static str, SocketAddr)> {
        those_on([("http", self.http), ("redis", self.redis)])
    }
}

pub(super) fn policy_row() -> Row {
    let show = |all: &Settings| {
        let none = if all.is_acl_chosen { "off" } else { "" };
        all.acl_default_policy.map_or(none, DefaultPolicy::as_str).to_owned()
    };
    Row::joint("acl_default_policy", "deny, allow or off", read_default_policy, show)
        .flag(
            "--acl-default-policy",
            "POLICY",
            "deny or allow: turns ACLs on, and decides requests that no rule matches; off: applies \
         none [default: as the administrators announce]",
        )
        .about(
            "`deny` or `allow` turns ACLs on, and decides the requests that no rule matches. With \
         `off`, this agent applies no ACLs.",
        )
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
        _ if settings.takes_no_members() && !settings.join.is_empty() => {
            let expected = "--keyring FILE as well (`tidings keyring add FILE` makes it), because \
                otherwise any user of this host could join and read all keys";
            ("acl_default_policy", "deny".to_owned(), expected)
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

fn read_default_policy(settings: &mut Settings, text: &str) -> Option<()> {
    settings.is_acl_chosen = true;
    settings.acl_default_policy = match &*text::word(text) {
        "allow" => Some(DefaultPolicy::Allow),
        "deny" => Some(DefaultPolicy::Deny),
        "off" => None,
        _ => return None,
    };
    Some(())
}
